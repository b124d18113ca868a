//! Last-used data for access keys, roles and services: collected in memory from requests, and
//! written to the node-local log once a minute.

mod accesses;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use prost::Message as _;
use tidegate_cluster::Cluster;
use tidegate_model::{
    command::caller_kind,
    region::{LastUsed, RegionKey},
};
use tidegate_policy::UnixMillis;
use tidegate_service::Caller;

pub use self::accesses::Accesses;

/// How often what was noted is written.
const WRITE_EVERY: Duration = Duration::from_mins(1);
/// Keys and roles that are noted between two writes. Past it a use is not noted; the next one will be.
const NOTED_MAX: usize = 65_536;
/// Last uses in one write: small enough that a quarantine behind it does not wait.
const AT_ONCE: usize = 256;

#[derive(Debug)]
struct Use {
    account: u64,
    minute: u64,
    service: String,
}

/// The uses since the last write.
#[derive(Debug, Default)]
pub struct Usage {
    /// By access key or role.
    cells: Mutex<BTreeMap<String, Use>>,
    /// The services and actions that each principal used.
    pub accesses: Accesses,
}

impl Usage {
    /// Notes that an authenticated caller used its access key or role with `service`.
    pub(crate) fn note_credentials(&self, caller: &Caller, service: &str, now: UnixMillis) {
        let reference = &caller.reference;
        if matches!(reference.kind, caller_kind::USER_SESSION | caller_kind::FEDERATED_SESSION) {
            // Last uses are those of access keys and roles; a key that lasts some hours is neither.
            return;
        }
        let session = reference.kind == caller_kind::SESSION;
        let cell = if session { &reference.id } else { &reference.access_key };
        let minute = now.0 / 60_000;
        let mut uses = self.cells.lock();
        let full = uses.len() >= NOTED_MAX;
        match uses.get_mut(cell) {
            Some(last) if last.minute >= minute => {}
            Some(last) => {
                last.minute = minute;
                service.clone_into(&mut last.service);
            }
            None if full => {}
            None => {
                let (account, service) = (reference.account, service.to_owned());
                uses.insert(cell.clone(), Use { account, minute, service });
            }
        }
    }

    fn take(&self) -> BTreeMap<String, Use> {
        core::mem::take(&mut *self.cells.lock())
    }
}

/// Writes the collected data until the node stops. A crash loses at most one interval.
pub async fn run(cluster: Arc<Cluster>, usage: Arc<Usage>) {
    loop {
        tokio::time::sleep(WRITE_EVERY).await;
        if cluster.check_ready().is_err() {
            continue;
        }
        let view = cluster.views.load();
        let write = |(cell, used): (String, Use)| {
            let known = view
                .region
                .uses(cluster.platform.wall().0)
                .last_used(used.account, &cell)
                .map_or(0, |u| u.minute);
            let (minute, region) = (used.minute, cluster.region.to_string());
            let value = LastUsed { minute, region, service: used.service };
            // Only what moves the maximum up: another node may have told of a later use.
            let key = RegionKey::LastUsed(used.account, cell);
            (minute > known).then(|| (key, value.encode_to_vec().into()))
        };
        let mut writes: Vec<_> = usage.take().into_iter().filter_map(write).collect();
        writes.extend(usage.accesses.take(&view, &cluster.region.to_string()));
        for part in writes.chunks(AT_ONCE) {
            if let Err(error) = cluster.local_log.append(part.to_vec()).await {
                tracing::warn!(%error, "last uses were not written down");
                break;
            }
        }
    }
}
