//! An ad hoc authorization query, as given on the command line.

use serde_yaml_ng::{Mapping, Value as Yaml};

use super::{
    Loader,
    principal::PrincipalSpec,
    resolve::{ResolveError, ResolvedCase},
    schema::{CaseSpec, FileSpec, OneOrMany, OrderedMap, PrincipalRef},
};
use crate::service_control::FULL_ACCESS_NAME;

/// A principal, actions, resources and the policies that apply. Each policy is a name for the
/// [`Loader`] or the ARN of an AWS managed policy.
#[derive(Clone, Debug, Default)]
pub struct Query {
    pub principal: PrincipalSpec,
    /// Each action is evaluated against each resource.
    pub actions: Vec<String>,
    /// Defaults to `*` if empty.
    pub resources: Vec<String>,
    /// The account that owns the resource. Defaults to the principal's.
    pub resource_account: Option<String>,
    /// Requires an allow in the resource policy, as for a KMS key.
    pub resource_policy_must_allow: bool,
    pub resource_tags: Vec<(String, String)>,
    /// Condition keys. Repeat a key to give it several values.
    pub context: Vec<(String, String)>,
    /// Policies of the user and its groups, or of the role.
    pub identity: Vec<String>,
    /// The permissions boundary.
    pub boundary: Option<String>,
    /// Session policies, if any.
    pub session: Vec<String>,
    /// The resource-based policy.
    pub resource_policy: Option<String>,
    /// The trust policy of the role being assumed.
    pub trust_policy: Option<String>,
    /// Service control policies, one list per level from the root to the account.
    pub scp: Vec<Vec<String>>,
    /// Resource control policies, one list per level from the root to the account.
    pub rcp: Vec<Vec<String>>,
    /// The policy of the VPC endpoint that the request goes through.
    pub endpoint_policy: Option<String>,
}

impl Query {
    /// Loads and compiles the policies and builds the requests.
    ///
    /// # Errors
    ///
    /// Fails if a policy is missing or invalid, or if the principal, an action or an account is
    /// malformed.
    pub fn resolve(&self, loader: Loader<'_>) -> Result<ResolvedCase, ResolveError> {
        let many = |names: &[String]| OneOrMany(names.iter().map(|name| reference(name)).collect());
        let one = |name: &Option<String>| name.as_ref().map(|name| reference(name));
        let levels =
            |levels: &[Vec<String>]| Some(levels.iter().map(|level| many(level)).collect());
        let non_empty = |texts: &[String]| (!texts.is_empty()).then(|| OneOrMany(texts.to_vec()));
        let case = CaseSpec {
            principal: Some(PrincipalRef::Inline(Box::new(self.principal.clone()))),
            identity: Some(many(&self.identity)),
            boundary: one(&self.boundary),
            session_policies: (!self.session.is_empty()).then(|| many(&self.session)),
            resource_policy: one(&self.resource_policy),
            trust_policy: one(&self.trust_policy),
            scp: levels(&self.scp),
            rcp: levels(&self.rcp),
            endpoint_policy: one(&self.endpoint_policy),
            action: non_empty(&self.actions),
            resource: non_empty(&self.resources),
            resource_account: self.resource_account.clone(),
            resource_policy_must_allow: Some(self.resource_policy_must_allow),
            resource_tags: (!self.resource_tags.is_empty())
                .then(|| OrderedMap(self.resource_tags.clone())),
            context: Some(OneOrMany(vec![Yaml::Mapping(context(&self.context))])),
            ..CaseSpec::default()
        };
        ResolvedCase::new(&FileSpec::default(), &case, loader)
    }
}

/// Treats AWS managed policies as references and everything else as file names.
fn reference(name: &str) -> Yaml {
    if name.starts_with("arn:aws:iam::aws:policy/") || name == FULL_ACCESS_NAME {
        return Yaml::String(name.to_owned());
    }
    let file = (Yaml::String("file".to_owned()), Yaml::String(name.to_owned()));
    Yaml::Mapping([file].into_iter().collect())
}

fn context(pairs: &[(String, String)]) -> Mapping {
    let mut keys = Mapping::new();
    for (key, value) in pairs {
        let value = Yaml::String(value.clone());
        match keys.get_mut(key) {
            None => drop(keys.insert(Yaml::String(key.clone()), value)),
            Some(Yaml::Sequence(values)) => values.push(value),
            Some(one) => *one = Yaml::Sequence(vec![one.clone(), value]),
        }
    }
    keys
}
