//! The syntax of durations in options and settings, such as `500ms`, `1h 30m` or `90days`.
//!
//! [`format`] is exact, and [`parse`] reads its output. [`crate::units`] rounds for display.

use core::{ops::Deref, str::FromStr, time::Duration};

use jiff::{
    SignedDuration, Span, SpanRelativeTo, SpanRound, Unit,
    fmt::friendly::{Designator, SpanParser, SpanPrinter},
};

/// 365.25 days, in seconds.
const YEAR: i64 = 31_557_600;
/// 30.44 days, in seconds.
const MONTH: i64 = 2_630_016;

/// Error for a text that is not a duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid duration `{0}`; expected numbers with units from largest to smallest, such as \
     500ms, 1h 30m, 7d or 3months"
)]
pub struct DurationError(String);

/// Parses a duration that is not negative. A month has 30.44 days, and a year 365.25.
pub fn parse(text: &str) -> Result<Duration, DurationError> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    let span = SpanParser::new().parse_span(text.trim()).ok();
    span.and_then(fixed_length).ok_or_else(|| DurationError(text.to_owned()))
}

/// Returns the length of a span, whichever date it starts on.
fn fixed_length(span: Span) -> Option<Duration> {
    let seconds = i64::from(span.get_years()) * YEAR + i64::from(span.get_months()) * MONTH;
    let rest = span.years(0).months(0).to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    rest.checked_add(SignedDuration::from_secs(seconds))?.try_into().ok()
}

/// Formats a duration in days and smaller units, such as `2d 1h 30m`.
pub fn format(duration: Duration) -> String {
    let printer = SpanPrinter::new().designator(Designator::HumanTime);
    let in_days = SpanRound::new().largest(Unit::Day).days_are_24_hours();
    match Span::try_from(duration).and_then(|span| span.round(in_days)) {
        Ok(span) => printer.span_to_string(&span),
        // A span has at most 19,998 years.
        Err(_) => printer.unsigned_duration_to_string(&duration),
    }
}

/// A duration as the value of a command-line option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HumanDuration(Duration);

impl FromStr for HumanDuration {
    type Err = DurationError;

    fn from_str(text: &str) -> Result<Self, DurationError> {
        parse(text).map(Self)
    }
}

impl core::fmt::Display for HumanDuration {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(&format(self.0))
    }
}

impl Deref for HumanDuration {
    type Target = Duration;

    fn deref(&self) -> &Duration {
        &self.0
    }
}

impl From<Duration> for HumanDuration {
    fn from(duration: Duration) -> Self {
        Self(duration)
    }
}

impl From<HumanDuration> for Duration {
    fn from(duration: HumanDuration) -> Self {
        duration.0
    }
}

#[cfg(test)]
mod tests;
