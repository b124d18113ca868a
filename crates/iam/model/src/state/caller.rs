//! Resolves a caller reference from the Raft log into a principal and its policies.

pub(crate) mod administrator;
mod cache;
pub(crate) mod escalation;
pub(crate) mod origins;
pub(crate) mod resolved;
mod service_account;
pub(crate) mod stamps;

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use tidegate_base::{TenantPart, UnixMillis};
use tidegate_policy::{
    CompiledPolicy, PolicyKind, PolicySet, PolicySource, Principal, SessionContext,
};

use self::{
    cache::{PRINCIPALS, PrincipalKey},
    stamps::Slot,
};
use crate::{
    AccountState, CallerRef, EntityKind, Rejection, RejectionKind, ResolvedCaller, TenantCache,
    record::{
        AccessKey, Tag,
        caller::caller_kind,
        node_local::{CLOCK_SKEW_MAX_MILLIS, ROOT_ENTITY},
    },
    validate::compile_policy,
};

/// Estimated size of the cached session policies.
const SESSION_POLICY_BYTES_MAX: usize = 8 << 20;

static SESSION_POLICIES: LazyLock<TenantCache<Arc<CompiledPolicy>>> =
    LazyLock::new(|| TenantCache::new(SESSION_POLICY_BYTES_MAX));

fn invalid_token(access_key: &str) -> Rejection {
    let truncated: String = access_key.chars().take(24).collect();
    Rejection::new(
        RejectionKind::InvalidClientTokenId,
        format!("The security token included in the request is invalid: `{truncated}`."),
    )
}

/// Returns the substitute for a policy that is missing or cannot be parsed.
fn deny_everything() -> Option<Arc<CompiledPolicy>> {
    let text =
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}"#;
    compile_policy(text, PolicyKind::Identity, PolicySource::Session(usize::MAX))
}

/// Tags as key-value pairs, with the keys in their original case.
type Tags = Arc<[(Arc<str>, Arc<str>)]>;

/// Merges a principal's tags with its session tags. Session tags override tags with the same key,
/// ignoring case.
fn merge_tags(own: &Tags, session: &[Tag]) -> Tags {
    if session.is_empty() {
        return Arc::clone(own);
    }
    let replaced = |key: &str| session.iter().any(|t| t.key.eq_ignore_ascii_case(key));
    let retained = own.iter().filter(|(key, _)| !replaced(key)).cloned();
    retained.chain(session.iter().map(Tag::to_pair)).collect()
}

/// Returns the session's condition keys at `now`, in milliseconds since the Unix epoch.
fn context(caller: &CallerRef, now: u64) -> SessionContext {
    // AWS reports the issue time in whole seconds.
    let issued = caller.issued.saturating_sub(caller.issued_ahead);
    let mut context = SessionContext::new(UnixMillis(issued / 1000 * 1000));
    if let Some(mfa_at) = caller.mfa_at {
        context = context.with_mfa(Duration::from_millis(now.saturating_sub(mfa_at)));
    }
    if !caller.source_identity.is_empty() {
        context = context.with_source_identity(&caller.source_identity);
    }
    if let Some(federation) = &caller.federation {
        context = federation.add_claims(context);
    }
    context
}

/// Compiles the session policies. Returns `None` if one cannot be parsed.
fn compile_session_policies(
    account: &AccountState,
    texts: &[String],
) -> Option<Vec<Arc<CompiledPolicy>>> {
    let compile = |(n, text): (usize, &String)| {
        if let Some(managed) = account.canonical_aws_policy(text) {
            return managed.compiled();
        }
        let (scope, position) = (account.cache_scope(), n.to_string());
        let key = [position.as_str(), text.as_str()];
        SESSION_POLICIES.get(scope, &key).or_else(|| {
            let policy = compile_policy(text, PolicyKind::Session, PolicySource::Session(n))?;
            // Only the directory knows an account's sponsor, so each account has its own share.
            let holder = TenantPart::Sponsor(account.id().as_u64());
            let bytes = policy.estimated_bytes();
            SESSION_POLICIES.insert(holder, scope, &key, Arc::clone(&policy), bytes);
            Some(policy)
        })
    };
    texts.iter().enumerate().map(compile).collect()
}

/// Returns the identity policy of a federated session issued by the root user, which has no
/// policies of its own.
fn allow_everything() -> Option<Arc<CompiledPolicy>> {
    static POLICY: LazyLock<Option<Arc<CompiledPolicy>>> = LazyLock::new(|| {
        let text = concat!(
            r#"{"Version":"2012-10-17","#,
            r#""Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#,
        );
        compile_policy(text, PolicyKind::Identity, PolicySource::Session(usize::MAX))
    });
    POLICY.clone()
}

impl AccountState {
    /// Returns the scope for this account's entries in a [`TenantCache`]. Later versions of this
    /// state share it, and no other account in the process does.
    pub fn cache_scope(&self) -> u64 {
        self.stamps.origin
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
    /// is too old, and `AccessDenied` for a service account: see [`Self::resolve_relayed`].
    pub fn resolve(&self, caller: &CallerRef, now: u64) -> Result<Arc<ResolvedCaller>, Rejection> {
        match caller.kind {
            caller_kind::ROOT | caller_kind::USER => {
                let key = self.current_key(caller, now)?;
                key.check_not_service_account()?;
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

    /// Returns the caller's long-term access key, if it is active and not too old.
    fn current_key(&self, caller: &CallerRef, now: u64) -> Result<&AccessKey, Rejection> {
        let key = self
            .access_key(&caller.access_key)
            .filter(|k| k.active && k.import_id == caller.import_id)
            .ok_or_else(|| invalid_token(&caller.access_key))?;
        self.check_key_age(key, now)?;
        Ok(key)
    }

    /// Like [`Self::resolve`], even if the credentials have expired or are inactive. Use it only to
    /// find out whose they are. Returns `None` if the key, user or role does not exist.
    pub fn resolve_owner(&self, caller: &CallerRef, now: u64) -> Option<Arc<ResolvedCaller>> {
        if !matches!(caller.kind, caller_kind::ROOT | caller_kind::USER) {
            return self.session(caller, now);
        }
        let key = self.access_key(&caller.access_key);
        let user = &key.filter(|key| key.import_id == caller.import_id)?.user;
        if user.is_empty() { Some(self.root()) } else { self.resolve_user(user) }
    }

    /// Returns the root user as a resolved caller.
    pub fn root(&self) -> Arc<ResolvedCaller> {
        let principal = Principal::root(self.id()).in_partition(self.partition());
        Arc::new(ResolvedCaller::new(principal, PolicySet::default()))
    }

    /// Resolves a user and its policies. `name` must be lowercase.
    pub fn resolve_user(&self, name: &str) -> Option<Arc<ResolvedCaller>> {
        let key = PrincipalKey::User(name.into());
        PRINCIPALS.get_or_build(&self.stamps, key, |read| self.compose_user(name, read))
    }

    /// Resolves a role session without session policies.
    pub fn resolve_role_session(
        &self,
        role_id: &str,
        session: &str,
    ) -> Option<Arc<ResolvedCaller>> {
        self.resolve_role(role_id, session, None)
    }

    fn resolve_role(
        &self,
        role_id: &str,
        session: &str,
        session_policies: Option<&[String]>,
    ) -> Option<Arc<ResolvedCaller>> {
        let name: &str = self.role_ids.get(role_id)?;
        let key =
            PrincipalKey::Session(name.into(), session.into(), session_policies.map(Into::into));
        PRINCIPALS.get_or_build(&self.stamps, key, |read| {
            let mut role = self.compose_role(name, session, read)?;
            if let Some(texts) = session_policies {
                role.policies.session = Some(compile_session_policies(self, texts)?);
            }
            Some(role)
        })
    }

    /// Builds a user. The result is cached, so this and the functions that it calls must add the
    /// slot of every record that they look up to `read`.
    fn compose_user(&self, name: &str, read: &mut Vec<Slot>) -> Option<ResolvedCaller> {
        let user = &self.users.get(name)?.value;
        let mut identity = self.policies_of(EntityKind::User, name, read);
        for group in self.groups_of(name) {
            identity.extend(self.policies_of(EntityKind::Group, group, read));
        }
        identity.extend(self.own_password_policy());
        let mut principal = Principal::user(self.id(), &user.path, &user.name, &user.id)
            .in_partition(self.partition());
        principal.tags = user.tags.iter().map(Tag::to_pair).collect();
        let boundary = self.boundary(&user.boundary, read);
        let policies = PolicySet { identity, boundary, ..PolicySet::default() };
        let mut resolved = ResolvedCaller::new(principal, policies);
        resolved.status.clone_from(&user.status);
        Some(resolved)
    }

    fn compose_role(
        &self,
        name: &str,
        session: &str,
        read: &mut Vec<Slot>,
    ) -> Option<ResolvedCaller> {
        let role = &self.roles.get(name)?.value;
        let identity = self.policies_of(EntityKind::Role, name, read);
        let mut principal =
            Principal::role_session(self.id(), &role.path, &role.name, &role.id, session)
                .in_partition(self.partition());
        principal.tags = role.tags.iter().map(Tag::to_pair).collect();
        let boundary = self.boundary(&role.boundary, read);
        let policies = PolicySet { identity, boundary, ..PolicySet::default() };
        Some(ResolvedCaller::new(principal, policies))
    }

    /// Returns the policies of an IAM group, or `None` if the group does not exist.
    pub fn group_policies(&self, name: &str) -> Option<Vec<Arc<CompiledPolicy>>> {
        self.group(name)?;
        Some(self.policies_of(EntityKind::Group, &name.to_ascii_lowercase(), &mut Vec::new()))
    }

    fn policies_of(
        &self,
        kind: EntityKind,
        name: &str,
        read: &mut Vec<Slot>,
    ) -> Vec<Arc<CompiledPolicy>> {
        read.push(Slot::entity(kind, name));
        let inline = self.inline_states(kind, name).map(|i| i.compiled(kind, name));
        let managed = self.attached(kind, name).map(|arn| self.read_managed(arn, read));
        // Fail closed: a policy that this build cannot parse might contain a deny.
        inline.chain(managed).filter_map(|policy| policy.or_else(deny_everything)).collect()
    }

    fn read_managed(&self, arn: &str, read: &mut Vec<Slot>) -> Option<Arc<CompiledPolicy>> {
        read.push(Slot::policy(arn));
        self.managed(arn)
    }

    /// Returns the implicit policy that `AllowUsersToChangePassword` grants to every user.
    fn own_password_policy(&self) -> Option<Arc<CompiledPolicy>> {
        static POLICY: LazyLock<Option<Arc<CompiledPolicy>>> = LazyLock::new(|| {
            // `Resource` can be `*` because `check_own_password` limits users to their own
            // password.
            let text = concat!(
                r#"{"Version":"2012-10-17","Statement":{"Sid":"AllowUsersToChangePassword","#,
                r#""Effect":"Allow","#,
                r#""Action":["iam:ChangePassword","iam:GetAccountPasswordPolicy"],"#,
                r#""Resource":"*"}}"#,
            );
            let name = "AllowUsersToChangePassword".into();
            let source = PolicySource::UserInline { user: "*".into(), name };
            compile_policy(text, PolicyKind::Identity, source)
        });
        if self.password_policy()?.users_can_change { POLICY.clone() } else { None }
    }

    /// Returns the permissions boundary. If its policy is missing, the boundary denies everything.
    fn boundary(&self, arn: &str, read: &mut Vec<Slot>) -> Option<Arc<CompiledPolicy>> {
        if arn.is_empty() {
            return None;
        }
        self.read_managed(arn, read).or_else(deny_everything)
    }

    /// Resolves a session at `now`. Returns `None` if its user or role does not exist, or if its
    /// policies cannot be parsed.
    fn session(&self, caller: &CallerRef, now: u64) -> Option<Arc<ResolvedCaller>> {
        match caller.kind {
            caller_kind::USER_SESSION => self.user_session(caller, now),
            caller_kind::FEDERATED_SESSION => self.federated_session(caller, now),
            _ if caller.id == ROOT_ENTITY => self.assumed_root(caller, now),
            _ => self.role_session(caller, now),
        }
    }

    /// Resolves an `AssumeRoot` session from the management account. It is valid only with a task
    /// policy.
    fn assumed_root(&self, caller: &CallerRef, now: u64) -> Option<Arc<ResolvedCaller>> {
        let session = context(caller, now).with_assumed_root();
        let principal = Principal::root(self.id()).with_session(session);
        let session = Some(compile_session_policies(self, &caller.session_policies)?);
        let policies = PolicySet { session, ..PolicySet::default() };
        caller.has_session_policies.then(|| Arc::new(ResolvedCaller::new(principal, policies)))
    }

    fn role_session(&self, caller: &CallerRef, now: u64) -> Option<Arc<ResolvedCaller>> {
        let policies = caller.has_session_policies.then_some(caller.session_policies.as_slice());
        let role = self.resolve_role(&caller.id, &caller.session, policies)?;
        let mut principal = role.principal.clone().with_session(context(caller, now));
        principal.tags = merge_tags(&principal.tags, &caller.session_tags);
        Some(Arc::new(role.with_principal(principal)))
    }

    /// Resolves a user by unique ID. An empty ID means the root user.
    fn resolve_user_by_id(&self, id: &str) -> Option<Arc<ResolvedCaller>> {
        if id.is_empty() {
            return Some(self.root());
        }
        self.resolve_user(&self.user_by_id(id)?.name.to_ascii_lowercase())
    }

    fn user_session(&self, caller: &CallerRef, now: u64) -> Option<Arc<ResolvedCaller>> {
        let user = self.resolve_user_by_id(&caller.id)?;
        let principal = user.principal.clone().with_session(context(caller, now));
        Some(Arc::new(user.with_principal(principal)))
    }

    fn federated_session(&self, caller: &CallerRef, now: u64) -> Option<Arc<ResolvedCaller>> {
        let user = self.resolve_user_by_id(&caller.id)?;
        let issuer = &user.principal;
        let mut principal =
            Principal::federated_user(self.id(), "/", "", &caller.id, &caller.session)
                .in_partition(self.partition())
                .with_session(context(caller, now));
        principal.entity_arn = Arc::clone(&issuer.arn);
        principal.tags = merge_tags(&issuer.tags, &caller.session_tags);
        let mut policies = user.policies.clone();
        if caller.id.is_empty() {
            policies.identity = vec![allow_everything()?];
        }
        policies.session = if caller.has_session_policies {
            Some(compile_session_policies(self, &caller.session_policies)?)
        } else {
            None
        };
        Some(Arc::new(ResolvedCaller::new(principal, policies)))
    }

    /// Returns `true` if a session was issued before a reset, and had expired by the Raft group's
    /// time or is dated after the reset. It would otherwise be valid for a second time.
    fn is_ended_by_reset(&self, session: &CallerRef) -> bool {
        let known = usize::try_from(session.time_resets).unwrap_or(usize::MAX);
        let mut later_resets = self.time_resets().iter().skip(known);
        later_resets.any(|reset| {
            session.expires <= reset.previous
                || session.issued > reset.started.saturating_add(CLOCK_SKEW_MAX_MILLIS)
        })
    }
}
