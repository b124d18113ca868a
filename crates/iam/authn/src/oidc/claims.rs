//! Converts the claims of an ID token to condition keys, and to a name for display.

use serde_json::{Map, Value};
use tidegate_base::session_claims;
use tidegate_base::text::is_unprintable;

use super::{OidcError, SOURCE_IDENTITY_CLAIM, TAGS_CLAIM};
use crate::{Claims, FederatedIdentity};

/// From this magnitude on, a floating-point number can differ from the integer that was sent.
const EXACT_FLOAT_MAX: f64 = 9_007_199_254_740_992.0;
/// Names the claims whose values must be fetched from elsewhere (`OpenID` Connect Core, section
/// 5.6.2). Microsoft Entra ID sends it instead of more than 200 groups.
const DISTRIBUTED_CLAIMS: &str = "_claim_names";
/// Entra ID sends this instead of groups that do not fit into the URL of an implicit flow.
const GROUPS_OMITTED_CLAIM: &str = "hasgroups";
/// The claims that can supply a display name, in order of preference.
const DISPLAY_NAME_CLAIMS: [&str; 3] = ["email", "preferred_username", "name"];
/// Maximum length of a display name, without the ellipsis that marks a cut.
const DISPLAY_NAME_CHARS_MAX: usize = 64;

/// Returns a key `PROVIDER:CLAIM` for every claim, except for tags and the source identity, which
/// have keys of their own. `audiences` are the client IDs that the token is for. The token's
/// maximum size bounds the result.
///
/// # Errors
///
/// Fails if the issuer left out the tags or the source identity.
pub(super) fn condition_keys(
    token: &Map<String, Value>,
    provider: &str,
    identity: &FederatedIdentity,
    audiences: Vec<String>,
) -> Result<Claims, OidcError> {
    let key = |claim: &str| format!("{provider}:{claim}");

    let mut claims = Claims::verified([(key("sub"), vec![identity.subject.clone()])]);
    claims.add(key("aud"), Some(audiences));
    claims.retain_in_session(&key("aud"));
    let original = token.get("aud").filter(|audience| !audience.is_null());
    if let Some(original) = original
        && (token.contains_key("azp") || original.as_array().is_some_and(|all| all.len() > 1))
    {
        claims.add(key("oaud"), claim_values(original));
    }
    for (claim, value) in token {
        // A null claim has no value (`OpenID` Connect Core, section 5.3.2).
        if has_own_key(claim) || claim == "aud" || value.is_null() {
            continue;
        }
        // A claim such as `AMR` has the condition key of `amr`, but must not stand in for it.
        let is_lookalike = claim != "amr"
            && session_claims::OIDC.iter().any(|name| name.eq_ignore_ascii_case(claim));
        claims.add(key(claim), if is_lookalike { None } else { claim_values(value) });
    }
    for claim in omitted_claims(token) {
        if has_own_key(claim) {
            let message = format!("The claim {claim:.128} must be in the token itself");
            return Err(OidcError::Claim(message));
        }
        claims.add(key(claim), None);
    }
    for name in session_claims::OIDC {
        claims.retain_in_session(&key(name));
    }
    Ok(claims)
}

/// Returns a readable name for the user, or an empty string. It is never an email address that the
/// provider reports as unverified.
pub(super) fn display_name(claims: &Map<String, Value>) -> String {
    let unverified = unverified_email(claims);
    DISPLAY_NAME_CLAIMS
        .into_iter()
        .filter_map(|claim| claims.get(claim).and_then(Value::as_str).map(printable_name))
        .find(|name| !name.is_empty() && Some(name) != unverified.as_ref())
        .unwrap_or_default()
}

/// Returns the email address in the form of a display name, if it is reported as unverified.
pub(super) fn unverified_email(claims: &Map<String, Value>) -> Option<String> {
    let verified = claims.get("email_verified").and_then(scalar)?;
    if verified.eq_ignore_ascii_case("true") {
        return None;
    }
    claims.get("email").and_then(Value::as_str).map(printable_name)
}

/// Returns `text` as one short line. It has no double quotes, because it is shown between them.
fn printable_name(text: &str) -> String {
    let is_quote = |c: char| matches!(c, '"' | '“'..='‟');
    let is_invisible = |c: char| is_unprintable(c) || ('\u{e0000}'..='\u{e0fff}').contains(&c);
    let visible = text.replace(|c: char| is_quote(c) || is_invisible(c) && !c.is_whitespace(), "");
    let line = visible.split_whitespace().collect::<Vec<_>>().join(" ");
    if line.chars().count() > DISPLAY_NAME_CHARS_MAX {
        format!("{line:.DISPLAY_NAME_CHARS_MAX$}…")
    } else {
        line
    }
}

/// Returns `true` for the claims with session tags and the source identity.
fn has_own_key(claim: &str) -> bool {
    let after_tags = claim.strip_prefix(TAGS_CLAIM);
    claim == SOURCE_IDENTITY_CLAIM
        || after_tags.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns the names of the claims that the issuer reports to have left out of the token.
pub(super) fn omitted_claims(token: &Map<String, Value>) -> Vec<&str> {
    let mut names = Vec::new();
    match token.get(DISTRIBUTED_CLAIMS) {
        Some(Value::Object(distributed)) => names.extend(distributed.keys().map(String::as_str)),
        Some(Value::Array(listed)) => names.extend(listed.iter().filter_map(Value::as_str)),
        _ => {}
    }
    let marker = token.get(GROUPS_OMITTED_CLAIM).and_then(scalar);
    if marker.is_some_and(|text| !text.eq_ignore_ascii_case("false")) {
        names.push("groups");
    }
    names
}

/// Returns a claim's values as strings, or `None` if it is null or contains an object, a nested
/// list or a number that was rounded. A null member of a list is no value.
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
        Value::Number(number) => {
            let is_large = number.as_f64().is_some_and(|float| float.abs() >= EXACT_FLOAT_MAX);
            let is_rounded = number.is_f64() && is_large;
            (!is_rounded).then(|| number.to_string())
        }
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}
