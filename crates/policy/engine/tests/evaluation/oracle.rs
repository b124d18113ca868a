//! A naive reference evaluator, written independently from AWS's documentation. It reads policy
//! JSON directly and checks every statement.

use serde_json::Value as Json;

use super::{
    case::{ACCOUNT, Caller, CallerIdentity, PolicyJsonSet, RequestSpec},
    language::{
        Symbol, chars, compares, in_block, is_same_family, is_short, short_arn, symbols, wild,
    },
};

/// A decision, with the denying policy type as named in AWS's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    Allow,
    ImplicitDeny(&'static str),
    Deny(&'static str),
}

fn supports_rcps(action: &str) -> bool {
    let action = action.to_ascii_lowercase();
    let is_listed = |service: &str| action.starts_with(&format!("{service}:"));
    include_str!("../../data/rcp-services.txt").lines().any(is_listed)
        && action != "kms:retiregrant"
}

/// Decides by the flow chart on AWS's page "Policy evaluation logic".
pub(crate) fn decide(texts: &PolicyJsonSet, spec: &RequestSpec) -> Verdict {
    let caller = &spec.caller;
    let linked = matches!(caller.identity, CallerIdentity::Role { path, .. }
        if path.starts_with("/aws-service-role/"));
    let has_account = !matches!(
        caller.identity,
        CallerIdentity::Service(_) | CallerIdentity::Provider(_) | CallerIdentity::Anonymous
    );
    let same_account = spec.owner.is_none_or(|owner| has_account && owner == ACCOUNT);
    let resource_type = if texts.trust { "role trust policy" } else { "resource-based policy" };
    let one = |policy: &Option<Json>| policy.iter().cloned().collect::<Vec<_>>();
    let (boundary, resource, endpoint) =
        (one(&texts.boundary), one(&texts.resource), one(&texts.endpoint));
    let session = texts.session.clone().unwrap_or_default();
    let bounded = texts.boundary.is_some();
    let applying = |policies: &[Json], effect: &str| -> Vec<Name> {
        policies.iter().flat_map(|p| applying(p, effect, spec, bounded)).collect()
    };
    let allows = |policies: &[Json]| !applying(policies, "Allow").is_empty();
    let every_level_allows = |levels: &[Vec<Json>]| levels.iter().all(|level| allows(level));

    let (no_levels, no_bounds) = (Vec::new(), linked || !has_account);
    let resource_control = if linked { &no_levels } else { &texts.resource_control };
    let service_control = if no_bounds { &no_levels } else { &texts.service_control };
    let rcp_denies = if supports_rcps(&spec.action) { resource_control } else { &no_levels };

    let groups: [(&'static str, Vec<Json>); 7] = [
        ("resource control policy", rcp_denies.concat()),
        ("service control policy", service_control.concat()),
        ("VPC endpoint policy", endpoint.clone()),
        (resource_type, resource.clone()),
        ("identity-based policy", texts.identity.clone()),
        ("permissions boundary", boundary.clone()),
        ("session policy", session.clone()),
    ];
    for (policy_type, policies) in &groups {
        if !applying(policies, "Deny").is_empty() {
            return Verdict::Deny(policy_type);
        }
    }
    if !every_level_allows(resource_control) {
        return Verdict::ImplicitDeny("resource control policy");
    }
    if !every_level_allows(service_control) {
        return Verdict::ImplicitDeny("service control policy");
    }
    if texts.endpoint.is_some() && !allows(&endpoint) {
        return Verdict::ImplicitDeny("VPC endpoint policy");
    }
    let names = applying(&resource, "Allow");
    let must_allow = spec.facts.as_ref().is_some_and(|facts| facts.must_allow);
    if names.is_empty() && (must_allow || texts.trust || !same_account || !has_account) {
        return Verdict::ImplicitDeny(resource_type);
    }
    if !has_account {
        return Verdict::Allow;
    }
    // Apply AWS's table of waivers by named principal.
    let named = |name: Name| same_account && names.contains(&name);
    let user = matches!(caller.identity, CallerIdentity::User { .. });
    let whole = named(Name::Everyone) || named(Name::Session) || user && named(Name::Entity);
    let root = caller.identity == CallerIdentity::Root;
    if !root && !whole && !named(Name::Entity) && !allows(&texts.identity) {
        return Verdict::ImplicitDeny("identity-based policy");
    }
    if !root && !whole && bounded && !allows(&boundary) {
        return Verdict::ImplicitDeny("permissions boundary");
    }
    let limited =
        texts.session.is_some() || matches!(caller.identity, CallerIdentity::FederatedUser { .. });
    // Naming only the role or user does not waive session policies.
    if limited && !whole && !allows(&session) {
        return Verdict::ImplicitDeny("session policy");
    }
    Verdict::Allow
}

/// How a policy matches the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Name {
    Account,
    Entity,
    Session,
    Everyone,
}

fn list(value: &Json) -> Vec<Json> {
    match value {
        Json::Array(items) => items.clone(),
        one => vec![one.clone()],
    }
}

fn texts(value: &Json) -> Vec<String> {
    list(value).iter().map(|v| v.as_str().map_or_else(|| v.to_string(), str::to_owned)).collect()
}

/// The statements of this effect that apply, each as the ways in which it names the caller.
fn applying(policy: &Json, effect: &str, spec: &RequestSpec, bounded: bool) -> Vec<Name> {
    let variables = policy.get("Version").is_some_and(|v| v == "2012-10-17");
    let mut names = Vec::new();
    for statement in list(&policy["Statement"]) {
        if statement["Effect"] == effect
            && action(&statement, spec)
            && resource(&statement, effect, variables, spec)
            && conditions_pass(&statement, effect, variables, spec)
        {
            names.extend(named(&statement, effect, &spec.caller, bounded));
        }
    }
    names
}

fn action(statement: &Json, spec: &RequestSpec) -> bool {
    let requested = spec.action.to_lowercase();
    let any = |patterns: &Json| {
        texts(patterns).iter().any(|p| wild(&symbols(&p.to_lowercase()), &chars(&requested)))
    };
    match statement.get("NotAction") {
        Some(patterns) => !any(patterns),
        None => any(&statement["Action"]),
    }
}

fn resource(statement: &Json, effect: &str, variables: bool, spec: &RequestSpec) -> bool {
    let expanded = |patterns: &Json| -> Vec<Option<Vec<Symbol>>> {
        texts(patterns).iter().map(|p| expand(p, variables, spec)).collect()
    };
    let any = |patterns: &[Option<Vec<Symbol>>]| {
        patterns.iter().flatten().any(|p| wild(p, &chars(spec.resource)))
    };
    match (statement.get("Resource"), statement.get("NotResource")) {
        (Some(patterns), _) => any(&expanded(patterns)),
        (None, Some(patterns)) => {
            let patterns = expanded(patterns);
            // An unresolved variable in `NotResource` never allows.
            let known = patterns.iter().all(Option::is_some);
            !any(&patterns) && (known || effect == "Deny")
        }
        (None, None) => true,
    }
}

/// An allow needs every condition to be true. A deny needs none to be false.
fn conditions_pass(statement: &Json, effect: &str, variables: bool, spec: &RequestSpec) -> bool {
    let operators =
        statement.get("Condition").and_then(Json::as_object).cloned().unwrap_or_default();
    operators.iter().all(|(operator, keys)| {
        keys.as_object().unwrap().iter().all(|(key, expected)| {
            match evaluate_condition(operator, key, &texts(expected), variables, spec) {
                Some(is_met) => is_met,
                None => effect == "Deny",
            }
        })
    })
}

fn named(statement: &Json, effect: &str, caller: &Caller, bounded: bool) -> Vec<Name> {
    let names = |element: &Json| -> Vec<Name> {
        let Json::Object(kinds) = element else { return vec![Name::Everyone] };
        let pairs = kinds.iter().flat_map(|(k, v)| texts(v).into_iter().map(move |v| (k, v)));
        pairs.filter_map(|(kind, value)| names_of(kind, &value, caller)).collect()
    };
    match (statement.get("Principal"), statement.get("NotPrincipal")) {
        (Some(element), _) => names(element),
        (None, Some(element)) => {
            let found = names(element);
            // A deny exempts a caller only if all its names are listed and it has no boundary.
            let needed = match caller.identity {
                CallerIdentity::Root => vec![Name::Account],
                CallerIdentity::User { .. } => vec![Name::Account, Name::Entity],
                CallerIdentity::Role { .. } | CallerIdentity::FederatedUser { .. } => {
                    vec![Name::Account, Name::Entity, Name::Session]
                }
                CallerIdentity::Service(_)
                | CallerIdentity::Provider(_)
                | CallerIdentity::Anonymous => vec![Name::Entity],
            };
            let all_listed =
                found.contains(&Name::Everyone) || needed.iter().all(|name| found.contains(name));
            let is_exempt =
                if effect == "Allow" { !found.is_empty() } else { all_listed && !bounded };
            if is_exempt { Vec::new() } else { vec![Name::Everyone] }
        }
        (None, None) => vec![Name::Entity],
    }
}

fn names_of(kind: &str, value: &str, caller: &Caller) -> Option<Name> {
    let account = [ACCOUNT.to_owned(), format!("arn:aws:iam::{ACCOUNT}:root")];
    match (kind, caller.identity) {
        ("AWS", _) if value == "*" => Some(Name::Everyone),
        ("Service", CallerIdentity::Service(name)) => {
            (value == "*" || value == name).then_some(Name::Entity)
        }
        ("Federated", CallerIdentity::Provider(name)) => (value == name).then_some(Name::Entity),
        (
            _,
            CallerIdentity::Service(_) | CallerIdentity::Provider(_) | CallerIdentity::Anonymous,
        ) => None,
        ("AWS", _) if account.iter().any(|a| a == value) => Some(Name::Account),
        ("CanonicalUser", _) => (caller.canonical? == value).then_some(Name::Account),
        ("AWS", identity) => {
            let (entity, id) = entity(identity)?;
            if session_arn(identity).is_some_and(|arn| arn == value) {
                Some(Name::Session)
            } else {
                (value == entity || value == id).then_some(Name::Entity)
            }
        }
        _ => None,
    }
}

/// ARN and id of the user or role behind a caller.
fn entity(identity: CallerIdentity) -> Option<(String, &'static str)> {
    match identity {
        CallerIdentity::User { path, name, id }
        | CallerIdentity::FederatedUser { path, name, id, .. } => {
            Some((format!("arn:aws:iam::{ACCOUNT}:user{path}{name}"), id))
        }
        CallerIdentity::Role { path, name, id, .. } => {
            Some((format!("arn:aws:iam::{ACCOUNT}:role{path}{name}"), id))
        }
        _ => None,
    }
}

fn session_arn(identity: CallerIdentity) -> Option<String> {
    match identity {
        CallerIdentity::Role { name, session, .. } => {
            Some(format!("arn:aws:sts::{ACCOUNT}:assumed-role/{name}/{session}"))
        }
        CallerIdentity::FederatedUser { session, .. } => {
            Some(format!("arn:aws:sts::{ACCOUNT}:federated-user/{session}"))
        }
        _ => None,
    }
}

/// The values of a key, and whether the key is multivalued.
type KeyValues = (Vec<String>, bool);

/// The keys derived from the caller, per AWS's table "Principal key values".
fn caller_values(key: &str, caller: &Caller) -> Option<KeyValues> {
    let one = |text: &str| Some((vec![text.to_owned()], false));
    let identity = caller.identity;
    let has_account = !matches!(
        identity,
        CallerIdentity::Service(_) | CallerIdentity::Provider(_) | CallerIdentity::Anonymous
    );
    match (key, identity) {
        ("aws:principalarn", CallerIdentity::Root) => one(&format!("arn:aws:iam::{ACCOUNT}:root")),
        ("aws:principalarn", CallerIdentity::FederatedUser { .. }) => one(&session_arn(identity)?),
        ("aws:principalarn", _) => one(&entity(identity)?.0),
        ("aws:userid", CallerIdentity::Root) => one(ACCOUNT),
        ("aws:userid", CallerIdentity::User { id, .. }) => one(id),
        ("aws:userid", CallerIdentity::Role { id, session, .. }) => one(&format!("{id}:{session}")),
        ("aws:userid", CallerIdentity::FederatedUser { session, .. }) => {
            one(&format!("{ACCOUNT}:{session}"))
        }
        ("aws:userid", CallerIdentity::Anonymous) => one("anonymous"),
        ("aws:principalaccount", _) if has_account => one(ACCOUNT),
        ("aws:principaltype", _) => one(match identity {
            CallerIdentity::Root => "Account",
            CallerIdentity::User { .. } => "User",
            CallerIdentity::Role { .. } => "AssumedRole",
            CallerIdentity::FederatedUser { .. } => "FederatedUser",
            CallerIdentity::Service(_) => "Service",
            CallerIdentity::Provider(_) => "Federated",
            CallerIdentity::Anonymous => "Anonymous",
        }),
        ("aws:principalisawsservice", CallerIdentity::Service(_)) => one("true"),
        ("aws:principalisawsservice", _) if has_account => one("false"),
        ("aws:username", CallerIdentity::User { name, .. })
        | ("aws:principalservicename", CallerIdentity::Service(name)) => one(name),
        ("aws:principalservicenameslist", CallerIdentity::Service(name)) => {
            Some((vec![name.to_owned()], true))
        }
        ("aws:principalorgid", _) => one(caller.organization?.0),
        ("aws:principalorgpaths", _) => Some((vec![caller.organization?.1.to_owned()], true)),
        _ => {
            let expected = key.strip_prefix("aws:principaltag/")?;
            let tag = caller.tags.iter().find(|(k, _)| k.to_lowercase() == expected)?;
            one(tag.1)
        }
    }
}

const SESSION_KEYS: [&str; 6] = [
    "aws:tokenissuetime",
    "aws:multifactorauthpresent",
    "aws:multifactorauthage",
    "aws:sourceidentity",
    "aws:federatedprovider",
    "aws:assumedroot",
];

fn entry_values(key: &str, entries: &[super::case::Entry]) -> Option<KeyValues> {
    let (_, values, many) = entries.iter().rev().find(|(k, ..)| k.to_lowercase() == key)?;
    Some((values.iter().map(|v| (*v).to_owned()).collect(), *many))
}

/// The account that the resource's own ARN names.
pub(crate) fn named_account(resource: &'static str) -> Option<&'static str> {
    let fields: Vec<&str> = resource.split(':').collect();
    let account = *fields.get(4)?;
    (account.len() == 12 && account.chars().all(|c| c.is_ascii_digit())).then_some(account)
}

fn values(key: &str, spec: &RequestSpec) -> Option<KeyValues> {
    let key = key.to_lowercase();
    let one = |text: &str| Some((vec![text.to_owned()], false));
    let account = matches!(
        spec.caller.identity,
        CallerIdentity::Service(_) | CallerIdentity::Provider(_) | CallerIdentity::Anonymous
    );
    let own = if account { None } else { Some(ACCOUNT) };
    let owner = spec.owner.or_else(|| named_account(spec.resource));
    let foreign = owner.is_some_and(|owner| own != Some(owner));
    let organization = match &spec.facts {
        Some(facts) => facts.organization,
        None if foreign => None,
        None => spec.caller.organization,
    };
    let from_context =
        || if spec.facts.is_some() { None } else { entry_values(&key, &spec.context) };
    match key.as_str() {
        "aws:resourceaccount" => one(owner.or(own)?),
        "aws:resourceorgid" => match organization {
            Some((id, _)) => one(id),
            None => from_context(),
        },
        "aws:resourceorgpaths" => match organization {
            Some((_, path)) => Some((vec![path.to_owned()], true)),
            None => from_context(),
        },
        tag if tag.starts_with("aws:resourcetag/") => match &spec.facts {
            Some(facts) => {
                let expected = tag.strip_prefix("aws:resourcetag/")?;
                one(facts.tags.iter().find(|(k, _)| k.to_lowercase() == expected)?.1)
            }
            None => from_context(),
        },
        session if SESSION_KEYS.contains(&session) => {
            entry_values(session, spec.caller.session.as_ref()?)
        }
        caller
            if caller.starts_with("aws:principal")
                || ["aws:userid", "aws:username"].contains(&caller) =>
        {
            caller_values(caller, &spec.caller)
        }
        other => entry_values(other, &spec.context),
    }
}

/// Evaluates a condition. Returns `None` if a value is invalid.
fn evaluate_condition(
    operator: &str,
    key: &str,
    expected: &[String],
    variables: bool,
    spec: &RequestSpec,
) -> Option<bool> {
    let (found, several) = match values(key, spec) {
        Some((values, several)) => (Some(values), several),
        None => (None, false),
    };
    if operator.ends_with("Null") {
        let absent = found.is_none_or(|values| values.is_empty());
        return any(expected.iter().map(|w| match w.to_lowercase().as_str() {
            "true" => Some(absent),
            "false" => Some(!absent),
            _ => None,
        }));
    }
    let (set, rest) = match operator.split_once(':') {
        Some((set, rest)) => (Some(set), rest),
        None => (None, operator),
    };
    let (base, if_exists) = match rest.strip_suffix("IfExists") {
        Some(base) => (base, true),
        None => (rest, false),
    };
    let negated = base.contains("Not");
    let positive = base.replace("Not", "");
    let of_arns = positive.starts_with("Arn");
    let is_arn = |value: &String| value.matches(':').count() >= 5;
    let matches = |value: &String| {
        let other_family = positive == "IpAddress"
            && expected.iter().any(|w| in_block(w, value).is_some())
            && expected.iter().all(|w| !is_same_family(w, value));
        let each = expected.iter().map(|w| {
            // A variable without a value equals nothing.
            let pattern = if positive.starts_with("String") || of_arns {
                expand(w, variables, spec)
            } else {
                Some(symbols(w))
            };
            if let Some(pattern) =
                pattern.as_ref().filter(|p| of_arns && is_arn(value) && is_short(p))
            {
                // A truncated pattern matches on its fields, but never prevents a deny.
                return (short_arn(pattern, value) != negated).then_some(true);
            }
            let matched = pattern.map_or(Some(false), |p| compares(&positive, &p, value))?;
            Some(matched != negated)
        });
        let joined = if negated { all(each) } else { any(each) };
        let unknown = negated && (of_arns && !is_arn(value) || other_family);
        joined.filter(|is_met| !(*is_met && unknown))
    };
    let filled = || found.iter().flatten().filter(|v| !v.is_empty());
    match set {
        Some("ForAllValues") => all(filled().map(matches)),
        Some(_) if filled().count() == 0 => Some(if_exists),
        Some(_) => {
            let bad_arn = of_arns && !filled().all(is_arn);
            any(filled().map(matches)).filter(|is_met| !(*is_met && bad_arn))
        }
        None => match &found {
            None => Some(if_exists || negated),
            // A multivalued key never matches; the result for a key without a value is unknown.
            Some(values) if several => (!(values.is_empty() && negated)).then_some(false),
            Some(values) => values.first().and_then(matches),
        },
    }
}

fn any(truths: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    let truths: Vec<Option<bool>> = truths.collect();
    if truths.contains(&Some(true)) {
        Some(true)
    } else if truths.contains(&None) {
        None
    } else {
        Some(false)
    }
}

fn all(truths: impl Iterator<Item = Option<bool>>) -> Option<bool> {
    any(truths.map(|truth| truth.map(|t| !t))).map(|t| !t)
}

/// Substitutes the variables in a policy string. Returns `None` if one has no value.
fn expand(text: &str, variables: bool, spec: &RequestSpec) -> Option<Vec<Symbol>> {
    let mut out = Vec::new();
    let mut rest = text;
    while let (true, Some(start)) = (variables, rest.find("${")) {
        out.extend(symbols(&rest[..start]));
        let inner = &rest[start + 2..start + rest[start..].find('}')?];
        rest = &rest[start + inner.len() + 3..];
        let value = match inner.split_once(", ") {
            _ if ["*", "?", "$"].contains(&inner) => inner.to_owned(),
            Some((key, default)) => {
                variable(key, spec).unwrap_or_else(|| default.trim_matches('\'').to_owned())
            }
            None => variable(inner, spec)?,
        };
        out.extend(value.chars().map(Symbol::Char));
    }
    out.extend(symbols(rest));
    Some(out)
}

fn variable(key: &str, spec: &RequestSpec) -> Option<String> {
    if ["aws:tagkeys", "aws:calledvia"].contains(&key.to_lowercase().as_str()) {
        return None;
    }
    let (values, several) = values(key, spec)?;
    if several { None } else { values.into_iter().next() }
}
