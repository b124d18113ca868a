//! Asks before a command destroys more than the one entry that it names.

use std::{
    io::{self, IsTerminal as _},
    process::ExitCode,
};

use clap::ArgMatches;
use tidegate_base::text::escape;
use tidegate_client::Client;
use tidegate_proto::{
    common::v1::{Consistency, ErrorReason, consistency::Mode},
    iam::v1::{DeleteAccountRequest, GetAccountRequest},
    resource::v1::{GetResourceRequest, ReleaseResourceRequest},
};

use super::{
    BoxError, GlobalOptions, call, connect, output::eprint, report::usage_error, verbs::Verb,
};

/// A stale read could miss the data that is about to be lost.
pub(super) const STRONG: Consistency = Consistency { mode: Some(Mode::Strong(true)) };

/// Fails unless the user agrees to `question` at a terminal.
pub(super) fn ask(question: &str) -> Result<(), BoxError> {
    eprint(&escape(question));
    if !io::stdin().is_terminal() {
        eprint("\n");
        return Err(usage_error("nothing was changed; add --yes to confirm"));
    }
    eprint(" [y/N] ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err("canceled; nothing was changed".into()),
    }
}

pub(super) fn handles(verb: &Verb) -> bool {
    matches!((verb.noun, verb.name), ("account", "delete") | ("resource", "release"))
}

/// Runs one of the commands that [`handles`] accepts, once it is confirmed.
pub(super) async fn run(
    verb: &Verb,
    matches: &ArgMatches,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let client = connect(globals).await?;
    if !matches.get_flag("yes") && !globals.dry_run {
        if verb.noun == "account" {
            confirm_deletion(&client, call::request(verb, matches, globals)?).await?;
        } else {
            confirm_release(&client, call::request(verb, matches, globals)?).await?;
        }
    }
    Box::pin(call::run_on(&client, verb, matches, globals)).await
}

async fn confirm_deletion(client: &Client, request: DeleteAccountRequest) -> Result<(), BoxError> {
    let id = request.account_id;
    // The name exposes a wrong ID, but the caller need not be allowed to read it.
    let lookup = GetAccountRequest { account_id: id.clone(), ..Default::default() };
    let account = client.send(&lookup).await.ok().and_then(|response| response.account);
    let name = account.map_or_default(|account| format!(" ({})", account.name));
    ask(&format!(
        "Permanently delete account {id}{name}, with all of its users, roles, policies and keys?"
    ))
}

/// Asks unless the resource is known to have no settings that would be lost.
async fn confirm_release(client: &Client, request: ReleaseResourceRequest) -> Result<(), BoxError> {
    let arn = request.arn;
    let lookup = GetResourceRequest { arn: arn.clone(), consistency: Some(STRONG) };
    let resource = match client.send(&lookup).await {
        Ok(response) => response.resource,
        Err(error) if error.kind() == ErrorReason::NoSuchEntity => return Ok(()),
        Err(_) => None,
    };
    if resource.is_some_and(|found| found.policy.is_empty() && found.cors_configuration.is_empty())
    {
        return Ok(());
    }
    ask(&format!("Release {arn}, and permanently delete its policy and CORS rules?"))
}
