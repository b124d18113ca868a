//! Resolves a caller reference from the Raft log into a principal and its policies.

mod administrator;
mod cache;
mod creators;
mod credential_owner;
mod origins;
mod resolved;
mod role_search;
mod session;
mod stamps;

use std::sync::{Arc, LazyLock};

use tidegate_policy::{
    CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, PolicySource, Principal,
};

pub(crate) use self::administrator::may_allow_iam_or_sts;
pub use self::resolved::ResolvedCaller;
pub(crate) use self::stamps::Stamps;
use self::{
    cache::{PRINCIPALS, PrincipalKey},
    session::compile_session_policies,
    stamps::Slot,
};
use crate::{
    AccountState, EntityKind, ResourceKind,
    command::{CallerRef, caller_kind},
    rejection::{Rejection, RejectionKind},
    resource::ResourceBody,
};

fn invalid_token(access_key: &str) -> Rejection {
    let truncated: String = access_key.chars().take(24).collect();
    Rejection::new(
        RejectionKind::InvalidClientTokenId,
        format!("The security token included in the request is invalid: `{truncated}`."),
    )
}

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
                role.policies.session = Some(compile_session_policies(texts)?);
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
        principal.tags =
            user.tags.iter().map(|t| (t.key.as_str().into(), t.value.as_str().into())).collect();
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
        principal.tags =
            role.tags.iter().map(|t| (t.key.as_str().into(), t.value.as_str().into())).collect();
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
            let document = PolicyDocument::parse(text, PolicyKind::Identity).ok()?;
            let name = "AllowUsersToChangePassword".into();
            let source = PolicySource::UserInline { user: "*".into(), name };
            Some(Arc::new(CompiledPolicy::compile(source, &document)))
        });
        let policy = self.resource(ResourceKind::PasswordPolicy, self.id().as_str())?;
        let allows = matches!(
            &policy.value.body,
            Some(ResourceBody::PasswordPolicy(p)) if p.users_can_change
        );
        if allows { POLICY.clone() } else { None }
    }

    /// Returns the permissions boundary. If its policy is missing, the boundary denies everything.
    fn boundary(&self, arn: &str, read: &mut Vec<Slot>) -> Option<Arc<CompiledPolicy>> {
        if arn.is_empty() {
            return None;
        }
        self.read_managed(arn, read).or_else(deny_everything)
    }
}

/// Returns the substitute for a policy that is missing or cannot be parsed.
fn deny_everything() -> Option<Arc<CompiledPolicy>> {
    let text =
        r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}"#;
    let document = PolicyDocument::parse(text, PolicyKind::Identity).ok()?;
    Some(Arc::new(CompiledPolicy::compile(PolicySource::Session(usize::MAX), &document)))
}
