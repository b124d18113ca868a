//! Authorization rules and quotas for issuing and lifting quarantines.

use tidegate_base::AccountId;

use super::{NodeLocalState, status::QuarantineSubject};
use crate::{
    DirectoryState, Rejection,
    record::node_local::{Quarantine, REASON_CHARS_MAX, Target, target_kind},
};

/// Maximum number of active quarantines per issuer. To cover more targets, quarantine the whole
/// account.
pub const ISSUER_MAX: usize = 100;
/// Maximum number of stored quarantines written by one node. This bounds memory use on every node.
pub const NODE_MAX: usize = 10_000;
/// Maximum number of active quarantines that one account has issued in an account. Operators are
/// exempt.
const ACCOUNT_MAX: usize = 1_000;
/// The part of [`ACCOUNT_MAX`] that is reserved for the root user.
const RESERVED_FOR_ROOT: usize = 100;
/// The part of a tenant's share of [`NODE_MAX`] that is reserved for management accounts.
const RESERVED_FOR_MANAGEMENT: usize = 200;
/// The part of [`NODE_MAX`] that is reserved for operators.
const RESERVED_FOR_OPERATORS: usize = 1_000;
/// Maximum number of quarantines that one command can lift.
pub const LIFTS_PER_COMMAND_MAX: usize = 100;

/// The rank of one account in the incidents of another, from lowest to highest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Authority {
    /// The account itself.
    Account,
    /// The management account of its current organization.
    Organization,
    /// The cluster operator's account.
    Operator,
}

impl Authority {
    /// Returns the authority that `caller` has over `account`, if any. A sponsor has none.
    pub fn of(directory: &DirectoryState, caller: AccountId, account: AccountId) -> Option<Self> {
        let is_operator =
            |id: AccountId| directory.cluster().is_some_and(|c| c.operator == id.as_u64());
        if is_operator(caller) {
            return Some(Self::Operator);
        }
        if caller == account {
            return Some(Self::Account);
        }
        let manager = directory.organization_of(account)?.management_account();
        (manager == caller && !is_operator(account)).then_some(Self::Organization)
    }
}

/// Checks that an issuer with `authority` can quarantine `target`, regardless of policies.
/// `is_root_key` is `true` if the target is an access key of the root user.
///
/// A target cannot lift its own quarantine, so no caller may be able to lock out a higher
/// authority.
pub fn check_can_quarantine(
    authority: Authority,
    target: &Target,
    is_root_key: bool,
    is_operator_account: bool,
) -> Result<(), Rejection> {
    if authority < Authority::Operator
        && (is_operator_account || target.kind == target_kind::TENANT)
    {
        return Err(Rejection::denied(
            "Only a cluster operator can quarantine a tenant or a cluster operator.",
        ));
    }
    if is_operator_account && target.kind == target_kind::ACCOUNT {
        return Err(Rejection::invalid(
            "The operator account cannot be quarantined as a whole, because the quarantine could \
             never be lifted.",
        ));
    }
    if authority == Authority::Account && (is_root_key || !is_below_root(target)) {
        return Err(Rejection::denied(
            "Only a cluster operator can quarantine an account or its root user. A management \
             account can also do so in its members.",
        ));
    }
    Ok(())
}

fn is_below_root(target: &Target) -> bool {
    matches!(target.kind, target_kind::PRINCIPAL | target_kind::ACCESS_KEY)
}

/// Checks that `lifter` can lift a quarantine, as far as the account's Raft group can tell.
///
/// The target never can. A higher [`Authority`] can. The account's root user can lift those that
/// the account itself has issued.
pub fn check_can_lift(
    quarantine: &Quarantine,
    lifter: &QuarantineSubject<'_>,
    outranks_account: bool,
) -> Result<(), Rejection> {
    let id = &quarantine.id;
    if quarantine.covers(lifter) {
        return Err(Rejection::denied(format!(
            "The quarantine {id} cannot be lifted by its own target."
        )));
    }
    if outranks_account {
        return Ok(());
    }
    let issuer = quarantine.issuer_account();
    if issuer != quarantine.account {
        return Err(Rejection::denied(format!(
            "The quarantine {id} was issued by the account {issuer:012}, so the target's account \
             cannot lift it."
        )));
    }
    let is_own_root = lifter.is_root && lifter.account == quarantine.account;
    if is_own_root && quarantine.target.as_ref().is_some_and(is_below_root) {
        return Ok(());
    }
    Err(Rejection::denied(format!(
        "The quarantine {id} can be lifted only by a cluster operator, by the organization's \
         management account, or by the account's root user if it is not the target."
    )))
}

/// Checks the per-issuer, per-account and per-node quotas for the quarantine `new`.
///
/// The issuer and account quotas count active quarantines, and the node quota counts all stored
/// ones. The issuer's account pays, so a member cannot use up its management account's quotas. Part
/// of the account quota is reserved for the root user, and part of the node quota for operators. No
/// tenant can store more than remains free for the others.
pub fn check_quota(
    local: &NodeLocalState,
    directory: &DirectoryState,
    new: &Quarantine,
    (authority, by_root): (Authority, bool),
    is_lifted: impl Fn(&Quarantine) -> bool,
) -> Result<(), Rejection> {
    let is_active = |q: &Quarantine| q.is_active(new.issued) && !is_lifted(q);
    let issued = local.quarantines().filter(|q| q.issuer_principal == new.issuer_principal);
    if issued.filter(|q| is_active(q)).count() >= ISSUER_MAX {
        return Err(Rejection::limit("QuarantinesPerIssuer", ISSUER_MAX));
    }
    let on_node = || local.quarantines().filter(|q| q.node == new.node);
    let by_operator = authority == Authority::Operator;
    let operator_reserve = if by_operator { 0 } else { RESERVED_FOR_OPERATORS };
    let free = (NODE_MAX - operator_reserve).saturating_sub(on_node().count());
    if free == 0 {
        return Err(Rejection::limit("QuarantinesPerNode", NODE_MAX));
    }
    if by_operator {
        return Ok(());
    }
    let payer = new.issuer_account();
    let mut reserve = if by_root { 0 } else { RESERVED_FOR_ROOT };
    let in_account = local.quarantines_of(new.account).filter(|q| q.issuer_account() == payer);
    if in_account.filter(|q| is_active(q)).count() >= ACCOUNT_MAX - reserve {
        return Err(Rejection::limit("QuarantinesPerAccount", ACCOUNT_MAX));
    }
    // Expired and lifted quarantines stay stored, so the quotas above do not limit their number.
    let sponsor_of = |account| directory.tenancy(account).sponsor;
    let sponsor = sponsor_of(payer);
    // A sponsor counts only its own, so that the accounts that it created cannot starve it.
    let is_counted = |other| other == payer || (payer != sponsor && sponsor_of(other) == sponsor);
    let stored = on_node().filter(|q| is_counted(q.issuer_account())).count();
    if payer != sponsor && authority == Authority::Account {
        reserve += RESERVED_FOR_MANAGEMENT;
    }
    if stored + 2 * reserve >= free {
        return Err(Rejection::limit("StoredQuarantinesPerTenant", stored));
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
    if has_id_and_target && (quarantine.has_valid_duration() || quarantine.is_open_ended()) {
        return check_reason(&quarantine.reason);
    }
    Err(Rejection::invalid("A quarantine requires an ID, a target and a valid expiry."))
}
