//! An ad hoc authorization query, as given on the command line.

use tidegate_yaml::{Mapping, Value as Yaml};

use super::{
    Loader,
    cache::PolicyCache,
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
    /// The account that owns the resource. Defaults to its ARN's, or else to the principal's.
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
        // A query is evaluated as a test case whose policies are all in files.
        let case = CaseSpec {
            principal: Some(PrincipalRef::Inline(Box::new(self.principal.clone()))),
            identity: Some(references(&self.identity)),
            boundary: self.boundary.as_deref().map(reference),
            session_policies: non_empty(&self.session).map(references),
            resource_policy: self.resource_policy.as_deref().map(reference),
            trust_policy: self.trust_policy.as_deref().map(reference),
            scp: Some(self.scp.iter().map(|level| references(level)).collect()),
            rcp: Some(self.rcp.iter().map(|level| references(level)).collect()),
            endpoint_policy: self.endpoint_policy.as_deref().map(reference),
            action: non_empty(&self.actions).map(|actions| OneOrMany(actions.to_vec())),
            resource: non_empty(&self.resources).map(|resources| OneOrMany(resources.to_vec())),
            resource_account: self.resource_account.clone(),
            resource_policy_must_allow: Some(self.resource_policy_must_allow),
            resource_tags: non_empty(&self.resource_tags).map(|tags| OrderedMap(tags.to_vec())),
            context: Some(OneOrMany(vec![Yaml::Mapping(context(&self.context))])),
            ..CaseSpec::default()
        };
        ResolvedCase::new(&FileSpec::default(), &case, loader, &PolicyCache::new())
    }
}

fn non_empty<T>(items: &[T]) -> Option<&[T]> {
    if items.is_empty() { None } else { Some(items) }
}

fn references(names: &[String]) -> OneOrMany<Yaml> {
    OneOrMany(names.iter().map(|name| reference(name)).collect())
}

/// Treats AWS managed policies as references and everything else as file names.
fn reference(name: &str) -> Yaml {
    if name.starts_with("arn:aws:iam::aws:policy/") || name == FULL_ACCESS_NAME {
        return Yaml::String(name.to_owned());
    }
    let file = (Yaml::String("file".to_owned()), Yaml::String(name.to_owned()));
    Yaml::Mapping([file].into_iter().collect())
}

/// Converts condition keys to a mapping, in which a repeated key has a list of values.
fn context(pairs: &[(String, String)]) -> Mapping {
    let mut keys = Mapping::new();
    for (key, value) in pairs {
        let value = Yaml::String(value.clone());
        match keys.get_mut(key.as_str()) {
            None => {
                keys.insert(Yaml::String(key.clone()), value);
            }
            Some(Yaml::Sequence(values)) => values.push(value),
            Some(one) => *one = Yaml::Sequence(vec![one.clone(), value]),
        }
    }
    keys
}
