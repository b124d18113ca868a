//! The condition keys that a node derives from a request, the same for every protocol.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use http::request::Parts;
use tidegate_cluster::{Cluster, ClusterHandle};
use tidegate_policy::{Context, global_keys};
use tidegate_service::{Caller, default_context_keys};

use crate::request::Source;

/// Condition keys and the headers that supply them.
pub(crate) const HEADER_KEYS: [(&str, &str); 2] =
    [(global_keys::USER_AGENT, "user-agent"), (global_keys::REFERER, "referer")];

/// Returns the caller's `aws:RequestedRegion`. For an AWS request to a regional service, this is
/// the region that it is signed for.
pub(crate) fn requested_region(caller: &Caller) -> Option<&str> {
    caller.context.get(global_keys::REQUESTED_REGION)?.as_slice().first().map(String::as_str)
}

/// Caches the condition keys that change once per second.
#[derive(Debug, Default)]
pub struct GlobalKeys(ArcSwapOption<Keys>);

#[derive(Debug)]
struct Keys {
    second: u64,
    decisions: Arc<Context>,
    requests: Arc<Context>,
}

impl GlobalKeys {
    fn current(&self, cluster: &ClusterHandle) -> Arc<Keys> {
        let now = cluster.platform.wall();
        let second = now.0 / 1000;
        if let Some(keys) = self.0.load_full().filter(|keys| keys.second == second) {
            return keys;
        }
        let decisions = Arc::new(default_context_keys(now));
        let requests = Context::default()
            .with(global_keys::SECURE_TRANSPORT, cluster.platform.tls())
            .with(global_keys::REQUESTED_REGION, cluster.region.as_str())
            .with_fallback(Arc::clone(&decisions));
        let keys = Arc::new(Keys { second, decisions, requests: Arc::new(requests) });
        self.0.store(Some(Arc::clone(&keys)));
        keys
    }

    /// Returns the keys that every authorization request has: the current time.
    pub fn for_decisions(&self, cluster: &Cluster) -> Arc<Context> {
        Arc::clone(&self.current(cluster).decisions)
    }

    /// Returns the keys of a request from `source` to the endpoint of `region`.
    pub fn for_request(
        &self,
        cluster: &ClusterHandle,
        parts: &Parts,
        source: &Source,
        region: &str,
    ) -> Context {
        let mut context =
            Context::default().with_fallback(Arc::clone(&self.current(cluster).requests));
        if region != cluster.region.as_str() {
            context.insert(global_keys::REQUESTED_REGION, region);
        }
        // A forwarding node may fail to report the client's address.
        if !source.address.is_unspecified() {
            context.insert(global_keys::SOURCE_IP, source.address.to_string());
        }
        if source.is_plaintext {
            context.insert(global_keys::SECURE_TRANSPORT, false);
        }
        for (key, name) in HEADER_KEYS {
            // A header that is not ASCII must not look absent, or it would evade a `Deny`.
            let lines = parts.headers.get_all(name).iter();
            let lines: Vec<_> =
                lines.map(|line| String::from_utf8_lossy(line.as_bytes())).collect();
            if !lines.is_empty() {
                context.insert(key, lines.join(","));
            }
        }
        context
    }
}
