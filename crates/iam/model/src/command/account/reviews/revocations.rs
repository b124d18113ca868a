//! Applies the revocations of an access review when it is signed off.

use crate::{
    AccountState, EntityKind, Key, Rejection, RejectionKind,
    command::account::{ApplyContext, service_linked::check_unprotected},
    record::{
        DisableCause, InlinePolicy, Role, compliance::reviews::Review,
        node_local::SessionRevocation,
    },
    state::compliance::{
        LockoutCheck,
        reviews::{
            Entry,
            access::{CUT_OFF_POLICY, CUT_OFF_POLICY_NAME, CUT_OFF_TRUST_POLICY},
        },
    },
};

fn has_administrator_user(account: &AccountState, now: u64) -> bool {
    LockoutCheck::new(account, now).administrators().next().is_some()
}

fn has_administrator_role(account: &AccountState) -> bool {
    account.roles().map(|role| &role.value).any(|role| {
        role.trust_policy != CUT_OFF_TRUST_POLICY && account.can_grant(EntityKind::Role, &role.name)
    })
}

impl ApplyContext<'_> {
    /// Rejects a revocation that sign-off could not apply.
    pub(super) fn check_revocable(&self, id: &str) -> Result<(), Rejection> {
        self.account.reviewed_role(id).map_or(Ok(()), check_unprotected)
    }

    pub(super) fn apply_revocations(
        &mut self,
        review: &Review,
        entries: &[Entry],
    ) -> Result<(), Rejection> {
        let (account, signer) = (self.account, self.caller_arn());
        for entry in entries {
            let Some(decision) = entry.current_decision().filter(|d| d.revoke) else { continue };
            let id = &entry.item.id;
            if account.user_by_id(id).is_some() {
                let reason = format!("Access review {}: {}", review.id, decision.reason);
                self.disable_user(id, DisableCause::Review, &reason)?;
            } else if let Some(role) = account.reviewed_role(id) {
                self.cut_off_role(role, &signer);
            }
        }
        self.check_account_stays_administered()
    }

    /// Prevents new sessions, and ends the existing ones permanently. The role keeps its policies,
    /// so an administrator can restore it.
    fn cut_off_role(&mut self, role: &Role, signer: &str) {
        let (account, name) = (self.account_id, role.name.to_ascii_lowercase());
        let trust_policy = CUT_OFF_TRUST_POLICY.to_owned();
        let untrusting = Role { trust_policy, trusted: Vec::new(), ..role.clone() };
        self.changes.put(Key::Role(account, name.clone()), &untrusting);
        let deny = InlinePolicy {
            name: CUT_OFF_POLICY_NAME.to_owned(),
            document: CUT_OFF_POLICY.to_owned(),
        };
        let key = Key::Inline(account, EntityKind::Role, name, deny.name.to_ascii_lowercase());
        self.changes.put(key, &deny);
        let earlier = self.account.revocations.get(role.id.as_str()).map_or(0, |r| r.before);
        let revocation = SessionRevocation {
            before: self.time.max(earlier),
            role: role.id.clone(),
            issuer: signer.to_owned(),
        };
        self.changes.put(Key::SessionRevocation(account, role.id.clone()), &revocation);
    }

    /// Checks the revocations together, because a user may be an administrator only through a role
    /// that is revoked too.
    fn check_account_stays_administered(&self) -> Result<(), Rejection> {
        let before = self.account;
        if self.changes.writes.is_empty() || LockoutCheck::new(before, self.time).root_has_access()
        {
            return Ok(());
        }
        let mut after = before.clone();
        for (key, value) in &self.changes.writes {
            after
                .apply_record(key, value.as_ref(), 0)
                .map_err(|error| Rejection::invalid(error.to_string()))?;
        }
        // An account without administrator users is administered through federation.
        let is_locked_out = if has_administrator_user(before, self.time) {
            !has_administrator_user(&after, self.time)
        } else {
            has_administrator_role(before) && !has_administrator_role(&after)
        };
        if !is_locked_out {
            return Ok(());
        }
        Err(Rejection::new(
            RejectionKind::UnmodifiableEntity,
            "The revocations would remove the account's last administrator, and the root user has \
             no password or active access key. Keep an administrator, or add another one.",
        ))
    }
}
