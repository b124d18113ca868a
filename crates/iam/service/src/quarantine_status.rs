//! Checks whether a principal is quarantined or its session has been revoked.
//!
//! These checks always use this node's local state, regardless of the requested consistency: a
//! quarantine takes effect at every node that has received it.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_base::{AccountId, UnixMillis};
use tidegate_model::{
    AccountState, CallerRef, ResolvedCaller,
    command::caller_kind,
    compliance::{StatusDenial, lineage_user},
    node_local::{
        self, Quarantine, QuarantineSubject, ROOT_ENTITY, is_session_revoked, quarantine_claims,
    },
    sign_in::sign_in_session_name,
};
use tidegate_policy::{CompiledPolicy, PolicyDocument, PolicyKind, PolicySource};

use crate::{
    Reason, ServiceError, View, authenticate::issuer, claim_validator, quarantine::operator_account,
};

/// Returns the error for a quarantined caller, with the quarantine's id, expiration and reason.
pub fn quarantine_error(quarantine: &Quarantine) -> ServiceError {
    let error = ServiceError::new(Reason::Quarantined, quarantine_message(quarantine))
        .with_detail("quarantine", &quarantine.id);
    match quarantine.expiry() {
        Some(expiry) => error.with_detail("until", UnixMillis(expiry)),
        None => error,
    }
}

pub(crate) fn quarantine_message(quarantine: &Quarantine) -> String {
    let target = quarantine.target.as_ref().map_or("", |t| &t.arn);
    let scope = if quarantine.tenant().is_some() { "the tenant of " } else { "" };
    format!(
        "{scope}{target} is quarantined by {} until {}: {}",
        quarantine.id,
        crate::quarantine_expiry::describe_end(quarantine),
        quarantine.reason
    )
}

/// Returns the longest-lasting quarantine that covers `subject`. For a session created from other
/// accounts, their quarantines apply too, provided that [`check_lineage_accounts`] succeeds.
pub(crate) fn find_quarantine<'a>(
    view: &'a View,
    account: &'a AccountState,
    subject: &QuarantineSubject<'_>,
    now: UnixMillis,
) -> Option<&'a Arc<Quarantine>> {
    let find = |state: &'a AccountState, subject: &QuarantineSubject<'_>| {
        let is_trusted = claim_validator(view, state);
        node_local::find_quarantine(Some(&view.region), state, subject, now.0, &is_trusted)
    };
    let own = find(account, subject);
    let ancestors = foreign_lineage(subject.lineage);
    let inherited = ancestors.iter().filter_map(|(account_number, lineage)| {
        let state: &AccountState = view.readable_account(*account_number)?;
        find(state, &lineage_subject(*account_number, lineage))
    });
    let accounts = ancestors.keys().copied().flat_map(AccountId::from_u64).chain([account.id()]);
    let of_tenants = accounts.filter_map(|id| tenant_quarantines(view, id, now).into_iter().max());
    own.into_iter().chain(inherited).chain(of_tenants).max()
}

/// Returns this node's copy of the account that stores the quarantines of tenants, even if it is
/// fenced. A fence on the operator's account must neither release tenants nor stop all of them.
pub(crate) fn operator_state(view: &View) -> Option<&Arc<AccountState>> {
    let operator = AccountId::from_u64(operator_account(view)).ok()?;
    view.groups.get(&view.group_of(operator).ok()?.0)?.account(operator)
}

/// Returns the sponsor of the tenant that `account` belongs to, even if `account` is closed.
pub(crate) fn sponsor_of(view: &View, account: AccountId) -> u64 {
    // A closed account that had a limit of its own still stands for the accounts that it created.
    let quota = view.directory.account_quota(account);
    if quota.used > 0 { quota.sponsor } else { view.directory.tenancy(account.as_u64()).sponsor }
}

/// Returns true if the directory knows `account`, but its state and its quarantines are gone. The
/// erasure of an account can reach a node before the directory's record of the closure does.
fn is_gone(view: &View, account: u64) -> bool {
    let lacks_state =
        |id: AccountId| view.directory.account(id).is_some() && view.account(id).is_err();
    view.directory.was_closed(account) || AccountId::from_u64(account).is_ok_and(lacks_state)
}

/// Returns all copies of the active quarantines of the tenant that `account` belongs to.
pub(crate) fn tenant_quarantines(
    view: &View,
    account: AccountId,
    now: UnixMillis,
) -> Vec<&Arc<Quarantine>> {
    let operator = operator_account(view);
    if account.as_u64() == operator {
        return Vec::new();
    }
    let applies = |q: &Quarantine| {
        q.tenant().is_some_and(|id| id.as_u64() == sponsor_of(view, account)) && q.is_active(now.0)
    };
    let Some(state) = operator_state(view) else {
        // Until the operator's account arrives, no lift is known and no issuer can be verified.
        let written = view.region.quarantines_of(operator);
        return written
            .filter(|q| applies(q) && !node_local::is_void(&view.directory, q))
            .collect();
    };
    if !node_local::has_quarantines(Some(&view.region), state) {
        return Vec::new();
    }
    let is_trusted = claim_validator(view, state);
    quarantine_claims(Some(&view.region), state)
        .filter(|(q, claim)| applies(q) && !state.has_lifted(&q.id) && is_trusted(*claim))
        .map(|(q, _)| q)
        .collect()
}

/// Returns the subject that has only a lineage, such as the creators of a credential.
pub(crate) fn lineage_subject(account: u64, lineage: &[String]) -> QuarantineSubject<'_> {
    QuarantineSubject { account, is_root: false, entity: "", access_key: "", lineage }
}

/// Fails if a quarantine covers the user or role with the unique ID `entity`, or the root user.
pub(crate) fn check_not_quarantined(
    view: &View,
    account: &AccountState,
    entity: &str,
    now: UnixMillis,
) -> Result<(), ServiceError> {
    let is_root = entity == ROOT_ENTITY;
    let subject =
        QuarantineSubject { is_root, entity, ..lineage_subject(account.id().as_u64(), &[]) };
    find_quarantine(view, account, &subject, now)
        .map_or(Ok(()), |found| Err(quarantine_error(found)))
}

/// Checks that this node can read the quarantines of the other accounts in a lineage.
///
/// # Errors
///
/// [`Reason::AccountFenced`].
pub fn check_lineage_accounts(view: &View, lineage: &[String]) -> Result<(), ServiceError> {
    for account in foreign_lineage(lineage).into_keys().flat_map(AccountId::from_u64) {
        view.find_account(account)?;
    }
    Ok(())
}

/// Returns when the sign-in behind a session of `account` expires, in whichever account it is.
pub(crate) fn sign_in_expiration(
    view: &View,
    account: &AccountState,
    lineage: &[String],
    now: UnixMillis,
) -> Option<u64> {
    let find = |home: &AccountState, lineage: &[String]| {
        Some(home.sign_in_session(&sign_in_session_name(lineage)?, now.0)?.expires)
    };
    find(account, lineage).or_else(|| {
        let mut foreign = foreign_lineage(lineage).into_iter();
        foreign.find_map(|(home, lineage)| find(view.readable_account(home)?, &lineage))
    })
}

/// Returns true if a quarantine that has not expired at `time` covers one of the `creators` of an
/// entity in `account`, or if a creator's account is closed and may have had such a quarantine.
pub fn is_creator_quarantined(
    view: &View,
    account: &AccountState,
    creators: &[String],
    time: UnixMillis,
) -> bool {
    let subject = lineage_subject(account.id().as_u64(), creators);
    find_quarantine(view, account, &subject, time).is_some()
        || foreign_lineage(creators).into_keys().any(|id| is_gone(view, id))
}

/// Returns a deny-all policy that represents the principal's quarantine or inactive status in
/// simulations, if it has one.
pub fn quarantine_deny_policy(
    view: &View,
    account: &AccountState,
    resolved: &ResolvedCaller,
    now: UnixMillis,
) -> Option<Arc<CompiledPolicy>> {
    let subject = QuarantineSubject::from_principal(account.id().as_u64(), resolved);
    let (sid, source) = match find_quarantine(view, account, &subject, now) {
        Some(quarantine) => ("Quarantine", format!("quarantine {}", quarantine.id)),
        None => ("UserStatus", account.check_user_active(subject.entity, now.0).err()?.to_string()),
    };
    let statement = format!(r#"{{"Sid":"{sid}","Effect":"Deny","Action":"*","Resource":"*"}}"#);
    let text = format!(r#"{{"Version":"2012-10-17","Statement":{statement}}}"#);
    let document = PolicyDocument::parse(&text, PolicyKind::Identity).ok()?;
    let source = PolicySource::Input(source.into());
    Some(Arc::new(CompiledPolicy::compile(source, &document)))
}

/// Separates the account from the id in a cross-account lineage entry. Ids never contain it.
const ACCOUNT_SEPARATOR: char = '/';

/// Returns the lineage entries from other accounts, grouped by account.
pub(crate) fn foreign_lineage(lineage: &[String]) -> BTreeMap<u64, Vec<String>> {
    let mut by_account: BTreeMap<u64, Vec<String>> = BTreeMap::new();
    for (account, id) in lineage.iter().filter_map(|entry| entry.split_once(ACCOUNT_SEPARATOR)) {
        if let Ok(account_number) = account.parse() {
            by_account.entry(account_number).or_default().push(id.to_owned());
        }
    }
    by_account
}

/// Returns the account whose limits apply to a caller in `account`. The current management account
/// pays for the sessions that derive from it, so that a member cannot lock them out.
pub fn paying_account(view: &View, account: AccountId, lineage: &[String]) -> AccountId {
    let Some(organization) = view.directory.organization_of(account) else { return account };
    let manager = organization.management_account();
    if foreign_lineage(lineage).contains_key(&manager.as_u64()) { manager } else { account }
}

/// Rewrites a lineage that is relative to account `from` so that it is relative to account `to`.
pub(crate) fn rebase_lineage(lineage: Vec<String>, from: u64, to: u64) -> Vec<String> {
    if from == to {
        return lineage;
    }
    let target_prefix = format!("{to}{ACCOUNT_SEPARATOR}");
    let rebase = |entry: String| match entry.strip_prefix(&target_prefix) {
        Some(id) => id.to_owned(),
        None if entry.contains(ACCOUNT_SEPARATOR) => entry,
        None => format!("{from}{ACCOUNT_SEPARATOR}{entry}"),
    };
    let mut rebased: Vec<String> = lineage.into_iter().map(rebase).collect();
    rebased.sort();
    rebased.dedup();
    rebased
}

/// Returns the creators to record for an entity that the caller creates in account `to`.
pub fn creators_in_account(
    reference: &CallerRef,
    resolved: &ResolvedCaller,
    to: u64,
) -> Vec<String> {
    rebase_lineage(
        QuarantineSubject::from_caller(reference, resolved).child_lineage(),
        reference.account,
        to,
    )
}

/// Returns the error for credentials that their user's status has ended.
fn status_error(denial: StatusDenial) -> ServiceError {
    ServiceError::new(Reason::InvalidClientTokenId, denial.to_string())
}

/// Checks the status of the user in another account that a session derives from.
fn check_foreign_user(
    home: Option<&Arc<AccountState>>,
    lineage: &[String],
    now: UnixMillis,
) -> Result<(), ServiceError> {
    match home {
        Some(home) => home.check_lineage_user(lineage, now.0).map_err(status_error),
        None if lineage_user(lineage).is_none() => Ok(()),
        None => Err(ServiceError::new(
            Reason::InvalidClientTokenId,
            "the account of the user who started the session is closed or unavailable at this node",
        )),
    }
}

/// Rejects a caller that is quarantined, whose session or its issuer has been revoked, or whose
/// user's status denies access in this view. Requests, streams and tokens all use this function.
pub fn check_caller_status(
    view: &View,
    account: &AccountState,
    reference: &CallerRef,
    resolved: &ResolvedCaller,
    now: UnixMillis,
) -> Result<(), ServiceError> {
    // The issuer's check reads the accounts in the lineage, so a fence can cause its failure.
    issuer::check(view, reference)
        .map_err(|error| check_lineage_accounts(view, &reference.lineage).err().unwrap_or(error))?;
    if let Some(quarantine) =
        find_quarantine(view, account, &QuarantineSubject::from_caller(reference, resolved), now)
    {
        return Err(quarantine_error(quarantine));
    }
    if account.is_from_deleted_account(reference) {
        let message = "the session is older than the account";
        return Err(ServiceError::new(Reason::InvalidClientTokenId, message));
    }
    account
        .check_caller_user(reference, &resolved.principal.entity_id, now.0)
        .map_err(status_error)?;
    check_lineage_accounts(view, &reference.lineage)?;
    for (account_number, lineage) in foreign_lineage(&reference.lineage) {
        let home = view.readable_account(account_number);
        if home.map_or(sign_in_session_name(&lineage).is_some(), |home| {
            home.is_sign_in_revoked(&lineage, reference.issued, now.0)
        }) {
            let message = "the console session that this session was created from has ended";
            return Err(ServiceError::new(Reason::InvalidClientTokenId, message));
        }
        check_foreign_user(home, &lineage, now)?;
        if is_gone(view, account_number) {
            let message = "the session derives from an account that is closed or unavailable";
            return Err(ServiceError::new(Reason::InvalidClientTokenId, message));
        }
    }
    let is_role_session = reference.kind == caller_kind::SESSION;
    if is_role_session
        && is_session_revoked(
            Some(&view.region),
            account,
            &reference.id,
            reference.issued,
            now.0,
            &claim_validator(view, account),
        )
    {
        return Err(ServiceError::new(
            Reason::SessionRevoked,
            "the session was issued before its role's sessions were revoked",
        ));
    }
    Ok(())
}
