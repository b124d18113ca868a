//! A validated simulation: policies, caller, context, actions and resources.

use std::sync::{Arc, LazyLock};

use super::{
    GuardrailLookup, SimulationError, SimulationRequest, SimulationResponse, aggregate, entries,
    evaluate::ResourceEvaluation,
    exclusion, handling,
    keys::{self, NamedKey},
    page::Page,
};
use crate::{
    AccountId, Action, Arn, Budget, CompiledPolicy, Context, Guardrails, PolicyDocument,
    PolicyKind, PolicySet, PolicySource, PolicyType, Principal, iam_arn,
};

/// Maximum number of actions times resources per response.
const DECISIONS_MAX: usize = 100_000;
/// The cost of comparing one policy with one exclusion.
const STEPS_PER_EXCLUSION: usize = 16;
/// Maximum resource name length in characters.
const RESOURCE_MAX: usize = 2048;

/// Stands in for an unknown cross-account resource policy, so only the caller's side is simulated.
static ALLOW_ALL: LazyLock<Option<Arc<CompiledPolicy>>> = LazyLock::new(|| {
    let text =
        r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "*", "Resource": "*"}}"#;
    let document = PolicyDocument::parse(text, PolicyKind::Resource).ok()?;
    let source = PolicySource::Resource("*".into());
    Some(Arc::new(CompiledPolicy::compile(source, &document)))
});

pub(super) struct Simulation<'a> {
    request: &'a SimulationRequest,
    page: Page,
    actions: Vec<Action>,
    resources: Vec<Resource<'a>>,
    pub(super) context: Context,
    pub(super) policies: PolicySet,
    /// The policy set for cross-account resources.
    pub(super) cross_account_policies: PolicySet,
    pub(super) sources: Vec<SimulatedPolicy>,
}

/// A resource, its owner, and the caller used for it.
pub(super) struct Resource<'a> {
    pub(super) name: &'a str,
    pub(super) owner: Option<AccountId>,
    pub(super) caller: Principal,
}

/// A policy with its ID and the keys that its statements reference.
pub(super) struct SimulatedPolicy {
    pub(super) id: String,
    pub(super) policy_type: PolicyType,
    pub(super) policy: Arc<CompiledPolicy>,
    /// One list for each statement.
    pub(super) keys: Vec<Vec<NamedKey>>,
}

impl<'a> Simulation<'a> {
    pub(super) fn new(
        request: &'a SimulationRequest,
        policies: PolicySet,
        caller: &Principal,
    ) -> Result<Self, SimulationError> {
        if request.action_names.is_empty() {
            return Err(SimulationError::Empty("ActionNames".to_owned()));
        }
        let parse = |text: &String| Action::parse(text);
        let actions = request.action_names.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        let resources = resources(request, caller)?;
        let page = Page::from_request(request)?;
        let found = (page.end - page.start).saturating_mul(resources.len());
        if found > DECISIONS_MAX {
            return Err(SimulationError::TooMany {
                name: "ResourceArns",
                found,
                max: DECISIONS_MAX,
            });
        }
        let resource = policies.resource.clone().or_else(|| ALLOW_ALL.clone());
        Ok(Self {
            request,
            page,
            actions,
            resources,
            context: entries::context(&request.context_entries)?,
            sources: sources(&policies),
            cross_account_policies: PolicySet { resource, ..policies.clone() },
            policies,
        })
    }

    /// Evaluates one action on one resource, within the guardrails that are not excluded.
    fn evaluate_within(
        &self,
        lookup: GuardrailLookup<'_, '_>,
        action: &Action,
        resource: &Resource<'_>,
        budget: Budget<'_>,
    ) -> Result<ResourceEvaluation, SimulationError> {
        let (guardrails, none) = (lookup(resource.owner), PolicySet::default());
        let mut kept = guardrails.add_to(&none);
        if !guardrails.is_empty() {
            let excluded = &self.request.policy_exclusion_list;
            budget.spend(STEPS_PER_EXCLUSION * (1 + excluded.len()) * kept.all().count());
            exclusion::apply(kept.to_mut(), excluded)?;
        }
        let (service_control, resource_control) = (&*kept.service_control, &*kept.resource_control);
        let guardrails = Guardrails { service_control, resource_control, ..guardrails };
        let evaluated = self.evaluate(action, resource, &guardrails, budget);
        budget.check()?;
        Ok(evaluated)
    }

    /// Evaluates every action on the page.
    pub(super) fn run(
        &self,
        lookup: GuardrailLookup<'_, '_>,
        budget: Budget<'_>,
    ) -> Result<SimulationResponse, SimulationError> {
        let actions = self.actions.get(self.page.start..self.page.end).unwrap_or_default();
        let result = |action: &Action| {
            let evaluate = |resource| {
                self.evaluate_within(lookup, action, resource, budget)
                    .map(|found| (resource, found))
            };
            let evaluated = self.resources.iter().map(evaluate).collect::<Result<_, _>>()?;
            Ok::<_, SimulationError>(aggregate::result(action, evaluated))
        };
        let marker = self.page.next(self.request.action_names.len());
        Ok(SimulationResponse {
            evaluation_results: actions.iter().map(result).collect::<Result<_, _>>()?,
            is_truncated: marker.is_some(),
            marker,
        })
    }
}

fn resources<'a>(
    request: &'a SimulationRequest,
    caller: &Principal,
) -> Result<Vec<Resource<'a>>, SimulationError> {
    let stated = request.resource_owner.as_deref().map(owner).transpose()?;
    let named = |text: &'a String| {
        let arn = Arn::parse(text).ok();
        if text != "*" && (arn.is_none() || text.chars().count() > RESOURCE_MAX) {
            return Err(SimulationError::Resource(text.chars().take(RESOURCE_MAX).collect()));
        }
        let is_role = |arn: &Arn| arn.service() == "iam" && arn.resource().starts_with("role/");
        if request.resource_policy.is_some() && arn.as_ref().is_some_and(is_role) {
            return Err(SimulationError::ResourcePolicyOnRole(text.clone()));
        }
        let owner = arn.and_then(|arn| arn.account_id()).or(stated);
        Ok((text.as_str(), owner))
    };
    let mut named = request.resource_arns.iter().map(named).collect::<Result<Vec<_>, _>>()?;
    if named.is_empty() {
        named.push(("*", stated));
    }
    let names: Vec<&str> = named.iter().map(|(name, _)| *name).collect();
    handling::check(request.resource_handling_option.as_deref(), &names)?;
    let resource = |(name, owner): (&'a str, Option<AccountId>)| {
        // An unspecified caller is in the resource's account.
        let account = caller.account.or(if caller.arn.is_empty() { owner } else { None });
        Resource { name, owner, caller: Principal { account, ..caller.clone() } }
    };
    Ok(named.into_iter().map(resource).collect())
}

/// Parses `ResourceOwner`.
fn owner(text: &str) -> Result<AccountId, SimulationError> {
    let is_root = |arn: &Arn| (arn.service(), arn.resource()) == ("iam", "root");
    let root = || Arn::parse(text).ok().filter(is_root)?.account_id();
    text.parse().ok().or_else(root).ok_or_else(|| SimulationError::Owner(text.to_owned()))
}

/// Returns all policies in the order in which AWS reports them.
fn sources(set: &PolicySet) -> Vec<SimulatedPolicy> {
    let trust = |policy: &Arc<CompiledPolicy>| matches!(policy.source(), PolicySource::Trust(_));
    let resource_type = match &set.resource {
        Some(policy) if trust(policy) => PolicyType::Trust,
        _ => PolicyType::Resource,
    };
    let lists = [
        (PolicyType::ResourceControl, set.resource_control.concat()),
        (PolicyType::ServiceControl, set.service_control.concat()),
        (PolicyType::VpcEndpoint, set.endpoint.iter().cloned().collect()),
        (resource_type, set.resource.iter().cloned().collect()),
        (PolicyType::Identity, set.identity.clone()),
        (PolicyType::Boundary, set.boundary.iter().cloned().collect()),
        (PolicyType::Session, set.session.clone().unwrap_or_default()),
    ];
    let source = |policy_type| {
        move |policy: Arc<CompiledPolicy>| SimulatedPolicy {
            id: id(policy.source()),
            policy_type,
            keys: policy.document().map_or_else(Vec::new, |document| {
                document
                    .statements()
                    .iter()
                    .map(|s| keys::referenced_keys(s, document.version()))
                    .collect()
            }),
            policy,
        }
    };
    lists.into_iter().flat_map(|(kind, list)| list.into_iter().map(source(kind))).collect()
}

/// Returns the policy's `SourcePolicyId`.
fn id(source: &PolicySource) -> String {
    match source {
        PolicySource::Managed(arn) | PolicySource::Boundary(arn) => {
            iam_arn::name(arn.resource()).to_owned()
        }
        PolicySource::UserInline { user, name } => format!("user_{user}_{name}"),
        PolicySource::GroupInline { group, name } => format!("group_{group}_{name}"),
        PolicySource::RoleInline { role, name } => format!("role_{role}_{name}"),
        PolicySource::Resource(_) => "ResourcePolicy".to_owned(),
        PolicySource::Input(parameter) => parameter.to_string(),
        PolicySource::ServiceControl(id)
        | PolicySource::ResourceControl(id)
        | PolicySource::VpcEndpoint(id) => id.to_string(),
        PolicySource::Trust(_) | PolicySource::Session(_) => source.to_string(),
    }
}
