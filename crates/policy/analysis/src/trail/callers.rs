//! Finds the caller of an event in the snapshots.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::Principal;

use super::event::Event;
use crate::{
    reachability::{Caller, CallerKind},
    snapshot::{Member, Snapshot},
};

/// The caller of one event.
pub(super) struct LoggedCaller<'a> {
    /// The ARN of a user or role, a service, a provider, an account ID or `anonymous`.
    pub(super) name: Arc<str>,
    pub(super) principal: Principal,
    /// Its version in each snapshot. An outsider has none.
    pub(super) members: [Option<&'a Member>; 2],
    /// Whether the event names only the caller's account.
    pub(super) is_opaque: bool,
}

/// An account, a type of principal and a name. It has neither a path nor a session.
type Name<'a> = (&'a str, &'a str, &'a str);

fn parse_name(arn: &str) -> Option<Name<'_>> {
    let ArnRef { account, resource, .. } = ArnRef::parse(arn)?;
    let mut parts = resource.split('/');
    Some(match parts.next()? {
        "assumed-role" => (account, "role", parts.next()?),
        kind => (account, kind, parts.next_back().unwrap_or_default()),
    })
}

/// Returns `true` if the caller `name` cannot be the principal `only`.
pub(super) fn differ(only: &str, name: &str) -> bool {
    name != only && parse_name(only).is_none_or(|o| o.0 != name && Some(o) != parse_name(name))
}

/// An index of the principals in both snapshots.
#[derive(Debug)]
pub(super) struct Directory<'a> {
    snapshots: [&'a Snapshot; 2],
    by_name: [BTreeMap<Name<'a>, &'a Member>; 2],
    /// The ARNs in the old snapshot, by unique ID.
    by_id: BTreeMap<&'a str, &'a str>,
}

impl<'a> Directory<'a> {
    pub(super) fn new(snapshots: [&'a Snapshot; 2]) -> Self {
        let members = |side: &'a Snapshot| side.accounts.values().flat_map(|a| &a.members);
        let by_name = snapshots
            .map(|side| members(side).filter_map(|m| Some((parse_name(&m.arn)?, m))).collect());
        let by_id = members(snapshots[0]).map(|m| (&*m.principal.entity_id, &*m.arn)).collect();
        Self { snapshots, by_name, by_id }
    }

    /// Returns the versions of the user or role with this ARN, which need not have its path.
    pub(super) fn members(&self, arn: &str) -> [Option<&'a Member>; 2] {
        let name = parse_name(arn);
        self.by_name.each_ref().map(|side| side.get(&name?).copied())
    }

    /// Returns the caller, unless it is unidentified or missing from an account of the snapshots.
    pub(super) fn caller(&self, event: Event<'_>) -> Option<LoggedCaller<'a>> {
        let by_id = || self.by_id.get(event.identity("principalId")?.split(':').next()?).copied();
        let arn = event.identity("arn").or_else(by_id);
        if let Some(members @ [Some(old), _]) = arn.map(|arn| self.members(arn)) {
            let (name, principal) = (Arc::clone(&old.arn), old.principal.clone());
            return Some(LoggedCaller { name, principal, members, is_opaque: false });
        }
        let Caller { name, kind, principal, .. } = outsider(event)?;
        let is_inside = |id| self.snapshots.iter().any(|side| side.accounts.contains_key(&id));
        (!principal.account.is_some_and(is_inside)).then(|| LoggedCaller {
            name,
            principal: principal.in_partition(event.partition()),
            members: [None; 2],
            is_opaque: kind == CallerKind::Account,
        })
    }
}

fn outsider(event: Event<'_>) -> Option<Caller> {
    let is_anonymous = |id| matches!(event.identity(id), Some("anonymous" | "ANONYMOUS_PRINCIPAL"));
    let provider = |name| Caller::without_account(CallerKind::Provider, Principal::federated(name));
    match event.identity("type").unwrap_or_default() {
        _ if is_anonymous("accountId") || is_anonymous("principalId") => Some(Caller::anonymous()),
        "AWSService" => {
            let name = event.identity("invokedBy").filter(|name| name.contains('.'))?;
            Some(Caller::without_account(CallerKind::Service, Principal::service(name)))
        }
        "SAMLUser" => event.parameter("principalArn").map(provider),
        "WebIdentityUser" => event.identity("identityProvider").map(provider),
        "AWSAccount" => {
            let id: AccountId = event.identity("accountId")?.parse().ok()?;
            Caller::from_arn(id.as_str())
        }
        "AssumedRole" => {
            let role = event.text(&["userIdentity", "sessionContext", "sessionIssuer", "arn"]);
            Caller::from_arn(role.or(event.identity("arn"))?)
        }
        _ => Caller::from_arn(event.identity("arn")?),
    }
}

/// Returns the name of the role session that made a call.
pub(super) fn session_name(event: Event<'_>) -> Option<&str> {
    let in_arn = || event.identity("arn")?.split_once(":assumed-role/")?.1.split_once('/');
    Some(in_arn().or_else(|| event.identity("principalId")?.split_once(':'))?.1)
}
