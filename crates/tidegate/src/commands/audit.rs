//! `tidegate audit`: searches, follows and explains the records of the audit trail.

mod verify;

use std::{
    fmt::Write as _,
    process::ExitCode,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use clap::Subcommand;
use serde_json::{Value, json};
use tidegate_client::CallError;
use tidegate_proto::audit::v1::{
    Event, FollowEventsRequest, Gap, LookupAttribute, LookupEventsRequest,
};

use super::{
    Failure, Globals, connect,
    output::{for_programs, one_of_many, plain, print},
    people::{lines, table},
    quarantine::refuse_options,
};

const COLUMNS: [&str; 7] = ["time", "who", "event", "on", "from", "outcome", "id"];

/// The commands on the trail.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Finds events, the newest first. With -o json they have the form of a log file.
    Search {
        #[command(flatten)]
        filters: Filters,
        /// The first time: 2d, 90min, 2026-12-18 or 2026-12-18T10:00:00Z. By default the indexed days.
        #[arg(long, value_name = "TIME", value_parser = moment)]
        since: Option<SystemTime>,
        /// The last time, in the same forms.
        #[arg(long, value_name = "TIME", value_parser = moment)]
        until: Option<SystemTime>,
        /// Most events.
        #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
    },
    /// Prints events as they arrive.
    Follow(Filters),
    /// Shows one event, and the statements that decided it.
    Show {
        /// Its id.
        event_id: String,
        /// Another account; for operators.
        #[arg(long, default_value = "")]
        account: String,
        /// Looks further back than the indexed days.
        #[arg(long, value_name = "TIME", value_parser = moment)]
        since: Option<SystemTime>,
    },
    /// Holds the files of a sink against the digests that the nodes keep. Exit code 5: a file is changed, missing or planted.
    Verify(verify::Args),
}

/// An event must pass all of them.
#[derive(Debug, clap::Args)]
#[expect(clippy::doc_markdown, reason = "these lines are the help")]
pub(crate) struct Filters {
    /// The caller: the name or ARN of a user, role or session, a source identity, or root.
    #[arg(long)]
    who: Option<String>,
    /// The operation, such as AttachUserPolicy; Alarm for alarms.
    #[arg(long)]
    event: Option<String>,
    /// The name or ARN of a resource; may come again.
    #[arg(long)]
    resource: Vec<String>,
    /// The client's IP address.
    #[arg(long, value_name = "ADDRESS")]
    source: Option<std::net::IpAddr>,
    /// The id of the access key that signed.
    #[arg(long)]
    key: Option<String>,
    /// The name or the access key id of a session.
    #[arg(long)]
    session: Option<String>,
    /// The error code, such as NoSuchEntity.
    #[arg(long, value_name = "CODE", conflicts_with = "denied")]
    error: Option<String>,
    /// Only denied calls.
    #[arg(long)]
    denied: bool,
    /// Only calls that ask for a change.
    #[arg(long)]
    changes: bool,
    /// Recorded decisions in the place of calls.
    #[arg(long)]
    decisions: bool,
    /// Another account; for operators.
    #[arg(long, default_value = "")]
    account: String,
}

fn attribute(key: &str, value: &str) -> LookupAttribute {
    LookupAttribute { attribute_key: key.to_owned(), attribute_value: value.to_owned() }
}

/// Takes `user/ada`, as the table prints it, for `ada`.
fn bare(name: &str) -> &str {
    name.rsplit('/').next().filter(|_| !name.starts_with("arn:")).unwrap_or(name)
}

impl Filters {
    fn attributes(&self) -> Vec<LookupAttribute> {
        let source = self.source.map(|address| address.to_string());
        let named = [
            ("Principal", self.who.as_deref().map(bare)),
            ("EventName", self.event.as_deref().and_then(|name| name.rsplit(':').next())),
            ("SourceIPAddress", source.as_deref()),
            ("AccessKeyId", self.key.as_deref()),
            ("Session", self.session.as_deref()),
            ("ErrorCode", self.error.as_deref().or(self.denied.then_some("AccessDenied"))),
            ("ReadOnly", self.changes.then_some("false")),
            ("Category", self.decisions.then_some("Data")),
        ];
        let resources = self.resource.iter().map(|name| attribute("ResourceName", bare(name)));
        resources
            .chain(named.into_iter().filter_map(|(key, value)| Some(attribute(key, value?))))
            .collect()
    }
}

/// Reads a time ago, or a date.
fn moment(text: &str) -> Result<SystemTime, String> {
    if let Ok(ago) = humantime::parse_duration(text) {
        return Ok(SystemTime::now().checked_sub(ago).unwrap_or(UNIX_EPOCH).max(UNIX_EPOCH));
    }
    let millis = tidegate_policy::parse_date(text)
        .filter(|_| text.contains('-'))
        .and_then(|ms| u64::try_from(ms).ok());
    let millis =
        millis.ok_or("expected a time ago, such as 2d, or a date, such as 2026-12-18T10:00:00Z")?;
    Ok(UNIX_EPOCH + Duration::from_millis(millis))
}

/// A text of a record, fit for one line of a terminal.
fn text(record: &Value, pointer: &str) -> String {
    match record.pointer(pointer) {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => plain(text).replace('\n', "\\n"),
        Some(other) => plain(&other.to_string()),
    }
}

fn items<'v>(record: &'v Value, pointer: &str) -> &'v [Value] {
    record.pointer(pointer).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn first(record: &Value, pointers: &[&str]) -> String {
    pointers
        .iter()
        .map(|pointer| text(record, pointer))
        .find(|text| !text.is_empty())
        .unwrap_or_default()
}

fn caller(record: &Value) -> String {
    first(
        record,
        &[
            "/userIdentity/arn",
            "/userIdentity/principalId",
            "/userIdentity/accessKeyId",
            "/userIdentity/invokedBy",
        ],
    )
}

fn row(record: &Value) -> [String; 7] {
    let short = |arn: String| {
        arn.strip_prefix("arn:")
            .and_then(|rest| rest.splitn(5, ':').last())
            .unwrap_or(&arn)
            .to_owned()
    };
    let on: Vec<String> =
        items(record, "/resources").iter().map(|resource| short(text(resource, "/ARN"))).collect();
    let outcome = first(record, &["/errorCode", "/additionalEventData/rule"]);
    [
        text(record, "/eventTime"),
        short(caller(record)),
        text(record, "/eventName"),
        on.join(" ") + &text(record, "/additionalEventData/message"),
        text(record, "/sourceIPAddress"),
        if outcome.is_empty() { "ok".to_owned() } else { outcome },
        text(record, "/eventID"),
    ]
}

fn explained(record: &Value) -> Result<String, Failure> {
    let mut page = format!("{} by {}\n", text(record, "/eventName"), caller(record));
    let facts = [
        ("time", "/eventTime"),
        ("from", "/sourceIPAddress"),
        ("client", "/userAgent"),
        ("key", "/userIdentity/accessKeyId"),
        ("session", "/userIdentity/sessionContext/attributes"),
        ("request", "/requestParameters"),
        ("answer", "/responseElements"),
        ("error", "/errorCode"),
        ("message", "/errorMessage"),
        ("count", "/additionalEventData/count"),
        ("alarm", "/additionalEventData/message"),
        ("cause", "/additionalEventData/cause"),
        ("node", "/additionalEventData/node"),
        ("token", "/additionalEventData/token"),
    ];
    for (name, value) in facts.map(|(name, pointer)| (name, text(record, pointer))) {
        if !value.is_empty() {
            writeln!(page, "  {name:8} {value}")?;
        }
    }
    for decision in items(record, "/additionalEventData/decisions") {
        let (effect, statements) = (text(decision, "/effect"), items(decision, "/statements"));
        let verdict = if effect == "Allow" { "allowed" } else { "denied" };
        writeln!(
            page,
            "\n{} on {} was {verdict}",
            text(decision, "/action"),
            text(decision, "/resource")
        )?;
        for statement in statements {
            writeln!(page, "  by {}", text(statement, ""))?;
        }
        if effect == "ImplicitDeny" {
            writeln!(page, "  because no {} allows it", text(decision, "/policyType"))?;
        } else if statements.is_empty() && text(record, "/userIdentity/type") == "Root" {
            writeln!(page, "  because the root user needs no policy")?;
        }
    }
    Ok(page)
}

fn warn(gaps: &[Gap]) {
    for Gap { node, region, since } in gaps {
        let since =
            since.map(|time| format!(" since {}", prost_types::Timestamp { nanos: 0, ..time }));
        eprintln!(
            "events of {node} ({region}){} may be missing: the asked node has not heard it",
            since.unwrap_or_default()
        );
    }
}

fn record(event: &Event) -> Result<Value, Failure> {
    let record = serde_json::from_str(&event.record)?;
    if event.distrusted {
        eprintln!(
            "{} may be made up: {} has signed it, which is distrusted",
            text(&record, "/eventID"),
            event.node
        );
    }
    Ok(record)
}

async fn search(
    mut request: LookupEventsRequest,
    limit: usize,
    globals: &Globals,
) -> Result<Vec<Value>, Failure> {
    let (client, mut records) = (connect(globals).await?, Vec::new());
    loop {
        request.page_size = u32::try_from((limit - records.len()).min(1_000))?;
        let page = client.send(&request).await?;
        if request.page_token.is_empty() {
            warn(&page.gaps);
        }
        records.extend(page.events.iter().map(record).collect::<Result<Vec<_>, _>>()?);
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            return Ok(records);
        }
        if records.len() >= limit {
            eprintln!("these are the newest {limit}: --limit shows more");
            return Ok(records);
        }
    }
}

async fn follow(filters: Filters, globals: &Globals) -> Result<(), Failure> {
    let request = FollowEventsRequest {
        lookup_attributes: filters.attributes(),
        account_id: filters.account,
    };
    let mut answers = connect(globals).await?.follow_events(request).await?;
    eprintln!("following the trail: Ctrl-C ends it");
    while let Some(answer) = answers.message().await.map_err(CallError::refused)? {
        warn(&answer.gaps);
        if let Some(record) = answer.event.as_ref().map(record).transpose()?
            && !one_of_many(globals.output, &record)?
        {
            print(&(row(&record).join("  ") + "\n"))?;
        }
    }
    Ok(())
}

/// Runs a command.
pub(crate) async fn run(command: Command, globals: &Globals) -> Result<ExitCode, Failure> {
    refuse_options(globals, false, false)?;
    let asking = |account_id, lookup_attributes, since: Option<SystemTime>| LookupEventsRequest {
        account_id,
        lookup_attributes,
        start_time: since.map(Into::into),
        ..Default::default()
    };
    match command {
        Command::Verify(args) => return verify::run(args, globals).await,
        Command::Follow(filters) => follow(filters, globals).await?,
        Command::Search { filters, since, until, limit } => {
            let mut request = asking(filters.account.clone(), filters.attributes(), since);
            request.end_time = until.map(Into::into);
            let records =
                search(request, globals.max_items.clamp(1, limit as usize), globals).await?;
            if !for_programs(globals.output, &json!({ "Records": records }))? {
                let mut rows = table(&COLUMNS);
                rows.add_rows(records.iter().map(row));
                print(&if records.is_empty() {
                    "no event matches\n".to_owned()
                } else {
                    lines(&rows)
                })?;
            }
        }
        Command::Show { event_id, account, since } => {
            let records =
                search(asking(account, vec![attribute("EventId", &event_id)], since), 50, globals)
                    .await?;
            if records.is_empty() {
                return Err(format!("the asked node has no event {event_id} of this account: give the whole id; a new event takes some seconds, an old one needs --since").into());
            }
            for record in records {
                if !for_programs(globals.output, &record)? {
                    print(&explained(&record)?)?;
                }
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}
