//! Finds the references in the upstream that would not work on AWS, for a development cluster.
//!
//! Nothing is stored: each search reads the current references and decides on the current policies.

use std::{
    collections::{BTreeSet, VecDeque},
    time::Duration,
};

use tidegate_base::ArnRef;
use tidegate_gateway_protocol::Error;
use tidegate_mock_protocol::{
    services::inventory::{Declared, Finding, Item, Query, Verdict},
    stacks::is_placeholder,
};

use super::{
    place::Place,
    references,
    stacks::{Report, StackCopier},
};
use crate::{namespace::Namespace, state::Gateway};

/// The most listings and references that one search examines.
const ITEMS_MAX: usize = 10_000;
const SEARCH_TIMEOUT: Duration = Duration::from_secs(45);

/// Examines the resources of `accounts` in `regions`, as far as the upstream serves them. Adds
/// the references in the templates of stacks, and what could not be copied from them.
pub(crate) async fn search(
    gateway: &Gateway,
    copier: Option<&StackCopier>,
    accounts: &[String],
    mut regions: BTreeSet<String>,
) -> Vec<Finding> {
    if let Namespace::Shared { region: Some(region), .. } = &gateway.namespace {
        regions.insert(region.clone());
    }
    let mut queue = VecDeque::new();
    for account in accounts {
        let regional = regions.iter().flat_map(|region| Query::roots(account, region));
        for query in regional.chain([Query::buckets(account, &gateway.upstream.region)]) {
            let (_, region, account) = query.destination();
            if gateway.namespace.check(account, region).is_ok() {
                queue.push_back(Item::Query(query));
            }
        }
    }
    let stacks = copier.map_or_default(StackCopier::report);
    let mut findings = stacks.findings.clone();
    let work = async {
        for account in accounts {
            for region in &regions {
                if let Some(copier) = copier
                    && gateway.namespace.check(account, region).is_ok()
                {
                    queue.extend(copier.instance_roles(Place { gateway, account, region }).await);
                }
            }
        }
        for (stack, references) in &stacks.references {
            queue.extend(declared(gateway, stack, references).await);
        }
        for _ in 0..ITEMS_MAX {
            let Some(item) = queue.pop_front() else { break };
            findings.extend(examine(gateway, &stacks, item, &mut queue).await);
        }
        queue.is_empty()
    };
    if !matches!(tokio::time::timeout(SEARCH_TIMEOUT, work).await, Ok(true)) {
        let message = format!(
            "Some references were not examined, because a search is limited to {ITEMS_MAX} steps \
             and {SEARCH_TIMEOUT:?}"
        );
        findings.insert(Finding::new(Verdict::NotChecked, "search", "", "", message));
    }
    findings.into_iter().collect()
}

/// Returns the checks of a stack's references, unless moto has lost the stack, as in a reset.
async fn declared(gateway: &Gateway, stack: &str, references: &BTreeSet<Declared>) -> Vec<Item> {
    let Some(ArnRef { account, region, .. }) = ArnRef::parse(stack) else { return Vec::new() };
    match (Place { gateway, account, region }).stacks().await {
        Ok(all) if all.iter().all(|found| found.get("StackId") != stack) => Vec::new(),
        Ok(_) => references.iter().filter_map(|found| found.item(account, region)).collect(),
        Err(error) => {
            let message = format!("The stack could not be read from moto: {error}");
            vec![Item::Finding(Finding::new(Verdict::NotChecked, "search", stack, "", message))]
        }
    }
}

async fn examine(
    gateway: &Gateway,
    stacks: &Report,
    item: Item,
    queue: &mut VecDeque<Item>,
) -> Option<Finding> {
    match item {
        Item::Finding(found) | Item::Check(_, found) if is_placeholder(&found.target) => {
            let message = "moto did not resolve a value in the target's name".to_owned();
            Some(Finding { verdict: Verdict::NotChecked, message, ..found })
        }
        Item::Finding(finding) => Some(finding),
        Item::Query(mut query) => {
            query.update_event_source(&stacks.event_sources);
            match run(gateway, &query).await {
                Ok(items) => {
                    queue.extend(items);
                    None
                }
                Err(error) => Some(query.failed(&error)),
            }
        }
        Item::Check(reference, finding) => {
            let (is_unknown, message) = match references::examine(gateway, &reference).await {
                Ok(None) => return None,
                Ok(Some(problem)) if stacks.explains(&reference, &problem.action) => {
                    (true, "The result depends on a part of a stack that was not applied".into())
                }
                Ok(Some(problem)) => (problem.is_unknown, problem.message),
                Err(error) => (true, format!("The reference could not be checked: {error}")),
            };
            let verdict = if is_unknown { Verdict::NotChecked } else { Verdict::Wrong };
            Some(Finding { verdict, message, ..finding })
        }
    }
}

async fn run(gateway: &Gateway, query: &Query) -> Result<Vec<Item>, Error> {
    let (service, region, account) = query.destination();
    query.read(&Place { gateway, account, region }.fetch(service, query.request()?).await?)
}
