//! The condition keys that a node knows of a call by itself: the same at every door.

use std::{net::IpAddr, sync::Arc};

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use tidegate_model::{command::caller_kind, encode_context, needs};
use tidegate_policy::Context;
use tidegate_service::{Caller, general_keys};

use tidegate_cluster::cluster::Cluster;

/// The headers that policies may ask for.
const HEADERS: [(&str, &str); 2] = [("aws:UserAgent", "user-agent"), ("aws:Referer", "referer")];

/// The condition keys of the present second, written once for all calls and questions in it.
#[derive(Debug, Default)]
pub(crate) struct Moment(ArcSwapOption<Keys>);

#[derive(Debug)]
struct Keys {
    second: u64,
    questions: Arc<Context>,
    calls: Arc<Context>,
}

impl Moment {
    fn keys(&self, cluster: &Cluster) -> Arc<Keys> {
        let now = cluster.platform.wall();
        let second = now.0 / 1000;
        if let Some(keys) = self.0.load_full().filter(|keys| keys.second == second) {
            return keys;
        }
        let questions = Arc::new(general_keys(now));
        let calls = Context::default()
            .with("aws:SecureTransport", cluster.platform.tls())
            .with("aws:RequestedRegion", cluster.region.as_str())
            .over(Arc::clone(&questions));
        let keys = Arc::new(Keys { second, questions, calls: Arc::new(calls) });
        self.0.store(Some(Arc::clone(&keys)));
        keys
    }

    /// Those that questions for decisions have.
    pub(crate) fn of_questions(&self, cluster: &Cluster) -> Arc<Context> {
        Arc::clone(&self.keys(cluster).questions)
    }

    /// Those that calls at this node have.
    fn of_calls(&self, cluster: &Cluster) -> Arc<Context> {
        Arc::clone(&self.keys(cluster).calls)
    }
}

/// The circumstances of a call that came just now.
///
/// `header` gives the value of a header by its name in lower case. `region`: that of the endpoint that
/// was called. `address`: where it came from, where that is known.
pub(crate) fn circumstances(
    cluster: &Cluster,
    header: &dyn Fn(&str) -> Option<String>,
    address: Option<IpAddr>,
    region: &str,
) -> Context {
    let mut context = Context::default().over(cluster.moment.of_calls(cluster));
    if region != cluster.region.as_str() {
        context.insert("aws:RequestedRegion", region);
    }
    if let Some(address) = address {
        context.insert("aws:SourceIp", address.to_string());
    }
    for (key, name) in HEADERS {
        if let Some(value) = header(name) {
            context.insert(key, value);
        }
    }
    context
}

/// Encodes the caller's request context for the log, where the command is authorized again. The
/// root user has no policies that could refer to it.
pub(crate) fn logged(caller: &Caller) -> Bytes {
    if caller.reference.kind == caller_kind::ROOT {
        return Bytes::new();
    }
    match &caller.organization {
        Some(organization) => encode_context(&needs::within(caller.context.clone(), organization)),
        None => encode_context(&caller.context),
    }
}
