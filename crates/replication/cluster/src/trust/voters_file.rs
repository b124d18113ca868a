//! The `VOTERS` file: the directory's voters, kept beside the store.
//!
//! An empty store trusts only its configured peers, and `peers` can be empty or outdated. A store
//! that replaces another one also trusts the voters that the old one knew.

use prost::Message;
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::View;
use tidegate_store::{Files, StoreError, decode_row, encode_row};

use crate::config::PeerConfig;

const FILE: &str = "VOTERS";

/// The contents of the file.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct KnownVoters {
    #[prost(message, repeated, tag = "1")]
    voters: Vec<KnownVoter>,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct KnownVoter {
    #[prost(uint64, tag = "1")]
    node: u64,
    #[prost(string, tag = "2")]
    region: String,
    /// The peer API address, as `host:port`.
    #[prost(string, tag = "3")]
    address: String,
}

impl KnownVoters {
    /// Returns the directory's trusted voters other than `me`.
    pub fn of(view: &View, me: NodeId) -> Self {
        let directory = &view.directory;
        let voters = directory
            .nodes()
            .filter(|node| {
                node.id != me.0 && directory.is_trusted_voter(node.id, GroupId::DIRECTORY)
            })
            .map(|node| KnownVoter {
                node: node.id,
                region: node.region.clone(),
                address: node.peer_address.clone(),
            });
        Self { voters: voters.collect() }
    }

    /// Reads the file. Returns `None` if it is missing or damaged.
    pub fn read(files: &dyn Files) -> Result<Option<Self>, StoreError> {
        let Some(contents) = files.read(FILE)? else { return Ok(None) };
        let decoded = decode_row(&contents).inspect_err(|error| {
            tracing::warn!(%error, file = %files.path(FILE).display(), "ignoring a damaged file");
        });
        Ok(decoded.ok())
    }

    /// Durably replaces the file, unless it already has these voters.
    pub fn write(&self, files: &dyn Files) -> Result<(), StoreError> {
        if Self::read(files)?.as_ref() == Some(self) {
            return Ok(());
        }
        files.replace(FILE, &encode_row(self))
    }

    /// Adds the voters to the configured `peers`, whose settings take precedence.
    pub(crate) fn add_to(self, peers: &mut Vec<PeerConfig>) {
        for KnownVoter { node, region, address } in self.voters {
            if peers.iter().all(|peer| peer.node != node) {
                let grpc = String::new();
                peers.push(PeerConfig { node, region, address, grpc, untrusted: false });
            }
        }
    }
}
