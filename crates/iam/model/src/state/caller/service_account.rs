//! Resolves service accounts: imported keys that act as their user, but only through a gateway.
//!
//! [`AccountState::resolve`] rejects them, and every API, caller token, follower and command
//! depends on that function. A service account therefore obtains no key, password or session.

use std::sync::Arc;

use tidegate_policy::{PolicyKind, PolicySource};

use super::{
    cache::{PRINCIPALS, PrincipalKey},
    invalid_token,
};
use crate::{
    AccountState, CallerRef, Rejection, RejectionKind, ResolvedCaller,
    record::{AccessKey, ServiceAccount, caller::caller_kind},
    validate::compile_policy,
};

impl AccessKey {
    /// Rejects a service account.
    pub fn check_not_service_account(&self) -> Result<(), Rejection> {
        if self.service_account.is_none() {
            return Ok(());
        }
        let id = &self.id;
        Err(Rejection::denied(format!("The service account {id} works only through a gateway.")))
    }
}

impl AccountState {
    /// Like [`Self::resolve`], for a request that a gateway relays. Accepts a service account.
    pub fn resolve_relayed(
        &self,
        caller: &CallerRef,
        now: u64,
    ) -> Result<Arc<ResolvedCaller>, Rejection> {
        let key = self.access_key(&caller.access_key).filter(|_| caller.kind == caller_kind::USER);
        let Some(service_account) = key.and_then(|key| key.service_account.as_deref()) else {
            return self.resolve(caller, now);
        };
        let key = self.current_key(caller, now)?;
        if key.has_ended(now) {
            let message = format!("The service account {} has expired.", key.id);
            return Err(Rejection::new(RejectionKind::AccessKeyExpired, message));
        }
        self.resolve_service_account(&key.user, service_account)
            .filter(|found| *found.principal.entity_id == *service_account.owner_id)
            .ok_or_else(|| invalid_token(&key.id))
    }

    /// Returns `None` if the user does not exist, or if the policy cannot be parsed.
    fn resolve_service_account(
        &self,
        user: &str,
        ServiceAccount { policy, .. }: &ServiceAccount,
    ) -> Option<Arc<ResolvedCaller>> {
        if policy.is_empty() {
            return self.resolve_user(user);
        }
        // The policy is part of the cache key, so the key's record needs no stamp.
        let key = PrincipalKey::ServiceAccount(user.into(), policy.as_str().into());
        PRINCIPALS.get_or_build(&self.stamps, key, |read| {
            let policy = compile_policy(policy, PolicyKind::Session, PolicySource::Session(0))?;
            let mut resolved = self.compose_user(user, read)?;
            resolved.policies.session = Some(vec![policy]);
            resolved.is_service_account = true;
            Some(resolved)
        })
    }
}
