//! `tidegate audit`: searches, follows and explains audit log events.

mod verify;

use std::{
    collections::BTreeSet,
    fmt::Write as _,
    process::ExitCode,
    time::{SystemTime, UNIX_EPOCH},
};

use clap::Subcommand;
use serde_json::{Value, json};
use tidegate_audit::{DISPLAY_NAME, Outcome, with_display_name};
use tidegate_base::text::escape;
use tidegate_proto::audit::v1::{
    Event, FollowEventsRequest, FollowEventsResponse, Gap, LookupAttribute, LookupEventsRequest,
    LookupEventsResponse, audit_service_client::AuditServiceClient,
};

use super::{
    BoxError, GlobalOptions, connect,
    human::{format_table, short_arn, whole_seconds},
    output::{notice, print, print_result, print_structured, print_structured_item},
};
use crate::{clock, names::Name};

pub(super) use verify::{find_signed_record, minute_from_key};

const FOLLOW_EVENTS: &str = "/tidegate.audit.v1.AuditService/FollowEvents";
const COLUMNS: [&str; 7] = ["time", "principal", "event", "resource", "source", "outcome", "id"];

/// Subcommands of `tidegate audit`.
#[derive(Debug, Subcommand)]
pub enum AuditCommand {
    /// Search events, newest first
    ///
    /// With -o json, the output has the format of a `CloudTrail` log file.
    Search {
        #[command(flatten)]
        filters: EventFilters,
        /// Start time: 2d, 90min, 2026-12-18 or 2026-12-18T10:00:00Z
        ///
        /// Defaults to the oldest event in the search index.
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        since: Option<SystemTime>,
        /// End time, in the same formats as --since
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        until: Option<SystemTime>,
        /// Maximum number of events
        #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
    },
    /// Print events as they arrive
    Follow(EventFilters),
    /// Show an event and the policy statements that decided it
    Show {
        /// Event ID
        event_id: String,
        /// Account to query (operators only)
        #[arg(long, default_value = "")]
        account: String,
        /// Start time, for events that are older than the search index
        #[arg(long, value_name = "TIME", value_parser = parse_time)]
        since: Option<SystemTime>,
    },
    /// Verify a sink's log files against the nodes' digests
    ///
    /// Exits with 5 if a file was modified, deleted or added, and with 6 if too few nodes respond.
    Verify(verify::VerifyArgs),
}

/// Event filters. An event must match all of them.
#[derive(Debug, clap::Args)]
#[expect(clippy::doc_markdown, reason = "doc comments are help text")]
#[expect(clippy::struct_excessive_bools, reason = "each one is a flag")]
pub struct EventFilters {
    /// Filter by caller
    ///
    /// The name or ARN of a user, role or session, a source identity, or root.
    #[arg(long)]
    principal: Option<Name>,
    /// Filter by operation, such as AttachUserPolicy, or Alarm for alarms
    #[arg(long)]
    event: Option<String>,
    /// Filter by resource name or ARN (repeatable)
    #[arg(long)]
    resource: Vec<String>,
    /// Filter by client IP address
    #[arg(long, value_name = "ADDRESS")]
    source: Option<std::net::IpAddr>,
    /// Filter by access key ID
    #[arg(long)]
    key: Option<String>,
    /// Filter by session name or session access key ID
    #[arg(long)]
    session: Option<String>,
    /// Filter by error code, such as NoSuchEntity
    #[arg(long, value_name = "CODE", conflicts_with = "denied")]
    error: Option<String>,
    /// Show only requests that a policy or a quarantine denied
    #[arg(long)]
    denied: bool,
    /// Show only errors, failed sign-ins and dry runs, which count as errors
    #[arg(long)]
    failed: bool,
    /// Show only write requests
    #[arg(long)]
    changes: bool,
    /// Show recorded authorization decisions instead of API calls
    #[arg(long)]
    decisions: bool,
    /// Account to query (operators only)
    #[arg(long, default_value = "")]
    account: String,
}

pub(super) fn attribute(key: &str, value: &str) -> LookupAttribute {
    LookupAttribute { attribute_key: key.to_owned(), attribute_value: value.to_owned() }
}

/// Strips the type prefix that the table prints, so that `user/ada` matches `ada`.
fn bare_name(name: &str) -> &str {
    name.rsplit('/').next().filter(|_| !name.starts_with("arn:")).unwrap_or(name)
}

impl EventFilters {
    fn attributes(&self) -> Vec<LookupAttribute> {
        let source = self.source.map(|address| address.to_string());
        let named = [
            ("Principal", self.principal.as_ref().map(|name| bare_name(name.as_str()))),
            ("EventName", self.event.as_deref().and_then(|name| name.rsplit(':').next())),
            ("SourceIPAddress", source.as_deref()),
            ("AccessKeyId", self.key.as_deref()),
            ("Session", self.session.as_deref()),
            ("ErrorCode", self.error.as_deref().or(self.denied.then_some("AccessDenied"))),
            ("Failed", self.failed.then_some("true")),
            ("ReadOnly", self.changes.then_some("false")),
            ("Category", self.decisions.then_some("Data")),
        ];
        let resources = self.resource.iter().map(|name| attribute("ResourceName", bare_name(name)));
        resources
            .chain(named.into_iter().filter_map(|(key, value)| Some(attribute(key, value?))))
            .collect()
    }
}

/// Parses a date, or a duration relative to now.
pub(super) fn parse_time(text: &str) -> Result<SystemTime, &'static str> {
    if let Ok(ago) = tidegate_base::duration::parse(text) {
        return Ok(SystemTime::now().checked_sub(ago).unwrap_or(UNIX_EPOCH).max(UNIX_EPOCH));
    }
    clock::parse_date(text)
        .ok_or("expected a duration such as 2d, or a date such as 2026-12-18T10:00:00Z")
}

/// Returns the unescaped string at `pointer`. Records omit empty fields, so a missing one is empty.
pub(super) fn str_at<'r>(record: &'r Value, pointer: &str) -> &'r str {
    record.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// Returns the field at `pointer`, escaped for a single terminal line.
fn text_at(record: &Value, pointer: &str) -> String {
    match record.pointer(pointer) {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => escape(text).into_owned(),
        Some(other) => other.to_string(),
    }
}

fn items_at<'v>(record: &'v Value, pointer: &str) -> &'v [Value] {
    record.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Returns the first of the fields at `pointers` that is not empty.
fn first_text(record: &Value, pointers: &[&str]) -> String {
    let mut texts = pointers.iter().map(|pointer| text_at(record, pointer));
    texts.find(|text| !text.is_empty()).unwrap_or_default()
}

fn caller(record: &Value) -> String {
    let identity = record.get("userIdentity").unwrap_or(&Value::Null);
    first_text(identity, &["/arn", "/principalId", "/accessKeyId", "/invokedBy"])
}

fn display_name(record: &Value) -> String {
    text_at(record, &format!("/additionalEventData/{DISPLAY_NAME}"))
}

fn outcome_text(record: &Value) -> String {
    escape(&Outcome::of(record).to_string()).into_owned()
}

fn row(record: &Value) -> [String; 7] {
    let short = |arn: String| short_arn(&arn).to_owned();
    let resources: Vec<String> = items_at(record, "/resources")
        .iter()
        .map(|resource| short(text_at(resource, "/ARN")))
        .collect();
    [
        text_at(record, "/eventTime"),
        with_display_name(&short(caller(record)), &display_name(record)),
        text_at(record, "/eventName"),
        resources.join(" ") + &text_at(record, "/additionalEventData/message"),
        text_at(record, "/sourceIPAddress"),
        outcome_text(record),
        text_at(record, "/eventID"),
    ]
}

fn describe_event(record: &Value) -> Result<String, BoxError> {
    let caller = with_display_name(&caller(record), &display_name(record));
    let mut out = format!("{} by {caller}\n", text_at(record, "/eventName"));
    writeln!(out, "  {:8} {}", "outcome", outcome_text(record))?;
    let fields = [
        ("time", "/eventTime"),
        ("id", "/eventID"),
        ("req id", "/requestID"),
        ("source", "/sourceIPAddress"),
        ("client", "/userAgent"),
        ("key", "/userIdentity/accessKeyId"),
        ("session", "/userIdentity/sessionContext/attributes"),
        ("request", "/requestParameters"),
        ("response", "/responseElements"),
        ("message", "/errorMessage"),
        ("provider", "/additionalEventData/providerError"),
        ("count", "/additionalEventData/count"),
        ("alarm", "/additionalEventData/message"),
        ("cause", "/additionalEventData/cause"),
        ("cut", "/additionalEventData/truncated"),
        ("node", "/additionalEventData/node"),
        ("token", "/additionalEventData/token"),
    ];
    for (name, value) in fields.map(|(name, pointer)| (name, text_at(record, pointer))) {
        if !value.is_empty() {
            writeln!(out, "  {name:8} {value}")?;
        }
    }
    for decision in items_at(record, "/additionalEventData/decisions") {
        let (effect, statements) =
            (text_at(decision, "/effect"), items_at(decision, "/statements"));
        let verdict = if effect == "Allow" { "allowed" } else { "denied" };
        let (action, resource) = (text_at(decision, "/action"), text_at(decision, "/resource"));
        writeln!(out, "\n{action} on {resource} was {verdict}")?;
        for statement in statements {
            writeln!(out, "  by {}", text_at(statement, ""))?;
        }
        if effect == "ImplicitDeny" {
            writeln!(out, "  because no {} allows it", text_at(decision, "/policyType"))?;
        } else if statements.is_empty() && text_at(record, "/userIdentity/type") == "Root" {
            writeln!(out, "  because the root user needs no policy")?;
        }
    }
    Ok(out)
}

fn describe_gap(Gap { node, region, since }: &Gap) -> String {
    let since = since.map_or_default(|time| format!(" since {}", whole_seconds(time)));
    format!(
        "events from {node} ({region}){since} may be missing: the queried node has not heard from \
         it"
    )
}

fn parse_record(event: &Event) -> Result<Value, BoxError> {
    let record = serde_json::from_str(&event.record)?;
    if event.node_revoked {
        notice!(
            "event {} may be forged: it was signed by revoked node {}",
            text_at(&record, "/eventID"),
            event.node
        );
    }
    Ok(record)
}

/// The records that a search found, and what it may have missed.
#[derive(Default)]
struct Found {
    records: Vec<Value>,
    /// The start of the period that was searched.
    covered_since: String,
    /// True if a warning said that events may be missing.
    is_incomplete: bool,
}

impl Found {
    /// Formats the records. An empty result claims no more than the search has established.
    fn to_text(&self) -> String {
        let since = &self.covered_since;
        if !self.records.is_empty() {
            format_table(&COLUMNS, self.records.iter().map(row))
        } else if self.is_incomplete {
            format!("unknown: found no events since {since}, but the search was incomplete\n")
        } else {
            format!("no matching events since {since}\n")
        }
    }
}

/// Returns the warnings about what a page may have missed.
fn warnings(request: &LookupEventsRequest, page: &LookupEventsResponse) -> Vec<String> {
    let period = request.start_time.zip(page.covered_since);
    let shortened = period.filter(|(asked, covered)| covered.seconds > asked.seconds);
    let shortened = shortened.map(|(_, covered)| {
        format!("events before {} are unknown: the audit log starts there", whole_seconds(covered))
    });
    let caveats = page.caveats.iter().cloned();
    page.gaps.iter().map(describe_gap).chain(shortened).chain(caveats).collect()
}

async fn search(
    mut request: LookupEventsRequest,
    limit: usize,
    globals: &GlobalOptions,
) -> Result<Found, BoxError> {
    let (client, mut found) = (connect(globals).await?, Found::default());
    let mut printed = BTreeSet::new();
    loop {
        let wanted = limit - found.records.len();
        request.page_size = u32::try_from(wanted.min(1_000))?;
        let page = client.send(&request).await?;
        for warning in warnings(&request, &page) {
            found.is_incomplete = true;
            if printed.insert(warning.clone()) {
                notice!("{warning}");
            }
        }
        let covered_since = page.covered_since.ok_or("the response has no search period")?;
        found.covered_since = whole_seconds(covered_since);
        for event in &page.events {
            found.records.push(parse_record(event)?);
        }
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() && found.records.len() <= limit {
            return Ok(found);
        }
        if found.records.len() >= limit {
            found.records.truncate(limit);
            notice!("showing the newest {limit} events; use --limit to see more");
            return Ok(found);
        }
    }
}

async fn follow(filters: EventFilters, globals: &GlobalOptions) -> Result<(), BoxError> {
    let request = FollowEventsRequest {
        lookup_attributes: filters.attributes(),
        account_id: filters.account,
    };
    let client = connect(globals).await?;
    let open = async || {
        let call = |channel, request| async move {
            AuditServiceClient::new(channel).follow_events(request).await
        };
        let (_, stream) = client.open_stream(FOLLOW_EVENTS, &request, call).await?;
        notice!("following the audit log; press Ctrl-C to stop");
        Ok(stream)
    };
    let show = |response: FollowEventsResponse| {
        let caveats = response.caveats.iter().cloned();
        for warning in response.gaps.iter().map(describe_gap).chain(caveats) {
            notice!("{warning}");
        }
        if let Some(record) = response.event.as_ref().map(parse_record).transpose()?
            && !print_structured_item(globals.output, &record)?
        {
            print(&(row(&record).join("  ") + "\n"))?;
        }
        Ok(())
    };
    super::stream::follow(&client, open, show).await
}

/// Runs a `tidegate audit` subcommand.
pub(crate) async fn run(
    command: AuditCommand,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    globals.allow_only(&[])?;
    let new_request =
        |account_id, lookup_attributes, since: Option<SystemTime>| LookupEventsRequest {
            account_id,
            lookup_attributes,
            start_time: since.map(Into::into),
            ..Default::default()
        };
    match command {
        AuditCommand::Verify(args) => return verify::run(args, globals).await,
        AuditCommand::Follow(filters) => follow(filters, globals).await?,
        AuditCommand::Search { filters, since, until, limit } => {
            let mut request = new_request(filters.account.clone(), filters.attributes(), since);
            request.end_time = until.map(Into::into);
            let limit = globals.max_items.clamp(1, limit as usize);
            let found = search(request, limit, globals).await?;
            print_result(globals.output, &json!({ "Records": found.records }), || found.to_text())?;
        }
        AuditCommand::Show { event_id, account, since } => {
            let request = new_request(account, vec![attribute("EventId", &event_id)], since);
            let records = search(request, 50, globals).await?.records;
            if records.is_empty() {
                return Err(format!(
                    "event {event_id} not found in this account: use the full ID, \
                     allow a few seconds for a new event, or pass --since for an old one"
                )
                .into());
            }
            for record in records {
                if !print_structured(globals.output, &record)? {
                    print(&describe_event(&record)?)?;
                }
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}
