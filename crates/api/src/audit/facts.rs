//! Derives the parts of an event from callers, requests and decisions.

use core::fmt::Display;

use serde_json::json;
use tidegate_audit::{Check, Event, Identity, alarms, cut, resource_type};
use tidegate_model::{AccountState, EntityKind, Subject};
use tidegate_policy::{Decision, PrincipalKind, wildcard_matches};
use tidegate_proto::{common::v1::Evidence, decision::v1 as wire};
use tidegate_service::Caller;

use super::record::Members;
use crate::context;
use tidegate_audit_log::log::{DAY_MILLIS, now};
use tidegate_cluster::{
    cluster::Cluster,
    config::audit::{Decisions, Effect},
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

/// The days for which the caller's access key was not used, if they are many.
pub(super) fn quiet_days(cluster: &Cluster, caller: &Caller) -> Option<u64> {
    let (key, now) =
        (caller.state.access_key(&caller.reference.access_key)?, cluster.platform.wall().0);
    let days = |since: u64| {
        Some(now.saturating_sub(since) / DAY_MILLIS).filter(|days| *days >= alarms::QUIET_DAYS)
    };
    let age = days(key.created)?;
    let used = cluster
        .views
        .load()
        .region
        .uses(now)
        .last_used(caller.reference.account, &key.id)
        .map(|used| used.minute);
    used.map_or(Some(age), |minute| days(minute.saturating_mul(60_000)))
}

/// Names a statement by its policy, its index and its `Sid`.
fn statement(policy: &dyn Display, index: usize, sid: &str) -> String {
    let (number, sid) = (index + 1, sid.trim_end());
    let space = if sid.is_empty() { "" } else { " " };
    format!("{policy}, statement {number}{space}{sid:.128}")
}

pub(super) fn add_check(event: &mut Event, action: &str, resource: &str, decision: &Decision) {
    let effect = match decision.effect {
        tidegate_policy::Effect::Allow => "Allow",
        tidegate_policy::Effect::ImplicitDeny => "ImplicitDeny",
        tidegate_policy::Effect::ExplicitDeny => "ExplicitDeny",
    };
    let statements = decision.statements.iter();
    let statements =
        statements.map(|s| statement(s.policy.source(), s.index, s.sid().unwrap_or_default()));
    event.add_check(Check {
        action: action.to_owned(),
        resource: cut(resource),
        effect: effect.to_owned(),
        policy_type: decision.policy_type.map(|kind| kind.to_string()).unwrap_or_default(),
        statements: statements.collect(),
    });
}

/// The member of a request that only asks whether it would succeed.
pub(super) const DRY_RUN: &str = "validateOnly";
const ACCOUNT: &str = "accountId";
const TARGET: &str = "targetPrincipal";

/// The kind and the resource type of the entity that a member names by its name.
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
pub(super) struct Named(Vec<(String, String)>);

impl Named {
    fn of<'a>(texts: impl Iterator<Item = (&'a str, &'a str)>) -> Self {
        let relevant = texts.filter(|(name, _)| {
            entity_named_by(name).is_some()
                || is_arn(name)
                || matches!(*name, ACCOUNT | TARGET | DRY_RUN)
        });
        Self(relevant.map(|(name, text)| (name.to_owned(), text.to_owned())).collect())
    }

    fn texts(members: &Members) -> impl Iterator<Item = (&str, &str)> {
        members.iter().filter_map(|(name, value)| Some((&**name, value.as_str()?)))
    }

    pub(super) fn of_request(members: &Members) -> Self {
        Self::of(Self::texts(members).chain(members.contains_key(DRY_RUN).then_some((DRY_RUN, ""))))
    }

    /// The account of an answer is the one that the call has made.
    pub(super) fn of_response(members: &Members) -> Self {
        let made = members.get("account").and_then(|account| account.get("id")?.as_str());
        let others = Self::texts(members).filter(|(name, _)| *name != ACCOUNT);
        Self::of(others.chain(made.map(|id| (ACCOUNT, id))))
    }

    pub(super) fn get(&self, member: &str) -> Option<&str> {
        self.0.iter().find(|(name, _)| name == member).map(|(_, text)| text.as_str())
    }
}

/// Adds the entities that the members name, beside those that permissions were checked on.
pub(super) fn add_resources(event: &mut Event, account: Option<&AccountState>, members: &Named) {
    for (name, text) in &members.0 {
        if is_arn(name) {
            event.add_resource(text);
        } else if let Some((account, (kind, type_name))) = account.zip(entity_named_by(name))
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
    [request, response]: [&Named; 2],
    operator: impl Fn() -> u64,
) -> Option<u64> {
    let own = event.account;
    let other = |text: &str| {
        text.split(':').nth(4).unwrap_or(text).parse().ok().filter(|account| *account != own)
    };
    let found = match (event.service.as_str(), event.name.as_str()) {
        (_, "AssumeRoot") => other(request.get(TARGET)?),
        (_, name) if name.starts_with("Assume") => other(request.get("roleArn")?),
        ("tidegate" | "cloudtrail", _) if own == operator() => {
            let named = [request, response].into_iter().filter_map(|members| members.get(ACCOUNT));
            named.chain(event.resources.iter().map(String::as_str)).find_map(other)
        }
        _ => None,
    };
    found.filter(|_| event.identity.account != 0)
}

/// True for a call that changes the policies of an entity.
pub(super) fn changes_policies(event: &Event) -> bool {
    const ENDINGS: [&str; 7] = [
        "UserPolicy",
        "GroupPolicy",
        "RolePolicy",
        "PolicyVersion",
        "PermissionsBoundary",
        "ToGroup",
        "FromGroup",
    ];
    !event.read_only && ENDINGS.iter().any(|ending| event.name.ends_with(ending))
}

/// Notes that such a call is about somebody who can grant rights in this state of the account.
/// The first one that was found stays.
pub(super) fn note_administrator(event: &mut Event, account: &AccountState) {
    // A policy that is attached to somebody else stays as it is.
    let is_version = event.name.ends_with("PolicyVersion");
    let is_changed = |arn: &&String| (resource_type(arn) == "AWS::IAM::Policy") == is_version;
    let grants = event.resources.iter().any(|arn| account.grants_rights(arn));
    let found = event
        .resources
        .iter()
        .filter(is_changed)
        .find(|arn| grants || account.is_administrator(arn));
    if let Some(arn) = found {
        event.facts.entry(alarms::ADMINISTRATOR.to_owned()).or_insert_with(|| arn.clone());
    }
}

/// Records a decision as a data event, if the settings choose it.
pub(crate) fn decided(
    cluster: &Cluster,
    caller: &Caller,
    question: &wire::Question,
    answer: &wire::Answer,
    evidence: &Evidence,
) {
    let effect = if answer.effect() == wire::Effect::Allow { Effect::Allow } else { Effect::Deny };
    let chooses = |d: &Decisions| {
        d.effect.is_none_or(|e| e == effect) && wildcard_matches(&d.resource, &question.resource)
    };
    if !cluster.config.audit.decisions.iter().any(chooses) || answer.error.is_some() {
        return;
    }
    let context = |key| {
        caller.context.get(key).and_then(|value| value.as_slice().first()).map(|text| cut(text))
    };
    // A sealed caller lets its holder ask about a session, so only the session's key id is written.
    let sealed = tidegate_service::shown(&question.principal, &cluster.cluster_key);
    let principal = sealed.map_or_else(|| cut(&question.principal), |shown| shown.access_key);
    let (action, resource) = (cut(&question.action), cut(&question.resource));
    let mut event = Event {
        id: context::draw(cluster).to_vec().into(),
        time: now(cluster),
        account: caller.account.as_u64(),
        service: "tidegate".to_owned(),
        name: "Authorize".to_owned(),
        region: cluster.region.to_string(),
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
    let mut backlog = cluster.trail.backlog.lock();
    backlog.push(&event, false);
    if backlog.is_crowded() {
        cluster.trail.hurry.notify_one();
    }
}
