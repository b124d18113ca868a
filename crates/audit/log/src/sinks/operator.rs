//! Raises an alarm when the operator's sinks differ from those of the node's previous run.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};
use tidegate_audit::{
    LoggedEvent,
    alarms::{Alarm, Rule},
};
use tidegate_authn::payload_hash;
use tidegate_base::text::trim_credential;
use tidegate_cluster::config::audit::{SinkConfig, SinkTarget};
use tidegate_service::ServiceError;

use super::transport;
use crate::log::{AuditLog, internal};

/// Name of the fact that stores the [`Settings`] of the previous run.
const FACT: &str = "operator-sinks";
/// How many times the notice is sent to a removed destination that does not accept it.
const NOTICE_ATTEMPTS: u32 = 10;
const NOTICE_INTERVAL: Duration = Duration::from_secs(30);

/// A hash of each sink's settings, by name. The settings themselves can contain a secret URL.
type Fingerprints = BTreeMap<String, String>;

/// The sinks of one run.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Settings {
    fingerprints: Fingerprints,
    /// The encrypted [`SinkTarget`] of each webhook and syslog sink.
    targets: Vec<Vec<u8>>,
}

/// Returns the name of each sink that differs, and how it does.
fn differences<'a>(old: &'a Fingerprints, new: &'a Fingerprints) -> Vec<(&'a str, &'static str)> {
    let removed = old.keys().filter(|name| !new.contains_key(*name));
    let others = new.iter().filter_map(|(name, hash)| match old.get(name) {
        None => Some((name.as_str(), "added to")),
        Some(old_hash) => (old_hash != hash).then_some((name.as_str(), "changed in")),
    });
    removed.map(|name| (name.as_str(), "removed from")).chain(others).collect()
}

/// Encrypts a sink's destination with its current secret. By the next run, the secret file may
/// belong to another destination.
async fn seal_target(log: &AuditLog, sink: &SinkConfig) -> Result<Vec<u8>, ServiceError> {
    let mut target = SinkTarget::from(sink);
    if let Some(path) = &sink.secret_file {
        // The delivery task reports an unreadable file. Other changes must still raise alarms.
        let secret = tokio::fs::read_to_string(path).await.unwrap_or_default();
        trim_credential(&secret).clone_into(&mut target.secret);
    }
    let [_, _, _, _, nonce @ ..] = log.random_id();
    let plaintext = serde_json::to_vec(&target).map_err(internal)?;
    log.cluster.cluster_key().seal(FACT, &plaintext, nonce).map_err(internal)
}

/// Reports the sinks of this node that were added, changed or removed. The first run reports none.
/// Returns the webhook and syslog destinations that are no longer configured.
pub(super) async fn report_changes(log: &AuditLog) -> Result<Vec<SinkTarget>, ServiceError> {
    let (me, configured) = (log.cluster.me, &log.cluster.config.audit.sinks);
    let (mut new, mut removed) = (Settings::default(), Vec::new());
    for sink in configured.iter().filter(|sink| sink.node == me.0) {
        let fingerprint = payload_hash(&serde_json::to_vec(sink).map_err(internal)?);
        new.fingerprints.insert(sink.name.clone(), fingerprint);
        if SinkTarget::from(sink).bucket().is_none() {
            new.targets.push(seal_target(log, sink).await?);
        }
    }
    if let Some(stored) = log.with_archive(|archive| archive.fact(FACT)).await? {
        let old: Settings = serde_json::from_slice(&stored).map_err(internal)?;
        for (name, change) in differences(&old.fingerprints, &new.fingerprints) {
            let message = format!("sink {name} was {change} the configuration of {me}");
            log.report(Rule::SinkChanged, log.operator(), message);
        }
        let open = |sealed: &Vec<u8>| -> Option<SinkTarget> {
            serde_json::from_slice(&log.cluster.cluster_key().open(FACT, sealed).ok()?).ok()
        };
        removed.extend(old.targets.iter().filter_map(open));
        removed.retain(|target| configured.iter().all(|sink| sink.address != target.address));
    }
    let fact = (FACT.to_owned(), serde_json::to_vec(&new).map_err(internal)?);
    log.store_facts(vec![fact]).await?;
    Ok(removed)
}

/// Sends a last alarm to a destination that is no longer configured.
pub(super) async fn notify_removed(log: Arc<AuditLog>, target: SinkTarget) {
    let (me, name) = (log.cluster.me, &target.name);
    let message = format!(
        "the address of sink {name} was removed from the configuration of {me}: this sink receives \
         no newer records"
    );
    let event = log.alarm_event(Alarm::new(Rule::SinkChanged, log.operator(), message));
    let notice = LoggedEvent { event, node: me.0, sequence: 0, is_recovered: false };
    let batch = transport::batch(&target, &[notice]);
    for _ in 0..NOTICE_ATTEMPTS {
        if transport::post(&target, &log.operator_egress, batch.clone()).await.is_ok() {
            return;
        }
        tokio::time::sleep(NOTICE_INTERVAL).await;
    }
    tracing::warn!(sink = name, "failed to notify a sink of its removal");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_added_changed_and_removed_sinks() {
        let sinks = |all: [(&str, &str); 3]| -> Fingerprints {
            all.map(|(name, hash)| (name.to_owned(), hash.to_owned())).into()
        };
        let old = sinks([("gone", "1"), ("moved", "1"), ("same", "1")]);
        let new = sinks([("moved", "2"), ("new", "1"), ("same", "1")]);
        let expected = [("gone", "removed from"), ("moved", "changed in"), ("new", "added to")];
        assert_eq!(differences(&old, &new), expected);
    }
}
