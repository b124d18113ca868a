//! `tidegate compliance exception`: exempts users from controls for a limited time.

use std::{process::ExitCode, time::SystemTime};

use clap::{ArgGroup, Subcommand};
use tidegate_base::ArnRef;
use tidegate_model::compliance::Control;
use tidegate_proto::compliance::v1 as pb;

use super::controls::format_time;
use crate::{
    clock,
    commands::{
        BoxError, GlobalOptions, READ_OPTIONS, WRITE_OPTIONS, connect,
        human::{new_table, render_table},
        output::print_result,
        report::with_name_hint,
        rpc,
        service::finish_write,
    },
    names::{Kind, Name, Resolver},
};

/// Subcommands of `tidegate compliance exception`.
#[derive(Debug, Subcommand)]
pub enum ExceptionCommand {
    /// Exempt a user from a control, with you as the approver
    ///
    /// You cannot approve an exception for yourself, or for the creator of your user or your
    /// credentials. To extend an exception, create one that ends later.
    Create(CreateArgs),
    /// List exceptions, including those that ended in the last 400 days
    List,
    /// End an exception early
    ///
    /// It stays listed as revoked.
    Delete {
        /// Exception ID
        id: String,
    },
}

/// Arguments of `tidegate compliance exception create`.
#[derive(Debug, clap::Args)]
#[command(
    group(ArgGroup::new("subject").required(true)),
    group(ArgGroup::new("expiry").required(true))
)]
pub struct CreateArgs {
    /// Control to exempt the user from
    #[arg(value_parser = Control::ALL.map(Control::name))]
    control: String,
    /// User to exempt
    #[arg(long, value_name = "NAME", group = "subject")]
    user: Option<Name>,
    /// Exempt the root user
    #[arg(long, group = "subject")]
    root: bool,
    /// Justification for an assessor
    #[arg(long)]
    reason: String,
    /// Time until it expires, such as 30d; at most 366 days
    #[arg(long = "for", value_name = "DURATION", group = "expiry")]
    duration: Option<tidegate_base::HumanDuration>,
    /// Date on which it expires, such as 2027-03-31
    #[arg(long, value_name = "DATE", group = "expiry", value_parser = parse_date)]
    until: Option<SystemTime>,
}

fn parse_date(text: &str) -> Result<SystemTime, &'static str> {
    clock::parse_date(text).ok_or("expected a date such as 2027-03-31 or 2027-03-31T18:00:00Z")
}

pub(crate) async fn run(
    command: ExceptionCommand,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let is_read = matches!(command, ExceptionCommand::List);
    globals.allow_only(if is_read { READ_OPTIONS } else { WRITE_OPTIONS })?;
    let request_id = globals.request_id_or_random();
    let (client, validate_only) = (connect(globals).await?, globals.dry_run);
    match command {
        ExceptionCommand::Create(args) => {
            let mut resolver = Resolver::for_write(&client);
            let user_name = match &args.user {
                Some(name) => Box::pin(resolver.bare_name(name, &[Kind::User], None)).await?,
                None => String::new(),
            };
            let request = pb::CreateControlExceptionRequest {
                control: args.control,
                user_name,
                root: args.root,
                reason: args.reason,
                duration: args.duration.map(|duration| (*duration).try_into()).transpose()?,
                expire_date: args.until.map(Into::into),
                request_id,
                validate_only,
            };
            let (response, json) =
                with_name_hint(rpc::send(&client, request).await, &resolver).await?;
            let created = response.exception.ok_or("the response has no exception")?;
            let (id, expiry) = (created.exception_id, format_time(created.expire_date));
            let summary = format!("created exception {id}, which expires at {expiry}");
            finish_write(&client, &json, &summary, response.metadata, globals).await
        }
        ExceptionCommand::Delete { id: exception_id } => {
            let summary = format!("revoked exception {exception_id}");
            let request =
                pb::DeleteControlExceptionRequest { exception_id, request_id, validate_only };
            let (response, json) = rpc::send(&client, request).await?;
            finish_write(&client, &json, &summary, response.metadata, globals).await
        }
        ExceptionCommand::List => {
            let consistency = globals.consistency.0.clone();
            let (response, json) =
                rpc::send(&client, pb::ListControlExceptionsRequest { consistency }).await?;
            print_result(globals.output, &json, || to_table(&response.exceptions))?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn to_table(exceptions: &[pb::ControlException]) -> String {
    if exceptions.is_empty() {
        return "no exceptions\n".to_owned();
    }
    let resource =
        |arn: &str| ArnRef::parse(arn).map_or("the cluster", |arn| arn.resource).to_owned();
    let mut table = new_table(&["id", "control", "subject", "state", "ends", "approver", "reason"]);
    for exception in exceptions {
        table.add_row([
            exception.exception_id.clone(),
            exception.control.clone(),
            resource(&exception.subject),
            exception.state.to_ascii_lowercase(),
            format_time(exception.revoke_date.or(exception.expire_date)),
            resource(&exception.approver),
            exception.reason.clone(),
        ]);
    }
    render_table(&table)
}
