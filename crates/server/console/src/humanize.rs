//! Human-readable formatting of times, numbers and names.

use std::time::Duration;

pub(crate) use tidegate_base::units::duration;
use tidegate_base::{ArnRef, UnixMillis};
pub(crate) use tidegate_model::sign_in::DAY_MILLIS;

/// Formats a count, such as `1 user`, `10,000 users` or `2 policies`.
pub(crate) fn count(number: impl TryInto<u64>, noun: &str) -> String {
    let number = number.try_into().unwrap_or(u64::MAX);
    let digits = with_separators(number);
    match noun {
        _ if number == 1 => format!("1 {noun}"),
        "policy" => format!("{digits} policies"),
        "identity" => format!("{digits} identities"),
        _ => format!("{digits} {noun}s"),
    }
}

pub(crate) fn with_separators(number: u64) -> String {
    if number < 1_000 {
        number.to_string()
    } else {
        format!("{},{:03}", with_separators(number / 1_000), number % 1_000)
    }
}

pub(crate) fn ago(then: UnixMillis, now: UnixMillis) -> String {
    match now.0.saturating_sub(then.0) {
        0..60_000 => "just now".to_owned(),
        millis => format!("{} ago", duration(Duration::from_millis(millis))),
    }
}

/// Returns whether more than 90 days have passed, the PCI DSS limit for credential age and account
/// inactivity.
pub(crate) fn is_old(then: UnixMillis, now: UnixMillis) -> bool {
    now.0.saturating_sub(then.0) > 90 * DAY_MILLIS
}

/// Formats a time, such as `2026-03-14 22:41:07 UTC`.
pub(crate) fn date(time: UnixMillis) -> String {
    time.to_utc().strftime("%F %T UTC").to_string()
}

/// Formats a timestamp of a response like [`date`], or as `unknown` if it is missing.
pub(crate) fn proto_date(time: Option<prost_types::Timestamp>) -> String {
    time.map(from_proto_timestamp).map_or_else(|| "unknown".to_owned(), date)
}

pub(crate) fn from_proto_timestamp(time: prost_types::Timestamp) -> UnixMillis {
    let millis = u64::from(time.nanos.unsigned_abs()) / 1_000_000;
    UnixMillis(time.seconds.unsigned_abs().saturating_mul(1_000).saturating_add(millis))
}

pub(crate) fn from_proto_duration(time: Option<prost_types::Duration>) -> Option<Duration> {
    time?.try_into().ok()
}

/// Returns the last segment of an ARN.
pub(crate) fn short_name(arn: &str) -> &str {
    arn.rsplit(['/', ':']).next().unwrap_or(arn)
}

/// Returns the name of any resource. Only in IAM and Organizations is that the last segment: an
/// object needs its bucket and its whole key.
pub(crate) fn resource_name(arn: &str) -> &str {
    match ArnRef::parse(arn) {
        Some(parsed)
            if parsed.resource.starts_with("oidc-provider/") && parsed.service == "iam" =>
        {
            provider_name(arn)
        }
        // An entity can be named `root` and must not be mistaken for the root user.
        Some(ArnRef { service: "iam" | "organizations", .. }) if !arn.ends_with("/root") => {
            short_name(arn)
        }
        Some(parsed) => parsed.resource,
        None => arn,
    }
}

/// Returns the resource part of an ARN, such as `role/ci/deploy`, or `None` for other text.
pub(crate) fn resource_part(arn: &str) -> Option<&str> {
    ArnRef::parse(arn).map(|arn| arn.resource)
}

/// Returns a provider's name. That of an OIDC provider is its URL without the scheme.
pub(crate) fn provider_name(arn: &str) -> &str {
    arn.split_once('/').map_or(arn, |(_, name)| name)
}

/// Joins names, as in `ada and tom` or `ada, mia, tom and 4 more`.
pub(crate) fn join_names(names: &[impl AsRef<str>]) -> String {
    let first: Vec<&str> = names.iter().take(3).map(AsRef::as_ref).collect();
    match first.split_last() {
        _ if names.len() > 3 => {
            format!("{} and {} more", first.join(", "), with_separators(names.len() as u64 - 3))
        }
        Some((last, rest)) if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
        _ => first.concat(),
    }
}

/// Converts `CreateUser` to `create-user`.
pub(crate) fn kebab_case(name: &str) -> String {
    let mut text = String::new();
    let name = name.replace("MFA", "Mfa").replace("SAML", "Saml").replace("SSH", "Ssh");
    for c in name.replace("ID", "Id").chars() {
        if c.is_ascii_uppercase() && !text.is_empty() {
            text.push('-');
        }
        text.push(c.to_ascii_lowercase());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_counts_durations_and_lists() {
        assert_eq!(count(10_020, "policy"), "10,020 policies");
        assert_eq!(duration(Duration::from_secs(61)), "1 minute");
        assert_eq!(join_names(&["a"]), "a");
        assert_eq!(join_names(&["a", "b", "c"]), "a, b and c");
        assert_eq!(join_names(&["a", "b", "c", "d"]), "a, b, c and 1 more");
    }
}
