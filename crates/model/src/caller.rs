//! Resolves a caller reference from the Raft log into a principal and its policies.

mod administrator;
mod creators;
mod credential_owner;
mod origins;
mod role_search;
mod session;

pub(crate) use administrator::may_allow_iam_or_sts;

use core::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

use tidegate_policy::{
    CompiledPolicy, ComposedPolicies, Decision, PolicyDocument, PolicyKind, PolicySet,
    PolicySource, Principal, Request, authorize,
};

use crate::{
    AccountState, EntityKind, ResourceKind,
    command::{CallerRef, caller_kind},
    rejection::{Rejection, RejectionKind},
    resource::ResourceBody,
};

/// A caller's identity and all policies that apply to it.
#[derive(Debug)]
pub struct ResolvedCaller {
    pub principal: Principal,
    /// The applicable policies, including session policies.
    pub policies: PolicySet,
    index: Arc<PolicyIndex>,
}

/// A lazily built combined index over a caller's policies.
#[derive(Debug, Default)]
struct PolicyIndex {
    composed: OnceLock<ComposedPolicies>,
    /// Number of decisions made without the index.
    decision_count: AtomicU32,
    /// `true` if any of the policies uses the request context.
    uses_context: OnceLock<bool>,
}

/// Number of decisions after which a caller's policies are combined into one index.
///
/// Building the index costs a few dozen decisions, which is wasted on a caller that makes only one
/// request between account changes.
const COMPOSE_THRESHOLD: u32 = 32;

impl ResolvedCaller {
    /// Creates a caller from a principal and its policies.
    pub fn new(principal: Principal, policies: PolicySet) -> Self {
        Self { principal, policies, index: Arc::default() }
    }

    /// Returns a caller with a different principal that shares these policies and their index.
    #[must_use]
    pub fn with_principal(&self, principal: Principal) -> Self {
        let (policies, index) = (self.policies.clone(), Arc::clone(&self.index));
        Self { principal, policies, index }
    }

    /// Returns `true` if a decision can depend on condition keys.
    pub fn uses_request_context(&self) -> bool {
        *self.index.uses_context.get_or_init(|| self.policies.uses_context())
    }

    /// Evaluates `request` against the caller's policies.
    ///
    /// Earlier calls affect how many steps evaluation takes, but not the result of a completed
    /// evaluation. `apply` must not call this with a work limit, because replicas would count
    /// different numbers of steps.
    pub fn authorize(&self, request: &Request<'_>) -> Decision {
        match self.composed() {
            Some(composed) => composed.authorize(request),
            None => authorize(&self.policies, request),
        }
    }

    /// Like [`Self::authorize`], with the policy of the request's resource.
    pub fn authorize_with_resource_policy(
        &self,
        resource: Option<&Arc<CompiledPolicy>>,
        request: &Request<'_>,
    ) -> Decision {
        if let Some(composed) = self.composed() {
            return composed.authorize_with_resource_policy(resource, request);
        }
        authorize(&PolicySet { resource: resource.cloned(), ..self.policies.clone() }, request)
    }

    /// Counts a decision, and returns the combined index once it is worth building.
    fn composed(&self) -> Option<&ComposedPolicies> {
        if let Some(composed) = self.index.composed.get() {
            return Some(composed);
        }
        let count = self.index.decision_count.fetch_add(1, Ordering::Relaxed);
        let build = || ComposedPolicies::new(self.policies.clone());
        (count >= COMPOSE_THRESHOLD).then(|| self.index.composed.get_or_init(build))
    }
}

fn invalid_token(access_key: &str) -> Rejection {
    let truncated: String = access_key.chars().take(24).collect();
    Rejection::new(
        RejectionKind::InvalidClientTokenId,
        format!("The security token included in the request is invalid: `{truncated}`."),
    )
}

/// Maximum number of resolved callers cached per account state. The cache is cleared when it is
/// full.
const MEMO_MAX: usize = 4_096;

impl AccountState {
    /// Returns the account's creation time in milliseconds since the Unix epoch.
    pub fn created(&self) -> u64 {
        self.account.as_ref().map_or(0, |account| account.created)
    }

    /// Returns `true` if the caller's session predates this account, which means that it was issued
    /// by a deleted account with the same ID.
    pub fn is_from_deleted_account(&self, caller: &CallerRef) -> bool {
        caller.expires != 0 && caller.issued < self.created()
    }

    /// Resolves `caller` against this state at time `now`.
    ///
    /// # Errors
    ///
    /// Returns `InvalidClientTokenId` if the access key is missing or inactive, the user or role
    /// does not exist, or the session has expired or ended. Returns `AccessKeyExpired` if the key
    /// is too old.
    pub fn resolve(&self, caller: &CallerRef, now: u64) -> Result<Arc<ResolvedCaller>, Rejection> {
        match caller.kind {
            caller_kind::ROOT | caller_kind::USER => {
                let key = self
                    .access_key(&caller.access_key)
                    .filter(|k| k.active)
                    .ok_or_else(|| invalid_token(&caller.access_key))?;
                self.check_key_age(key, now)?;
                if key.user.is_empty() {
                    return Ok(self.root());
                }
                self.resolve_user(&key.user).ok_or_else(|| invalid_token(&caller.access_key))
            }
            caller_kind::SESSION | caller_kind::USER_SESSION | caller_kind::FEDERATED_SESSION => {
                if now >= caller.expires {
                    return Err(Rejection::new(
                        RejectionKind::InvalidClientTokenId,
                        "The session has expired.",
                    ));
                }
                if self.is_ended_by_reset(caller) {
                    let message =
                        "The session ended when an operator corrected the cluster's time.";
                    return Err(Rejection::new(RejectionKind::InvalidClientTokenId, message));
                }
                if self.is_sign_in_revoked(&caller.lineage, caller.issued, now) {
                    let message = "The sign-in for this session has ended or has not propagated \
                         to this node yet.";
                    return Err(Rejection::new(RejectionKind::InvalidClientTokenId, message));
                }
                self.session(caller, now).ok_or_else(|| invalid_token(&caller.access_key))
            }
            _ => Err(invalid_token(&caller.access_key)),
        }
    }

    /// Like [`Self::resolve`], even if the credentials have expired or are inactive. Use it only to
    /// find out whose they are. Returns `None` if the key, user or role does not exist.
    pub fn resolve_owner(&self, caller: &CallerRef, now: u64) -> Option<Arc<ResolvedCaller>> {
        if !matches!(caller.kind, caller_kind::ROOT | caller_kind::USER) {
            return self.session(caller, now);
        }
        let user = &self.access_key(&caller.access_key)?.user;
        if user.is_empty() { Some(self.root()) } else { self.resolve_user(user) }
    }

    /// Returns the root user as a resolved caller.
    pub fn root(&self) -> Arc<ResolvedCaller> {
        let principal = Principal::root(self.id()).in_partition(self.partition());
        Arc::new(ResolvedCaller::new(principal, PolicySet::default()))
    }

    fn memoized(
        &self,
        name: String,
        build: impl FnOnce() -> Option<ResolvedCaller>,
    ) -> Option<Arc<ResolvedCaller>> {
        if let Some(cached) = self.memo.lock().get(&name) {
            return Some(Arc::clone(cached));
        }
        // Misses are not cached, because a client could fill the cache with made-up names.
        let resolved = Arc::new(build()?);
        let mut memo = self.memo.lock();
        if memo.len() >= MEMO_MAX {
            memo.clear();
        }
        memo.insert(name, Arc::clone(&resolved));
        Some(resolved)
    }

    /// Resolves a user and its policies. `name` must be lowercase.
    pub fn resolve_user(&self, name: &str) -> Option<Arc<ResolvedCaller>> {
        self.memoized(format!("user/{name}"), || self.compose_user(name))
    }

    /// Resolves a role session without session policies.
    pub fn resolve_role_session(
        &self,
        role_id: &str,
        session: &str,
    ) -> Option<Arc<ResolvedCaller>> {
        self.memoized(format!("role/{role_id}/{session}"), || self.compose_role(role_id, session))
    }

    fn compose_user(&self, name: &str) -> Option<ResolvedCaller> {
        let user = &self.users.get(name)?.value;
        let mut identity = self.policies_of(EntityKind::User, name);
        for group in self.groups_of(name) {
            identity.extend(self.policies_of(EntityKind::Group, group));
        }
        identity.extend(self.own_password_policy());
        let mut principal = Principal::user(self.id(), &user.path, &user.name, &user.id)
            .in_partition(self.partition());
        principal.tags =
            user.tags.iter().map(|t| (t.key.as_str().into(), t.value.as_str().into())).collect();
        let boundary = self.boundary(&user.boundary);
        let policies = PolicySet { identity, boundary, ..PolicySet::default() };
        Some(ResolvedCaller::new(principal, policies))
    }

    fn compose_role(&self, role_id: &str, session: &str) -> Option<ResolvedCaller> {
        let name = self.role_ids.get(role_id)?;
        let role = &self.roles.get(name)?.value;
        let identity = self.policies_of(EntityKind::Role, name);
        let mut principal =
            Principal::role_session(self.id(), &role.path, &role.name, &role.id, session)
                .in_partition(self.partition());
        principal.tags =
            role.tags.iter().map(|t| (t.key.as_str().into(), t.value.as_str().into())).collect();
        let boundary = self.boundary(&role.boundary);
        let policies = PolicySet { identity, boundary, ..PolicySet::default() };
        Some(ResolvedCaller::new(principal, policies))
    }

    /// Returns the policies of an IAM group, or `None` if the group does not exist.
    pub fn group_policies(&self, name: &str) -> Option<Vec<Arc<CompiledPolicy>>> {
        self.group(name)?;
        Some(self.policies_of(EntityKind::Group, &name.to_ascii_lowercase()))
    }

    fn policies_of(&self, kind: EntityKind, name: &str) -> Vec<Arc<CompiledPolicy>> {
        // Fail closed: a policy that this build cannot parse might contain a deny.
        let inline = self.inline_states(kind, name).map(|i| i.compiled(kind, name));
        let managed = self.attached(kind, name).map(|arn| self.managed(arn));
        inline.chain(managed).filter_map(|policy| policy.or_else(deny_everything)).collect()
    }

    /// Returns the implicit policy that `AllowUsersToChangePassword` grants to every user.
    fn own_password_policy(&self) -> Option<Arc<CompiledPolicy>> {
        let policy = self.resource(ResourceKind::PasswordPolicy, &self.id().to_string())?;
        let allows = matches!(
            &policy.value.body,
            Some(ResourceBody::PasswordPolicy(p)) if p.users_can_change
        );
        // `Resource` can be `*` because `check_own_password` limits users to their own password.
        let text = concat!(
            r#"{"Version":"2012-10-17","Statement":{"Sid":"AllowUsersToChangePassword","#,
            r#""Effect":"Allow","Action":["iam:ChangePassword","iam:GetAccountPasswordPolicy"],"#,
            r#""Resource":"*"}}"#,
        );
        let document = allows.then(|| PolicyDocument::parse(text, PolicyKind::Identity).ok())??;
        let name = "AllowUsersToChangePassword".into();
        let source = PolicySource::UserInline { user: "*".into(), name };
        Some(Arc::new(CompiledPolicy::compile(source, &document)))
    }

    /// Returns the permissions boundary. If its policy is missing, the boundary denies everything.
    fn boundary(&self, arn: &str) -> Option<Arc<CompiledPolicy>> {
        if arn.is_empty() {
            return None;
        }
        self.managed(arn).or_else(deny_everything)
    }
}

/// Returns the substitute for a policy that is missing or cannot be parsed.
fn deny_everything() -> Option<Arc<CompiledPolicy>> {
    let text =
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}"#;
    let document = PolicyDocument::parse(text, PolicyKind::Identity).ok()?;
    Some(Arc::new(CompiledPolicy::compile(PolicySource::Session(usize::MAX), &document)))
}
