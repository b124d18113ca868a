//! Quarantines, lifting quarantines, and session revocation. Any node can serve these.
//!
//! Each function authorizes the caller and returns the record to write; the node persists it.

use std::sync::Arc;

use tidegate_base::{AccountId, Arn, UnixMillis};
use tidegate_model::{
    AccountState, EntityKind,
    command::LiftQuarantine,
    node_local::{
        Authority, Claim, NO_EXPIRY, QUARANTINE_MILLIS_MAX, QUARANTINE_MILLIS_MIN, Quarantine,
        QuarantineSubject, SessionRevocation, Target, active_quarantines, check_can_lift,
        check_can_quarantine, check_quota, check_reason, is_void, quarantine_claims,
        revoked_before, target_kind,
    },
    version::SAFE_DEFAULTS_VERSION,
};
use tidegate_policy::PrincipalKind;
use tidegate_replica::NodeId;

use crate::{
    Caller, Reason, ServiceError, View,
    authenticate::{check_entity, check_in},
    claim_validator,
    error::invalid,
    quarantine_expiry::is_warning_due,
    quarantine_status::{operator_state, sponsor_of, tenant_quarantines},
};

/// The target of a quarantine, as the caller specified it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum QuarantineTarget {
    /// A user, role or root user by ARN.
    Principal(String),
    /// A long-term or temporary access key, by id.
    AccessKey(String),
    /// An entire account, by its 12-digit id.
    Account(String),
    /// All present and future accounts of a tenant, by the id of any of them.
    Tenant(String),
}

/// A request to create a quarantine.
#[derive(Clone, Debug)]
pub struct QuarantineRequest {
    /// The quarantine's unique id, which also serves as the idempotency key.
    pub id: String,
    /// The principal, key or account to quarantine.
    pub target: QuarantineTarget,
    /// A free-text justification.
    pub reason: String,
    /// The duration, in milliseconds. Only an access key can be quarantined without one.
    pub duration_ms: Option<u64>,
}

fn not_found(entity_kind: &str, name: &str) -> ServiceError {
    let message = format!(
        "the {entity_kind} `{name:.140}` is unknown to this node; it may not have propagated yet"
    );
    ServiceError::new(Reason::NoSuchEntity, message)
}

/// Returns the cluster operator's account id, or 0 before bootstrap.
pub(crate) fn operator_account(view: &View) -> u64 {
    view.directory.cluster().map_or(0, |c| c.operator)
}

/// Returns true if the caller belongs to the cluster operator's account.
pub fn is_operator(view: &View, caller: &Caller) -> bool {
    caller.account.as_u64() == operator_account(view)
}

/// Returns the caller's authority over `account`. Only an operator has any over `None`, which
/// stands for an unknown account or for several.
fn authority(
    view: &View,
    caller: &Caller,
    account: Option<AccountId>,
) -> Result<Authority, ServiceError> {
    let found = match account {
        Some(account) => Authority::of(&view.directory, caller.account, account),
        None => is_operator(view, caller).then_some(Authority::Operator),
    };
    found.ok_or_else(|| {
        let message = "Only a cluster operator can manage quarantines in another account or of a \
                       tenant. A management account can manage those in its current members.";
        ServiceError::denied(message)
    })
}

/// Rejects a target that the caller has no authority over. Runs before any lookup, so errors do not
/// reveal what other accounts contain.
fn check_account(
    view: &View,
    caller: &Caller,
    requested: &QuarantineTarget,
) -> Result<(), ServiceError> {
    let account = match requested {
        QuarantineTarget::Account(text) => text.parse().ok(),
        QuarantineTarget::Principal(text) => Arn::parse(text).ok().and_then(|arn| arn.account_id()),
        QuarantineTarget::AccessKey(id) => view.directory.account_of_key(id),
        QuarantineTarget::Tenant(_) => None,
    };
    authority(view, caller, account).map(drop)
}

/// Resolves a target. A missing target is reported only if the caller is allowed to perform
/// `action` on it.
fn find_target(
    view: &View,
    caller: &Caller,
    action: &str,
    requested: &QuarantineTarget,
) -> Result<(Target, AccountId, bool), ServiceError> {
    check_account(view, caller, requested)?;
    resolve(view, requested).or_else(|error| {
        if error.reason == Reason::NoSuchEntity {
            let resource = match requested {
                QuarantineTarget::Account(text)
                | QuarantineTarget::Tenant(text)
                | QuarantineTarget::Principal(text) => text.clone(),
                QuarantineTarget::AccessKey(id) => access_key_arn(&caller.state, id),
            };
            check_entity(view, caller, action, &resource)?;
        }
        Err(error)
    })
}

/// Returns the ARN for an access key whose owner is unknown.
fn access_key_arn(state: &AccountState, id: &str) -> String {
    format!("arn:{}:iam::{}:access-key/{id}", state.partition(), state.id())
}

/// Looks up a principal in an account by ARN.
fn principal_target(state: &AccountState, arn: &Arn) -> Option<Target> {
    let text = arn.to_string();
    let target = |kind, id: &str| Target { kind, id: id.to_owned(), arn: text.clone() };
    match (arn.service(), arn.resource().split('/').collect::<Vec<_>>().as_slice()) {
        ("iam", ["root"]) => Some(target(target_kind::ROOT_IN_LINEAGE, "")),
        ("iam", ["user", .., name]) => {
            let user = &state.user(name)?.value;
            let is_same_arn = state.arn(EntityKind::User, &user.path, &user.name) == text;
            is_same_arn.then(|| target(target_kind::PRINCIPAL, &user.id))
        }
        ("iam", ["role", .., name]) => {
            let role = &state.role(name)?.value;
            let is_same_arn = state.arn(EntityKind::Role, &role.path, &role.name) == text;
            is_same_arn.then(|| target(target_kind::PRINCIPAL, &role.id))
        }
        _ => None,
    }
}

/// Returns the tenant that the account `text` belongs to. Its sponsor may have been deleted.
fn tenant_target(view: &View, text: &str) -> Result<Target, ServiceError> {
    let account = text.parse().map_err(|_| invalid("an account id must have 12 digits"))?;
    let sponsor = sponsor_of(view, account);
    if sponsor == account.as_u64() && view.directory.account_quota(account).used == 0 {
        view.group_of(account)?;
    }
    if sponsor == operator_account(view) {
        return Err(invalid(format!(
            "the account {account} belongs to the operator's own tenant, which cannot be \
             quarantined as a whole: quarantine single accounts instead"
        )));
    }
    let sponsor = AccountId::from_u64(sponsor).map_err(ServiceError::internal)?;
    Ok(Target {
        kind: target_kind::TENANT,
        id: sponsor.to_string(),
        arn: account_arn(view, sponsor),
    })
}

/// Returns the target, its account, and whether it is an access key of the root user.
fn resolve(
    view: &View,
    requested: &QuarantineTarget,
) -> Result<(Target, AccountId, bool), ServiceError> {
    match requested {
        QuarantineTarget::Account(text) => {
            let account: AccountId =
                text.parse().map_err(|_| invalid("an account id must have 12 digits"))?;
            let arn = view.account(account)?.root_arn();
            Ok((Target { kind: target_kind::ACCOUNT, id: String::new(), arn }, account, false))
        }
        QuarantineTarget::Tenant(text) => {
            let operator = AccountId::from_u64(operator_account(view));
            Ok((tenant_target(view, text)?, operator.map_err(ServiceError::internal)?, false))
        }
        QuarantineTarget::Principal(text) => {
            let arn = Arn::parse(text).map_err(|e| invalid(e.to_string()))?;
            let account = arn
                .account_id()
                .ok_or_else(|| invalid(format!("the principal ARN {text} has no account id")))?;
            if arn.service() == "sts" {
                return Err(invalid(
                    "to quarantine a session, specify its access key id or its role",
                ));
            }
            let state = view.account(account)?;
            let target =
                principal_target(state, &arn).ok_or_else(|| not_found("principal", text))?;
            Ok((target, account, false))
        }
        QuarantineTarget::AccessKey(id) => {
            let account = view.directory.account_of_key(id).ok_or_else(|| {
                invalid(
                    "an access key id must have 20 characters and encode its account, or belong \
                     to an imported key that has reached this node",
                )
            })?;
            let state = view.account(account).map_err(|error| match error.reason {
                // The caller has named only the key, and any text of its shape encodes an account.
                Reason::AccountNotFound => not_found("access key", id),
                _ => error,
            })?;
            let long_term = state.access_key(id);
            // Sessions are not stored, and they outlive a deleted key. The account encoded in the
            // key id is sufficient.
            let is_root_key = long_term.is_some_and(|k| k.user.is_empty());
            let arn = match long_term.and_then(|k| state.user(&k.user)) {
                Some(user) => state.arn(EntityKind::User, &user.value.path, &user.value.name),
                None if is_root_key => state.root_arn(),
                None => access_key_arn(state, id),
            };
            let target = Target { kind: target_kind::ACCESS_KEY, id: id.clone(), arn };
            Ok((target, account, is_root_key))
        }
    }
}

/// Validates a quarantine request at `node` and returns the record to write. `now` is that node's
/// time. Repeating an id returns the existing quarantine if it is active and has the same target.
///
/// # Errors
///
/// Fails if the caller lacks permission or exceeds a quota, the target is unknown to this node, or
/// the reason or duration is out of range.
pub fn quarantine(
    view: &View,
    caller: &Caller,
    request: &QuarantineRequest,
    node: NodeId,
    now: UnixMillis,
) -> Result<Quarantine, ServiceError> {
    let action = "tidegate:Quarantine";
    let (target, account, is_root_key) = find_target(view, caller, action, &request.target)?;
    check_entity(view, &issuer_for(caller, &target), action, &target.arn)?;
    let authority = authority(view, caller, Some(account))?;
    let is_operator_account = account.as_u64() == operator_account(view);
    check_can_quarantine(authority, &target, is_root_key, is_operator_account)?;
    check_reason(&request.reason)?;
    let until = expiry(view, request, now)?;
    let state = view.account(account)?;
    if view.region.quarantines_of(account.as_u64()).any(|q| q.id == request.id) {
        let active =
            active_quarantines(Some(&view.region), state, now.0, &claim_validator(view, state));
        if let Some(existing) =
            active.iter().find(|q| q.id == request.id && q.target.as_ref() == Some(&target))
        {
            return Ok(Quarantine::clone(existing));
        }
        let message =
            "the request id was already used for a different quarantine or one that has ended";
        return Err(ServiceError::new(Reason::IdempotencyMismatch, message));
    }
    let issuer_principal = caller.resolved.principal.principal_arn.to_string();
    // A compromised node must not be able to exhaust the quotas at other nodes.
    let is_exempt = |quarantine: &Quarantine| {
        let state = view.readable_account(quarantine.account);
        state.is_some_and(|state| {
            state.has_lifted(&quarantine.id)
                || state.superseding_quarantine(quarantine).is_some_and(|q| !q.is_active(now.0))
                || (quarantine.node != node.0
                    && !view.directory.is_authoritative_for(quarantine.node, state.id()))
        })
    };
    let is_root = caller.resolved.principal.kind == PrincipalKind::Root;
    let may_quarantine_root = || {
        check_can_quarantine(authority, &target, true, is_operator_account).is_ok()
            && check_entity(view, caller, action, &state.root_arn()).is_ok()
    };
    let is_non_root_key = target.kind == target_kind::ACCESS_KEY && !is_root_key;
    let record = Quarantine {
        excludes_root: is_non_root_key && !may_quarantine_root(),
        until,
        id: request.id.clone(),
        account: account.as_u64(),
        target: Some(target),
        reason: request.reason.trim().to_owned(),
        issuer: caller.resolved.principal.arn.to_string(),
        issued: now.0,
        node: node.0,
        issuer_principal,
        key_deleted: false,
    };
    check_quota(&view.region, &view.directory, &record, (authority, is_root), is_exempt)?;
    check_claim_accepted(view, state, Claim::Quarantine(&record))?;
    Ok(record)
}

/// Returns the [`Quarantine::until`] of a quarantine that is requested at `now`.
fn expiry(view: &View, request: &QuarantineRequest, now: UnixMillis) -> Result<u64, ServiceError> {
    let duration = match (request.duration_ms, &request.target) {
        (Some(duration), _) => duration,
        (None, QuarantineTarget::AccessKey(_)) => {
            if view.directory.version() >= SAFE_DEFAULTS_VERSION {
                return Ok(NO_EXPIRY);
            }
            // During an upgrade, some nodes would ignore a quarantine without an expiry.
            QUARANTINE_MILLIS_MAX
        }
        (None, _) => {
            return Err(invalid(
                "the request must specify the quarantine's duration, unless the target is an \
                 access key",
            ));
        }
    };
    if !(QUARANTINE_MILLIS_MIN..=QUARANTINE_MILLIS_MAX).contains(&duration) {
        return Err(invalid(format!(
            "the quarantine duration must be between {} s and {} s",
            QUARANTINE_MILLIS_MIN / 1000,
            QUARANTINE_MILLIS_MAX / 1000
        )));
    }
    Ok(now.0.saturating_add(duration))
}

/// Rejects a claim that no node would accept.
fn check_claim_accepted(
    view: &View,
    account: &AccountState,
    claim: Claim<'_>,
) -> Result<(), ServiceError> {
    if claim_validator(view, account)(claim) {
        return Ok(());
    }
    Err(invalid(
        "this node is not a voter for the account, so it cannot quarantine the operator's root \
         user: send the request to a voter",
    ))
}

/// Returns the caller to authorize for a quarantine of `target`. SCPs do not apply if the target is
/// the access key or session that signed the request, so that its holder can always give it up.
fn issuer_for(caller: &Caller, target: &Target) -> Caller {
    let mut issuer = caller.clone();
    if target.kind == target_kind::ACCESS_KEY
        && target.id == caller.reference.access_key
        && let Some(membership) = &mut issuer.membership
    {
        Arc::make_mut(membership).service_control.clear();
    }
    issuer
}

/// Returns `account`, or all accounts if it is `None`.
fn listed_accounts(view: &View, account: Option<AccountId>) -> Vec<AccountId> {
    let all = view.directory.accounts().filter_map(|a| AccountId::from_u64(a.account).ok());
    account.map_or_else(|| all.collect(), |account| vec![account])
}

/// Returns the active quarantines of one account and its tenant, or of all accounts if `account` is
/// `None`. The flag is true if the account's Raft group has imported the quarantine.
pub fn list_quarantines(
    view: &View,
    account: Option<AccountId>,
    now: UnixMillis,
) -> Vec<(Arc<Quarantine>, bool)> {
    let states = listed_accounts(view, account).into_iter().filter_map(|a| view.account(a).ok());
    let mut all: Vec<_> = states
        .flat_map(|state| {
            let active =
                active_quarantines(Some(&view.region), state, now.0, &claim_validator(view, state));
            active.into_iter().map(|q| (Arc::clone(q), state.has_imported(&q.id)))
        })
        .collect();
    let is_imported = |id: &str| operator_state(view).is_some_and(|state| state.has_imported(id));
    let of_tenant = account.into_iter().flat_map(|id| tenant_quarantines(view, id, now));
    all.extend(of_tenant.map(|q| (Arc::clone(q), is_imported(&q.id))));
    all.sort_by(|(a, _), (b, _)| {
        (a.account, &a.id, &a.target, b).cmp(&(b.account, &b.id, &b.target, a))
    });
    all.dedup_by(|(b, _), (a, _)| (a.account, &a.id, &a.target) == (b.account, &b.id, &b.target));
    all
}

/// Returns the number of active quarantines in all accounts whose warnings are due.
pub fn count_expiring_quarantines(view: &View, now: UnixMillis) -> usize {
    let active = list_quarantines(view, None, now);
    let all = || active.iter().map(|(quarantine, _)| &**quarantine);
    all().filter(|quarantine| is_warning_due(quarantine, all(), now)).count()
}

/// Checks that the caller is allowed to list the quarantines of `account`, or of all accounts if it
/// is `None`.
pub fn check_list(
    view: &View,
    caller: &Caller,
    account: Option<AccountId>,
) -> Result<(), ServiceError> {
    authority(view, caller, account)?;
    let resource = account.map_or_else(|| "*".to_owned(), |account| account_arn(view, account));
    check_in(view, caller, "tidegate:ListQuarantines", &resource)?;
    // A fenced account would appear to have no quarantines.
    listed_accounts(view, account).into_iter().try_for_each(|id| view.find_account(id).map(drop))
}

/// Returns the resource ARN of an account, which is its root user's ARN.
pub fn account_arn(view: &View, account: AccountId) -> String {
    let arn = view.account(account).map(|state| state.root_arn());
    arn.unwrap_or_else(|_| format!("arn:aws:iam::{account}:root"))
}

/// Builds the command that lifts the quarantines with the given ids, as they appear in `view`.
/// Commit it to the account that stores them, which is the operator's for those of tenants.
///
/// # Errors
///
/// Fails if a quarantine is unknown to this node or the caller is not allowed to lift it.
pub fn lift(
    view: &View,
    caller: &Caller,
    account: AccountId,
    ids: &[String],
) -> Result<LiftQuarantine, ServiceError> {
    let outranks_account = authority(view, caller, Some(account))? > Authority::Account;
    let of_tenants = operator_state(view).filter(|state| {
        let all = || quarantine_claims(Some(&view.region), state);
        let sponsor = AccountId::from_u64(sponsor_of(view, account)).ok();
        ids.first().is_some_and(|id| all().any(|(q, _)| q.id == *id && q.tenant() == sponsor))
    });
    let account = of_tenants.map_or(account, |state| state.id());
    authority(view, caller, Some(account))?;
    let state = view.account(account)?;
    let account_number = account.as_u64();
    let find_quarantine = |id: &String| {
        let is_accepted = claim_validator(view, state);
        let local = || view.region.quarantines_of(account_number).filter(|q| q.id == *id);
        let mut copies: Vec<_> = local()
            .filter(|q| is_accepted(Claim::Quarantine(q)))
            .chain(state.imported_quarantine(id).filter(|q| is_accepted(Claim::Imported(q))))
            .collect();
        if copies.is_empty() {
            // An invalid claim would take effect if its writer became a voter.
            copies.extend(local().filter(|q| !is_void(&view.directory, q)));
        }
        let longest = *copies.iter().max().ok_or_else(|| not_found("quarantine", id))?;
        // Lifts are keyed by id, so lifting a decoy would also release the real target.
        // A member can get two targets with one ARN by recreating a role between two attempts,
        // which must not block a lift from above.
        let target_id = |q: &Quarantine| {
            let Target { kind, id, arn } = q.target.clone()?;
            let is_by_arn = kind == target_kind::PRINCIPAL && account != caller.account;
            Some((kind, if is_by_arn { arn } else { id }))
        };
        if let Some(other) = copies.iter().find(|copy| target_id(copy) != target_id(longest)) {
            return Err(invalid(format!(
                "n{} and n{} report different targets for quarantine {id}: one of them may be \
                 compromised, see docs/concepts/threat-model.md",
                longest.node, other.node
            )));
        }
        // Every copy is checked, so that a longer one cannot lower the issuer's rank.
        check_lift(view, caller, longest, outranks_account)?;
        for copy in &copies {
            check_lift_authority(view, caller, copy, outranks_account)?;
        }
        Ok(longest)
    };
    let to_lift = ids
        .iter()
        .map(|id| find_quarantine(id).map(|q| Quarantine::clone(q)))
        .collect::<Result<Vec<_>, _>>()?;
    Ok(LiftQuarantine { quarantines: to_lift, outranks_account })
}

fn check_lift(
    view: &View,
    caller: &Caller,
    quarantine: &Quarantine,
    outranks_account: bool,
) -> Result<(), ServiceError> {
    let arn = quarantine.target.as_ref().map_or("", |t| &t.arn);
    check_entity(view, caller, "tidegate:LiftQuarantine", arn)?;
    check_lift_authority(view, caller, quarantine, outranks_account)
}

/// Checks that the caller ranks at least as high as the issuer of `quarantine`.
fn check_lift_authority(
    view: &View,
    caller: &Caller,
    quarantine: &Quarantine,
    outranks_account: bool,
) -> Result<(), ServiceError> {
    let authority = authority(view, caller, AccountId::from_u64(quarantine.account).ok())?;
    if outranks_account && authority == Authority::Account {
        let message = "The caller is neither a cluster operator nor in the management account.";
        return Err(ServiceError::denied(message));
    }
    if quarantine.issuer_account() == operator_account(view) && authority < Authority::Operator {
        let id = &quarantine.id;
        let message = format!("Only a cluster operator can lift {id}, because one issued it.");
        return Err(ServiceError::denied(message));
    }
    let lifter = QuarantineSubject::from_caller(&caller.reference, &caller.resolved);
    Ok(check_can_lift(quarantine, &lifter, outranks_account)?)
}

/// Re-checks a forwarded lift against the leader's own view. This covers the conditions that the
/// account's Raft group cannot check when it applies the command.
pub fn check_foreign_lift(
    view: &View,
    caller: &Caller,
    command: &LiftQuarantine,
) -> Result<(), ServiceError> {
    command
        .quarantines
        .iter()
        .try_for_each(|q| check_lift(view, caller, q, command.outranks_account))
}

/// Returns the record that revokes a role's sessions issued before `before` (default: `now`).
///
/// # Errors
///
/// Fails if the caller lacks permission, the role is unknown to this node, or `before` is in the
/// future.
pub fn revoke_sessions_before(
    view: &View,
    caller: &Caller,
    role_arn: &str,
    before: Option<UnixMillis>,
    node: NodeId,
    now: UnixMillis,
) -> Result<(AccountId, SessionRevocation), ServiceError> {
    let action = "tidegate:RevokeSessionsBefore";
    let requested = QuarantineTarget::Principal(role_arn.to_owned());
    let (target, account, _) = find_target(view, caller, action, &requested)?;
    if target.kind != target_kind::PRINCIPAL || !target.id.starts_with("AROA") {
        return Err(invalid(format!("{role_arn} is not a role: only roles have sessions")));
    }
    check_entity(view, caller, action, &target.arn)?;
    if before.is_some_and(|before| before > now) {
        return Err(invalid("the revocation time cannot be in the future"));
    }
    // Sessions are dated after the previous revocation, which may be ahead of this node's clock.
    let state = view.account(account)?;
    let is_trusted = claim_validator(view, state);
    let previous = revoked_before(Some(&view.region), state, &target.id, now.0, &is_trusted);
    let before = before.map_or(now.0.max(previous + 1), |before| before.0);
    let issuer = caller.resolved.principal.arn.to_string();
    let revocation = SessionRevocation { before, role: target.id, issuer };
    check_claim_accepted(view, state, Claim::SessionRevocation(node, &revocation))?;
    Ok((account, revocation))
}

#[cfg(test)]
pub(crate) mod tests;
