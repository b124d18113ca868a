//! Development-mode fault injection commands. Link faults and held changes are per-node state, so
//! these commands fan out to every affected node.

use std::process::ExitCode;

use clap::ArgMatches;
use prost_reflect::Value;
use serde_json::json;

use super::{
    BoxError, GlobalOptions, call, human,
    output::{self, merge, message_to_json, notice, print_result, print_structured},
    report::{self, usage_error},
    verbs::Verb,
};
use crate::{
    faults::{FaultInjector, NodeHeldChange, describe_change},
    profile,
};

/// RPCs that act only on the node that receives them.
const PER_NODE_METHODS: [&str; 9] = [
    "SetLink",
    "ListLinks",
    "ClearLinks",
    "SetPropagationModel",
    "FreezePropagation",
    "ThawPropagation",
    "HoldChange",
    "ReleaseChange",
    "ListHeldChanges",
];

/// Returns `true` if `verb` is a per-node command handled by this module.
pub(crate) fn handles(verb: &Verb) -> bool {
    PER_NODE_METHODS.iter().any(|m| verb.method.ends_with(&format!("/{m}")))
}

/// Partitions a region or heals a partition.
async fn partition(
    verb: &Verb,
    matches: &ArgMatches,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let region = matches.get_one::<String>("REGION").map(String::as_str);
    let is_partitioned = verb.name == "partition";
    let faults = FaultInjector::connect(&profile::read(&globals.profile)?).await?;
    faults.partition(region, is_partitioned).await?;
    match (region, is_partitioned) {
        (Some(region), true) => {
            notice!("{region} is partitioned; run `tidegate cluster heal` to reconnect it");
        }
        (Some(region), false) => notice!("{region} is connected"),
        (None, _) => notice!("all regions are connected"),
    }
    Ok(ExitCode::SUCCESS)
}

/// Lists delayed changes, with details of each change fetched from other nodes.
async fn list_held_changes(globals: &GlobalOptions) -> Result<ExitCode, BoxError> {
    let faults = FaultInjector::connect(&profile::read(&globals.profile)?).await?;
    let held = faults.held_changes(&globals.at).await?;
    let mut table = human::new_table(&["node", "change", "due", "held"]);
    let mut changes = Vec::new();
    for NodeHeldChange { node, change } in held {
        let is_held = if change.held { "yes" } else { "no" };
        let due = human::format_proto_duration(change.due.as_ref());
        table.add_row([node.clone(), describe_change(&change), due, is_held.to_owned()]);
        let change = output::proto_to_json("tidegate.cluster.v1.HeldChange", &change)?;
        changes.push(merge(change, json!({ "node": node })));
    }
    print_result(globals.output, &json!({ "changes": changes }), || human::render_table(&table))?;
    Ok(ExitCode::SUCCESS)
}

/// Sends the request to the nodes selected by `--at`, or else to those in the link's source region,
/// or else to all nodes. Exits with 1 if any node fails.
pub(crate) async fn run(
    verb: &Verb,
    matches: &ArgMatches,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    globals.reject_dry_run()?;
    match verb.name {
        "partition" | "heal" => return partition(verb, matches, globals).await,
        "held" => return list_held_changes(globals).await,
        _ => {}
    }
    let profile = profile::read(&globals.profile)?;
    let from = matches.try_get_one::<String>("FROM").ok().flatten();
    let target = if globals.at.is_empty() { from.map_or("", String::as_str) } else { &globals.at };
    let needs_target = ["FreezePropagation", "HoldChange"].iter().any(|m| verb.method.ends_with(m));
    if needs_target && target.is_empty() {
        return Err(usage_error("select a target with --at NODE or --at REGION"));
    }
    let (list, columns) = verb.list;
    let columns: Vec<&str> = ["node"].iter().chain(columns).copied().collect();
    let mut table = human::new_table(&columns);
    let (mut links, mut all_succeeded) = (Vec::new(), true);
    for endpoint in profile::endpoints(&profile, target)? {
        let response = async {
            let client =
                profile::connect_with_retries(&profile, &endpoint.node, globals.retries()).await?;
            call::execute(&client, verb, matches, globals).await
        };
        let response = match response.await {
            Ok(response) => response,
            Err(error) => {
                let (text, code) = report::describe(&*error);
                if code == report::exit_code::USAGE {
                    return Err(error);
                }
                output::eprint(&format!("{}: {text}", endpoint.node));
                all_succeeded = false;
                continue;
            }
        };
        let Some(Value::List(items)) = response.get_field_by_name(list).as_deref().cloned() else {
            notice!("{}: done", endpoint.node);
            continue;
        };
        for item in &items {
            let row = [vec![endpoint.node.clone()], human::table_row(item, verb.list.1)].concat();
            table.add_row(row);
            if let Value::Message(link) = item {
                links.push(merge(message_to_json(link)?, json!({ "node": endpoint.node })));
            }
        }
    }
    if !list.is_empty() && !print_structured(globals.output, &json!({ list: links }))? {
        output::print(&human::render_table(&table))?;
    }
    Ok(if all_succeeded { ExitCode::SUCCESS } else { ExitCode::from(report::exit_code::ERROR) })
}
