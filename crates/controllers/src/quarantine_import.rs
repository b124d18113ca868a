//! Leaders take what nodes wrote about an account into its group's own order: from there on its writes are refused at apply, too.

use std::{sync::Arc, time::Duration};

use tidegate_model::{
    CallerRef, Command, Envelope,
    command::{ImportRegion, caller_kind},
};
use tidegate_policy::AccountId;
use tidegate_service::judge;

use tidegate_cluster::cluster::Cluster;

/// How often a leader looks, beside every change of its view.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A leader looks this often for imports of distrusted nodes.
const WITHDRAW_EVERY: Duration = Duration::from_secs(2);
/// How long it rests between two looks: a view that changes all the time is not looked through each time.
const PAUSE: Duration = Duration::from_millis(20);
/// How long one import may take.
const STEP_MAX: Duration = Duration::from_secs(5);
/// Quarantines of one import: far below what an entry may hold.
const AT_ONCE: usize = 50;

/// Imports, as long as the node lives.
pub async fn run(cluster: Arc<Cluster>) {
    let mut changes = cluster.views.changes();
    let mut due = Duration::ZERO;
    loop {
        let now = cluster.platform.monotonic();
        let imports = commands(&cluster, now >= due);
        if now >= due && imports.is_empty() {
            due = now + WITHDRAW_EVERY;
        }
        let proposed = imports.iter().map(|envelope| propose(&cluster, envelope));
        futures::future::join_all(proposed).await;
        if imports.is_empty() {
            let _woken = tokio::time::timeout(LOOK_EVERY, changes.changed()).await.is_ok();
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// One import for each account of which something is missing, in the groups that this node leads.
/// `everywhere`: also in accounts of which only imports of a distrusted node may be left.
fn commands(cluster: &Cluster, everywhere: bool) -> Vec<Envelope> {
    let view = cluster.views.load();
    let now = cluster.platform.wall().0;
    let import = |number: u64| {
        let account = AccountId::from_u64(number).ok()?;
        let leads = cluster.group(view.group_of(account).ok()?).is_some_and(|g| g.is_leading());
        let state = leads.then(|| view.account(account).ok()).flatten()?;
        let missing = state.to_import(&view.region, now, AT_ONCE, &judge(&view, state))?;
        if missing == ImportRegion::default() {
            return None;
        }
        let command = Command::ImportRegion(missing);
        let system = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
        Some(Envelope {
            account: number,
            caller: Some(system),
            command: Some(command),
            ..Envelope::default()
        })
    };
    let mut accounts = view.region.accounts();
    if everywhere && view.directory.has_distrusted() {
        accounts.extend(view.directory.accounts().map(|place| place.account));
    }
    accounts.into_iter().filter_map(import).collect()
}

/// Proposes an import at this node alone, and waits until its view has it: else the same would be proposed again.
async fn propose(cluster: &Cluster, envelope: &Envelope) {
    let imported = async {
        let account = AccountId::from_u64(envelope.account).ok()?;
        let group = cluster.views.load().group_of(account).ok()?;
        let (index, _) = cluster.propose_here(group, envelope.to_bytes(), STEP_MAX).await.ok()?;
        let positions = [(cluster.origin(group), index)].into_iter().collect();
        cluster.views.covering(&positions, STEP_MAX).await
    };
    if imported.await.is_none() {
        tracing::debug!(account = envelope.account, "an import has to be tried again");
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
