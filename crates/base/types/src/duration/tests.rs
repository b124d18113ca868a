//! Tests of the syntax of durations.

use super::*;

const DAY_MILLIS: u64 = 86_400_000;

#[test]
fn parses_every_unit() {
    for (text, millis) in [
        ("0", 0),
        ("0s", 0),
        ("500ms", 500),
        ("2000us", 2),
        ("0.5s", 500),
        (" 5 min ", 300_000),
        ("1h 30m", 5_400_000),
        ("1h30m", 5_400_000),
        ("1.5h", 5_400_000),
        ("7d", 7 * DAY_MILLIS),
        ("90days", 90 * DAY_MILLIS),
        ("2w", 14 * DAY_MILLIS),
        ("3months", 7_890_048_000),
        ("1year", 31_557_600_000),
        ("7y", 220_903_200_000),
        ("1year 1month 1day 1s", 34_274_017_000),
    ] {
        assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
    }
}

#[test]
fn rejects_negative_and_ambiguous_durations() {
    for text in ["", "5", "soon", "-1s", "-1y", "1h ago", "3M", "2026-01-02", "99999999999y"] {
        assert_eq!(parse(text), Err(DurationError(text.to_owned())));
    }
}

#[test]
fn formatted_durations_parse_to_the_same_value() {
    for (millis, text) in [
        (0, "0s"),
        (500, "500ms"),
        (1_500, "1s 500ms"),
        (600_000, "10m"),
        (5_400_000, "1h 30m"),
        (400 * DAY_MILLIS + 1_000, "400d 1s"),
    ] {
        let duration = Duration::from_millis(millis);
        assert_eq!(format(duration), text);
        assert_eq!(parse(text), Ok(duration));
    }
    assert!(format(Duration::MAX).ends_with("999ns"));
}
