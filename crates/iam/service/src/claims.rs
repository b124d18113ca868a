//! Validates the quarantines and session revocations that nodes write, regardless of their origin.
//!
//! Authentication, listing and the import into a Raft group all use [`claim_validator`]. See
//! `docs/adr/0017-limit-node-authority-to-its-accounts.md`.

use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::{
    AccountState,
    node_local::{
        ABSENCE_MILLIS_MAX, Authority, Claim, NodeLocalKey, NodeLocalState, Quarantine,
        ROOT_ENTITY, Target, check_can_quarantine, is_void, revoked_before, target_kind,
    },
};
use tidegate_replica::Record;

use crate::{View, quarantine::operator_account};

/// Returns a predicate that tests whether a claim about `account` is valid in this view.
///
/// A node that is authoritative for the account is trusted. For any other writer, including a
/// revoked one, the issuer's account must have authority over the target. The issuer's own
/// permissions were checked by the writer and are not checked again, because a target could
/// otherwise end a claim by removing them.
pub fn claim_validator(view: &View, account: &AccountState) -> impl Fn(Claim<'_>) -> bool {
    move |claim| {
        let is_authoritative = |writer| view.directory.is_authoritative_for(writer, account.id());
        let is_operator_account = account.id().as_u64() == operator_account(view);
        match claim {
            // A quarantine of the whole operator account could never be lifted.
            Claim::Quarantine(q) | Claim::Imported(q)
                if is_void(&view.directory, q) || (is_operator_account && q.is_account_wide()) =>
            {
                false
            }
            Claim::Imported(_) => true,
            Claim::Quarantine(quarantine) => {
                is_authoritative(quarantine.node)
                    || is_authorized_quarantine(view, account, quarantine)
            }
            Claim::SessionRevocation(writer, revocation) => {
                account.has_role(&revocation.role)
                    && (is_authoritative(writer.0)
                        || claimed_authority(view, &revocation.issuer, account).is_some())
            }
        }
    }
}

fn is_authorized_quarantine(view: &View, account: &AccountState, quarantine: &Quarantine) -> bool {
    let Some(target) = &quarantine.target else { return false };
    let (targets_root, operator) = (covers_root(account, target), operator_account(view));
    // The operator's root user is needed to recover from a compromised node.
    if targets_root && quarantine.account == operator {
        return false;
    }
    claimed_authority(view, &quarantine.issuer_principal, account).is_some_and(|authority| {
        check_can_quarantine(authority, target, targets_root, quarantine.account == operator)
            .is_ok()
    })
}

/// Returns the authority that the principal with the ARN `issuer` can have had over `account`. Any
/// management account counts, so that a member cannot void a claim by leaving its organization.
/// This gives the writer no more power than naming an operator as the issuer.
fn claimed_authority(view: &View, issuer: &str, account: &AccountState) -> Option<Authority> {
    let issuer = AccountId::in_arn(issuer)?;
    Authority::of(&view.directory, issuer, account.id()).or_else(|| {
        let is_manager = view.directory.organization_of(issuer)?.management_account() == issuer;
        let is_operator_account = account.id().as_u64() == operator_account(view);
        (is_manager && !is_operator_account).then_some(Authority::Organization)
    })
}

/// Returns true if a target covers the root user or one of its keys, regardless of its declared
/// kind.
fn covers_root(account: &AccountState, target: &Target) -> bool {
    target.kind == target_kind::ROOT_IN_LINEAGE
        || target.id == ROOT_ENTITY
        || account.access_key(&target.id).is_some_and(|key| key.user.is_empty())
}

/// Returns true if `record` is a quarantine or session revocation that is in effect at `now`, and
/// that the account's Raft group has yet to import. A revoked node's records are kept only so long.
pub fn awaits_import(view: &View, record: &Record, now: UnixMillis) -> bool {
    let key = NodeLocalKey::decode(&record.key).map(|(key, _)| key);
    let Some(NodeLocalKey::Quarantine(number, _) | NodeLocalKey::SessionRevocation(number, _)) =
        key
    else {
        return false;
    };
    let mut written = NodeLocalState::default();
    if written.apply_record(record).is_err() {
        return false;
    }
    let Some(account) = stored_account(view, number) else {
        // The account may not have reached this node yet.
        return AccountId::from_u64(number).is_ok_and(|id| view.directory.account(id).is_some());
    };
    let is_trusted = claim_validator(view, account);
    let is_missing = |quarantine: &Quarantine| {
        let is_imported = account.imported_quarantine(&quarantine.id).is_some_and(|imported| {
            imported.target == quarantine.target
                && (imported.key_deleted || imported.until >= quarantine.until)
        });
        !is_imported
            && !account.has_lifted(&quarantine.id)
            && quarantine.is_active(now.0)
            && is_trusted(Claim::Quarantine(quarantine))
    };
    let imported_cutoff = |role: &str| revoked_before(None, account, role, now.0, &is_trusted);
    let mut revocations = written.revocations_of(number, now.0, &is_trusted);
    written.quarantines().any(|quarantine| is_missing(quarantine))
        || revocations.any(|revocation| revocation.before > imported_cutoff(&revocation.role))
}

/// Returns true if `record` is an open-ended quarantine that can be deleted, because it was lifted
/// long enough ago or its account no longer exists.
pub fn is_spent_quarantine(view: &View, record: &Record, now: UnixMillis) -> bool {
    let Some((NodeLocalKey::Quarantine(number, id), _)) = NodeLocalKey::decode(&record.key) else {
        return false;
    };
    let has_ended = match stored_account(view, number) {
        // Console sessions that began before the lift still look for the quarantine.
        Some(account) => account
            .lifted_at(&id)
            .is_some_and(|lifted| now.0 > lifted.saturating_add(ABSENCE_MILLIS_MAX)),
        None => {
            view.directory.was_closed(number)
                && AccountId::from_u64(number).is_ok_and(|id| view.directory.account(id).is_none())
        }
    };
    let mut written = NodeLocalState::default();
    has_ended
        && written.apply_record(record).is_ok()
        && written.quarantines().any(|quarantine| quarantine.is_open_ended())
}

/// Returns this node's copy of an account, even if it is fenced.
fn stored_account(view: &View, number: u64) -> Option<&AccountState> {
    let id = AccountId::from_u64(number).ok()?;
    Some(view.groups.get(&view.group_of(id).ok()?.0)?.account(id)?)
}
