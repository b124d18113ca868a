//! `tidegate compliance controls`: shows and changes controls and the cluster-wide minimum.

use std::{fmt::Write as _, process::ExitCode};

use clap::Subcommand;
use serde_json::json;
use tidegate_base::text::escape;
use tidegate_compliance::render::control_values;
use tidegate_proto::{common::v1::Consistency, compliance::v1 as pb};

use crate::commands::{
    BoxError, GlobalOptions, READ_OPTIONS, WRITE_OPTIONS,
    call::parse_consistency,
    compliance::to_json,
    confirm::ask,
    connect,
    human::{format_table, new_table, render_table, whole_seconds},
    output::{OutputFormat, eprint, merge, notice, print, print_structured},
    report::usage_error,
    rpc,
    service::finish_write,
};

/// The option and the control behind each element of [`control_values`].
const SETTINGS: [(&str, &str); 5] = [
    ("inactive-days", "inactivity"),
    ("inactive-warning-days", ""),
    ("key-age-days-max", "key-age"),
    ("require-mfa", "mfa"),
    ("require-root-reason", "root-reason"),
];

/// Subcommands of `tidegate compliance controls`.
#[derive(Debug, Subcommand)]
pub enum ControlsCommand {
    /// Show the account's controls, and since when each has applied
    Show {
        /// Also list the latest changes
        #[arg(long)]
        history: bool,
    },
    /// Change the account's controls
    ///
    /// Shows who the change would affect and asks for confirmation. With --dry-run, stops after
    /// the preview.
    Set(UpdateArgs),
    /// Show or change the minimum for all accounts (operators only)
    ///
    /// Accounts can only tighten the minimum. A change is previewed and confirmed as with `set`.
    Minimum {
        #[command(flatten)]
        args: UpdateArgs,
        /// Proceed even if another account would lose its last administrator, who then has seven
        /// days to replace their access key
        #[arg(long)]
        force: bool,
    },
}

/// Arguments of `set` and `minimum`.
#[derive(Debug, clap::Args)]
pub struct UpdateArgs {
    /// Tighten every control to a standard; other options override it
    #[arg(long, value_parser = ["pci-dss"])]
    preset: Option<String>,
    /// Disable users and keys that are unused for this long; 0 turns the control off
    #[arg(long, value_name = "DAYS")]
    inactive_days: Option<u32>,
    /// Warn this long before disabling them (initially 14)
    #[arg(long, value_name = "DAYS")]
    inactive_warning_days: Option<u32>,
    /// Reject access keys that are older than this; 0 turns the control off
    #[arg(long, value_name = "DAYS")]
    key_age_days_max: Option<u32>,
    /// Require a second factor to sign in
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    require_mfa: Option<bool>,
    /// Require the root user to give a reason to sign in
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    require_root_reason: Option<bool>,
    /// Apply the change without asking for confirmation
    #[arg(long)]
    yes: bool,
}

impl UpdateArgs {
    fn update(&self) -> Option<pb::ControlUpdate> {
        let update = pb::ControlUpdate {
            inactive_days: self.inactive_days,
            inactive_warning_days: self.inactive_warning_days,
            key_age_days_max: self.key_age_days_max,
            require_mfa: self.require_mfa,
            require_root_reason: self.require_root_reason,
            preset: self.preset.clone().unwrap_or_default(),
        };
        (update != pb::ControlUpdate::default()).then_some(update)
    }
}

pub(crate) async fn run(
    command: ControlsCommand,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    match command {
        ControlsCommand::Show { history } => show(history, globals).await,
        ControlsCommand::Set(args) if args.update().is_none() => {
            Err(usage_error("specify --preset or at least one value"))
        }
        ControlsCommand::Set(args) => set(&args, globals).await,
        ControlsCommand::Minimum { args, .. } if args.update().is_none() => {
            show_minimum(globals).await
        }
        ControlsCommand::Minimum { args, force } => set_minimum(&args, force, globals).await,
    }
}

async fn show(with_history: bool, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    globals.allow_only(READ_OPTIONS)?;
    let request = pb::GetControlsRequest { consistency: globals.consistency.0.clone() };
    let (response, json) = rpc::send(&connect(globals).await?, request).await?;
    if print_structured(globals.output, &json)? {
        return Ok(ExitCode::SUCCESS);
    }
    let columns = [response.effective, response.account, response.minimum].map(control_values);
    let mut table = new_table(&["setting", "effective", "account", "minimum", "since"]);
    for (row, (setting, control)) in SETTINGS.into_iter().enumerate() {
        let state = response.states.iter().find(|state| state.control == control);
        let values = columns.iter().filter_map(|column| column.get(row).cloned());
        let since = format_time(state.and_then(|state| state.since));
        table.add_row([setting.to_owned()].into_iter().chain(values).chain([since]));
    }
    let rules = if response.has_pci_sign_in_rules {
        "pci"
    } else {
        "modern (PCI DSS also needs `tidegate sign-in set-rules pci`)"
    };
    print(&format!("{}\nsign-in rules: {rules}\n", render_table(&table)))?;
    if with_history {
        let mut table = new_table(&["time", "changed by", "changes"]);
        let mut before = None;
        for change in response.history {
            let by = if change.changed_by.is_empty() { "the cluster" } else { &change.changed_by };
            let summary = changes(before, change.effective).join("\n");
            table.add_row([format_time(change.time), by.to_owned(), summary]);
            before = change.effective;
        }
        print(&format!("\n{}", render_table(&table)))?;
    }
    Ok(ExitCode::SUCCESS)
}

async fn show_minimum(globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    globals.allow_only(READ_OPTIONS)?;
    let request = pb::GetControlMinimumRequest { consistency: globals.consistency.0.clone() };
    let (response, json) = rpc::send(&connect(globals).await?, request).await?;
    if !print_structured(globals.output, &json)? {
        let mut table = new_table(&["setting", "minimum"]);
        for ((setting, _), value) in SETTINGS.into_iter().zip(control_values(response.minimum)) {
            table.add_row([setting.to_owned(), value]);
        }
        print(&render_table(&table))?;
        if response.pending_accounts > 0 {
            print(&format!("\naccounts that do not have it yet: {}\n", response.pending_accounts))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// A preview must include the writes that the user has just made.
fn preview_consistency() -> Result<Option<Consistency>, BoxError> {
    Ok(parse_consistency("strong")?.0)
}

async fn set(args: &UpdateArgs, globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    globals.allow_only(WRITE_OPTIONS)?;
    let (client, consistency) = (connect(globals).await?, preview_consistency()?);
    let request = pb::PreviewControlsRequest { update: args.update(), consistency };
    let preview = client.send(&request).await?.preview.ok_or("the response has no preview")?;
    show_preview(&preview, globals)?;
    check_lockouts(&preview, "")?;
    confirm(args, globals)?;
    let request = pb::SetControlsRequest {
        update: args.update(),
        request_id: globals.request_id_or_random(),
        validate_only: globals.dry_run,
    };
    let (response, json) = rpc::send(&client, request).await?;
    let json = merge(json, json!({ "preview": to_json("ControlPreview", &preview)? }));
    finish_write(&client, &json, "updated the controls", response.metadata, globals).await
}

async fn set_minimum(
    args: &UpdateArgs,
    force: bool,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    globals.allow_only(WRITE_OPTIONS)?;
    let (client, consistency) = (connect(globals).await?, preview_consistency()?);
    let request = pb::PreviewControlMinimumRequest { update: args.update(), consistency };
    let preview = client.send(&request).await?.preview.ok_or("the response has no preview")?;
    show_preview(&preview, globals)?;
    if !force {
        check_lockouts(&preview, ", or add --force")?;
    } else if !preview.locked_out_accounts.is_empty() {
        notice!(
            "warning: the last administrator of {} has seven days to replace their access key",
            preview.locked_out_accounts.join(", ")
        );
    }
    confirm(args, globals)?;
    let request = pb::SetControlMinimumRequest {
        update: args.update(),
        force,
        request_id: globals.request_id_or_random(),
        validate_only: globals.dry_run,
    };
    let (response, json) = rpc::send(&client, request).await?;
    let json = merge(json, json!({ "preview": to_json("ControlPreview", &preview)? }));
    finish_write(&client, &json, "updated the minimum of every account", response.metadata, globals)
        .await
}

fn show_preview(preview: &pb::ControlPreview, globals: &GlobalOptions) -> Result<(), BoxError> {
    if matches!(globals.output, OutputFormat::Table) {
        print(&render_preview(preview))?;
    } else {
        eprint(&render_preview(preview));
    }
    Ok(())
}

/// Fails if the change would lock out an account. `hint` is appended to the error.
fn check_lockouts(preview: &pb::ControlPreview, hint: &str) -> Result<(), BoxError> {
    if preview.locked_out_accounts.is_empty() {
        return Ok(());
    }
    Err(format!(
        "this would lock out the last administrator of {}; first give an administrator or the \
         root user a new access key or a password{hint}",
        preview.locked_out_accounts.join(", ")
    )
    .into())
}

/// Fails unless the user confirms the change.
fn confirm(args: &UpdateArgs, globals: &GlobalOptions) -> Result<(), BoxError> {
    if args.yes || globals.dry_run {
        return Ok(());
    }
    ask("Apply this change?")
}

fn render_preview(preview: &pb::ControlPreview) -> String {
    let mut text = changes(preview.before, preview.after).join("\n");
    if text.is_empty() {
        text.push_str("the enforced values stay the same");
    }
    text.push_str("\n\n");
    if preview.impacts.is_empty() {
        text.push_str("no users or access keys are affected now\n");
    } else {
        let rows =
            preview.impacts.iter().map(|i| [&i.control, &i.subject, &i.access_key_id, &i.effect]);
        text += &format_table(&["control", "subject", "access key", "effect"], rows);
    }
    if usize::try_from(preview.impact_count).is_ok_and(|count| count > preview.impacts.len()) {
        let _ = writeln!(text, "showing {} of {}", preview.impacts.len(), preview.impact_count);
    }
    for warning in &preview.warnings {
        let _ = writeln!(text, "warning: {}", escape(warning));
    }
    text
}

fn changes(before: Option<pb::ControlValues>, after: Option<pb::ControlValues>) -> Vec<String> {
    let pairs =
        SETTINGS.into_iter().zip(control_values(before).into_iter().zip(control_values(after)));
    let changed = pairs.filter(|(_, (old, new))| old != new);
    changed.map(|((setting, _), (old, new))| format!("{setting}: {old} -> {new}")).collect()
}

pub(super) fn format_time(time: Option<prost_types::Timestamp>) -> String {
    time.map_or("-".to_owned(), whole_seconds)
}
