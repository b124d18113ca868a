//! Exports the results of an audit log search as `CloudTrail` JSON or as CSV.

use std::collections::BTreeSet;

use tidegate_base::UnixMillis;
use tidegate_base::text::escape;
use tidegate_compliance::render::csv_cell;

use super::filter::{self, Filter};
use crate::{
    audit_log::{Event, text},
    context::PageContext,
    html::Html,
    humanize::{self, count},
    layout::{DetailPage, Page},
    node::ConsoleError,
    request::link,
    section::{Link, Section},
};

/// Maximum number of events in a file.
const EVENTS_MAX: usize = 10_000;
/// No event is added to a file that has reached this size.
const BYTES_MAX: usize = 32 << 20;
/// Events per lookup.
const PAGE_SIZE: u32 = 500;
/// Maximum number of lookups. A page can be short or empty.
const PAGES_MAX: usize = 40;

/// The CSV columns that are copied from the record: name and JSON pointer.
const COLUMNS: [(&str, &str); 11] = [
    ("eventTime", "/eventTime"),
    ("eventID", "/eventID"),
    ("eventSource", "/eventSource"),
    ("eventName", "/eventName"),
    ("principalArn", "/userIdentity/arn"),
    ("userName", "/userIdentity/userName"),
    ("accessKeyId", "/userIdentity/accessKeyId"),
    ("sourceIPAddress", "/sourceIPAddress"),
    ("userAgent", "/userAgent"),
    ("errorCode", "/errorCode"),
    ("errorMessage", "/errorMessage"),
];

#[derive(Clone, Copy)]
enum Format {
    Json,
    Csv,
}

/// A file that is being written, newest event first.
struct Export {
    format: Format,
    body: String,
    events: usize,
    /// The start of the period that the file covers.
    start: UnixMillis,
    /// Sentences that explain why the file is incomplete or unreliable.
    caveats: BTreeSet<String>,
}

impl Export {
    fn new(format: Format) -> Self {
        let body = match format {
            Format::Json => r#"{"Records":["#.to_owned(),
            Format::Csv => {
                let names = COLUMNS.map(|(name, _)| name).join(",");
                format!("{names},resources,requestParameters\r\n")
            }
        };
        Self { format, body, events: 0, start: UnixMillis(0), caveats: BTreeSet::new() }
    }

    /// Adds an event. Returns `false` if the file is full.
    fn push(&mut self, event: &Event) -> bool {
        if self.events == EVENTS_MAX || self.body.len() >= BYTES_MAX {
            return false;
        }
        match self.format {
            Format::Json => {
                self.body.push_str(if self.events == 0 { "\n" } else { ",\n" });
                self.body.push_str(&escape(&event.record.to_string()));
            }
            Format::Csv => self.body.push_str(&csv_row(event)),
        }
        if event.is_from_revoked_node {
            self.caveats.insert("A revoked node recorded some events, which may be forged.".into());
        }
        self.events += 1;
        true
    }

    /// Adds the matching events, up to the limits.
    async fn fill(
        &mut self,
        ctx: &PageContext<'_>,
        filter: &Filter<'_>,
    ) -> Result<(), ConsoleError> {
        let mut token = String::new();
        self.start = filter.end.unwrap_or_else(|| ctx.node.system_time());
        'pages: for _ in 0..PAGES_MAX {
            let page = filter.search(ctx, PAGE_SIZE, &token).await?;
            self.caveats.extend(page.caveats);
            for event in &page.events {
                if !self.push(event) {
                    break 'pages;
                }
                self.start = event.time();
            }
            if page.next.is_empty() {
                self.start = UnixMillis(page.covered_since);
                return Ok(());
            }
            token = page.next;
        }
        self.caveats.insert(format!(
            "The export reached its limit after the newest {}, at {}. Narrow the search, or use \
             the command, which has no limit.",
            count(self.events, "event"),
            humanize::date(self.start)
        ));
        Ok(())
    }

    /// Returns the file. Its name contains the period that it covers.
    fn into_download(mut self, account: &str, end: UnixMillis) -> Page {
        let (extension, content_type) = match self.format {
            Format::Json => {
                self.body.push_str("\n]}\n");
                ("json", "application/json")
            }
            Format::Csv => ("csv", "text/csv; charset=utf-8"),
        };
        let [start, end] = [self.start.min(end), end]
            .map(|time| format!("{:.19}Z", time.to_string()).replace(['-', ':'], ""));
        let suffix = if self.caveats.is_empty() { "" } else { "-incomplete" };
        let name = format!("audit-{account}-{start}-{end}{suffix}.{extension}");
        Page::download(name, content_type, self.body)
    }
}

fn csv_row(event: &Event) -> String {
    let resources: Vec<_> = event.list("/resources").iter().map(|r| text(r, "/ARN")).collect();
    let parameters = event.record.get("requestParameters").filter(|value| !value.is_null());
    let mut cells = COLUMNS.map(|(_, pointer)| csv_cell(event.get(pointer))).to_vec();
    cells.push(csv_cell(&resources.join(" ")));
    cells.push(csv_cell(&parameters.map_or_default(ToString::to_string)));
    cells.join(",") + "\r\n"
}

/// Returns the file or, if it would be incomplete, a page that says why and offers it anyway.
pub(crate) async fn download(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let format = match ctx.query("format") {
        "json" => Format::Json,
        "csv" => Format::Csv,
        _ => return Err(ConsoleError::invalid("The format must be json or csv.")),
    };
    let (filter, now) = (Filter::parse(ctx)?, ctx.node.system_time());
    let mut export = Export::new(format);
    export.fill(ctx, &filter).await?;
    if export.caveats.is_empty() || ctx.query("incomplete") == "allow" {
        let end = filter.end.map_or(now, |end| end.min(now));
        return Ok(export.into_download(ctx.viewer.account.as_str(), end));
    }
    let fields = [("format", ctx.query("format")), ("incomplete", "allow")];
    let anyway = link(&filter::url(ctx, "/audit/export"), &fields);
    let mut section = Section::new("Reasons");
    section.notes.extend(export.caveats);
    section.body = Html::render(&filter.command());
    section.actions = vec![
        Link::new("Change the search", filter::url(ctx, "/audit")).into_html(),
        Link::new("Export anyway", anyway).into_html(),
    ];
    let lead =
        format!("Nothing was downloaded. The file would have {}.", count(export.events, "event"));
    Ok(DetailPage::new("The export would be incomplete", lead, vec![section.into_html()]).into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_full_file_rejects_events() {
        let event = Event { record: json!({}), is_from_revoked_node: false };
        let mut export = Export::new(Format::Json);
        assert!((0..EVENTS_MAX).all(|_| export.push(&event)));
        assert!(!export.push(&event));

        let mut export = Export { body: " ".repeat(BYTES_MAX), ..Export::new(Format::Json) };
        assert!(!export.push(&event));
    }

    #[test]
    fn events_of_a_revoked_node_need_confirmation() {
        let mut export = Export::new(Format::Csv);
        export.push(&Event { record: json!({}), is_from_revoked_node: true });
        assert_eq!(export.caveats.len(), 1);
    }
}
