//! The nodes that a long-running client uses, which follow the cluster's membership.
//!
//! Only a voter or standby can change the list, and only voters and standbys are added to it. A
//! stale node is ignored, so that a survivor of a lost region cannot undo a recovery. A node that
//! belongs to another cluster, such as a restored copy, is ignored while this cluster responds.

use std::{
    sync::{Arc, atomic::AtomicUsize},
    time::Duration,
};

use http::uri::Authority;
use tidegate_base::Timeout;
use tidegate_proto::membership::v1::{Endpoint, ListEndpointsRequest, ListEndpointsResponse};
use tokio::sync::watch;
use tonic::transport::Channel;

use crate::{Client, Node, Retries};

/// The staleness beyond which a node's response is ignored.
const STALENESS_MAX: Duration = Duration::from_secs(10);
/// Time for one node to respond.
const TIMEOUT: Timeout = Timeout::from_secs(2);
/// Maximum number of nodes that are added to the configured ones.
const LEARNED_MAX: usize = 32;

/// A node and its client addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// The node's name, such as `n1`. An entry with a name of another form is never dropped.
    pub name: String,
    /// The node's region.
    pub region: String,
    /// The gRPC URL, `https://host:port`.
    pub address: String,
    /// The URL of the AWS endpoint, or empty if there is none.
    pub aws: String,
    /// True for a voter or standby.
    pub is_trusted: bool,
}

impl Member {
    fn id(&self) -> Option<u64> {
        self.name.strip_prefix('n')?.parse().ok()
    }

    /// Converts an entry of a node's list. Returns `None` if it has no usable address.
    pub fn from_endpoint(endpoint: &Endpoint) -> Option<Self> {
        let authority: Authority = endpoint.client_address.parse().ok()?;
        let aws_port = u16::try_from(endpoint.aws_port).ok().filter(|port| *port != 0);
        let aws = aws_port.map(|port| format!("https://{}:{port}", authority.host()));
        Some(Self {
            name: format!("n{}", endpoint.id),
            region: endpoint.region.clone(),
            address: format!("https://{}:{}", authority.host(), authority.port_u16()?),
            aws: aws.unwrap_or_default(),
            is_trusted: endpoint.trusted,
        })
    }
}

/// A list of nodes in order of preference.
#[derive(Clone, Debug)]
pub struct Members {
    configured: Vec<Member>,
    /// The names of the preferred nodes and regions, or `None` if the list is pinned.
    preferences: Option<Vec<String>>,
    list: Vec<Member>,
    /// The nodes that are never learned.
    excluded: Vec<Member>,
    /// The ID of the cluster that the list describes, or empty if it is unknown.
    cluster_id: String,
    updates: watch::Sender<Option<Listing>>,
}

/// A list of members from a node that is up to date.
#[derive(Clone, Debug, PartialEq)]
pub struct Listing {
    /// The address that responded.
    pub source: String,
    /// The response, without its staleness bound.
    pub response: ListEndpointsResponse,
}

impl Listing {
    /// Asks the client's current node, once. Returns `None` if it fails or is stale.
    pub async fn fetch(client: &Client) -> Option<Self> {
        let retries =
            Retries { max_attempts: 1, total_timeout: TIMEOUT.get(), ..Retries::default() };
        let source = client.address(client.current()).to_owned();
        let client = client.with_nodes([source.as_str()], |_| None)?;
        let client = client.empty_session().with_retries(retries);
        let mut response = client.send(&ListEndpointsRequest {}).await.ok()?;
        let staleness = Duration::try_from(response.staleness_bound.take()?).ok()?;
        (staleness <= STALENESS_MAX).then_some(Self { source, response })
    }

    /// Returns whether the source is a member's own address, and not that of a load balancer.
    pub fn is_direct(&self) -> bool {
        is_advertised(&self.source, &self.response.endpoints)
    }

    /// Returns whether this comes from the cluster with this ID. An unknown, empty ID matches any.
    pub fn is_from(&self, cluster_id: &str) -> bool {
        cluster_id.is_empty() || self.response.cluster_id == cluster_id
    }
}

impl Members {
    /// The time between two calls of [`Self::refresh`].
    pub const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

    /// Returns a list that never changes.
    pub fn pinned(list: Vec<Member>) -> Self {
        Self { preferences: None, list, ..Self::new(Vec::new(), Vec::new()) }
    }

    /// Returns a list that starts as `configured`. The nodes and regions that `preferences` names
    /// come first, in that order.
    pub fn new(configured: Vec<Member>, preferences: Vec<String>) -> Self {
        let mut members = Self {
            configured,
            preferences: Some(preferences),
            list: Vec::new(),
            excluded: Vec::new(),
            cluster_id: String::new(),
            updates: watch::Sender::new(None),
        };
        members.set(members.configured.clone());
        members
    }

    /// Never learns a node that has the name or the address of one of `excluded`.
    #[must_use]
    pub fn excluding(self, excluded: Vec<Member>) -> Self {
        Self { excluded, ..self }
    }

    /// Starts with the nodes that an earlier process learned from the cluster `cluster_id`.
    #[must_use]
    pub fn resuming(mut self, cluster_id: String, learned: Vec<Member>) -> Self {
        self.set([self.configured.clone(), learned].concat());
        Self { cluster_id, ..self }
    }

    /// Returns a receiver of each new listing that is accepted, so that it can be saved.
    pub fn subscribe(&self) -> watch::Receiver<Option<Listing>> {
        self.updates.subscribe()
    }

    /// Returns the nodes in order of preference.
    pub fn list(&self) -> &[Member] {
        &self.list
    }

    /// Updates the list from a voter or standby. Returns the address of the most preferred node
    /// that is up to date, which is `current` unless that is stale or less preferred.
    ///
    /// `client` returns a client for only the node at an address. A pinned list makes no call.
    pub async fn refresh(
        &mut self,
        client: impl Fn(&str) -> Option<Client>,
        current: &str,
    ) -> Option<String> {
        self.preferences.as_ref()?;
        let mut order = self.list.clone();
        order.sort_by_key(|member| (self.rank(member), member.address != current));
        let mut best = None;
        let mut other_cluster = None;
        for member in order {
            if best.is_some() && !member.is_trusted {
                continue;
            }
            let Some(client) = client(&member.address) else { continue };
            let Some(listing) = Listing::fetch(&client).await else { continue };
            if !listing.is_from(&self.cluster_id) {
                if self.configured.iter().any(|known| known.address == member.address) {
                    other_cluster.get_or_insert((member, listing));
                }
                continue;
            }
            best.get_or_insert_with(|| member.address.clone());
            if self.accept_listing(&member, listing) {
                break;
            }
        }
        // The cluster is gone, and a restored one has taken over a configured address.
        if let (None, Some((member, listing))) = (&best, other_cluster) {
            self.accept_listing(&member, listing);
            return Some(member.address);
        }
        best
    }

    fn accept_listing(&mut self, source: &Member, listing: Listing) -> bool {
        if !self.accept(source, &listing.response.endpoints) {
            return false;
        }
        self.cluster_id.clone_from(&listing.response.cluster_id);
        if self.updates.borrow().as_ref() != Some(&listing) {
            self.updates.send_replace(Some(listing));
        }
        true
    }

    fn rank(&self, member: &Member) -> usize {
        let is_match = |name: &String| *name == member.name || *name == member.region;
        self.preferences.iter().flatten().position(is_match).unwrap_or(usize::MAX)
    }

    fn set(&mut self, mut list: Vec<Member>) {
        list.sort_by_key(|member| self.rank(member));
        self.list = list;
    }

    /// Replaces the list, if `source` may do so. A configured node keeps its configured addresses,
    /// and never gains trust.
    fn accept(&mut self, source: &Member, endpoints: &[Endpoint]) -> bool {
        if !source.is_trusted {
            return false;
        }
        let kept = self.configured.iter().filter_map(|member| {
            let Some(id) = member.id() else { return Some(member.clone()) };
            // A load balancer can outlive the node that it is named after.
            if member.address == source.address && !is_advertised(&source.address, endpoints) {
                return Some(member.clone());
            }
            let endpoint = endpoints.iter().find(|endpoint| endpoint.id == id)?;
            // A node that has become a read replica is used only if it is preferred.
            let is_used = endpoint.trusted || self.rank(member) != usize::MAX;
            let is_trusted = member.is_trusted && endpoint.trusted;
            is_used.then(|| Member { is_trusted, ..member.clone() })
        });
        let is_new = |new: &Member| {
            !self
                .configured
                .iter()
                .chain(&self.excluded)
                .any(|old| old.name == new.name || old.address == new.address)
        };
        let trusted = endpoints.iter().filter(|endpoint| endpoint.trusted);
        let learned = trusted.filter_map(Member::from_endpoint).filter(is_new).take(LEARNED_MAX);
        let list: Vec<_> = kept.chain(learned).collect();
        let is_usable = !endpoints.is_empty() && list.iter().any(|member| member.is_trusted);
        if is_usable {
            self.set(list);
        }
        is_usable
    }
}

/// Returns whether `address` is a member's own, and not that of a load balancer.
fn is_advertised(address: &str, endpoints: &[Endpoint]) -> bool {
    endpoints.iter().filter_map(Member::from_endpoint).any(|member| member.address == address)
}

impl Client {
    /// Returns the address of the node with the given index.
    pub fn address(&self, index: usize) -> &str {
        &self.node(index).address
    }

    /// Returns whether `address` is one of the client's nodes.
    pub fn has_node(&self, address: &str) -> bool {
        self.nodes.iter().any(|node| node.address == address)
    }

    /// Returns a client for other nodes, or `None` if there are none. It keeps this client's
    /// connections and current node where it can. `connect` opens the other connections, and a node
    /// for which it fails is left out.
    pub fn with_nodes<'a>(
        &self,
        addresses: impl IntoIterator<Item = &'a str>,
        connect: impl Fn(&str) -> Option<Channel>,
    ) -> Option<Self> {
        let node = |address: &str| {
            self.nodes.iter().find(|node| node.address == address).cloned().or_else(|| {
                let authority = address.parse::<http::Uri>().ok()?.authority()?.to_string();
                Some(Node::new(address.to_owned(), authority, connect(address)?))
            })
        };
        let nodes: Vec<_> = addresses.into_iter().filter_map(node).collect();
        let current = self.address(self.current());
        let current = nodes.iter().position(|node| node.address == current).unwrap_or(0);
        let current = Arc::new(AtomicUsize::new(current));
        (!nodes.is_empty()).then(|| Self { nodes: Arc::new(nodes), current, ..self.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint(id: u64, region: &str, trusted: bool) -> Endpoint {
        let client_address = format!("n{id}.test:7401");
        Endpoint { id, region: region.to_owned(), client_address, aws_port: 7701, trusted }
    }

    fn member(id: u64, region: &str, trusted: bool) -> Member {
        Member::from_endpoint(&endpoint(id, region, trusted)).unwrap()
    }

    fn names(members: &Members) -> Vec<&str> {
        members.list().iter().map(|member| member.name.as_str()).collect()
    }

    #[test]
    fn list_follows_the_voters_and_standbys() {
        let standby = Member { address: "https://nat.test:1".into(), ..member(4, "us", true) };
        let balancer =
            Member { name: "lb".into(), address: "https://lb.test".into(), ..Member::default() };
        let configured = vec![standby.clone(), balancer, member(1, "eu", true)];
        let mut members = Members::new(configured, vec!["eu".into()]);
        assert_eq!(names(&members), ["n1", "n4", "lb"]);

        let now = [endpoint(4, "us", true), endpoint(5, "eu", false), endpoint(6, "eu", true)];
        assert!(members.accept(&standby, &now));
        assert_eq!(names(&members), ["n6", "n4", "lb"]);
        assert_eq!(members.list()[0].aws, "https://n6.test:7701");
        assert_eq!(members.list()[1], standby);
    }

    #[test]
    fn read_replica_cannot_change_the_list() {
        let (replica, voter) = (member(5, "ap", false), member(1, "eu", true));
        let mut members = Members::new(vec![replica.clone(), voter.clone()], vec!["ap".into()]);
        assert!(!members.accept(&replica, &[endpoint(5, "ap", true), endpoint(9, "ap", true)]));
        assert!(!members.accept(&voter, &[]));
        assert_eq!(members.list(), [replica, voter]);
    }

    #[test]
    fn former_standby_is_kept_only_if_it_is_preferred() {
        let (voter, standby) = (member(1, "eu", true), member(4, "us", true));
        for (preferred, expected) in [("eu", &["n1"][..]), ("us", &["n4", "n1"])] {
            let configured = vec![voter.clone(), standby.clone()];
            let mut members = Members::new(configured, vec![preferred.into()]);
            assert!(members.accept(&voter, &[endpoint(1, "eu", true), endpoint(4, "us", false)]));
            assert_eq!(names(&members), expected);
        }
    }

    #[test]
    fn untrusted_nodes_stay_untrusted_when_they_vote() {
        let (voter, preferred) = (member(1, "eu", true), member(5, "ap", false));
        let mut members = Members::new(vec![voter.clone(), preferred.clone()], vec!["ap".into()])
            .excluding(vec![member(6, "eu", false)]);
        let now = [endpoint(1, "eu", true), endpoint(5, "ap", true), endpoint(6, "eu", true)];
        assert!(members.accept(&voter, &now));
        assert_eq!(members.list(), [preferred, voter]);
    }

    #[test]
    fn remembered_nodes_are_used_until_they_leave() {
        let balancer = Member { address: "https://lb.test".into(), ..member(1, "eu", true) };
        let mut members = Members::new(vec![balancer.clone()], Vec::new())
            .resuming("a".into(), vec![member(6, "eu", true)]);
        assert_eq!(names(&members), ["n1", "n6"]);
        assert!(members.accept(&balancer, &[endpoint(7, "eu", true)]));
        assert_eq!(members.list(), [balancer, member(7, "eu", true)]);
    }

    #[test]
    fn learned_nodes_are_bounded() {
        let voter = member(1, "eu", true);
        let mut members = Members::new(vec![voter.clone()], Vec::new());
        let many: Vec<_> = (1..100).map(|id| endpoint(id, "eu", true)).collect();
        assert!(members.accept(&voter, &many));
        assert_eq!(members.list().len(), 1 + LEARNED_MAX);
    }
}
