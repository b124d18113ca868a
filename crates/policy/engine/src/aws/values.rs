//! Validates condition values the way AWS's legacy parser does.

use core::net::IpAddr;

use tidegate_base::parse_date;

use super::{CheckResult, LEGACY, reject, variables};
use crate::{
    LintCode, Operator, Version, condition::number, json::Located, operator::Comparison,
    parse::scalar, wildcard::wildcard_matches,
};

/// Rejects values that are invalid for their operator.
pub(super) fn check(condition: Located<'_, '_>, version: Version) -> CheckResult {
    for block in condition.children() {
        let Some(operator) = Operator::parse_exact(block.key()) else { continue };
        for value in block.children().flat_map(Located::one_or_many) {
            let text = scalar(value)?;
            if version == Version::V2008 && !variables::are_well_formed(text) {
                let expected = "a well-formed variable after `${`";
                let code = LintCode::MissingBraceInVariable;
                return reject(LEGACY, code, value.span(), expected, text);
            }
            if let Some((code, expected)) = type_mismatch(operator.comparison, text) {
                return reject(LEGACY, code, value.span(), expected, text);
            }
        }
    }
    Ok(())
}

/// Returns the lint code and the expected type if `text` is invalid for the operator.
fn type_mismatch(comparison: Comparison, text: &str) -> Option<(LintCode, &'static str)> {
    let (is_valid, code, expected) = match comparison {
        Comparison::ArnLike => (is_arn(text), LintCode::InvalidArnPrefix, "an ARN"),
        // AWS's behavior for a variable here is unknown.
        _ if text.contains("${") => return None,
        Comparison::Numeric(_) => {
            (number(text).is_some(), LintCode::TypeMismatchNumber, "a number")
        }
        Comparison::Date(_) => (is_date(text), LintCode::TypeMismatchDate, "a date"),
        Comparison::IpAddress => {
            (is_network(text), LintCode::TypeMismatchIpRange, "an IP address or CIDR block")
        }
        _ => return None,
    };
    (!is_valid).then_some((code, expected))
}

/// Returns `true` if AWS accepts the value as an ARN. It may be truncated or contain wildcards.
fn is_arn(text: &str) -> bool {
    let mut parts = text.splitn(5, ':');
    let is_word = |part: &str| {
        let known = |b: u8| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'*' | b'?');
        part.bytes().all(known)
    };
    let is_named = |part: &str| !part.is_empty() && is_word(part);
    parts.next().is_some_and(|arn| wildcard_matches(arn, "arn"))
        && parts.next().is_none_or(is_named)
        && parts.next().is_none_or(is_named)
        && parts.next().is_none_or(is_word)
}

/// Returns `true` if AWS accepts the value as a CIDR block. Octets may have leading zeros. IPv6
/// addresses may not embed an IPv4 address.
fn is_network(text: &str) -> bool {
    let (address, prefix) = match text.split_once('/') {
        Some((address, prefix)) => (address, prefix.parse::<u8>().ok()),
        None => (text, Some(0)),
    };
    let octet = |part: &str| {
        (1..=3).contains(&part.len())
            && part.bytes().all(|b| b.is_ascii_digit())
            && part.parse::<u8>().is_ok()
    };
    let is_v4 = address.split(':').count() == 1 && address.split('.').count() == 4;
    if is_v4 {
        return address.split('.').all(octet) && prefix.is_some_and(|bits| bits <= 32);
    }
    let is_v6 = !address.contains('.') && address.parse::<IpAddr>().is_ok();
    is_v6 && prefix.is_some_and(|bits| bits <= 128)
}

/// Returns `true` if AWS accepts the value as a date, including unusual forms such as `01T`.
fn is_date(text: &str) -> bool {
    if parse_date(text).is_some() {
        return true;
    }
    let text = text.to_ascii_lowercase();
    if !text.contains(['t', '-']) {
        return is_in_range(&text, 0, i64::MAX);
    }
    let (date, time) = text.split_once('t').unwrap_or((&text, ""));
    let (sign, date) = match date.strip_prefix('-') {
        Some(date) => (-1, date),
        None => (1, date),
    };
    let mut parts = date.split('-');
    let year = parts.next().filter(|year| is_in_range(year, 0, i64::MAX));
    let year = year.and_then(|year| year.parse::<i64>().ok()).map(|year| sign * year);
    year.is_some_and(|year| (-292_275_054..=292_278_993).contains(&year))
        && parts.next().is_none_or(|month| is_in_range(month, 1, 12))
        && parts.next().is_none_or(|day| is_in_range(day, 1, 31))
        && parts.next().is_none()
        && is_time(time)
}

/// Returns `true` for a time with optional hours, minutes, seconds and time zone.
fn is_time(text: &str) -> bool {
    let zone_start = text.find(['z', '+', '-']).unwrap_or(text.len());
    let (clock, zone) = text.split_at_checked(zone_start).unwrap_or((text, ""));
    let two_digits = |text: &str, max| text.len() == 2 && is_in_range(text, 0, max);
    let is_zone = match zone.get(1..) {
        None => true,
        Some(rest) if zone.starts_with('z') => rest.is_empty(),
        Some(rest) => match rest.split_once(':') {
            Some((hours, minutes)) => two_digits(hours, 23) && two_digits(minutes, 59),
            None => two_digits(rest, 23),
        },
    };
    let mut parts = clock.split(':');
    let hours = parts.next().is_none_or(|hours| hours.is_empty() || is_in_range(hours, 0, 23));
    let minutes = parts.next().is_none_or(|minutes| is_in_range(minutes, 0, 59));
    let seconds = parts.next().is_none_or(|seconds| {
        let (seconds, fraction) = seconds.split_once('.').unwrap_or((seconds, "0"));
        is_in_range(seconds, 0, 59) && is_in_range(fraction, 0, 999_999_999)
    });
    is_zone && hours && minutes && seconds && parts.next().is_none()
}

/// Returns `true` if `text` has only digits and its value is in `min..=max`.
fn is_in_range(text: &str, min: i64, max: i64) -> bool {
    text.bytes().all(|b| b.is_ascii_digit())
        && text.parse::<i64>().is_ok_and(|number| (min..=max).contains(&number))
}
