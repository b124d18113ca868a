//! Converts corpus cases for the reference evaluator, which supports a single account and works on
//! policy JSON directly.

use std::sync::Arc;

use crate::cases::ResolvedCase;
use serde_json::Value as Json;
use tidegate_policy::{
    CompiledPolicy, Context, Decision, Effect, Organization, PolicySource, Principal,
    PrincipalKind, Request, Value,
};

use crate::tests::{
    case::{ACCOUNT, Caller, CallerIdentity, Entry, PolicyJsonSet, RequestSpec, ResourceSpec},
    oracle::Verdict,
};

/// Supported operators, excluding negated forms.
const OPERATORS: [&str; 19] = [
    "StringEquals",
    "StringEqualsIgnoreCase",
    "StringLike",
    "ArnEquals",
    "ArnLike",
    "NumericEquals",
    "NumericLessThan",
    "NumericLessThanEquals",
    "NumericGreaterThan",
    "NumericGreaterThanEquals",
    "DateEquals",
    "DateLessThan",
    "DateLessThanEquals",
    "DateGreaterThan",
    "DateGreaterThanEquals",
    "Bool",
    "BinaryEquals",
    "IpAddress",
    "Null",
];

/// Converts an engine decision to the reference evaluator's verdict.
pub(crate) fn verdict(decision: &Decision) -> Verdict {
    let policy_type =
        decision.policy_type.map_or_default(|policy_type| leak(&policy_type.to_string()));
    match decision.effect {
        Effect::Allow => Verdict::Allow,
        Effect::ImplicitDeny => Verdict::ImplicitDeny(policy_type),
        Effect::ExplicitDeny => Verdict::Deny(policy_type),
    }
}

/// Converts the policies. Returns `None` if any uses a feature that the reference evaluator lacks.
pub(crate) fn convert_policies(situation: &ResolvedCase) -> Option<PolicyJsonSet> {
    // The reference evaluator supports only one name per service principal.
    if situation.principal.service_names.len() > 1 {
        return None;
    }
    let set = &situation.policies;
    let policy = |policy: &Arc<CompiledPolicy>| {
        let text = normalize_account(policy.text(), &situation.principal);
        let json: Json = serde_json::from_str(&text).unwrap();
        list(&json["Statement"]).iter().all(is_supported).then_some(json)
    };
    let many = |list: &[Arc<CompiledPolicy>]| list.iter().map(policy).collect::<Option<Vec<_>>>();
    let one = |one: &Option<Arc<CompiledPolicy>>| {
        one.as_ref().map(policy).map_or(Some(None), |p| p.map(Some))
    };
    let levels = |levels: &[Vec<_>]| levels.iter().map(|level| many(level)).collect::<Option<_>>();
    let trust = set.resource.as_ref().map(|policy| policy.source().clone());
    Some(PolicyJsonSet {
        identity: many(&set.identity)?,
        boundary: one(&set.boundary)?,
        session: set.session.as_deref().map(many).map_or(Some(None), |s| s.map(Some))?,
        resource: one(&set.resource)?,
        trust: matches!(trust, Some(PolicySource::Trust(_))),
        service_control: levels(&set.service_control)?,
        resource_control: levels(&set.resource_control)?,
        endpoint: one(&set.endpoint)?,
    })
}

/// Converts the request.
pub(crate) fn convert_request(situation: &ResolvedCase, request: &Request<'_>) -> RequestSpec {
    let principal = &situation.principal;
    let convert = |text: &str| leak(&normalize_account(text, principal));
    let tags = |tags: &[(Arc<str>, Arc<str>)]| {
        tags.iter().map(|(k, v)| (convert(k), convert(v))).collect()
    };
    let organization = |organization: &Organization| {
        let path = organization.paths().first().map_or("", String::as_str);
        (convert(organization.id()), convert(path))
    };
    RequestSpec {
        caller: Caller {
            identity: caller_identity(principal),
            tags: tags(&principal.tags),
            organization: principal.organization.as_deref().map(organization),
            session: session(principal),
            canonical: principal.canonical_user_id.as_deref().map(leak),
        },
        action: request.action.as_str().to_owned(),
        resource: convert(request.resource),
        owner: request.resource_account.map(|owner| convert(owner.as_str())),
        facts: request.resource_facts.map(|facts| ResourceSpec {
            organization: facts.organization.as_deref().map(organization),
            tags: tags(&facts.tags),
            must_allow: facts.policy_must_allow,
        }),
        context: entries(request.context, principal),
    }
}

fn leak(text: &str) -> &'static str {
    Box::leak(text.to_owned().into_boxed_str())
}

/// Replaces the caller's account ID with the one that the reference evaluator expects.
fn normalize_account(text: &str, principal: &Principal) -> String {
    match principal.account {
        Some(account) => text.replace(account.as_str(), ACCOUNT),
        None => text.to_owned(),
    }
}

fn caller_identity(principal: &Principal) -> CallerIdentity {
    let resource = |arn: &str| arn.splitn(6, ':').nth(5).unwrap_or_default().to_owned();
    let entity = resource(&principal.entity_arn);
    let entity = entity.trim_start_matches("user").trim_start_matches("role");
    let (path, name) = entity.split_at(entity.rfind('/').map_or(0, |slash| slash + 1));
    let (path, name, id) = (leak(path), leak(name), leak(&principal.entity_id));
    let session = leak(principal.arn.rsplit('/').next().unwrap_or_default());
    match principal.kind {
        PrincipalKind::Root => CallerIdentity::Root,
        PrincipalKind::User => CallerIdentity::User { path, name, id },
        PrincipalKind::AssumedRole => CallerIdentity::Role { path, name, id, session },
        PrincipalKind::FederatedUser => CallerIdentity::FederatedUser { path, name, id, session },
        PrincipalKind::Service => CallerIdentity::Service(leak(&principal.arn)),
        PrincipalKind::Federated => {
            CallerIdentity::Provider(leak(&normalize_account(&principal.arn, principal)))
        }
        PrincipalKind::Anonymous => CallerIdentity::Anonymous,
    }
}

/// Returns the session's values for a fixed list of condition keys.
fn session(principal: &Principal) -> Option<Vec<Entry>> {
    const KEYS: [&str; 12] = [
        "aws:TokenIssueTime",
        "aws:MultiFactorAuthPresent",
        "aws:MultiFactorAuthAge",
        "aws:SourceIdentity",
        "aws:FederatedProvider",
        "aws:AssumedRoot",
        "aws:SignInSessionArn",
        "aws:ChatbotSourceArn",
        "aws:Ec2InstanceSourceVpc",
        "aws:Ec2InstanceSourcePrivateIPv4",
        "ec2:RoleDelivery",
        "ec2:SourceInstanceArn",
    ];
    let session = principal.session.as_deref()?;
    let found = |key| session.get(key).map(|value| entry(key, value, principal));
    Some(KEYS.into_iter().filter_map(found).collect())
}

/// Returns the context plus the session keys, which the reference evaluator treats as request keys.
fn entries(context: &Context, principal: &Principal) -> Vec<Entry> {
    let request_entries = context.iter().map(|(key, value)| entry(key, value, principal));
    request_entries.chain(session(principal).unwrap_or_default()).collect()
}

fn entry(key: &str, value: &Value, principal: &Principal) -> Entry {
    let values = value.as_slice().iter().map(|value| leak(&normalize_account(value, principal)));
    (leak(key), values.collect(), matches!(value, Value::Many(_)))
}

fn list(value: &Json) -> Vec<Json> {
    match value {
        Json::Array(items) => items.clone(),
        one => vec![one.clone()],
    }
}

/// Returns `true` for dates like `2026-01-02T03:04:05Z`, the only format that the reference
/// evaluator parses.
fn is_plain_date(text: &str) -> bool {
    let shape = text.chars().map(|c| if c.is_ascii_digit() { '0' } else { c });
    shape.collect::<String>() == "0000-00-00T00:00:00Z"
}

fn is_supported(statement: &Json) -> bool {
    let operators = statement["Condition"].as_object().cloned().unwrap_or_default();
    operators.iter().all(|(operator, keys)| {
        let base = operator.rsplit(':').next().unwrap_or_default().trim_end_matches("IfExists");
        let known = OPERATORS.contains(&&*base.replace("Not", ""));
        let values = keys.as_object().into_iter().flat_map(|keys| keys.values()).flat_map(list);
        let mut operands = values.map(|value| value.as_str().unwrap_or_default().to_owned());
        known && (!base.starts_with("Date") || operands.all(|text| is_plain_date(&text)))
    })
}
