//! `tidegate changes`: applies a change set, and prints the feed of changes.

mod file;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use clap::{Subcommand, builder::NonEmptyStringValueParser};
use serde_json::{Value, json};
use tidegate_base::text::escape;
use tidegate_proto::change::v1::{Change, WatchRequest, WatchResponse, watch_response::Event};

use self::file::ChangeFile;
use super::{
    BoxError, GlobalOptions, WRITE_OPTIONS, connect, credentials,
    human::format_proto_duration,
    output::{notice, print, print_structured_item, proto_to_json},
    report::{WriteError, usage_error, with_hint},
    service::finish_write,
};
use crate::files::read_input;

/// How long the feed may be silent before the user is told why. A node sends a checkpoint sooner.
const OUTAGE_NOTICE_AFTER: Duration = Duration::from_secs(10);

/// Subcommands of `tidegate changes`.
#[derive(Debug, Subcommand)]
pub enum ChangesCommand {
    /// Apply several writes to your account, all or nothing
    ///
    /// The file has a list of `steps`, each with an `operation` and its `parameters`. It can also
    /// have `preconditions`, each with an `arn` and a `revision`. See docs/guides/changes.md.
    Apply {
        /// JSON or YAML file, or - for stdin
        file: PathBuf,
    },
    /// Print which entities change, until interrupted
    ///
    /// If its node fails, it continues at another one and misses nothing.
    Watch {
        /// Resume after the checkpoint that had this token [default: start now]
        // An empty value is rejected, so that an unset shell variable cannot skip changes.
        #[arg(long, allow_hyphen_values = true, value_parser = NonEmptyStringValueParser::new())]
        token: Option<String>,
        /// Watch all accounts instead of your own (operators only)
        #[arg(long)]
        all_accounts: bool,
    },
}

pub(crate) async fn run(
    command: ChangesCommand,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    match command {
        ChangesCommand::Apply { file } => Box::pin(apply(&file, globals)).await,
        ChangesCommand::Watch { token, all_accounts } => {
            let request = WatchRequest { token: token.unwrap_or_default(), all_accounts };
            Box::pin(watch(request, globals)).await
        }
    }
}

async fn apply(path: &Path, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    globals.allow_only(&[WRITE_OPTIONS, &["--save-profile"]].concat())?;
    let file = ChangeFile::parse(&read_input(path)?)
        .map_err(|error| format!("{}: {error}", path.display()))?;
    if let Some(profile) = &globals.save_profile {
        if file.operations().filter(|name| creates_key(name)).count() != 1 {
            return Err(usage_error("--save-profile needs exactly one CreateAccessKey step"));
        }
        credentials::check_can_create(profile)?;
    }
    let request_id = globals.request_id_or_random();
    let mut set = file.to_change_set()?;
    set.dry_run(globals.dry_run).request_id(&request_id);

    let client = connect(globals).await?;
    let mut applied = client.apply_change_set(&set).await.map_err(|error| {
        let cause = file.describe_cause(error.step(), error.precondition());
        let source = error.without_step_label();
        with_hint(WriteError { source, request_id }.into(), cause)
    })?;
    let mut results = Vec::new();
    let mut lines = Vec::new();
    let mut saved = Ok(());
    for (index, (operation, output)) in file.operations().zip(&mut applied.outputs).enumerate() {
        if let Some(profile) = &globals.save_profile
            && creates_key(operation)
            && !globals.dry_run
        {
            saved = credentials::save_step_output(output, &globals.profile, profile);
        }
        lines.push(format!("step {}: {}", index + 1, escape(operation)));
        add_field_lines("", output, &mut lines);
        results.push(json!({ "operation": operation, "output": output }));
    }
    let count = if set.len() == 1 { "1 step".to_owned() } else { format!("{} steps", set.len()) };
    lines.push(format!("applied {count} at revision {}", applied.metadata.revision));
    let metadata = proto_to_json("tidegate.common.v1.ResponseMetadata", &applied.metadata)?;
    let json = json!({ "results": results, "metadata": metadata });
    let summary = lines.join("\n");
    let finished = finish_write(&client, &json, &summary, Some(applied.metadata), globals).await;
    // A secret that was not saved has now been printed.
    saved.and(finished)
}

fn creates_key(operation: &str) -> bool {
    matches!(operation, "CreateAccessKey" | "iam:CreateAccessKey")
}

/// Adds a line for each value in a step's output. `path` names `value`, as in `User.Tags.0`.
fn add_field_lines(path: &str, value: &Value, lines: &mut Vec<String>) {
    let child =
        |name: &str| if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
    match value {
        Value::Null => {}
        Value::Object(members) => {
            for (name, member) in members {
                add_field_lines(&child(name), member, lines);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                add_field_lines(&child(&index.to_string()), item, lines);
            }
        }
        Value::String(text) => lines.push(format!("  {}  {}", escape(path), escape(text))),
        Value::Bool(_) | Value::Number(_) => lines.push(format!("  {}  {value}", escape(path))),
    }
}

async fn watch(request: WatchRequest, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    globals.allow_only(&[])?;
    let mut feed = connect(globals).await?.watch(request);
    let mut is_outage_reported = false;
    loop {
        let Ok(event) = tokio::time::timeout(OUTAGE_NOTICE_AFTER, feed.next()).await else {
            if let Some(error) = feed.last_error()
                && !is_outage_reported
            {
                notice!("the feed is interrupted, and will resume by itself: {error}");
                is_outage_reported = true;
            }
            continue;
        };
        is_outage_reported = false;
        let event = event?;
        let text = format_event(&event);
        let response = WatchResponse { event: Some(event) };
        let json = proto_to_json("tidegate.change.v1.WatchResponse", &response)?;
        if !print_structured_item(globals.output, &json)? {
            print(&text)?;
        }
    }
}

fn format_change(change: &Change) -> String {
    let verb = if change.deleted { "deleted" } else { "changed" };
    match change.revision {
        0 => format!("{verb} {}\n", escape(&change.arn)),
        revision => format!("{verb} {} at revision {revision}\n", escape(&change.arn)),
    }
}

fn format_event(event: &Event) -> String {
    match event {
        Event::Changes(batch) => batch.changes.iter().map(format_change).collect(),
        Event::Checkpoint(checkpoint) => {
            let staleness = format_proto_duration(checkpoint.staleness_bound.as_ref());
            format!("checkpoint {} (max staleness {staleness})\n", escape(&checkpoint.token))
        }
        Event::Reset(reset) => format!("reset: {}\n", escape(&reset.reason)),
    }
}

#[cfg(test)]
mod tests {
    use tidegate_proto::change::v1::Changes;

    use super::*;

    #[test]
    fn prints_one_line_for_each_change() {
        let change = |arn: &str, revision, deleted| Change {
            arn: arn.to_owned(),
            revision,
            deleted,
            ..Change::default()
        };
        let changes = vec![change("ada", 7, true), change("bob", 0, false)];
        let text = format_event(&Event::Changes(Changes { changes }));
        assert_eq!(text, "deleted ada at revision 7\nchanged bob\n");
    }

    #[test]
    fn prints_each_value_of_an_output() {
        let mut lines = Vec::new();
        let output = json!({"Role": {"MaxSessionDuration": 3600, "Tags": [{"Key": "a"}]}});
        add_field_lines("", &output, &mut lines);
        assert_eq!(lines, ["  Role.MaxSessionDuration  3600", "  Role.Tags.0.Key  a"]);
    }
}
