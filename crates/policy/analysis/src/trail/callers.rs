//! Finds the caller of an event in the snapshots.
//!
//! A caller is either a member (a user, a role or the root user) of an account in the snapshots, or
//! an *outsider*: a service, an identity provider's user, another account's principal, or an
//! anonymous client.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::Principal;

use super::{OldAndNew, event::Event};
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
    pub(super) member: OldAndNew<Option<&'a Member>>,
    /// Whether the event names only the caller's account.
    pub(super) is_account_only: bool,
}

/// The parts of an ARN that identify a principal. Events often omit the path, and add a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PrincipalName<'a> {
    account: &'a str,
    /// The resource type, such as `role`.
    kind: &'a str,
    name: &'a str,
}

impl<'a> PrincipalName<'a> {
    fn parse(arn: &'a str) -> Option<Self> {
        let ArnRef { account, resource, .. } = ArnRef::parse(arn)?;
        let mut parts = resource.split('/');
        match parts.next()? {
            "assumed-role" => Some(Self { account, kind: "role", name: parts.next()? }),
            kind => Some(Self { account, kind, name: parts.next_back().unwrap_or_default() }),
        }
    }
}

/// Returns `true` if the caller with the name `caller` can be the principal `selected`.
pub(super) fn may_be(caller: &str, selected: &str) -> bool {
    if caller == selected {
        return true;
    }
    let Some(selected) = PrincipalName::parse(selected) else { return false };
    caller == selected.account || PrincipalName::parse(caller) == Some(selected)
}

/// An index of the principals in both snapshots.
#[derive(Debug)]
pub(super) struct PrincipalIndex<'a> {
    snapshots: OldAndNew<&'a Snapshot>,
    by_name: OldAndNew<BTreeMap<PrincipalName<'a>, &'a Member>>,
    /// The ARNs in the old snapshot, by unique ID.
    by_id: BTreeMap<&'a str, &'a str>,
}

fn members(snapshot: &Snapshot) -> impl Iterator<Item = &Member> {
    snapshot.accounts.values().flat_map(|account| &account.members)
}

fn members_by_name(snapshot: &Snapshot) -> BTreeMap<PrincipalName<'_>, &Member> {
    members(snapshot)
        .filter_map(|member| Some((PrincipalName::parse(&member.arn)?, member)))
        .collect()
}

impl<'a> PrincipalIndex<'a> {
    pub(super) fn new(snapshots: OldAndNew<&'a Snapshot>) -> Self {
        let by_name =
            OldAndNew { old: members_by_name(snapshots.old), new: members_by_name(snapshots.new) };
        let by_id = members(snapshots.old)
            .map(|member| (&*member.principal.entity_id, &*member.arn))
            .collect();
        Self { snapshots, by_name, by_id }
    }

    /// Returns the versions of the user or role with this ARN, which need not have its path.
    pub(super) fn member(&self, arn: &str) -> OldAndNew<Option<&'a Member>> {
        let Some(name) = PrincipalName::parse(arn) else {
            return OldAndNew { old: None, new: None };
        };
        OldAndNew {
            old: self.by_name.old.get(&name).copied(),
            new: self.by_name.new.get(&name).copied(),
        }
    }

    /// Returns the caller, unless it is unidentified or missing from an account of the snapshots.
    pub(super) fn caller(&self, event: Event<'_>) -> Option<LoggedCaller<'a>> {
        if let Some(caller) = self.calling_member(event) {
            return Some(caller);
        }

        let Caller { name, kind, principal, .. } = outsider(event)?;
        if principal.account.is_some_and(|id| self.has_account(id)) {
            return None;
        }
        Some(LoggedCaller {
            name,
            principal: principal.in_partition(event.partition()),
            member: OldAndNew { old: None, new: None },
            is_account_only: kind == CallerKind::Account,
        })
    }

    /// Returns the caller if it is in the old snapshot.
    fn calling_member(&self, event: Event<'_>) -> Option<LoggedCaller<'a>> {
        let arn = event.identity("arn").or_else(|| self.arn_by_unique_id(event))?;
        let member = self.member(arn);
        let old = member.old?;
        Some(LoggedCaller {
            name: Arc::clone(&old.arn),
            principal: old.principal.clone(),
            member,
            is_account_only: false,
        })
    }

    /// Finds the caller of an event that another account has logged, which omits the ARN.
    fn arn_by_unique_id(&self, event: Event<'_>) -> Option<&'a str> {
        // The session's name follows a colon.
        let id = event.identity("principalId")?.split(':').next()?;
        self.by_id.get(id).copied()
    }

    fn has_account(&self, id: AccountId) -> bool {
        self.snapshots.old.accounts.contains_key(&id)
            || self.snapshots.new.accounts.contains_key(&id)
    }
}

/// Builds a caller from the event alone.
fn outsider(event: Event<'_>) -> Option<Caller> {
    let is_anonymous =
        |field| matches!(event.identity(field), Some("anonymous" | "ANONYMOUS_PRINCIPAL"));
    if is_anonymous("accountId") || is_anonymous("principalId") {
        return Some(Caller::anonymous());
    }

    match event.identity("type").unwrap_or_default() {
        "AWSService" => {
            // A value such as `AWS Internal` is not a service principal.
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

fn provider(name: &str) -> Caller {
    Caller::without_account(CallerKind::Provider, Principal::federated(name))
}

/// Returns the name of the role session that made a call.
pub(super) fn session_name(event: Event<'_>) -> Option<&str> {
    let in_field = |field| event.identity(field).and_then(session_in_principal);
    in_field("arn").or_else(|| in_field("principalId"))
}

/// Returns `SESSION` in `arn:aws:sts::ACCOUNT:assumed-role/ROLE/SESSION` or in `ROLE-ID:SESSION`.
pub(super) fn session_in_principal(principal: &str) -> Option<&str> {
    let (_role, session) = match ArnRef::parse(principal) {
        Some(arn) => arn.resource.strip_prefix("assumed-role/")?.split_once('/')?,
        None => principal.split_once(':')?,
    };
    Some(session)
}
