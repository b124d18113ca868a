//! Authorization rules and quotas for issuing and lifting quarantines.

use super::{NodeLocalState, status::QuarantineSubject};
use crate::{
    Rejection, RejectionKind,
    record::node_local::{
        QUARANTINE_MILLIS_MAX, Quarantine, REASON_CHARS_MAX, Target, target_kind,
    },
};

/// Maximum number of active quarantines per issuer. To cover more targets, quarantine the whole
/// account.
pub const ISSUER_MAX: usize = 100;
/// Maximum number of stored quarantines written by one node. This bounds memory use on every node.
pub const NODE_MAX: usize = 10_000;
/// Maximum number of active quarantines per account. Operators are exempt.
const ACCOUNT_MAX: usize = 1_000;
/// The part of [`ACCOUNT_MAX`] that is reserved for the root user.
const RESERVED_FOR_ROOT: usize = 100;
/// The part of [`NODE_MAX`] that is reserved for operators.
const RESERVED_FOR_OPERATORS: usize = 1_000;
/// Maximum number of quarantines that one command can lift.
pub const LIFTS_PER_COMMAND_MAX: usize = 100;

fn denied(message: impl Into<String>) -> Rejection {
    Rejection::new(RejectionKind::AccessDenied, message)
}

/// Checks that the issuer's account can quarantine `target`, regardless of policies.
///
/// `is_root_key` is `true` if the target is an access key of the root user. `operator` is the ID of
/// the operator account.
///
/// A target cannot lift its own quarantine, so no caller may be able to lock out a higher
/// authority. Only an operator can quarantine an account, a root user or another operator.
pub fn check_can_quarantine(
    issuer_account: u64,
    account: u64,
    target: &Target,
    is_root_key: bool,
    operator: u64,
) -> Result<(), Rejection> {
    let by_operator = issuer_account == operator;
    if account == operator && !by_operator {
        return Err(denied("Only a cluster operator can quarantine a cluster operator."));
    }
    if account == operator && target.kind == target_kind::ACCOUNT {
        return Err(Rejection::invalid(
            "The operator account cannot be quarantined as a whole, because the quarantine could \
             never be lifted.",
        ));
    }
    if by_operator {
        return Ok(());
    }
    if matches!(target.kind, target_kind::ACCOUNT | target_kind::ROOT_IN_LINEAGE) || is_root_key {
        return Err(denied("Only a cluster operator can quarantine an account or its root user."));
    }
    if issuer_account != account {
        return Err(denied(format!(
            "The account {issuer_account:012} cannot quarantine principals in the account \
             {account:012}."
        )));
    }
    Ok(())
}

/// Checks that `lifter` can lift a quarantine.
///
/// The target never can. A cluster operator can, and so can the account's root user unless the
/// quarantine targets the account or the root user.
pub fn check_can_lift(
    quarantine: &Quarantine,
    lifter: &QuarantineSubject<'_>,
    by_operator: bool,
) -> Result<(), Rejection> {
    let id = &quarantine.id;
    if quarantine.covers(lifter) {
        return Err(denied(format!("The quarantine {id} cannot be lifted by its own target.")));
    }
    let kind = quarantine.target.as_ref().map_or(0, |t| t.kind);
    let requires_operator = matches!(kind, target_kind::ACCOUNT | target_kind::ROOT_IN_LINEAGE);
    let by_root = lifter.is_root && lifter.account == quarantine.account && !requires_operator;
    if by_operator || by_root {
        return Ok(());
    }
    Err(denied(format!(
        "The quarantine {id} can be lifted only by a cluster operator, or by the account's root \
         user if it is not the target."
    )))
}

/// Checks the per-issuer, per-account and per-node quotas for a new quarantine.
///
/// The issuer and account quotas count active quarantines, and the node quota counts all stored
/// ones. Part of the account quota is reserved for the root user, and part of the node quota for
/// operators. No account can store more than remains free for the others. `issuer` is the ARN of
/// the issuing user or role.
pub fn check_quota(
    local: &NodeLocalState,
    issuer: &str,
    (account, by_root, by_operator): (u64, bool, bool),
    node: u64,
    now: u64,
    is_lifted: impl Fn(&Quarantine) -> bool,
) -> Result<(), Rejection> {
    let account_count =
        local.quarantines_of(account).filter(|q| q.is_active(now) && !is_lifted(q)).count();
    let (mut issuer_count, mut node_count) = (0, 0);
    for quarantine in local.quarantines() {
        issuer_count += usize::from(
            quarantine.issuer_principal == issuer
                && quarantine.is_active(now)
                && !is_lifted(quarantine),
        );
        node_count += usize::from(quarantine.node == node);
    }
    if issuer_count >= ISSUER_MAX {
        return Err(Rejection::limit("QuarantinesPerIssuer", ISSUER_MAX));
    }
    let root_reserve = if by_root { 0 } else { RESERVED_FOR_ROOT };
    if !by_operator && account_count >= ACCOUNT_MAX - root_reserve {
        return Err(Rejection::limit("QuarantinesPerAccount", ACCOUNT_MAX));
    }
    let operator_reserve = if by_operator { 0 } else { RESERVED_FOR_OPERATORS };
    if node_count >= NODE_MAX - operator_reserve {
        return Err(Rejection::limit("QuarantinesPerNode", NODE_MAX));
    }
    // Expired and lifted quarantines stay stored, so the quotas above do not limit their number.
    let stored = local.quarantines_of(account).filter(|q| q.node == node).count();
    let free = NODE_MAX - operator_reserve - node_count;
    if !by_operator && stored + 2 * root_reserve >= free {
        return Err(Rejection::limit("StoredQuarantinesPerAccount", stored));
    }
    Ok(())
}

/// Checks that a reason is non-empty, within the length limit and free of control characters.
pub fn check_reason(reason: &str) -> Result<(), Rejection> {
    let is_text = !reason.chars().any(char::is_control);
    if is_text && (1..=REASON_CHARS_MAX).contains(&reason.trim().chars().count()) {
        return Ok(());
    }
    Err(Rejection::invalid(format!(
        "A quarantine requires a single-line reason of 1 to {REASON_CHARS_MAX} characters."
    )))
}

/// Validates a quarantine's ID, target, duration and reason.
pub fn check_quarantine(quarantine: &Quarantine) -> Result<(), Rejection> {
    let has_id_and_target = (1..=64).contains(&quarantine.id.len()) && quarantine.target.is_some();
    let is_bounded = quarantine.until.saturating_sub(quarantine.issued) <= QUARANTINE_MILLIS_MAX;
    if has_id_and_target && is_bounded {
        return check_reason(&quarantine.reason);
    }
    Err(Rejection::invalid("A quarantine requires an ID, a target and a valid expiry."))
}
