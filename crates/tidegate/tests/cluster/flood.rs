//! Heavy write load for the crash tests' release checks: many writers replace one policy.
//!
//! Only such a load writes large blocks and closes index segments, which lets a crash hit an index
//! merge.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex},
    time::Duration,
};

use tokio::task::JoinSet;

use crate::{
    audit,
    harness::{Cluster, create_user, eventually, put_policy},
};

/// Writes before the first crash. An audit log segment closes after at most 16,384 events.
const WRITES_MIN: usize = 20_000;

/// The number of writers in the release checks.
pub(crate) const WRITERS: usize = 256;

/// The running writers, if any.
pub(crate) struct Flood {
    acknowledged: Arc<Mutex<BTreeSet<String>>>,
    _tasks: JoinSet<()>,
}

impl Flood {
    /// Starts the writers on one node, and waits until a segment has closed. `name` must be
    /// alphanumeric.
    pub(crate) async fn start(cluster: &Cluster, node: u64, name: &str, writers: usize) -> Self {
        let (acknowledged, mut tasks) = (Arc::<Mutex<BTreeSet<String>>>::default(), JoinSet::new());
        if writers == 0 {
            return Self { acknowledged, _tasks: tasks };
        }
        let client = cluster.client(node).await;
        create_user(&client, name).await;
        for writer in 0..writers {
            let (client, name) = (cluster.client(node).await, name.to_owned());
            let acknowledged = Arc::clone(&acknowledged);
            tasks.spawn(async move {
                for n in 0..u64::MAX {
                    let document = format!(
                        "{{\"Version\":\"2012-10-17\",\
                         \"Statement\":{{\"Sid\":\"{name}w{writer}n{n}\",\"Effect\":\"Deny\",\
                         \"Action\":\"s3:*\",\"Resource\":\"*\"}}}}"
                    );
                    if put_policy(&client, &name, &document).await.is_ok() {
                        acknowledged.lock().unwrap().insert(document);
                    } else {
                        tokio::time::sleep(Duration::from_millis(200)).await;
                    }
                }
            });
        }
        let count = || acknowledged.lock().unwrap().len();
        eventually("a segment has closed", async || count() >= WRITES_MIN).await;
        Self { acknowledged, _tasks: tasks }
    }

    /// The policy documents whose writes were acknowledged until now. No two are equal.
    pub(crate) fn acknowledged(&self) -> BTreeSet<String> {
        self.acknowledged.lock().unwrap().clone()
    }
}

/// Waits until a search at a node finds the record of each of these writes.
pub(crate) async fn wait_for_records(cluster: &Cluster, node: u64, documents: &BTreeSet<String>) {
    if !documents.is_empty() {
        let member = "/requestParameters/policyDocument";
        audit::wait_for_each_record(cluster, node, "PutUserPolicy", member, documents).await;
        println!("n{node} finds the records of all {} writes of the flood", documents.len());
    }
}
