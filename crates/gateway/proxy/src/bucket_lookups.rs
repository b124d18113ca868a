//! Reads of a bucket's registration that concurrent requests share.

use tidegate_gateway_protocol::Error;
use tidegate_proto::resource::v1::Resource;
use tokio::time::Instant;

use crate::{locks::Locks, nodes::Nodes};

struct Lookup {
    started: Instant,
    result: Result<Option<Resource>, Error>,
}

/// Limits the reads of each bucket to one at a time, however many requests a slow store delays.
#[derive(Default)]
pub(crate) struct BucketLookups(Locks<Option<Lookup>>);

impl BucketLookups {
    /// Returns the result of a read that starts after this call.
    pub(crate) async fn read(&self, nodes: &Nodes, arn: &str) -> Result<Option<Resource>, Error> {
        let arrived = Instant::now();
        let mut latest = self.0.lock(arn).await;
        if let Some(lookup) = latest.as_ref().filter(|lookup| lookup.started > arrived) {
            return lookup.result.clone();
        }
        let started = Instant::now();
        let result = nodes.resource(arn, false).await;
        *latest = Some(Lookup { started, result: result.clone() });
        result
    }
}
