//! Parses the `grpc-timeout` header.
//!
//! A request that the transport times out ends without a reason. The node therefore stops waiting
//! slightly earlier, and reports what it was waiting for.

use core::time::Duration;

/// Maximum time reserved for the response to reach the client.
const MARGIN_MAX: Duration = Duration::from_millis(500);

/// Returns how long the node may wait; `None` if the header is malformed.
pub(super) fn from_header(header: &str) -> Option<Duration> {
    parse(header).map(|timeout| timeout.saturating_sub((timeout / 8).min(MARGIN_MAX)))
}

/// Parses the format in the gRPC specification: at most eight digits and a unit.
fn parse(header: &str) -> Option<Duration> {
    let unit = header.chars().last()?;
    let digits = header.get(..header.len() - unit.len_utf8())?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let n: u64 = digits.parse().ok()?;
    Some(match unit {
        'H' => Duration::from_secs(n * 3_600),
        'M' => Duration::from_secs(n * 60),
        'S' => Duration::from_secs(n),
        'm' => Duration::from_millis(n),
        'u' => Duration::from_micros(n),
        'n' => Duration::from_nanos(n),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_are_parsed_as_specified() {
        assert_eq!(parse("5S"), Some(Duration::from_secs(5)));
        assert_eq!(parse("250m"), Some(Duration::from_millis(250)));
        assert_eq!(parse("99999999H"), Some(Duration::from_secs(99_999_999 * 3_600)));
        for invalid in ["", "S", "5", "5s", "-5S", "123456789n", "5é"] {
            assert_eq!(parse(invalid), None, "{invalid}");
        }
    }

    #[test]
    fn the_node_times_out_before_the_client() {
        assert_eq!(from_header("8S"), Some(Duration::from_millis(7_500)));
        assert_eq!(from_header("80m"), Some(Duration::from_millis(70)));
    }
}
