//! Boundary values for typed condition operators.

use core::net::{Ipv4Addr, Ipv6Addr};

use tidegate_base::{UnixMillis, parse_date};
use tidegate_policy::internals::{Comparison, Network};

/// Returns values that produce every outcome of a comparison with `listed`: each listed value, and
/// values between and beyond them. String and ARN operators return nothing, because their values
/// come from partitioning patterns.
pub(crate) fn boundary_values(comparison: Comparison, listed: &[Box<str>]) -> Vec<String> {
    match comparison {
        Comparison::Numeric(_) => numbers(listed),
        Comparison::Date(_) => dates(listed),
        Comparison::Bool => vec!["true".to_owned(), "false".to_owned()],
        Comparison::BinaryEquals => {
            // The second is longer than every listed value.
            let longest = listed.iter().map(|text| text.len()).max().unwrap_or_default();
            let others = ["Zm9v".to_owned(), "Zm9v".repeat(longest / 4 + 2)];
            listed.iter().map(ToString::to_string).chain(others).collect()
        }
        Comparison::IpAddress => addresses(listed),
        Comparison::StringEquals
        | Comparison::StringEqualsIgnoreCase
        | Comparison::StringLike
        | Comparison::ArnLike
        | Comparison::Null => Vec::new(),
    }
}

/// Returns `false` if `listed` has values so extreme that [`boundary_values`] may miss an outcome.
pub(crate) fn covers_all_outcomes(comparison: Comparison, listed: &[Box<str>]) -> bool {
    /// Dates whose neighbors can be formatted: from 1970 until the year 9999.
    const DATES: core::ops::Range<i64> = 1_000..253_402_214_400_000;
    listed.iter().all(|text| match comparison {
        Comparison::Numeric(_) => text.parse::<f64>().ok().is_none_or(|n| n.abs() < 1e300),
        Comparison::Date(_) => parse_date(text).is_none_or(|date| DATES.contains(&date)),
        _ => true,
    })
}

fn numbers(listed: &[Box<str>]) -> Vec<String> {
    let parse = |text: &str| text.parse::<f64>().ok().filter(|number| number.is_finite());
    let mut sorted: Vec<f64> = listed.iter().filter_map(|text| parse(text)).collect();
    sorted.sort_by(f64::total_cmp);
    let between = sorted.windows(2).filter_map(|pair| match pair {
        [a, b] => Some(f64::midpoint(*a, *b)),
        _ => None,
    });
    // Adding 1 to a very large float does not change it.
    let step = |number: f64| if number.abs() < 1e15 { 1.0 } else { number.abs() };
    let beyond = sorted.first().map(|min| min - step(*min)).into_iter();
    let beyond = beyond.chain(sorted.last().map(|max| max + step(*max)));
    let generated: Vec<String> = beyond.chain(between).map(|number| number.to_string()).collect();
    listed.iter().map(ToString::to_string).chain(generated).collect()
}

fn dates(listed: &[Box<str>]) -> Vec<String> {
    let mut sorted: Vec<i64> = listed.iter().filter_map(|text| parse_date(text)).collect();
    sorted.sort_unstable();
    let between = sorted.windows(2).filter_map(|pair| match pair {
        [a, b] => Some(i64::midpoint(*a, *b)),
        _ => None,
    });
    let beyond = sorted.first().map(|first| first.saturating_sub(1_000)).into_iter();
    let beyond = beyond.chain(sorted.last().map(|last| last.saturating_add(1_000)));
    let generated: Vec<String> = beyond.chain(between).map(format_date).collect();
    listed.iter().map(ToString::to_string).chain(generated).collect()
}

/// Formats a timestamp for date conditions, with millisecond precision. Times before 1970 map to a
/// fixed early date.
fn format_date(millis: i64) -> String {
    let Ok(unsigned) = u64::try_from(millis) else { return "1000-01-01T00:00:00Z".to_owned() };
    let text = UnixMillis(unsigned).to_string();
    let rest = unsigned % 1_000;
    if rest == 0 { text } else { text.replace('Z', &format!(".{rest:03}Z")) }
}

fn addresses(listed: &[Box<str>]) -> Vec<String> {
    let mut all = vec!["203.0.113.7".to_owned(), "2001:db8::7".to_owned()];
    for network in listed.iter().filter_map(|text| Network::parse(text)) {
        all.push(network.base().to_string());
        all.extend(match network {
            Network::V4 { base, mask } => {
                (base | !mask).checked_add(1).map(|next| Ipv4Addr::from_bits(next).to_string())
            }
            Network::V6 { base, mask } => {
                (base | !mask).checked_add(1).map(|next| Ipv6Addr::from_bits(next).to_string())
            }
        });
    }
    // The last is the first IPv6 address after the IPv4-mapped ones.
    all.extend(["0.0.0.0", "::", "::1:0:0:0"].map(str::to_owned));
    all
}

#[cfg(test)]
mod tests;
