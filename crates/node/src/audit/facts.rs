//! Derives the parts of an event from callers, requests and decisions.

use core::fmt::Write as _;

use serde_json::{Value, json};
use tidegate_audit::{Check, Event, Identity, alarms, cut, resource_type};
use tidegate_model::{AccountState, EntityKind, Subject};
use tidegate_policy::{Decision, PrincipalKind, StatementRef, wildcard_matches};
use tidegate_proto::{common::v1::Evidence, decision::v1 as wire};
use tidegate_service::Caller;

use super::{DAY_MILLIS, call::Members, now};
use crate::{
    config::audit::{Decisions, Effect},
    core::Core,
    operations,
};

/// True where AWS calls an operation a read.
pub(super) fn is_read(operation: &str) -> bool {
    const VERBS: [&str; 11] = [
        "Get",
        "List",
        "Describe",
        "Simulate",
        "Decode",
        "AssumeRole",
        "Explain",
        "Lookup",
        "Follow",
        "Wait",
        "Watch",
    ];
    operation != "GetFederationToken" && VERBS.iter().any(|verb| operation.starts_with(verb))
}

/// True if the answer is a session or a token that no group's log knows of.
pub(super) fn gives_session(operation: &str) -> bool {
    operation.starts_with("Assume")
        || matches!(
            operation,
            "GetSessionToken"
                | "GetFederationToken"
                | "GetWebIdentityToken"
                | "GetRoleCredentials"
                | "CreateJoinToken"
                | "ConsoleLogin"
                | "CreateOAuth2Token"
        )
}

/// True if the record has `responseElements`.
pub(crate) fn keeps_answer(operation: &str) -> bool {
    gives_session(operation) || !(is_read(operation) || operation == "CreateBackup")
}

pub(super) fn identity(caller: &Caller) -> Identity {
    let (principal, reference) = (&caller.resolved.principal, &caller.reference);
    let (kind, name, has_issuer) = match principal.kind {
        PrincipalKind::Root => ("Root", "root", false),
        PrincipalKind::AssumedRole => ("AssumedRole", &*reference.session, true),
        PrincipalKind::FederatedUser => ("FederatedUser", &*reference.session, true),
        _ => ("IAMUser", principal.username.as_deref().unwrap_or_default(), false),
    };
    let issuer_id =
        if principal.entity_id.is_empty() { caller.account.as_str() } else { &principal.entity_id };
    let issuer = has_issuer.then(|| (principal.entity_arn.to_string(), issuer_id.to_owned()));
    let (issuer_arn, issuer_id) = issuer.unwrap_or_default();
    Identity {
        kind: kind.to_owned(),
        principal_id: principal.user_id.to_string(),
        arn: principal.arn.to_string(),
        account: reference.account,
        access_key: reference.access_key.clone(),
        name: name.to_owned(),
        issuer_arn,
        issuer_id,
        issued: reference.issued,
        has_mfa: reference.mfa_at.is_some(),
        source_identity: reference.source_identity.clone(),
        provider: reference.federation.as_ref().map(|f| f.provider.clone()).unwrap_or_default(),
    }
}

/// The days for which the caller's access key was not used, if they are many.
pub(super) fn quiet_days(core: &Core, caller: &Caller) -> Option<u64> {
    let (key, now) =
        (caller.state.access_key(&caller.reference.access_key)?, core.platform.wall().0);
    let days = |since: u64| {
        Some(now.saturating_sub(since) / DAY_MILLIS).filter(|days| *days >= alarms::QUIET_DAYS)
    };
    let age = days(key.created)?;
    let used = core
        .views
        .load()
        .region
        .uses(now)
        .last_used(caller.reference.account, &key.id)
        .map(|used| used.minute);
    used.map_or(Some(age), |minute| days(minute.saturating_mul(60_000)))
}

fn statement(policy: &dyn core::fmt::Display, index: usize, sid: &str) -> String {
    let mut text = String::with_capacity(128);
    let _never_fails = write!(text, "{policy}, statement {} {sid:.128}", index + 1);
    text.truncate(text.trim_end().len());
    text
}

pub(super) fn check(action: &str, resource: &str, decision: &Decision) -> Check {
    let named =
        |s: &StatementRef| statement(s.policy.source(), s.index, s.sid().unwrap_or_default());
    Check {
        action: action.to_owned(),
        resource: cut(resource),
        effect: format!("{:?}", decision.effect),
        policy_type: decision.policy_type.map(|kind| kind.to_string()).unwrap_or_default(),
        statements: decision.statements.iter().map(named).collect(),
    }
}

/// Adds the entities that the members name, beside those that permissions were checked on.
pub(super) fn add_resources(event: &mut Event, account: Option<&AccountState>, members: &Members) {
    for (name, value) in members {
        let Some(text) = value.as_str() else { continue };
        let (kind, type_name) = match &**name {
            "userName" => (EntityKind::User, "AWS::IAM::User"),
            "groupName" => (EntityKind::Group, "AWS::IAM::Group"),
            "roleName" => (EntityKind::Role, "AWS::IAM::Role"),
            _ => {
                if name.ends_with("Arn") || name == "permissionsBoundary" {
                    event.add_resource(text);
                }
                continue;
            }
        };
        if let Some(account) = account
            && event.resources.iter().all(|arn| resource_type(arn) != type_name)
        {
            event.add_resource(Subject::entity(account, kind, text).arn());
        }
    }
}

/// The other account of a call. Only two kinds of call cross accounts: those that assume a role or a
/// root user, and the operator's. No other text of a request writes into somebody else's trail.
pub(super) fn other_account(
    event: &Event,
    [request, response]: [&Members; 2],
    operator: impl FnOnce() -> u64,
) -> Option<u64> {
    let other = |text: &str| {
        text.split(':')
            .nth(4)
            .unwrap_or(text)
            .parse()
            .ok()
            .filter(|account| *account != event.account)
    };
    let named = |value: Option<&Value>| other(value?.as_str()?);
    if event.identity.account == 0 {
        return None;
    }
    if event.name.starts_with("Assume") {
        return named(request.get(if event.name == "AssumeRoot" {
            "targetPrincipal"
        } else {
            "roleArn"
        }));
    }
    if event.service != "tidegate" && event.service != "cloudtrail" || event.account != operator() {
        return None;
    }
    let made = response.get("account").and_then(|account| account.get("id"));
    named(request.get("accountId"))
        .or(named(made))
        .or_else(|| event.resources.iter().find_map(|arn| other(arn)))
}

/// Notes that a call changes the policies of somebody who can grant rights in this state of the account.
pub(super) fn note_administrator(event: &mut Event, account: &AccountState) {
    const ENDINGS: [&str; 7] = [
        "UserPolicy",
        "GroupPolicy",
        "RolePolicy",
        "PolicyVersion",
        "PermissionsBoundary",
        "ToGroup",
        "FromGroup",
    ];
    if !event.read_only && ENDINGS.iter().any(|ending| event.name.ends_with(ending)) {
        // A policy that is attached to somebody else stays as it is.
        let is_changed = |arn: &&String| {
            (resource_type(arn) == "AWS::IAM::Policy") == event.name.ends_with("PolicyVersion")
        };
        let grants = event.resources.iter().any(|arn| account.grants_rights(arn));
        let found = event
            .resources
            .iter()
            .filter(is_changed)
            .find(|arn| grants || account.is_administrator(arn));
        if let Some(arn) = found.cloned() {
            event.note(alarms::ADMINISTRATOR, arn);
        }
    }
}

/// Records a decision as a data event, if the settings choose it.
pub(crate) fn decided(
    core: &Core,
    caller: &Caller,
    question: &wire::Question,
    answer: &wire::Answer,
    evidence: &Evidence,
) {
    let effect = if answer.effect() == wire::Effect::Allow { Effect::Allow } else { Effect::Deny };
    let chooses = |d: &Decisions| {
        d.effect.is_none_or(|e| e == effect) && wildcard_matches(&d.resource, &question.resource)
    };
    if !core.config.audit.decisions.iter().any(chooses) || answer.error.is_some() {
        return;
    }
    let context = |key| {
        caller.context.get(key).and_then(|value| value.as_slice().first()).map(|text| cut(text))
    };
    // A sealed caller lets its holder ask about a session, so only the session's key id is written.
    let sealed = tidegate_service::shown(&question.principal, &core.cluster_key);
    let principal = sealed.map_or_else(|| cut(&question.principal), |shown| shown.access_key);
    let (action, resource) = (cut(&question.action), cut(&question.resource));
    let mut event = Event {
        id: operations::draw(core).to_vec().into(),
        time: now(core),
        account: caller.account.as_u64(),
        service: "tidegate".to_owned(),
        name: "Authorize".to_owned(),
        region: core.region.to_string(),
        identity: identity(caller),
        address: context("aws:SourceIp").unwrap_or_default(),
        user_agent: context("aws:UserAgent").unwrap_or_default(),
        request: json!({ "principal": principal, "action": action, "resource": resource })
            .to_string(),
        read_only: true,
        is_data: true,
        ..Event::default()
    };
    let statements =
        answer.statements.iter().map(|s| statement(&s.policy, s.index as usize, &s.sid)).collect();
    let policy_type = answer.policy_type.clone();
    event.add_check(Check {
        action,
        resource,
        effect: format!("{:?}", answer.effect()),
        policy_type,
        statements,
    });
    event.add_resource(&principal);
    event.note("decisionId", &evidence.decision_id);
    event.note("token", &evidence.token);
    if effect == Effect::Deny {
        event.fail("AccessDenied", &answer.message);
    }
    let mut backlog = core.trail.backlog.lock();
    backlog.push(&event, false);
    if backlog.is_crowded() {
        core.trail.hurry.notify_one();
    }
}
