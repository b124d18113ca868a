//! Queries on the policies in attributes.
//!
//! A policy with unknown values may not be valid yet, and an invalid one may still be meant to deny
//! access. The queries therefore read the parsed JSON, and do not require a valid policy.

use tidegate_policy::{PolicyDocument, PolicyKind};

use super::{json, text};
use crate::value::{Text, Value};

pub(crate) fn is_valid(policy: &Text, kind: PolicyKind) -> bool {
    PolicyDocument::parse(&policy.render(), kind).is_ok()
}

/// Returns the statements of a policy. One that is unknown as a whole has none.
pub(crate) fn statements(policy: &Text) -> Vec<Value> {
    json::parse(policy).map_or_default(|document| document.get("Statement").items().to_vec())
}

pub(crate) fn has_allow(policy: &Text) -> bool {
    has_effect(policy, "Allow")
}

pub(crate) fn has_deny(policy: &Text) -> bool {
    has_effect(policy, "Deny")
}

fn has_effect(policy: &Text, wanted: &str) -> bool {
    statements(policy).iter().any(|statement| {
        let effect = statement.get("Effect").known_str();
        effect.is_some_and(|effect| effect.eq_ignore_ascii_case(wanted))
    })
}

/// Returns `true` if a condition or a policy variable reads the tag with this key. A key that is
/// not known can be that of any tag.
pub(crate) fn reads_tag(policy: &Text, tag_key: &Text) -> bool {
    statements(policy).iter().flat_map(context_keys).any(|context_key| {
        // Services have tag keys of their own, such as `iam:ResourceTag/team`.
        let context_key = context_key.to_lowercase();
        let Some((family, key)) = context_key.split_once('/') else { return false };
        family.ends_with("tag") && tag_key.known().is_none_or(|known| known.to_lowercase() == key)
    })
}

/// Returns the keys that a statement's conditions test, and those of its policy variables.
fn context_keys(statement: &Value) -> Vec<String> {
    let operators = statement.get("Condition").as_object().into_iter().flatten();
    let tested = operators.flat_map(|(_, tests)| json::keys(tests));
    let mut keys: Vec<_> = tested.map(str::to_owned).collect();

    for string in json::nested_strings(statement) {
        for variable in text::known_parts(&string).flat_map(|part| part.split("${").skip(1)) {
            // A comma introduces the variable's default value.
            keys.extend(variable.split([',', '}']).next().map(|key| key.trim().to_owned()));
        }
    }
    keys
}

/// Returns `true` if a principal or a condition names an OIDC or SAML provider whose URL or name
/// starts with `prefix`.
pub(crate) fn names_identity_provider(policy: &Text, prefix: &str) -> bool {
    statements(policy).iter().any(|statement| {
        let elements = ["Principal", "NotPrincipal", "Condition"].map(|name| statement.get(name));
        let strings = elements.into_iter().flat_map(json::nested_strings);
        let mut providers = strings.filter_map(|arn| text::after(&arn, "-provider/"));
        providers.any(|provider| provider.known_prefix().starts_with(prefix))
    })
}
