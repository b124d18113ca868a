//! Runs the search on files, or asks a node to run it on the caller's account.

use std::{collections::BTreeMap, path::Path, time::Duration};

use tidegate_base::UnixMillis;
use tidegate_client::CallError;
use tidegate_escalation_replay::{Replay, Sandbox};
use tidegate_policy_analysis::{escalation::Options, snapshot::Snapshot};
use tidegate_proto::iam::v1::{
    FindEscalationPathsRequest, analysis_service_client::AnalysisServiceClient,
};

use super::{EscalationArgs, results::Results};
use crate::{
    clock,
    commands::{
        BoxError, GlobalOptions, connect,
        policy::{
            account::require_organization, assumptions::Assumptions, organization::find_principal,
            progress,
        },
        report::usage_error,
    },
    export,
    names::{Kind, Resolver},
};

const RPC: &str = "/tidegate.iam.v1.AnalysisService/FindEscalationPaths";
/// The time that a node can spend on the search and the replay. It is added to `--timeout`.
const NODE_WORK_MAX: Duration = Duration::from_mins(2);

/// The accounts to search, and their copy for `--verify`.
type Loaded = (Snapshot, Option<Sandbox>);
/// The results, and the ARNs for `--principal`.
type Searched = (Results, Vec<String>);

pub(super) fn search_files(args: &EscalationArgs, path: &Path) -> Result<Searched, BoxError> {
    let now = clock::now();
    let is_organization = export::is_export(path);
    let load = if is_organization { load_organization } else { load_account };
    let (input, sandbox) = load(args, path, now)?;
    if let Some(id) = args.in_account
        && !input.accounts.contains_key(&id)
    {
        return Err(usage_error(format!("{id} is not an active account in the export")));
    }
    let principals = args.principal.iter().map(|name| find_principal(name, &[&input]));
    let principals = principals.collect::<Result<Vec<_>, _>>()?;

    let mut options = Options::new(args.goal(), now);
    options.account = args.in_account;
    options.principals = args.starts(&principals).iter().cloned().collect();
    options.include_surface = args.baseline.is_some();
    options.work_limit = args.work_limit.unwrap_or(options.work_limit);
    let report = progress::search(&input, &options, args.deadline.map(Duration::from));
    let assumptions = match input.accounts.values().next() {
        Some(account) if !is_organization => Assumptions::for_account(account),
        _ => Assumptions::for_organization(&input),
    };
    let mut results = Results::new(args, report, assumptions, |principal, path| {
        Some(sandbox.as_ref()?.replay(principal, path, &options))
    });
    if is_organization && !results.gaps.has_unread_accounts() {
        results.summarize_wildcard_accounts();
    }
    Ok((results, principals))
}

fn load_organization(
    args: &EscalationArgs,
    path: &Path,
    now: UnixMillis,
) -> Result<Loaded, BoxError> {
    let loaded = args.context.read_organization(path, |_| true)?;
    Ok((
        loaded.compiled,
        args.verify.then(|| Sandbox::from_export(&loaded.export, now)).transpose()?,
    ))
}

fn load_account(args: &EscalationArgs, path: &Path, now: UnixMillis) -> Result<Loaded, BoxError> {
    let (details, text) = args.context.read_details(path)?;
    let account = args.context.compile(&details)?;
    require_organization(&account)?;
    let mut sandbox = None;
    if args.verify {
        let message = "--verify needs an export or a live account, not a policy directory";
        let text = text.ok_or_else(|| usage_error(message))?;
        sandbox = Some(Sandbox::from_details(&text, &account, now)?);
    }
    Ok((account.into(), sandbox))
}

pub(super) async fn search_live(
    args: &EscalationArgs,
    globals: &GlobalOptions,
) -> Result<Searched, BoxError> {
    let client = connect(globals).await?;
    let mut resolver = Resolver::new(&client, globals.consistency.0.clone());
    let mut principals = Vec::new();
    for name in &args.principal {
        principals.push(Box::pin(resolver.arn(name, Kind::PRINCIPALS)).await?);
    }
    let message = FindEscalationPathsRequest {
        action: args.action.clone().unwrap_or_default(),
        resource: args.action.as_ref().map_or_default(|_| args.resource.clone()),
        principals: args.starts(&principals).to_vec(),
        include_ways: args.baseline.is_some(),
        verify: args.verify,
        consistency: globals.consistency.0.clone(),
    };
    let timeout = NODE_WORK_MAX.saturating_add(*globals.timeout);
    let mut request = client.sign(RPC, message)?;
    request.set_timeout(timeout);

    let mut report = Vec::new();
    let mut verification = Vec::new();
    let receive = async {
        let mut service = AnalysisServiceClient::new(client.channel());
        let mut stream = service.find_escalation_paths(request).await?.into_inner();
        while let Some(part) = stream.message().await? {
            report.extend_from_slice(&part.report);
            verification.extend_from_slice(&part.verification);
        }
        Ok(())
    };
    tokio::time::timeout(timeout, receive)
        .await
        .map_err(|_| "the node did not finish the search in time; try another one with --at")?
        .map_err(CallError::from_status)?;

    let invalid = |error| format!("invalid response from the node: {error}");
    let mut replays: BTreeMap<String, Replay> = BTreeMap::new();
    if args.verify {
        replays = serde_json::from_slice(&verification).map_err(invalid)?;
    }
    let report = serde_json::from_slice(&report).map_err(invalid)?;
    let results = Results::new(args, report, Assumptions::default(), |principal, _| {
        replays.remove(principal).or_else(|| replays.remove(&format!("{principal} beyond")))
    });
    if principals.iter().any(|arn| results.rows.iter().all(|row| row.principal != *arn)) {
        resolver.require_verified()?;
    }
    Ok((results, principals))
}
