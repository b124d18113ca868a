//! Summarizes an identity provider's claims for the audit record of a failed sign-in.

use serde_json::json;
use tidegate_audit::elide;
use tidegate_authn::FederatedIdentity;

/// The maximum size of a summary. Failed sign-ins share a small budget.
const SUMMARY_BYTES_MAX: usize = 1_024;
const NAME_BYTES_MAX: usize = 48;
/// Limits on the values of one claim. The first with which all claims fit applies.
const VALUE_BYTES_MAX: [usize; 4] = [512, 128, 32, 0];
/// The values of a claim are withheld if its name contains one of these.
const SECRET_WORDS: [&str; 6] = ["token", "secret", "passw", "credential", "jwt", "key"];
/// Claims that describe the token rather than the identity. They would only use up the summary.
const TOKEN_METADATA: [&str; 9] =
    ["iss", "exp", "iat", "nbf", "jti", "nonce", "at_hash", "c_hash", "auth_time"];

/// Returns the claims and session tags that a trust policy can test, the names of the claims that
/// it cannot, and `more`, as `name=["value"]; ...`. The names lack `prefix`, which all condition
/// keys of the provider have.
pub(super) fn summarize(
    identity: &FederatedIdentity,
    prefix: &str,
    more: Option<(&str, &[String])>,
) -> String {
    let name_of = |key: &str| key.strip_prefix(prefix).unwrap_or(key).to_owned();
    let unknown: Vec<String> = identity.claims.unknown_keys().map(name_of).collect();
    let mut claims: Vec<(String, &[String])> = Vec::new();
    for (key, values) in identity.claims.iter() {
        let name = name_of(key);
        // SAML's `iss` is the provider's entity ID, which trust policies do test.
        if key == "saml:iss" || !TOKEN_METADATA.contains(&name.as_str()) {
            claims.push((name, values));
        }
    }
    if !unknown.is_empty() {
        claims.push(("unusable claims".to_owned(), &unknown));
    }
    if let Some((name, values)) = more.filter(|(_, values)| !values.is_empty()) {
        claims.push((name.to_owned(), values));
    }
    let claims = claims.into_iter().map(|(name, values)| (name, json!(values).to_string()));
    let tags =
        identity.tags.iter().map(|(key, value)| (format!("tag/{key}"), json!([value]).to_string()));
    let claims: Vec<_> = claims.chain(tags).collect();
    let mut summary = String::new();
    for limit in VALUE_BYTES_MAX {
        let entries = claims.iter().map(|(name, values)| {
            let lower = name.to_ascii_lowercase();
            let is_secret = SECRET_WORDS.iter().any(|word| lower.contains(word));
            let values = elide(values, if is_secret { 0 } else { limit });
            format!("{}={values}", elide(name, NAME_BYTES_MAX))
        });
        summary = entries.collect::<Vec<_>>().join("; ");
        if summary.len() <= SUMMARY_BYTES_MAX {
            break;
        }
    }
    elide(&summary, SUMMARY_BYTES_MAX)
}
