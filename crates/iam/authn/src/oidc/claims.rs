//! Converts the claims of an ID token to condition keys.

use serde_json::{Map, Value};

use super::{OidcError, SOURCE_IDENTITY_CLAIM, TAGS_CLAIM};
use crate::{Claims, FederatedIdentity, federated::SESSION_KEY_BYTES_MAX};

/// The keys that a session retains. No other claim can set them, even if the token lacks them.
const SESSION_KEYS: [&str; 4] = ["aud", "sub", "amr", "oaud"];
/// The tag and length that precede each value in a session token.
const VALUE_OVERHEAD_BYTES: usize = 2;
/// Names the claims whose values must be fetched from elsewhere (`OpenID` Connect Core, section
/// 5.6.2). Microsoft Entra ID sends it instead of more than 200 groups.
const DISTRIBUTED_CLAIMS: &str = "_claim_names";
/// Entra ID sends this instead of groups that do not fit into the URL of an implicit flow.
const GROUPS_OMITTED_CLAIM: &str = "hasgroups";

/// Returns a key `PROVIDER:CLAIM` for every claim, except for tags and the source identity, which
/// have keys of their own. The token's maximum size bounds the result.
///
/// # Errors
///
/// Fails if a session cannot store all values of a key that it retains.
pub(super) fn condition_keys(
    token: &Map<String, Value>,
    provider: &str,
    identity: &FederatedIdentity,
) -> Result<Claims, OidcError> {
    let key = |claim: &str| format!("{provider}:{claim}");
    let is_session_key = |claim: &str| SESSION_KEYS.iter().any(|k| k.eq_ignore_ascii_case(claim));

    let mut verified = vec![
        (key("aud"), vec![identity.audience.clone()]),
        (key("sub"), vec![identity.subject.clone()]),
    ];
    let mut optional = vec![("amr", token.get("amr"))];
    if token.contains_key("azp") {
        optional.push(("oaud", token.get("aud")));
    }
    let mut unknown = Vec::new();
    for (name, value) in optional {
        let Some(value) = value.filter(|value| !value.is_null()) else { continue };
        if let Some(values) = claim_values(value) {
            check_session_size(name, &values)?;
            verified.push((key(name), values));
        } else {
            // Some issuers send `amr` as a list of objects.
            unknown.push(key(name));
        }
    }

    let mut claims = Claims::verified(verified);
    for key in unknown {
        claims.add(key, None);
    }
    for (claim, value) in token {
        // A null claim has no value (`OpenID` Connect Core, section 5.3.2).
        if !has_own_key(claim) && !is_session_key(claim) && !value.is_null() {
            claims.add(key(claim), claim_values(value));
        }
    }
    for claim in omitted_claims(token) {
        // A session retains these, and cannot mark them as unknown.
        if claim == "amr" || has_own_key(claim) {
            let message = format!("The claim {claim:.128} must be in the token itself");
            return Err(OidcError::Claim(message));
        }
        if !is_session_key(claim) {
            claims.add(key(claim), None);
        }
    }
    Ok(claims)
}

/// Returns `true` for the claims with session tags and the source identity.
fn has_own_key(claim: &str) -> bool {
    let after_tags = claim.strip_prefix(TAGS_CLAIM);
    claim == SOURCE_IDENTITY_CLAIM
        || after_tags.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns the names of the claims that the issuer reports to have left out of the token.
fn omitted_claims(token: &Map<String, Value>) -> Vec<&str> {
    let mut names = Vec::new();
    if let Some(Value::Object(distributed)) = token.get(DISTRIBUTED_CLAIMS) {
        names.extend(distributed.keys().map(String::as_str));
    }
    if token.get(GROUPS_OMITTED_CLAIM).and_then(scalar).as_deref() == Some("true") {
        names.push("groups");
    }
    names
}

/// Checks that a session can store the values of a claim.
fn check_session_size(claim: &str, values: &[String]) -> Result<(), OidcError> {
    let size: usize = values.iter().map(|value| value.len() + VALUE_OVERHEAD_BYTES).sum();
    if size > SESSION_KEY_BYTES_MAX {
        return Err(OidcError::Claim(format!(
            "The claim {claim} is longer than the {SESSION_KEY_BYTES_MAX} bytes that a session can \
             store"
        )));
    }
    Ok(())
}

/// Returns a claim's values as strings, or `None` if it is null or contains an object or a nested
/// list. A null member of a list is no value.
pub(super) fn claim_values(claim: &Value) -> Option<Vec<String>> {
    if claim.is_null() {
        return None;
    }
    let members = claim.as_array().map_or(core::slice::from_ref(claim), Vec::as_slice);
    members.iter().filter(|member| !member.is_null()).map(scalar).collect()
}

/// Returns a string, number or boolean as text.
fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Bool(flag) => Some(flag.to_string()),
        Value::Number(number) => Some(number.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}
