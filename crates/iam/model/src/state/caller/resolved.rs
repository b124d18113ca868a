//! A principal with its policies, ready for evaluation.

use core::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};

use tidegate_policy::{
    Action, Budget, CompiledPolicy, ComposedPolicies, Context, Decision, Guardrails, PolicyKind,
    PolicySet, PolicySource, PolicyType, Principal, Request, ResourceFacts, authorize,
};

use crate::{
    record::{UserStatus, compliance::StatusDenial},
    validate::compile_policy,
};

/// Number of decisions after which a caller's policies are combined into one index. Building the
/// index costs as much as dozens or hundreds of decisions.
const COMPOSE_THRESHOLD: u32 = 256;
/// Fewer policies than this are evaluated through their own indexes, which principals share.
const COMPOSE_POLICIES_MIN: usize = 5;
/// Estimated size of all combined indexes in the process. Further callers do without one.
const COMPOSED_BYTES_MAX: usize = 64 << 20;
/// The cost of compiling and indexing one byte of a policy, in steps of a [`Budget`].
const COMPILE_STEPS_PER_BYTE: usize = 16;
/// Maximum charge for one caller. It leaves a decision half of its limit on a serving thread.
const COMPILE_STEPS_MAX: usize = 500_000;

static COMPOSED_BYTES: AtomicUsize = AtomicUsize::new(0);

/// A caller's identity and the policies that its account applies to it.
#[derive(Debug)]
pub struct ResolvedCaller {
    pub principal: Principal,
    /// The applicable policies, including session policies.
    pub policies: PolicySet,
    /// The status in a user's record.
    pub(super) status: Option<Box<UserStatus>>,
    /// `true` if the session policy is a service account's, which no resource policy can waive.
    pub(super) is_service_account: bool,
    index: Arc<PolicyIndex>,
}

/// Data that is derived from a caller's policies on first use.
#[derive(Debug, Default)]
struct PolicyIndex {
    composed: OnceLock<Box<Composed>>,
    /// `true` once a decision has been charged for compiling the policies.
    is_charged: AtomicBool,
    /// Number of decisions made without the combined index.
    decision_count: AtomicU32,
    /// `true` if any of the policies uses the request context.
    uses_context: OnceLock<bool>,
    /// `true` if a statement that covers `tidegate:Authorize` uses the request context.
    query_uses_context: OnceLock<bool>,
}

/// A combined index, which holds its share of [`COMPOSED_BYTES_MAX`] until it is dropped.
#[derive(Debug)]
struct Composed {
    policies: ComposedPolicies,
    bytes: usize,
}

impl Composed {
    fn try_new(set: &PolicySet) -> Option<Self> {
        if set.all().count() < COMPOSE_POLICIES_MIN {
            return None;
        }
        let bytes: usize = set.all().map(|policy| policy.estimated_bytes()).sum();
        let reserve = |used: usize| Some(used + bytes).filter(|sum| *sum <= COMPOSED_BYTES_MAX);
        COMPOSED_BYTES.try_update(Ordering::Relaxed, Ordering::Relaxed, reserve).ok()?;
        Some(Self { policies: ComposedPolicies::new(set.clone()), bytes })
    }
}

impl Drop for Composed {
    fn drop(&mut self) {
        COMPOSED_BYTES.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl ResolvedCaller {
    /// Creates a caller from a principal and its policies.
    pub fn new(principal: Principal, policies: PolicySet) -> Self {
        Self { principal, policies, status: None, is_service_account: false, index: Arc::default() }
    }

    /// Returns a caller with a different principal that shares these policies and their index.
    #[must_use]
    pub fn with_principal(&self, principal: Principal) -> Self {
        let (policies, index) = (self.policies.clone(), Arc::clone(&self.index));
        Self { principal, policies, status: self.status.clone(), index, ..*self }
    }

    /// Returns this caller without the rules for [claims](tidegate_policy::ProviderClaims), which
    /// only the serving node checks. Stored logs were applied without them.
    pub(crate) fn for_apply(self: Arc<Self>) -> Arc<Self> {
        match self.principal.session.as_deref() {
            Some(session) if session.provider_claims().is_some() => {
                let session = session.clone().with_provider_claims(None);
                Arc::new(self.with_principal(self.principal.clone().with_session(session)))
            }
            _ => self,
        }
    }

    /// Returns this caller with a session policy that allows everything in place of its own, or
    /// `None` if it has none. That caller has all permissions of this one.
    pub fn with_unrestricted_session(&self) -> Option<Self> {
        static ALLOW_ALL: LazyLock<Option<Arc<CompiledPolicy>>> = LazyLock::new(|| {
            let text = r#"{"Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#;
            compile_policy(text, PolicyKind::Identity, PolicySource::Session(0))
        });
        self.policies.session.as_ref()?;
        let session = Some(Vec::from_iter(ALLOW_ALL.clone()));
        Some(Self::new(self.principal.clone(), PolicySet { session, ..self.policies.clone() }))
    }

    /// Rejects a user who is disabled or past their end date. Any other principal passes.
    pub fn check_active(&self, now: u64) -> Result<(), StatusDenial> {
        self.status.as_ref().map_or(Ok(()), |status| status.check_active(now))
    }

    /// Charges `budget` for compiling the policies, if this is the first call since the caller was
    /// resolved. This bounds the compilation that a batch of decisions can cause.
    pub fn charge_compilation(&self, budget: Budget<'_>) {
        let is_charged = &self.index.is_charged;
        if !is_charged.load(Ordering::Relaxed) {
            is_charged.store(true, Ordering::Relaxed);
            // AWS managed policies are compiled only once.
            let stored = self.policies.all().filter(|policy| {
                !matches!(policy.source(), PolicySource::Managed(arn) if arn.account_id().is_none())
            });
            let bytes: usize = stored.map(|policy| policy.text().len()).sum();
            budget.spend(COMPILE_STEPS_MAX.min(bytes * COMPILE_STEPS_PER_BYTE));
        }
    }

    /// Returns `true` if a decision can depend on condition keys.
    pub fn uses_request_context(&self) -> bool {
        *self.index.uses_context.get_or_init(|| self.policies.uses_context())
    }

    /// Returns `true` if these policies allow `tidegate:Authorize` on `arn` whatever the condition
    /// keys are. Otherwise, or if `budget` runs out, the permission needs a full check.
    pub fn can_always_query(&self, arn: &str, budget: Budget<'_>) -> bool {
        static AUTHORIZE: LazyLock<Option<(Action, Context)>> =
            LazyLock::new(|| Some((Action::parse("tidegate:Authorize").ok()?, Context::default())));
        let Some((action, context)) = &*AUTHORIZE else { return false };
        let request = Request::new(&self.principal, action, arn, context);
        let uses_context = || self.policies.uses_context_for_action(&request);
        !*self.index.query_uses_context.get_or_init(uses_context)
            && self.authorize(&Request { budget, ..request }).is_allowed()
            && !budget.is_exhausted()
    }

    /// Evaluates `request` against the caller's own policies, without SCPs or RCPs.
    ///
    /// Earlier calls affect how many steps evaluation takes, but not the result of a completed
    /// evaluation. `apply` must not call this with a work limit, because replicas would count
    /// different numbers of steps.
    pub(crate) fn authorize(&self, request: &Request<'_>) -> Decision {
        match self.composed() {
            Some(composed) => composed.authorize(request),
            None => authorize(&self.policies, request),
        }
    }

    /// Evaluates `request` within `guardrails`, and with the policy of its resource. Earlier calls
    /// affect how many steps that takes.
    pub fn authorize_within(
        &self,
        guardrails: &Guardrails<'_>,
        resource: Option<&Arc<CompiledPolicy>>,
        request: &Request<'_>,
    ) -> Decision {
        let decision = match self.composed() {
            Some(composed) => composed.authorize_within(guardrails, resource, request),
            None if resource.is_none() => guardrails.authorize(&self.policies, request),
            None => {
                let set = PolicySet { resource: resource.cloned(), ..self.policies.clone() };
                guardrails.authorize(&set, request)
            }
        };
        if self.is_service_account && resource.is_some() && decision.is_allowed() {
            return self.session_denial(&guardrails.request(request)).unwrap_or(decision);
        }
        decision
    }

    /// Evaluates the session policies alone, and returns the decision unless they allow `request`.
    fn session_denial(&self, request: &Request<'_>) -> Option<Decision> {
        let facts =
            request.resource_facts.map(|f| ResourceFacts { policy_must_allow: false, ..f.clone() });
        let request = Request {
            resource_account: None,
            owner: request.resource_account.or(request.owner),
            resource_facts: facts.as_ref(),
            ..*request
        };
        let identity = self.policies.session.clone().unwrap_or_default();
        let decision = authorize(&PolicySet { identity, ..PolicySet::default() }, &request);
        (!decision.is_allowed())
            .then_some(Decision { policy_type: Some(PolicyType::Session), ..decision })
    }

    /// Counts a decision, and returns the combined index once it is worth building.
    fn composed(&self) -> Option<&ComposedPolicies> {
        let PolicyIndex { composed, decision_count, .. } = &*self.index;
        if let Some(composed) = composed.get() {
            return Some(&composed.policies);
        }
        let count = decision_count.fetch_add(1, Ordering::Relaxed);
        if count % COMPOSE_THRESHOLD != COMPOSE_THRESHOLD - 1 {
            return None;
        }
        let built = Composed::try_new(&self.policies)?;
        Some(&composed.get_or_init(|| Box::new(built)).policies)
    }
}
