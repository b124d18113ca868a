//! Resolves a test case into compiled policies, a principal, a request context and requests.

use std::sync::Arc;

use tidegate_yaml::Value as Yaml;

use super::{
    Loader,
    cache::PolicyCache,
    context::{request_context, session},
    document::{self, boundary_source, compile, identity_source},
    principal::PrincipalSpec,
    schema::{CaseSpec, DecidedBy, Expected, FileSpec, OneOrMany, PrincipalRef},
};
use crate::service_control::check_levels;
use tidegate_base::AccountId;
use tidegate_policy::{
    Action, CompiledPolicy, Context, PolicyKind, PolicySet, PolicySource, Principal, Request,
    ResourceFacts, iam_arn, with_rcp_full_access,
};

/// Maximum requests per case (actions times resources).
const REQUESTS_MAX: usize = 10_000;

/// All inputs needed to evaluate a case's requests.
#[derive(Clone, Debug)]
pub struct ResolvedCase {
    pub policies: PolicySet,
    pub principal: Principal,
    /// The account that owns the resource. `None` means its ARN's, or else the principal's.
    pub resource_account: Option<AccountId>,
    /// The resource's tags and organization. If `None`, they may come from `context`.
    pub resource_facts: Option<ResourceFacts>,
    /// The same for a resource that only its ARN places in another account.
    foreign_facts: Option<ResourceFacts>,
    /// The request context.
    pub context: Context,
    /// The `(action, resource)` pairs to evaluate.
    pub targets: Vec<(Action, String)>,
}

/// Error for a case whose policies, principal or requests are invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ResolveError(pub(crate) String);

impl From<String> for ResolveError {
    fn from(text: String) -> Self {
        Self(text)
    }
}

impl ResolvedCase {
    /// Returns the requests, grouped by action.
    pub fn requests(&self) -> impl Iterator<Item = Request<'_>> {
        self.targets.iter().map(|(action, resource)| {
            let mut request = Request::new(&self.principal, action, resource, &self.context);
            request.resource_account = self.resource_account;
            request.resource_facts = self.resource_facts.as_ref();
            if self.resource_account.is_none()
                && let Some(owner) = other_account(resource, &self.principal)
            {
                request.resource_account = (!action.needs_no_resource_policy()).then_some(owner);
                request.resource_facts = self.foreign_facts.as_ref();
            }
            request
        })
    }

    pub(crate) fn new(
        file: &FileSpec,
        case: &CaseSpec,
        loader: Loader<'_>,
        cache: &PolicyCache,
    ) -> Result<Self, ResolveError> {
        let spec = principal_spec(file, case)?;
        let mut principal = spec.principal().map_err(|error| error.to_string())?;
        principal.session = session(&spec)?.map(Arc::new);
        let resource_account = match &case.resource_account {
            Some(text) => Some(text.parse::<AccountId>().map_err(|error| error.to_string())?),
            None => None,
        };

        let resolver = PolicyResolver { file, loader, cache, principal: &principal };
        let policies = resolver.policy_set(case)?;
        // A case can assert that a level does not allow. Others would pass for the wrong reason.
        let expects_closed_level =
            case.expect == Some(Expected::ImplicitDeny) && case.decided_by == Some(DecidedBy::Scp);
        if !expects_closed_level {
            check_levels(&policies.service_control).map_err(|error| error.to_string())?;
        }
        let targets = expand_targets(case)?;
        for (_, resource) in &targets {
            AccountId::check_in_arn(resource)
                .map_err(|error| format!("`{resource}` has an {error}"))?;
            if let Some((named, stated)) = other_account(resource, &principal).zip(resource_account)
                && named != stated
            {
                return Err(format!("the account {stated} does not own `{resource}`").into());
            }
        }
        let is_same_account = resource_account.is_none() || resource_account == principal.account;
        Ok(Self {
            policies,
            resource_facts: resource_facts(case, &principal, is_same_account),
            foreign_facts: resource_facts(case, &principal, false),
            context: request_context(file, case, &spec, &targets)?,
            targets,
            principal,
            resource_account,
        })
    }
}

/// Returns the account in the ARN `resource`, unless it is the principal's.
fn other_account(resource: &str, principal: &Principal) -> Option<AccountId> {
    AccountId::in_arn(resource).filter(|owner| Some(*owner) != principal.account)
}

fn principal_spec(file: &FileSpec, case: &CaseSpec) -> Result<PrincipalSpec, ResolveError> {
    match &case.principal {
        None => Err("the case has no `principal`".to_owned().into()),
        Some(PrincipalRef::Inline(spec)) => Ok((**spec).clone()),
        Some(PrincipalRef::Text(text)) => {
            Ok(file.principals.get(text).cloned().unwrap_or_else(|| PrincipalSpec::new(text)))
        }
    }
}

/// Returns every combination of the case's actions and resources.
fn expand_targets(case: &CaseSpec) -> Result<Vec<(Action, String)>, ResolveError> {
    let star = OneOrMany(vec!["*".to_owned()]);
    let actions = case.action.as_ref().ok_or_else(|| "the case has no `action`".to_owned())?;
    let resources = case.resource.as_ref().unwrap_or(&star);

    let count = actions.0.len().saturating_mul(resources.0.len());
    if count == 0 || count > REQUESTS_MAX {
        return Err(format!(
            "a case must have 1 to {REQUESTS_MAX} requests, but this one has {count}"
        )
        .into());
    }

    let mut targets = Vec::with_capacity(count);
    for text in &actions.0 {
        let action = Action::parse(text).map_err(|error| error.to_string())?;
        targets.extend(resources.0.iter().map(|resource| (action.clone(), resource.clone())));
    }
    Ok(targets)
}

/// Returns the attributes of the resource, or `None` if the case specifies none.
fn resource_facts(
    case: &CaseSpec,
    principal: &Principal,
    is_same_account: bool,
) -> Option<ResourceFacts> {
    let policy_must_allow = case.resource_policy_must_allow.unwrap_or_default();
    if case.resource_tags.is_none() && case.resource_org.is_none() && !policy_must_allow {
        return None;
    }
    let organization = match &case.resource_org {
        Some(org) => Some(org.organization()),
        None if is_same_account => principal.organization.clone(),
        None => None,
    };
    let tags = case.resource_tags.iter().flat_map(|tags| &tags.0);
    Some(ResourceFacts {
        organization,
        tags: tags.map(|(key, value)| (key.as_str().into(), value.as_str().into())).collect(),
        policy_must_allow,
    })
}

/// Loads and compiles the policies of a case.
struct PolicyResolver<'a> {
    file: &'a FileSpec,
    loader: Loader<'a>,
    cache: &'a PolicyCache,
    principal: &'a Principal,
}

impl PolicyResolver<'_> {
    fn policy_set(&self, case: &CaseSpec) -> Result<PolicySet, ResolveError> {
        let mut identity =
            self.list(case.identity.as_ref(), PolicyKind::Identity, "identity", |_, name| {
                identity_source(name, self.principal)
            })?;
        for (group, values) in case.groups.iter().flat_map(|groups| &groups.0) {
            identity.extend(self.list(Some(values), PolicyKind::Identity, group, |_, name| {
                PolicySource::GroupInline { group: group.as_str().into(), name: name.into() }
            })?);
        }

        let values = case.session_policies.as_ref();
        let session = self.list(values, PolicyKind::Session, "session", |index, _| {
            PolicySource::Session(index)
        })?;
        let boundary = case.boundary.as_ref().map(|value| {
            let source = |name: &str| boundary_source(name, self.principal);
            self.policy(value, PolicyKind::Boundary, "boundary", source)
        });
        let endpoint = case.endpoint_policy.as_ref().map(|value| {
            let source = |name: &str| Ok(PolicySource::VpcEndpoint(name.into()));
            self.policy(value, PolicyKind::Resource, "endpoint", source)
        });

        Ok(PolicySet {
            identity,
            boundary: boundary.transpose()?,
            // An empty list of session policies differs from no list.
            session: case.session_policies.is_some().then_some(session),
            resource: self.resource(case)?,
            service_control: self.levels(
                case.scp.as_ref(),
                PolicyKind::ServiceControl,
                PolicySource::ServiceControl,
            )?,
            resource_control: with_rcp_full_access(self.levels(
                case.rcp.as_ref(),
                PolicyKind::ResourceControl,
                PolicySource::ResourceControl,
            )?),
            endpoint: endpoint.transpose()?,
        })
    }

    /// Compiles a list of policies. `source` receives the index and the name of each.
    fn list(
        &self,
        values: Option<&OneOrMany<Yaml>>,
        kind: PolicyKind,
        label: &str,
        source: impl Fn(usize, &str) -> PolicySource,
    ) -> Result<Vec<Arc<CompiledPolicy>>, ResolveError> {
        let mut policies = Vec::new();
        for (index, value) in values.into_iter().flat_map(|values| &values.0).enumerate() {
            let default_name = numbered(label, index);
            policies.push(self.policy(value, kind, &default_name, |name| Ok(source(index, name)))?);
        }
        Ok(policies)
    }

    /// Compiles organization policies, level by level.
    fn levels(
        &self,
        levels: Option<&Vec<OneOrMany<Yaml>>>,
        kind: PolicyKind,
        source: fn(Arc<str>) -> PolicySource,
    ) -> Result<Vec<Vec<Arc<CompiledPolicy>>>, ResolveError> {
        let mut compiled = Vec::new();
        for (index, values) in levels.into_iter().flatten().enumerate() {
            let default_name = numbered("level", index);
            let mut level = Vec::new();
            for value in &values.0 {
                level
                    .push(self.policy(value, kind, &default_name, |name| Ok(source(name.into())))?);
            }
            compiled.push(level);
        }
        Ok(compiled)
    }

    /// Compiles the resource policy or the trust policy.
    fn resource(&self, case: &CaseSpec) -> Result<Option<Arc<CompiledPolicy>>, ResolveError> {
        let resource = case
            .resource
            .as_ref()
            .and_then(|resources| resources.0.first())
            .map_or("*", String::as_str);
        match (&case.resource_policy, &case.trust_policy) {
            (Some(_), Some(_)) => {
                Err("`resource_policy` and `trust_policy` are mutually exclusive".to_owned().into())
            }
            (Some(value), None) => {
                let source = |_: &str| Ok(PolicySource::Resource(resource.into()));
                self.policy(value, PolicyKind::Resource, "resource", source).map(Some)
            }
            (None, Some(value)) => {
                let role = iam_arn::name(resource);
                let source = |_: &str| Ok(PolicySource::Trust(role.into()));
                self.policy(value, PolicyKind::Trust, "trust", source).map(Some)
            }
            (None, None) => Ok(None),
        }
    }

    /// Compiles one policy. `source` receives its name.
    fn policy(
        &self,
        value: &Yaml,
        kind: PolicyKind,
        default_name: &str,
        source: impl Fn(&str) -> Result<PolicySource, String>,
    ) -> Result<Arc<CompiledPolicy>, ResolveError> {
        let policy = document::resolve(&self.file.policies, value, default_name, self.loader)?;
        let source = source(&policy.name)?;
        Ok(compile(policy, kind, source, self.cache)?)
    }
}

/// Returns the default name of the policy or level at `index`.
fn numbered(name: &str, index: usize) -> String {
    format!("{name}-{}", index + 1)
}
