//! The changes of membership that a profile's users have learned from trusted nodes.
//!
//! They are kept in a file of their own, so the profile stays as its owner wrote it. The file
//! decides which nodes receive the credentials, so it is used only if nobody else could write it.

use std::{
    io,
    os::unix::fs::{MetadataExt as _, fchown},
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};
use tidegate_client::{Listing, Member};

use super::endpoint::{Endpoint, Source};

/// The most nodes that are remembered. Voters and standbys come first.
const REMEMBERED_MAX: usize = 1_024;
/// The size above which the file is ignored.
const FILE_BYTES: u64 = 1 << 20;

/// The difference between a profile's endpoints and the cluster's members.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
struct Changes {
    cluster_id: String,
    /// The profile's addresses. If they are edited, the changes no longer apply.
    addresses: Vec<String>,
    /// The profile's nodes that have left permanently.
    removed: Vec<String>,
    /// The profile's nodes that were evicted.
    evicted: Vec<String>,
    /// The profile's nodes that were revoked or demoted.
    untrusted: Vec<String>,
    /// The members that the profile lacks.
    learned: Vec<Endpoint>,
}

fn addresses(configured: &[Endpoint]) -> Vec<String> {
    let mut addresses: Vec<String> = configured.iter().map(|e| e.address.clone()).collect();
    addresses.sort();
    addresses
}

impl Changes {
    fn between(configured: &[Endpoint], listing: &Listing) -> Self {
        let response = &listing.response;
        // A load balancer can outlive the node that it is named after.
        let is_balancer = |e: &Endpoint| e.address == listing.source && !listing.is_direct();
        let others = || configured.iter().filter(|endpoint| !is_balancer(endpoint));
        let names_in = |ids: &[u64]| {
            let listed = others().filter(|e| e.id().is_some_and(|id| ids.contains(&id)));
            listed.map(|endpoint| endpoint.node.clone()).collect()
        };
        let is_new = |member: &Member| {
            configured.iter().all(|e| e.node != member.name && e.address != member.address)
        };
        // The console and the gateway have one URL for the whole cluster.
        let shared = configured.first().cloned().unwrap_or_default();
        let to_endpoint = |member: Member| Endpoint {
            region: member.region,
            node: member.name,
            address: member.address,
            untrusted: !member.is_trusted,
            aws: member.aws,
            console: shared.console.clone(),
            gateway: shared.gateway.clone(),
            ..Endpoint::default()
        };
        let members = response.endpoints.iter().filter_map(Member::from_endpoint);
        let mut learned: Vec<Endpoint> = members.filter(is_new).map(to_endpoint).collect();
        learned.sort_by_key(|endpoint| endpoint.untrusted);
        learned.truncate(REMEMBERED_MAX);
        Self {
            cluster_id: response.cluster_id.clone(),
            addresses: addresses(configured),
            removed: names_in(&response.removed),
            evicted: names_in(&response.evicted),
            untrusted: names_in(&response.untrusted),
            learned,
        }
    }

    fn is_empty(&self) -> bool {
        self.removed.is_empty()
            && self.evicted.is_empty()
            && self.untrusted.is_empty()
            && self.learned.is_empty()
    }

    /// Returns the endpoints to use. The configured ones come first, and never gain trust.
    fn apply(&self, configured: &[Endpoint]) -> Vec<Endpoint> {
        let mut endpoints = configured.to_vec();
        for endpoint in &mut endpoints {
            if self.removed.contains(&endpoint.node) || self.evicted.contains(&endpoint.node) {
                endpoint.source = Source::Departed;
            } else if self.untrusted.contains(&endpoint.node) && !endpoint.untrusted {
                endpoint.source = Source::Untrusted;
            } else {
                continue;
            }
            endpoint.untrusted = true;
        }
        for learned in &self.learned {
            if configured.iter().all(|endpoint| endpoint.node != learned.node) {
                endpoints.push(Endpoint { source: Source::Learned, ..learned.clone() });
            }
        }
        endpoints
    }
}

/// The remembered members of one profile.
#[derive(Clone, Debug)]
pub struct Memory {
    path: PathBuf,
    /// The user and group that own the profile.
    owner: (u32, u32),
    configured: Vec<Endpoint>,
    changes: Changes,
}

impl Memory {
    /// Loads the memory of the profile at `path`, which lists `configured`. Returns `None` if the
    /// profile is not a regular file.
    ///
    /// The file is `PROFILE.members`, beside the profile or in systemd's `STATE_DIRECTORY`.
    pub(super) fn load(profile: &Path, configured: &[Endpoint]) -> Option<Self> {
        let metadata = profile.metadata().ok().filter(std::fs::Metadata::is_file)?;
        let mut name = profile.file_name()?.to_owned();
        name.push(".members");
        let path = match std::env::var_os("STATE_DIRECTORY") {
            Some(directories) => std::env::split_paths(&directories).next()?.join(name),
            None => std::path::absolute(profile).ok()?.with_file_name(name),
        };
        let saved = read(&path, metadata.uid());
        let changes = saved.filter(|changes| changes.addresses == addresses(configured));
        Some(Self {
            path,
            owner: (metadata.uid(), metadata.gid()),
            configured: configured.to_vec(),
            changes: changes.unwrap_or_default(),
        })
    }

    /// Returns the file's path.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the ID of the remembered cluster, or an empty string if nothing is remembered.
    pub(crate) fn cluster_id(&self) -> &str {
        &self.changes.cluster_id
    }

    /// Returns the endpoints as the profile lists them.
    pub(super) fn configured(&self) -> &[Endpoint] {
        &self.configured
    }

    /// Returns whether the profile trusted this node until it was evicted.
    pub(crate) fn is_evicted_voter(&self, name: &str) -> bool {
        self.changes.evicted.iter().any(|evicted| evicted == name)
            && self.configured.iter().any(|e| e.node == name && !e.untrusted)
    }

    /// Returns the profile's endpoints with the remembered changes.
    pub(super) fn endpoints(&self) -> Vec<Endpoint> {
        self.changes.apply(&self.configured)
    }

    /// Takes in a listing from a trusted node, and saves it if anything has changed.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be written. This process still uses the listing.
    pub(super) fn learn(&mut self, listing: &Listing) -> io::Result<()> {
        let changes = Changes::between(&self.configured, listing);
        if changes == self.changes || (changes.is_empty() && self.changes.is_empty()) {
            return Ok(());
        }
        self.changes = changes;
        let text = toml::to_string(&self.changes).map_err(io::Error::other)?;
        let text = format!("# Learned from the cluster. Delete this file to forget it.\n{text}");
        let replacement = tidegate_files::Replacement::new(&self.path)?;
        // The profile's owner must still be able to read the file after root has used the profile.
        if rustix::process::geteuid().is_root() {
            let (user, group) = self.owner;
            fchown(replacement.file(), Some(user), Some(group))?;
        }
        replacement.commit(text.as_bytes())
    }
}

/// Reads the file, unless a user other than this one or `owner` could have written it.
fn read(path: &Path, owner: u32) -> Option<Changes> {
    let metadata = path.symlink_metadata().ok()?;
    let is_own = [owner, rustix::process::geteuid().as_raw()].contains(&metadata.uid());
    let is_private = is_own && metadata.mode() & 0o022 == 0;
    if !metadata.is_file() || !is_private || metadata.len() > FILE_BYTES {
        return None;
    }
    toml::from_str(&tidegate_files::read_text(path).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use tidegate_proto::membership::v1 as pb;

    use super::*;

    fn configured(node: &str, untrusted: bool) -> Endpoint {
        let address = format!("https://{node}.test:1");
        Endpoint { node: node.to_owned(), address, untrusted, ..Endpoint::default() }
    }

    fn listing(source: &str, members: &[(u64, bool)]) -> Listing {
        let endpoint = |&(id, trusted): &(u64, bool)| pb::Endpoint {
            id,
            trusted,
            client_address: format!("n{id}.test:1"),
            ..pb::Endpoint::default()
        };
        let response = pb::ListEndpointsResponse {
            endpoints: members.iter().map(endpoint).collect(),
            removed: vec![1],
            evicted: vec![2],
            untrusted: vec![3],
            ..pb::ListEndpointsResponse::default()
        };
        Listing { source: format!("https://{source}.test:1"), response }
    }

    fn trusted(profile: &[Endpoint], listing: &Listing) -> Vec<String> {
        let endpoints = Changes::between(profile, listing).apply(profile);
        endpoints.into_iter().filter(|e| !e.untrusted).map(|e| e.node).collect()
    }

    #[test]
    fn only_current_voters_and_standbys_are_trusted() {
        let profile = ["n1", "n2", "n3", "n4", "lb"].map(|node| configured(node, false));
        let listing = listing("n4", &[(3, false), (4, true), (6, true), (7, false)]);
        assert_eq!(trusted(&profile, &listing), ["n4", "lb", "n6"]);
    }

    #[test]
    fn an_untrusted_node_stays_untrusted_when_it_votes() {
        let profile = [configured("n4", false), configured("n5", true)];
        assert_eq!(trusted(&profile, &listing("n4", &[(4, true), (5, true)])), ["n4"]);
    }

    #[test]
    fn a_former_voter_names_its_successors_and_loses_its_trust() {
        let profile = [configured("n3", false)];
        assert_eq!(trusted(&profile, &listing("n3", &[(3, false), (6, true)])), ["n6"]);
    }

    #[test]
    fn a_load_balancer_with_the_name_of_a_removed_node_is_kept() {
        let profile = [configured("n1", false)];
        assert_eq!(trusted(&profile, &listing("n1", &[(6, true)])), ["n1", "n6"]);
    }
}
