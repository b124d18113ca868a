//! Derives the parts of an event from callers, requests and permission checks.

use core::fmt::Display;

use tidegate_audit::{
    Check, DISPLAY_NAME, Event, Identity, alarms, elide, resource_type, truncate_text,
};
use tidegate_audit_log::DAY_MILLIS;
use tidegate_base::ArnRef;
use tidegate_cluster::ClusterHandle;
use tidegate_model::{AccountState, EntityKind, TargetResource, sign_in::sign_in_session_name};
use tidegate_policy::{Effect, PrincipalKind};
use tidegate_service::{Caller, PermissionCheck};

use super::record::Members;
use crate::operation::{Flag, Operation, Service};

/// Maximum number of deciding statements per check, which bounds the size of an event.
const STATEMENTS_MAX: usize = 16;

/// Returns the `userIdentity` of a caller.
pub(crate) fn identity(caller: &Caller) -> Identity {
    let (principal, reference) = (&caller.resolved.principal, &caller.reference);
    let (kind, name, has_issuer) = match principal.kind {
        PrincipalKind::Root => ("Root", "root", false),
        PrincipalKind::AssumedRole => ("AssumedRole", &*reference.session, true),
        PrincipalKind::FederatedUser => ("FederatedUser", &*reference.session, true),
        _ => ("IAMUser", principal.username.as_deref().unwrap_or_default(), false),
    };
    let issuer_id =
        if principal.entity_id.is_empty() { caller.account.as_str() } else { &principal.entity_id };
    let (issuer_arn, issuer_id) =
        if has_issuer { (&*principal.entity_arn, issuer_id) } else { ("", "") };
    let provider = reference.federation.as_ref().map_or("", |federation| &federation.provider);
    Identity {
        kind: kind.to_owned(),
        principal_id: principal.user_id.to_string(),
        arn: principal.arn.to_string(),
        account: reference.account,
        access_key: reference.access_key.clone(),
        name: name.to_owned(),
        issuer_arn: issuer_arn.to_owned(),
        issuer_id: issuer_id.to_owned(),
        issued: reference.issued,
        has_mfa: reference.mfa_at.is_some(),
        source_identity: reference.source_identity.clone(),
        provider: provider.to_owned(),
    }
}

/// Returns true if the caller can grant permissions. A federated user cannot call IAM at all.
pub(crate) fn is_administrator(identity: &Identity, account: &AccountState) -> bool {
    match &*identity.kind {
        "Root" => true,
        "IAMUser" => account.is_administrator(&identity.arn),
        "AssumedRole" => account.is_administrator(&identity.issuer_arn),
        _ => false,
    }
}

/// Adds the facts about the caller's access key, or about the sign-in that its session derives
/// from.
pub(crate) fn describe_credentials(event: &mut Event, cluster: &ClusterHandle, caller: &Caller) {
    if let Some(days) = unused_days(cluster, caller) {
        event.set_fact(alarms::DORMANT, days.to_string());
    }
    if let Some(name) = sign_in_session_name(&caller.reference.lineage)
        && let Some(session) = caller.state.sign_in_session(&name, cluster.platform.wall().0)
        && !session.display_name.is_empty()
    {
        event.set_fact(DISPLAY_NAME, &session.display_name);
    }
}

/// Returns how many days the caller's access key went unused, if that is long enough for an alarm.
pub(crate) fn unused_days(cluster: &ClusterHandle, caller: &Caller) -> Option<u64> {
    let (key, now) =
        (caller.state.access_key(&caller.reference.access_key)?, cluster.platform.wall().0);
    let days = |since: u64| {
        Some(now.saturating_sub(since) / DAY_MILLIS).filter(|days| *days >= alarms::DORMANT_DAYS)
    };
    let age = days(key.created)?;
    let used = cluster
        .views
        .load()
        .region
        .usage(now)
        .last_used(caller.reference.account, &key.id)
        .map(|used| used.minute);
    used.map_or(Some(age), |minute| days(minute.saturating_mul(60_000)))
}

/// Names a statement by its policy, its index and its `Sid`.
fn describe_statement(policy: &dyn Display, index: usize, sid: &str) -> String {
    let (number, sid) = (index + 1, sid.trim_end());
    let space = if sid.is_empty() { "" } else { " " };
    format!("{policy}, statement {number}{space}{}", elide(sid, 128))
}

pub(crate) fn add_check(event: &mut Event, check: &PermissionCheck) {
    let PermissionCheck { action, resource, decision } = check;
    let effect = match decision.effect {
        Effect::Allow => "Allow",
        Effect::ImplicitDeny => "ImplicitDeny",
        Effect::ExplicitDeny => "ExplicitDeny",
    };
    if decision.statements.len() > STATEMENTS_MAX {
        event.mark_truncated();
    }
    let statements = decision.statements.iter().take(STATEMENTS_MAX);
    let statements = statements.map(|s| {
        let (source, sid) = (s.policy.source(), s.sid().unwrap_or_default());
        match source.arn() {
            Some(arn) => describe_statement(&arn, s.index, sid),
            None => describe_statement(source, s.index, sid),
        }
    });
    event.add_check(Check {
        action: action.clone(),
        resource: truncate_text(resource),
        effect: effect.to_owned(),
        policy_type: decision.policy_type.map_or_default(|kind| kind.to_string()),
        statements: statements.collect(),
    });
}

/// The request member that selects a dry run.
pub(super) const DRY_RUN: &str = "validateOnly";
const ACCOUNT: &str = "accountId";
const ROLE: &str = "roleArn";
const TARGET: &str = "targetPrincipal";
const STATUS: &str = "status";

/// Returns the kind and resource type of the entity that a member such as `userName` refers to.
fn entity_named_by(member: &str) -> Option<(EntityKind, &'static str)> {
    match member {
        "userName" => Some((EntityKind::User, "AWS::IAM::User")),
        "groupName" => Some((EntityKind::Group, "AWS::IAM::Group")),
        "roleName" => Some((EntityKind::Role, "AWS::IAM::Role")),
        _ => None,
    }
}

fn is_arn(member: &str) -> bool {
    member.ends_with("Arn") || member == "permissionsBoundary"
}

/// The members of a request or response that facts are derived from, as names and values.
#[derive(Debug, Default)]
pub(super) struct KeyMembers(Vec<(String, String)>);

impl KeyMembers {
    fn new<'a>(texts: impl Iterator<Item = (&'a str, &'a str)>) -> Self {
        let relevant = texts.filter(|(name, _)| {
            entity_named_by(name).is_some()
                || is_arn(name)
                || matches!(*name, ACCOUNT | TARGET | DRY_RUN | STATUS)
        });
        Self(relevant.map(|(name, text)| (name.to_owned(), text.to_owned())).collect())
    }

    fn texts(members: &Members) -> impl Iterator<Item = (&str, &str)> {
        members.iter().filter_map(|(name, value)| Some((&**name, value.as_str()?)))
    }

    pub(super) fn from_request(members: &Members) -> Self {
        Self::new(
            Self::texts(members).chain(members.contains_key(DRY_RUN).then_some((DRY_RUN, ""))),
        )
    }

    /// A response's account is the one that the request created.
    pub(super) fn from_response(members: &Members) -> Self {
        let created_account =
            members.get("account").and_then(|account| account.get("id")?.as_str());
        let others = Self::texts(members).filter(|(name, _)| *name != ACCOUNT);
        Self::new(others.chain(created_account.map(|id| (ACCOUNT, id))))
    }

    /// Returns true if the request names another account than `own`, and so its entities.
    pub(super) fn is_for_other(&self, own: &AccountState) -> bool {
        self.get(ACCOUNT).is_some_and(|id| !id.is_empty() && id != own.id().as_str())
    }

    /// Returns true if the request activates a credential.
    pub(super) fn is_activation(&self) -> bool {
        self.get(STATUS) == Some("Active")
    }

    pub(super) fn get(&self, member: &str) -> Option<&str> {
        self.0.iter().find(|(name, _)| name == member).map(|(_, text)| text.as_str())
    }
}

/// Adds the entities that the members refer to, in addition to those that permissions were checked
/// on.
pub(super) fn add_resources(
    event: &mut Event,
    account: Option<&AccountState>,
    members: &KeyMembers,
) {
    for (name, text) in &members.0 {
        if is_arn(name) {
            event.add_resource(text);
        } else if let Some((account, (kind, type_name))) = account.zip(entity_named_by(name))
            && event.resources.iter().all(|arn| resource_type(arn) != type_name)
        {
            event.add_resource(TargetResource::entity(account, kind, text).arn());
        }
    }
}

/// Returns the other account that also gets the event. Only cross-account sessions, the operator's
/// requests and authorized changes in a member have one; no other request parameter can write to
/// another account's log.
pub(super) fn other_account(
    operation: &Operation,
    event: &Event,
    [request, response]: [&KeyMembers; 2],
    operator: impl Fn() -> u64,
) -> Option<u64> {
    let own_account = event.account;
    let other = |text: &str| {
        let account = ArnRef::parse(text).map_or(text, |arn| arn.account);
        account.parse().ok().filter(|account| *account != own_account)
    };
    let found = match operation.service {
        _ if operation.has(Flag::CrossAccount) => other(request.get(TARGET).or(request.get(ROLE))?),
        Service::Tidegate | Service::CloudTrail if own_account == operator() => {
            let named = [request, response].into_iter().filter_map(|members| members.get(ACCOUNT));
            named.chain(event.resources.iter().map(String::as_str)).find_map(other)
        }
        Service::Tidegate => other(event.facts.get(alarms::MEMBER_ACCOUNT)?),
        _ => None,
    };
    found.filter(|_| event.identity.account != 0)
}
