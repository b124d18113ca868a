//! The filters of an audit log search, which the search page and the export share.

use tidegate_base::UnixMillis;
use tidegate_proto::audit::v1::LookupEventsRequest;

use crate::{
    audit_log::{self, EventPage},
    command::Command,
    context::PageContext,
    humanize::DAY_MILLIS,
    node::ConsoleError,
    request::link,
};

/// Search fields: name, label, placeholder and lookup attribute.
pub(super) const FIELDS: [(&str, &str, &str, &str); 4] = [
    ("principal", "Principal", "Exact name", "Principal"),
    ("action", "Action", "CreateAccessKey", "EventName"),
    ("resource", "Resource", "Exact name or ARN", "ResourceName"),
    ("source_ip", "Source IP", "IP address", "SourceIPAddress"),
];
/// Event filters: value, label and lookup attribute. The first is the default.
pub(super) const KINDS: [(&str, &str, (&str, &str)); 6] = [
    ("", "Changes", ("ReadOnly", "false")),
    ("denied", "Denied requests", ("ErrorCode", "AccessDenied")),
    ("sign-ins", "Sign-in attempts", ("EventName", "ConsoleLogin")),
    ("auth-failures", "Authentication failures", ("EventName", "AuthenticationFailed")),
    ("all", "All requests", ("", "")),
    ("decisions", "Authorization decisions", ("Category", "Data")),
];

pub(super) struct Filter<'a> {
    attributes: Vec<(&'static str, &'a str)>,
    start: Option<UnixMillis>,
    /// The last millisecond of the range.
    pub(super) end: Option<UnixMillis>,
}

/// Returns `path` with the filters of the current request, and without its position.
pub(super) fn url(ctx: &PageContext<'_>, path: &str) -> String {
    let names = FIELDS.iter().map(|field| field.0).chain(["from", "until", "show"]);
    link(path, &names.map(|name| (name, ctx.query(name))).collect::<Vec<_>>())
}

/// Returns the start of a day in UTC, or `None` if `text` is empty.
fn parse_day(label: &str, text: &str) -> Result<Option<UnixMillis>, ConsoleError> {
    if text.is_empty() {
        return Ok(None);
    }
    let midnight = format!("{text}T00:00:00Z");
    let day = UnixMillis::parse(&midnight).filter(|day| day.to_string() == midnight);
    day.map(Some).ok_or_else(|| {
        ConsoleError::invalid(format!(
            "The {label} “{text:.40}” is not valid. Enter a date from 1970 on, as YYYY-MM-DD."
        ))
    })
}

fn timestamp(time: UnixMillis) -> prost_types::Timestamp {
    let nanos = i32::try_from(time.0 % 1_000 * 1_000_000).unwrap_or_default();
    prost_types::Timestamp { seconds: (time.0 / 1_000).cast_signed(), nanos }
}

impl<'a> Filter<'a> {
    pub(super) fn parse(ctx: &PageContext<'a>) -> Result<Self, ConsoleError> {
        let mut attributes = FIELDS.map(|(name, .., key)| (key, ctx.query(name))).to_vec();
        attributes.extend(KINDS.iter().find(|kind| kind.0 == ctx.query("show")).map(|kind| kind.2));
        attributes.retain(|(_, value)| !value.is_empty());
        let (from, until) = (ctx.query("from"), ctx.query("until"));
        let start = parse_day("start date", from)?;
        let end = parse_day("end date", until)?.map(|day| UnixMillis(day.0 + DAY_MILLIS - 1));
        if start.zip(end).is_some_and(|(start, end)| start > end) {
            return Err(ConsoleError::invalid(format!(
                "The start date {from} is after the end date {until}."
            )));
        }
        Ok(Self { attributes, start, end })
    }

    pub(super) fn command(&self) -> Command {
        // `aws cloudtrail lookup-events` would find only the events of one region.
        let mut command = Command::new("tidegate audit search");
        for (key, value) in &self.attributes {
            command = match *key {
                "Principal" => command.value("--principal ", value),
                "EventName" => command.value("--event ", value),
                "ResourceName" => command.value("--resource ", value),
                "SourceIPAddress" => command.value("--source ", value),
                "ErrorCode" => command.value("--error ", value),
                "ReadOnly" => command.literal("--changes"),
                _ => command.literal("--decisions"),
            };
        }
        let text = |time: Option<UnixMillis>| time.map_or_default(|time| time.to_string());
        command.value("--since ", &text(self.start)).value("--until ", &text(self.end))
    }

    /// Returns the page of events that starts at `token`.
    pub(super) async fn search(
        &self,
        ctx: &PageContext<'_>,
        page_size: u32,
        token: &str,
    ) -> Result<EventPage, ConsoleError> {
        let request = LookupEventsRequest {
            page_token: token.to_owned(),
            start_time: self.start.map(timestamp),
            end_time: self.end.map(timestamp),
            ..audit_log::lookup_request(&self.attributes, page_size)
        };
        let mut page = audit_log::search(ctx, request).await?;
        if self.end.is_some_and(|end| end.0 < page.covered_since) {
            let start = page.start_date();
            page.caveats.push(format!("The audit log starts at {start}, after the end date."));
        }
        Ok(page)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_only_calendar_dates() {
        assert_eq!(parse_day("", "").unwrap(), None);
        assert_eq!(parse_day("", "1970-01-02").unwrap(), Some(UnixMillis(DAY_MILLIS)));
        for text in ["2026-02-30", "1969-12-31", "2026-1-2", "01/02/2026", "2026-01-02T10:00"] {
            assert!(parse_day("", text).is_err(), "{text}");
        }
    }
}
