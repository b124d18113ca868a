//! `tidegate quarantine`: adds, lists and lifts quarantines, and revokes role sessions.

pub(super) mod revoked_node;

use std::{process::ExitCode, time::Duration};

use clap::Subcommand;
use tidegate_base::{AccountId, text::escape};
use tidegate_client::{CallError, Client, followers_scope};
use tidegate_model::ids;
use tidegate_proto::region::v1::{
    LiftQuarantineRequest, ListQuarantinesRequest, ListQuarantinesResponse, Quarantine,
    QuarantineRequest, QuarantineResponse, RevokeSessionsBeforeRequest, Target,
    quarantine_response::Event, target::Target as Whom,
};

use super::{
    BoxError, GlobalOptions,
    call::{truncate_list, wire_duration},
    client::{explain_missing, format_arrival, format_targets, wait},
    human::{new_table, render_table, short_arn},
    invite::parse_node,
    output::{notice, print, print_result, print_structured, print_structured_item, proto_to_json},
    report::{WriteError, exit_code, usage_error, with_name_hint},
    rpc,
};
use crate::names::{Kind, Name, Resolver};

const TARGETS: &[Kind] = &[Kind::User, Kind::Role, Kind::Root];
/// The default duration for every target except an access key.
const DEFAULT_DURATION: Duration = Duration::from_hours(24);

/// Subcommands of `tidegate quarantine`.
#[derive(Debug, Subcommand)]
pub enum QuarantineCommand {
    /// Immediately deny all requests from a principal, key, account or tenant
    ///
    /// Works on any node, and prints each node's acknowledgment as it arrives. Exits with 3 if the
    /// quarantine has not reached all nodes or, with `--wait=followers`, the connected followers of
    /// the target's account.
    Add(AddArgs),
    /// List the active quarantines known to a node
    List {
        /// Account ID [default: the caller's, or all accounts for operators]
        #[arg(long, default_value = "")]
        account: String,
    },
    /// Lift quarantines
    ///
    /// An operator can lift any quarantine. A management account can lift those in its members,
    /// except an operator's. A root user can lift those that its own account added.
    Lift {
        /// Quarantine IDs
        #[arg(required_unless_present = "revoked_node", value_name = "ID")]
        ids: Vec<String>,
        /// Account ID [default: the caller's]
        #[arg(long, default_value = "")]
        account: String,
        /// Lift all quarantines that this revoked node wrote, in every account (operators)
        #[arg(long, value_name = "NODE", value_parser = parse_node)]
        #[arg(conflicts_with_all = ["ids", "account"])]
        revoked_node: Option<u64>,
    },
    /// Revoke all existing sessions of a role
    RevokeSessions {
        /// Role name or ARN
        role: Name,
    },
}

/// Arguments of `tidegate quarantine add`.
#[derive(Debug, clap::Args)]
pub struct AddArgs {
    /// Principal, access key ID or account ID
    ///
    /// A principal is user/NAME, role/NAME, root or an ARN. An imported key can have any ID: if it
    /// is also a principal's name, pass access-key/ID.
    target: Name,
    /// Quarantine all accounts of the target account's tenant, including later ones (operators)
    #[arg(long)]
    tenant: bool,
    /// Reason, shown to every caller that is denied
    #[arg(long)]
    reason: String,
    /// Duration, from 1m to 7days [default: until lifted for an access key, otherwise 1day]
    #[arg(long = "for", value_name = "TIME")]
    duration: Option<tidegate_base::HumanDuration>,
}

/// Returns the target for text that can only be an account ID or an access key ID.
fn parse_id(text: &str) -> Option<Whom> {
    if text.parse::<AccountId>().is_ok() {
        return Some(Whom::AccountId(text.to_owned()));
    }
    let is_generated = text.starts_with("ASIA") || ids::account_of_key(text).is_some();
    let key = text.strip_prefix("access-key/").or(is_generated.then_some(text));
    key.map(|id| Whom::AccessKeyId(id.to_owned()))
}

/// Classifies a target as a principal, an account ID or an access key ID.
async fn resolve_target(name: &Name, resolver: &mut Resolver<'_>) -> Result<Whom, BoxError> {
    let text = name.as_str();
    if let Some(target) = parse_id(text) {
        return Ok(target);
    }
    if ids::check_custom_key_id(text).is_err() {
        return Ok(Whom::PrincipalArn(resolver.arn(name, TARGETS).await?));
    }
    // No request tells whether a key has this ID, so a principal's bare name is always ambiguous.
    // A failed lookup must not prevent the quarantine of a key.
    if let Some(parts) = name.short()
        && let Ok((principals, _)) = resolver.candidates(parts, TARGETS).await
        && !principals.is_empty()
    {
        let choices = principals.iter().map(|arn| short_arn(arn).to_owned());
        return Err(name.ambiguous(choices.chain([format!("access-key/{text}")])).into());
    }
    resolver.suggest_on_failure(name, TARGETS);
    Ok(Whom::AccessKeyId(text.to_owned()))
}

/// Runs a `tidegate quarantine` subcommand.
pub(crate) async fn run(
    command: QuarantineCommand,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    globals.allow_only(match command {
        QuarantineCommand::Add(_) => &["--wait", "--request-id"],
        QuarantineCommand::Lift { .. } => &["--wait", "--request-id", "--show-token"],
        _ => &[],
    })?;
    let client = &super::connect(globals).await?;
    // Quarantines must work on a partitioned node, so lookups cannot wait for a leader.
    let mut resolver = Resolver::new(client, None);
    match command {
        QuarantineCommand::Add(args) => {
            let result = add(client, args, &mut resolver, globals).await;
            with_name_hint(result, &resolver).await
        }
        QuarantineCommand::List { account } => list(client, account, globals).await,
        QuarantineCommand::Lift { ids, account, revoked_node } => {
            let request = LiftQuarantineRequest {
                request_id: globals.request_id_or_random(),
                account_id: account,
                quarantine_ids: ids,
                revoked_node: revoked_node.unwrap_or_default(),
            };
            lift(client, request, globals).await
        }
        QuarantineCommand::RevokeSessions { role } => {
            let role_arn = Box::pin(resolver.arn(&role, &[Kind::Role])).await?;
            let request = RevokeSessionsBeforeRequest { role_arn, issued_before: None };
            let (response, json) =
                with_name_hint(rpc::send(client, request).await, &resolver).await?;
            let before = format_time(response.issued_before.as_ref());
            print_result(globals.output, &json, || {
                format!("revoked sessions issued before {before}\n")
            })?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

fn format_time(time: Option<&prost_types::Timestamp>) -> String {
    time.map_or_else(|| "-".to_owned(), ToString::to_string)
}

fn format_expiry(quarantine: &Quarantine) -> String {
    quarantine.expire_date.as_ref().map_or_else(|| "lifted".to_owned(), ToString::to_string)
}

/// Formats a target for a list.
fn format_target(quarantine: &Quarantine) -> String {
    let Quarantine { target_arn, access_key_id, .. } = quarantine;
    if quarantine.covers_tenant {
        format!("{target_arn} (whole tenant)")
    } else if access_key_id.is_empty() {
        target_arn.clone()
    } else {
        format!("{target_arn} ({access_key_id})")
    }
}

async fn add(
    client: &Client,
    args: AddArgs,
    resolver: &mut Resolver<'_>,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let scope = globals.wait.as_ref().and_then(|scope| scope.0.as_ref());
    if scope.is_some_and(|scope| *scope != followers_scope()) {
        return Err(usage_error("this command supports only --wait=all and --wait=followers"));
    }
    let target = match Box::pin(resolve_target(&args.target, resolver)).await? {
        Whom::AccountId(id) if args.tenant => Whom::TenantAccountId(id),
        _ if args.tenant => return Err(usage_error("--tenant needs a 12-digit account ID")),
        target => target,
    };
    let duration = match (args.duration, &target) {
        (Some(duration), _) => Some(*duration),
        (None, Whom::AccessKeyId(_)) => None,
        (None, _) => Some(DEFAULT_DURATION),
    };
    let request_id = globals.request_id_or_random();
    let request = QuarantineRequest {
        request_id: request_id.clone(),
        target: Some(Target { target: Some(target) }),
        reason: args.reason,
        duration: duration.map(wire_duration),
        timeout: None,
        wait_for_followers: scope.is_some(),
    };
    let to_error = |source| WriteError { source, request_id: request_id.clone() };
    let mut receipts = client.quarantine(request, *globals.timeout).await.map_err(to_error)?;
    let mut covered = false;
    let mut missing = Vec::new();
    while let Some(update) = receipts.message().await.map_err(to_error)? {
        if let Some(Event::Finished(end)) = &update.event {
            covered = end.covered;
            missing.clone_from(&end.missing);
        }
        let json = proto_to_json("tidegate.region.v1.QuarantineResponse", &update)?;
        if !print_structured_item(globals.output, &json)? {
            print(&format_event(update))?;
        }
    }
    explain_missing(&missing);
    Ok(if covered { ExitCode::SUCCESS } else { ExitCode::from(exit_code::NOT_PROPAGATED) })
}

/// Formats one progress event of a quarantine.
fn format_event(update: QuarantineResponse) -> String {
    match update.event {
        Some(Event::Accepted(q)) => {
            let until = format_expiry(&q);
            let Quarantine { quarantine_id, target_arn, access_key_id, node, remaining, .. } = q;
            // A temporary key's ARN already ends with its ID.
            let target = if q.covers_tenant {
                format!("tenant {}", q.account_id)
            } else if target_arn.ends_with(&access_key_id) {
                target_arn
            } else {
                format!("key {access_key_id} of {target_arn}")
            };
            let survivors = remaining
                .iter()
                .map(|r| format!("    {}: {}\n", escape(&r.description), escape(&r.command)));
            let survivors: String = survivors.collect();
            let heading = if survivors.is_empty() {
                ""
            } else {
                "  created by the target and still active:\n"
            };
            format!(
                "quarantine {quarantine_id} of {target} until {until}\n  persisted and \
                 enforced on {node}\n{heading}{survivors}"
            )
        }
        Some(Event::Acknowledged(arrival)) => format!("  {}\n", format_arrival(&arrival.into())),
        Some(Event::Finished(end)) if end.covered => {
            format!("enforced on all nodes: {}\n", format_targets(&end.into()))
        }
        Some(Event::Finished(end)) => {
            format!("not yet propagated to: {}\n", format_targets(&end.into()))
        }
        None => String::new(),
    }
}

/// Returns the last page that it read, with the quarantines of all pages. It stops once it has
/// `max_items`.
async fn read_pages(
    client: &Client,
    account_id: &str,
    max_items: usize,
) -> Result<ListQuarantinesResponse, CallError> {
    let mut quarantines = Vec::new();
    let mut request = ListQuarantinesRequest {
        account_id: account_id.to_owned(),
        page_size: 1_000,
        page_token: String::new(),
    };
    loop {
        let mut page = client.send(&request).await?;
        quarantines.append(&mut page.quarantines);
        if page.next_page_token.is_empty() || quarantines.len() >= max_items {
            return Ok(ListQuarantinesResponse { quarantines, ..page });
        }
        request.page_token = page.next_page_token;
    }
}

async fn list(
    client: &Client,
    account_id: String,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let listed = read_pages(client, &account_id, globals.max_items).await?;
    let (mut all, unsynchronized) = (listed.quarantines, listed.unsynchronized_nodes);
    truncate_list(&mut all, !listed.next_page_token.is_empty(), globals.max_items);
    if all.iter().any(|q| q.expires_soon) {
        notice!("warning: some quarantines expire soon; fix the cause, or add them again");
    }
    if all.is_empty() && account_id.is_empty() {
        notice!("no quarantines found; to list those of a member account, pass --account ID");
    }
    if !unsynchronized.is_empty() {
        let nodes = unsynchronized.join(" ");
        notice!(
            "quarantines from {nodes} may be missing: the queried node has not heard from them"
        );
    }
    let items = all.iter().map(|q| proto_to_json("tidegate.region.v1.Quarantine", q));
    let items = items.collect::<Result<Vec<_>, _>>()?;
    if print_structured(globals.output, &serde_json::json!({ "quarantines": items }))? {
        return Ok(ExitCode::SUCCESS);
    }
    let mut rows = new_table(&[
        "quarantine",
        "target",
        "expires",
        "issued by",
        "node",
        "home region",
        "reason",
    ]);
    for q in all {
        let target = format_target(&q);
        let expires = match &q.expire_date {
            Some(expiry) if q.expires_soon => format!("{expiry} (soon)"),
            Some(expiry) => expiry.to_string(),
            None => "when lifted".to_owned(),
        };
        let node = if q.node_revoked { format!("{} (revoked)", q.node) } else { q.node };
        let home = if q.imported { "writes blocked" } else { "pending" };
        rows.add_row([
            q.quarantine_id,
            target,
            expires,
            q.issued_by,
            node,
            home.to_owned(),
            q.reason,
        ]);
    }
    print(&render_table(&rows))?;
    Ok(ExitCode::SUCCESS)
}

async fn lift(
    client: &Client,
    request: LiftQuarantineRequest,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let lifted = match request.revoked_node {
        0 => "lifted".to_owned(),
        node => Box::pin(revoked_node::describe_lift(client, node)).await,
    };
    let response = client.send(&request).await.inspect_err(|error| {
        if request.account_id.is_empty() && error.reason() == "NO_SUCH_ENTITY" {
            notice!("to lift a quarantine in another account, pass --account ID");
        }
    });
    let response =
        response.map_err(|source| WriteError { source, request_id: request.request_id })?;
    let json = proto_to_json("tidegate.region.v1.LiftQuarantineResponse", &response)?;
    if !print_structured(globals.output, &json)? {
        print(&format!("{lifted}; takes effect on each node as it propagates\n"))?;
    }
    wait(client, response.metadata.map(|metadata| metadata.token), globals).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_arn_account_and_key_targets() {
        assert_eq!(parse_id("123456789012"), Some(Whom::AccountId("123456789012".into())));
        assert_eq!(parse_id("access-key/ada"), Some(Whom::AccessKeyId("ada".into())));
        let key = ids::access_key_id(1, &[7; 16]);
        assert_eq!(parse_id(&key), Some(Whom::AccessKeyId(key.clone())));
        for other in ["ada", "user/123456789012", "arn:aws:iam::123456789012:root"] {
            assert_eq!(parse_id(other), None, "{other}");
        }
    }
}
