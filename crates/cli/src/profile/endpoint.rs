//! One node's entry in a profile.

use serde::{Deserialize, Serialize};
use tidegate_client::Member;

/// The client-facing addresses of one node.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
pub struct Endpoint {
    pub region: String,
    /// The node's name, such as `n1`.
    pub node: String,
    /// The gRPC URL, `https://host:port`.
    pub address: String,
    /// True for a read replica, which receives credentials only if `--at` selects it.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub untrusted: bool,
    /// The AWS-compatible API's URL, or empty if the node does not serve it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub aws: String,
    /// The console's URL, or empty if the node does not serve it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub console: String,
    /// The HTTPS URL of the node's gateway. `tidegate dev` and `tidegate serve` set it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub gateway: String,
    /// The plain HTTP URL of the same gateway, in a development cluster.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub gateway_http: String,
    /// The origin of this entry and of its `untrusted` mark.
    #[serde(skip)]
    pub source: Source,
}

/// The origin of an [`Endpoint`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Source {
    /// The entry is as the profile has it.
    #[default]
    Configured,
    /// The profile lacks the node, and a trusted node has listed it.
    Learned,
    /// The profile trusts the node, but it was revoked or has become a read replica.
    Untrusted,
    /// The profile lists the node, but it was removed or evicted. Only its name selects it.
    Departed,
}

impl Endpoint {
    /// Returns the node's ID, or `None` if the name has another form, as a load balancer's can.
    pub(crate) fn id(&self) -> Option<u64> {
        self.node.strip_prefix('n')?.parse().ok()
    }

    pub(super) fn to_member(&self) -> Member {
        let Self { node, region, address, aws, untrusted, .. } = self.clone();
        Member { name: node, region, address, aws, is_trusted: !untrusted }
    }
}
