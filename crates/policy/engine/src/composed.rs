//! A policy set with a single combined index, for repeated evaluation.

use core::ops::ControlFlow;
use std::sync::Arc;

use crate::{
    CompiledPolicy, Decision, Effect, Guardrails, PolicySet, PolicyType, Request,
    combine::applies_to_caller,
    decide::{apply_rules, combine},
    index::StatementIndex,
    type_results::{EvalContext, LevelResults, TypeResult, TypeResults},
};

/// A policy set whose identity policies, permissions boundary and organization policies share one
/// index.
///
/// [`crate::authorize`] searches each policy of a [`PolicySet`] separately. With a combined index,
/// evaluation time barely depends on the number of policies. Composing takes about as much time and
/// memory as compiling the policies, so it pays off for principals that make repeated requests.
/// Decisions are not cached; compose again when the set changes. Session, endpoint and resource
/// policies keep separate indexes.
///
/// ```
/// use tidegate_policy::*;
///
/// let arn = "arn:aws:iam::aws:policy/AdministratorAccess";
/// let admin = aws_managed::compiled(arn).ok_or("policy not found")?;
/// let set = PolicySet { identity: vec![admin], ..PolicySet::default() };
/// let composed = ComposedPolicies::new(set);
/// let principal = Principal::user("123456789012".parse()?, "/", "ada", "AIDA1234567890EXAMPLE");
/// let (action, context) = (Action::parse("s3:GetObject")?, Context::default());
/// let request = Request::new(&principal, &action, "arn:aws:s3:::photos/cat.jpg", &context);
/// assert!(composed.authorize(&request).is_allowed());
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct ComposedPolicies {
    set: PolicySet,
    principal_index: Arc<PrincipalIndex>,
    session: Option<Arc<StatementIndex>>,
}

/// A policy's role in the set, in the order in which denies are reported.
#[derive(Clone, Copy, Debug)]
enum PolicyRole {
    /// An RCP at the given organization level.
    ResourceControl(usize),
    /// An SCP at the given organization level.
    ServiceControl(usize),
    Identity,
    Boundary,
}

impl PolicyRole {
    fn rank(self) -> usize {
        match self {
            Self::ResourceControl(_) => 0,
            Self::ServiceControl(_) => 1,
            Self::Identity => 2,
            Self::Boundary => 3,
        }
    }
}

#[derive(Debug)]
struct PrincipalIndex {
    policies: Box<[Arc<CompiledPolicy>]>,
    /// The role of each policy, or `None` if the set has only identity policies.
    roles: Option<Box<[PolicyRole]>>,
    index: StatementIndex,
}

impl PrincipalIndex {
    fn new(set: &PolicySet) -> Self {
        let levels = |levels: &[Vec<Arc<CompiledPolicy>>], role: fn(usize) -> PolicyRole| {
            let level = |(level, policies): (usize, &Vec<Arc<CompiledPolicy>>)| {
                policies.iter().map(|policy| (Arc::clone(policy), role(level))).collect::<Vec<_>>()
            };
            levels.iter().enumerate().flat_map(level).collect::<Vec<_>>()
        };
        let identity = set.identity.iter().map(|policy| (Arc::clone(policy), PolicyRole::Identity));
        let boundary = set.boundary.iter().map(|policy| (Arc::clone(policy), PolicyRole::Boundary));
        let (policies, roles): (Vec<_>, Vec<_>) = identity
            .chain(boundary)
            .chain(levels(&set.service_control, PolicyRole::ServiceControl))
            .chain(levels(&set.resource_control, PolicyRole::ResourceControl))
            .unzip();
        let index = StatementIndex::new(policies.iter().map(|policy| policy.statements()));
        // An organization level matters even if it has no policies.
        let only_identity = set.boundary.is_none()
            && set.service_control.is_empty()
            && set.resource_control.is_empty();
        let roles = (!only_identity).then(|| roles.into());
        Self { policies: policies.into(), roles, index }
    }

    /// Evaluates every policy in this index.
    fn evaluate<'a>(
        &'a self,
        set: &PolicySet,
        roles: &[PolicyRole],
        results: &mut TypeResults<'a>,
        eval: EvalContext<'a>,
    ) {
        let request = eval.request;
        let (mut service, mut resource) = (LevelResults::default(), LevelResults::default());
        let applies = |policy_type| set.has(policy_type) && applies_to_caller(policy_type, request);
        let scps_apply = applies(PolicyType::ServiceControl);
        let rcps_apply = applies(PolicyType::ResourceControl);
        let mut boundary = TypeResult::default();
        // After a deny, only policy types that are reported before it can change the result.
        let mut rank_limit = usize::MAX;
        // A break only signals a deny, which is already recorded.
        let _ = self.index.for_each_candidate(&self.policies, request, |candidate| {
            let role = match roles.get(candidate.policy_index) {
                Some(role) => *role,
                // Every policy has a role. One without a role could deny, but never grant access.
                None if candidate.is_deny => PolicyRole::Identity,
                None => return ControlFlow::Continue(()),
            };
            if role.rank() >= rank_limit {
                return ControlFlow::Continue(());
            }
            let flow = match role {
                PolicyRole::Identity => results.identity.visit(candidate, eval),
                PolicyRole::Boundary => boundary.visit(candidate, eval),
                PolicyRole::ServiceControl(level) if scps_apply => {
                    service.visit(level, candidate, eval)
                }
                PolicyRole::ResourceControl(level) if rcps_apply => {
                    resource.visit(level, candidate, eval)
                }
                PolicyRole::ServiceControl(_) | PolicyRole::ResourceControl(_) => {
                    ControlFlow::Continue(())
                }
            };
            if flow.is_break() {
                rank_limit = role.rank();
            }
            if rank_limit == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        if eval.has_boundary {
            results.boundary = Some(boundary);
        }
        if scps_apply {
            results.service_control = Some(service.combine(set.service_control.len()));
        }
        if rcps_apply {
            results.resource_control = Some(resource.combine(set.resource_control.len()));
        }
    }
}

impl ComposedPolicies {
    /// Builds the combined index for `set`.
    pub fn new(set: PolicySet) -> Self {
        set.prepare_standalone();
        let principal_index = Arc::new(PrincipalIndex::new(&set));
        let session = set.session.as_deref().and_then(session_index);
        Self { set, principal_index, session }
    }

    /// Returns a copy restricted by session policies. The combined index is shared.
    #[must_use]
    pub fn with_session(&self, session: Vec<Arc<CompiledPolicy>>) -> Self {
        let index = session_index(&session);
        let set = PolicySet { session: Some(session), ..self.set.clone() };
        Self { set, principal_index: Arc::clone(&self.principal_index), session: index }
    }

    /// Returns the underlying policy set.
    pub fn set(&self) -> &PolicySet {
        &self.set
    }

    /// Evaluates a request. The effect and the denying policy type match those of
    /// [`crate::authorize`].
    pub fn authorize(&self, request: &Request<'_>) -> Decision {
        self.authorize_with_resource_policy(self.set.resource.as_ref(), request)
    }

    /// Evaluates a request with `resource` in place of the set's resource-based policy. The set's
    /// RCPs still apply, so the resource's account must have the same organization path.
    pub fn authorize_with_resource_policy(
        &self,
        resource: Option<&Arc<CompiledPolicy>>,
        request: &Request<'_>,
    ) -> Decision {
        let mut results = TypeResults::new(resource);
        self.evaluate(&mut results, resource, request);
        combine(&results, request)
    }

    /// Like [`Self::authorize_with_resource_policy`], within `guardrails`.
    pub fn authorize_within(
        &self,
        guardrails: &Guardrails<'_>,
        resource: Option<&Arc<CompiledPolicy>>,
        request: &Request<'_>,
    ) -> Decision {
        let request = &guardrails.request(request);
        let mut results = TypeResults::new(resource);
        self.evaluate(&mut results, resource, request);
        guardrails.decide(&mut results, self.set.eval_context(request))
    }

    /// Returns only the effect, which is slightly faster than [`ComposedPolicies::authorize`].
    pub fn effect(&self, request: &Request<'_>) -> Effect {
        let resource = self.set.resource.as_ref();
        let mut results = TypeResults::new(resource);
        self.evaluate(&mut results, resource, request);
        apply_rules(&results, request, |_| {}).0
    }

    fn evaluate<'a>(
        &'a self,
        results: &mut TypeResults<'a>,
        resource: Option<&'a Arc<CompiledPolicy>>,
        request: &'a Request<'a>,
    ) {
        let eval = self.set.eval_context(request);
        if let Some(roles) = &self.principal_index.roles {
            self.principal_index.evaluate(&self.set, roles, results, eval);
        } else {
            results.identity = TypeResult::evaluate_indexed(
                &self.principal_index.policies,
                &self.principal_index.index,
                eval,
            );
        }
        self.set.evaluate_resource(results, resource, eval);
        results.session = self.set.session.as_ref().map(|policies| match &self.session {
            Some(index) => TypeResult::evaluate_indexed(policies, index, eval),
            None => TypeResult::evaluate_each(policies, eval),
        });
    }
}

/// Builds a combined index if there are several session policies.
fn session_index(policies: &[Arc<CompiledPolicy>]) -> Option<Arc<StatementIndex>> {
    let statements = policies.iter().map(|policy| policy.statements());
    (policies.len() > 1).then(|| Arc::new(StatementIndex::new(statements)))
}
