//! Fault injection for a development cluster: partitioned or slow links, delayed changes and clock
//! adjustments.
//!
//! Each node applies link faults to what it sends and delays to what it receives, so every fault is
//! sent to all affected nodes through the operator API. Used by both the CLI and the admin
//! endpoint.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_base::ArnRef;
use tidegate_client::{CallError, Client, Operation};
use tidegate_proto::cluster::v1::{
    Clock, DescribeClusterRequest, DescribeNodeRequest, DescribeNodeResponse,
    FreezePropagationRequest, HeldChange, Link, ListHeldChangesRequest, ListHeldChangesResponse,
    ListLinksRequest, RecentChange, SetClockRequest, SetLinkRequest, SetPropagationModelRequest,
    ThawPropagationRequest,
};

use crate::profile::{self, Endpoint, Profile, ProfileError};

/// Failure to inject a fault on some or all nodes.
#[derive(Debug, thiserror::Error)]
pub enum FaultError {
    /// The request is invalid. Nothing was changed.
    #[error("{0}")]
    InvalidRequest(String),
    #[error(transparent)]
    Profile(#[from] ProfileError),
    /// A node returned an error. Other nodes may have applied the fault.
    #[error("request to {node} failed: {source}")]
    Node { node: String, source: CallError },
}

/// A connection to one node.
#[derive(Debug)]
struct NodeClient {
    endpoint: Endpoint,
    client: Client,
}

/// Injects faults through connections to all nodes of a development cluster.
#[derive(Debug)]
pub struct FaultInjector {
    clients: Vec<NodeClient>,
}

/// A change that is held back on a node.
#[derive(Debug)]
pub struct NodeHeldChange {
    pub node: String,
    pub change: HeldChange,
}

/// Fills in the caller of each held change, from the nodes that recorded it.
fn fill_in_callers(held: &mut [NodeHeldChange], noted: &[RecentChange]) {
    let callers: BTreeMap<_, _> =
        noted.iter().map(|n| ((n.group, n.revision), &n.principal)).collect();
    for NodeHeldChange { change, .. } in held {
        if let Some(by) = callers.get(&(change.group, change.revision)) {
            change.principal.clone_from(by);
        }
    }
}

/// Describes a held change in one line, such as `role/job created, by user/deployer`.
pub fn describe_change(change: &HeldChange) -> String {
    let summary = change.summaries.join("; ");
    let by = ArnRef::parse(&change.principal).map_or(change.principal.as_str(), |arn| arn.resource);
    if by.is_empty() { summary } else { format!("{summary}, by {by}") }
}

/// Returns the updated links that partition or heal `region`, or all regions if it is `None`. Other
/// link settings are preserved.
fn partition_links(
    links: &[Link],
    regions: &BTreeSet<String>,
    region: Option<&str>,
    partitioned: bool,
) -> Vec<Link> {
    let pairs = regions.iter().flat_map(|from| regions.iter().map(move |to| (from, to)));
    let affected = pairs.filter(|(from, to)| {
        from != to && region.is_none_or(|region| *from == region || *to == region)
    });
    let changed = affected.filter_map(|(from, to)| {
        let existing = links.iter().find(|l| (&l.from_region, &l.to_region) == (from, to)).cloned();
        let default_link =
            Link { from_region: from.clone(), to_region: to.clone(), ..Link::default() };
        let link = existing.unwrap_or(default_link);
        (link.partitioned != partitioned).then_some(Link { partitioned, ..link })
    });
    changed.collect()
}

impl FaultInjector {
    /// Connects to every trusted node of a profile.
    pub async fn connect(profile: &Profile) -> Result<Self, FaultError> {
        let mut clients = Vec::new();
        for endpoint in profile::endpoints(profile, "")? {
            let client = profile::connect(profile, &endpoint.node).await?;
            clients.push(NodeClient { endpoint: endpoint.clone(), client });
        }
        Ok(Self { clients })
    }

    /// Returns the nodes that match a node or region name, or all nodes if it is empty.
    fn select(&self, target: &str) -> Result<Vec<&NodeClient>, FaultError> {
        let is_match =
            |m: &&NodeClient| [&m.endpoint.node, &m.endpoint.region].iter().any(|n| *n == target);
        let found: Vec<_> =
            self.clients.iter().filter(|m| target.is_empty() || is_match(m)).collect();
        if found.is_empty() { Err(self.unknown_target(target)) } else { Ok(found) }
    }

    fn regions(&self) -> BTreeSet<String> {
        self.clients.iter().map(|m| m.endpoint.region.clone()).collect()
    }

    fn unknown_target(&self, target: &str) -> FaultError {
        let regions = self.regions().into_iter().collect::<Vec<_>>().join(", ");
        let nodes: Vec<&str> = self.clients.iter().map(|m| m.endpoint.node.as_str()).collect();
        let message = format!(
            "unknown region or node `{target}` (regions: {regions}; nodes: {})",
            nodes.join(", ")
        );
        FaultError::InvalidRequest(message)
    }

    fn check_region(&self, region: &str) -> Result<(), FaultError> {
        let regions = self.regions();
        if regions.contains(region) {
            return Ok(());
        }
        let regions = regions.into_iter().collect::<Vec<_>>().join(", ");
        Err(FaultError::InvalidRequest(format!("unknown region `{region}` (regions: {regions})")))
    }

    /// Sends a request to each node, continuing after failures. Returns the first error.
    async fn broadcast<'m, F: Future<Output = Result<(), FaultError>> + Send>(
        clients: Vec<&'m NodeClient>,
        send: impl Fn(&'m NodeClient) -> F + Send,
    ) -> Result<(), FaultError> {
        let mut first_error = Ok(());
        for member in clients {
            let result = send(member).await;
            first_error = first_error.and(result);
        }
        first_error
    }

    /// Partitions `region` from all others in both directions, or heals it. `None` selects all
    /// regions.
    pub async fn partition(
        &self,
        region: Option<&str>,
        partitioned: bool,
    ) -> Result<(), FaultError> {
        region.map_or(Ok(()), |r| self.check_region(r))?;
        let regions = &self.regions();
        Self::broadcast(self.clients.iter().collect(), |client| async move {
            let links = client.send(&ListLinksRequest {}).await?.links;
            for link in partition_links(&links, regions, region, partitioned) {
                client.send(&SetLinkRequest { link: Some(link) }).await?;
            }
            Ok(())
        })
        .await
    }

    /// Sets the faults of a link in one direction.
    pub async fn set_link(&self, link: Link) -> Result<(), FaultError> {
        self.check_region(&link.from_region)?;
        self.check_region(&link.to_region)?;
        let request = &SetLinkRequest { link: Some(link) };
        let clients = self.clients.iter().collect();
        Self::broadcast(clients, |client| async move { client.send(request).await.map(drop) }).await
    }

    /// Pauses or resumes propagation on the selected nodes.
    pub async fn freeze(&self, target: &str, frozen: bool) -> Result<(), FaultError> {
        let clients = self.select(target)?;
        if let (true, Some(voter)) = (frozen, clients.iter().find(|m| self.is_home(m))) {
            let message = format!(
                "{} is in the home region {}, where changes take effect immediately: freeze \
                 another region",
                voter.endpoint.node, voter.endpoint.region
            );
            return Err(FaultError::InvalidRequest(message));
        }
        Self::broadcast(clients, |client| async move {
            if frozen {
                client.send(&FreezePropagationRequest {}).await.map(drop)
            } else {
                client.send(&ThawPropagationRequest {}).await.map(drop)
            }
        })
        .await
    }

    /// Returns `true` for nodes in the profile's first region, which contains the voters.
    fn is_home(&self, member: &NodeClient) -> bool {
        self.clients.first().is_some_and(|m| m.endpoint.region == member.endpoint.region)
    }

    /// Sets the propagation delay model of the selected nodes.
    pub async fn set_model(&self, target: &str, model: &str, seed: u64) -> Result<(), FaultError> {
        let request = &SetPropagationModelRequest { model: model.to_owned(), seed };
        let clients = self.select(target)?;
        Self::broadcast(clients, |client| async move { client.send(request).await.map(drop) }).await
    }

    /// Adjusts the cluster-wide clock.
    pub async fn set_clock(&self, request: SetClockRequest) -> Result<Option<Clock>, FaultError> {
        let Some(member) = self.clients.first() else { return Ok(None) };
        Ok(member.send(&request).await?.clock)
    }

    /// Returns the adjusted clock, or `None` if the nodes use system time.
    pub async fn current_clock(&self) -> Result<Option<Clock>, FaultError> {
        let Some(member) = self.clients.first() else { return Ok(None) };
        Ok(member.send(&DescribeClusterRequest::default()).await?.clock)
    }

    /// Returns the status of every node.
    pub async fn nodes(&self) -> Result<Vec<DescribeNodeResponse>, FaultError> {
        let mut all = Vec::new();
        for member in &self.clients {
            all.push(member.send(&DescribeNodeRequest {}).await?);
        }
        Ok(all)
    }

    /// Returns the link faults. All nodes have the same set.
    pub async fn links(&self) -> Result<Vec<Link>, FaultError> {
        let Some(member) = self.clients.first() else { return Ok(Vec::new()) };
        Ok(member.send(&ListLinksRequest {}).await?.links)
    }

    /// Returns the changes that the selected nodes have received but not yet made visible.
    pub async fn held_changes(&self, target: &str) -> Result<Vec<NodeHeldChange>, FaultError> {
        let selected: BTreeSet<&str> =
            self.select(target)?.into_iter().map(|m| m.endpoint.node.as_str()).collect();
        let (mut held, mut noted) = (Vec::new(), Vec::new());
        for member in &self.clients {
            let node = &member.endpoint.node;
            let is_selected = selected.contains(node.as_str());
            let result = member.send(&ListHeldChangesRequest {}).await;
            let ListHeldChangesResponse { changes, recent: node_noted } = match result {
                Ok(result) => result,
                Err(error) if is_selected => return Err(error),
                // The other nodes only supply caller names, so ignore their errors.
                Err(_) => continue,
            };
            noted.extend(node_noted);
            if is_selected {
                let on_node = |change| NodeHeldChange { node: node.clone(), change };
                held.extend(changes.into_iter().map(on_node));
            }
        }
        fill_in_callers(&mut held, &noted);
        Ok(held)
    }
}

impl NodeClient {
    /// Sends a request, and adds this node's name to an error.
    async fn send<O: Operation>(&self, request: &O) -> Result<O::Response, FaultError> {
        let result = self.client.send(request).await;
        result.map_err(|source| FaultError::Node { node: self.endpoint.node.clone(), source })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn regions() -> BTreeSet<String> {
        ["a", "b", "c"].map(str::to_owned).into()
    }

    fn pairs(links: &[Link]) -> Vec<(&str, &str)> {
        links.iter().map(|l| (l.from_region.as_str(), l.to_region.as_str())).collect()
    }

    #[test]
    fn partition_is_bidirectional_and_keeps_delays() {
        let delay = Some(prost_types::Duration { seconds: 1, nanos: 0 });
        let slow = Link {
            from_region: "a".to_owned(),
            to_region: "b".to_owned(),
            delay,
            ..Link::default()
        };
        let links = partition_links(std::slice::from_ref(&slow), &regions(), Some("b"), true);
        assert_eq!(pairs(&links), [("a", "b"), ("b", "a"), ("b", "c"), ("c", "b")]);
        assert!(links.iter().all(|l| l.partitioned));
        let healed = partition_links(&links, &regions(), None, false);
        assert_eq!(pairs(&healed), pairs(&links), "other links were never partitioned");
        assert_eq!(healed[0], slow);
        assert_eq!(partition_links(&healed, &regions(), Some("b"), false), []);
    }

    #[test]
    fn describes_held_change_with_caller() {
        let change = HeldChange {
            group: 2,
            revision: 7,
            summaries: vec!["role/job created".to_owned()],
            ..HeldChange::default()
        };
        let mut held = [NodeHeldChange { node: "n5".to_owned(), change }];
        assert_eq!(describe_change(&held[0].change), "role/job created");
        let by = "arn:aws:iam::111122223333:user/deployer".to_owned();
        fill_in_callers(&mut held, &[RecentChange { group: 2, revision: 7, principal: by }]);
        assert_eq!(describe_change(&held[0].change), "role/job created, by user/deployer");
    }
}
