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

/// Returns the claims and session tags that a trust policy can test, and those in `more`, as
/// `name=["value"]; ...`. The names lack `prefix`, which all condition keys of the provider have.
pub(super) fn summarize(
    identity: &FederatedIdentity,
    prefix: &str,
    more: (&str, &[String]),
) -> String {
    let claims = identity
        .claims
        .iter()
        .map(|(key, values)| (key.strip_prefix(prefix).unwrap_or(key), values));
    let claims = claims.chain((!more.1.is_empty()).then_some(more));
    let claims = claims.map(|(name, values)| (name.to_owned(), json!(values).to_string()));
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
