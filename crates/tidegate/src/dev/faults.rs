//! Faults that are made on purpose in a development cluster: links that are cut or slow, changes
//! that do not decide, another clock.
//!
//! Every node shapes what it sends and holds back what it gets, so each fault is told to every node
//! that it concerns, by the calls that an operator has. The command line and the admin endpoint
//! share this.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_client::{CallError, Client};
use tidegate_proto::cluster::v1::{
    Clock, DescribeClusterRequest, DescribeNodeRequest, DescribeNodeResponse,
    FreezePropagationRequest, HeldChange, Link, ListHeldChangesRequest, ListHeldChangesResponse,
    ListLinksRequest, NotedChange, SetClockRequest, SetLinkRequest, SetPropagationModelRequest,
    ThawPropagationRequest,
};

use crate::profile::{self, Endpoint, Profile, ProfileError};

/// A fault that was not made, or not everywhere.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FaultError {
    /// What was asked for can't be: nothing was changed.
    #[error("{0}")]
    Asked(String),
    /// The profile.
    #[error(transparent)]
    Profile(#[from] ProfileError),
    /// A node refused. The others have done what was asked.
    #[error("{node} refuses: {source}")]
    Node {
        /// Its name.
        node: String,
        /// Why.
        source: CallError,
    },
}

/// A node with a connection.
struct Member {
    endpoint: Endpoint,
    client: Client,
}

/// A development cluster whose nodes can be reached.
pub(crate) struct Faults {
    members: Vec<Member>,
}

/// A change that is held at a node.
pub(crate) struct HeldAt {
    /// The node's name.
    pub(crate) node: String,
    /// The change, with who made it.
    pub(crate) change: HeldChange,
}

/// Puts the makers of changes into those that are held elsewhere.
pub(crate) fn with_makers(held: &mut [HeldAt], noted: &[NotedChange]) {
    let makers: BTreeMap<_, _> = noted.iter().map(|n| ((n.group, n.revision), &n.by)).collect();
    for HeldAt { change, .. } in held {
        if let Some(by) = makers.get(&(change.group, change.revision)) {
            change.by.clone_from(by);
        }
    }
}

/// A held change in one line: `role/job created, by user/deployer`.
pub(crate) fn sentence(change: &HeldChange) -> String {
    let what = change.what.join("; ");
    match change.by.splitn(6, ':').last().filter(|by| !by.is_empty()) {
        Some(by) => format!("{what}, by {by}"),
        None => what,
    }
}

/// The links of `links` that a cut of `region` changes, as they then are; `None`: of every region.
/// What else was set for them stays.
fn cut(links: &[Link], regions: &BTreeSet<String>, region: Option<&str>, cut: bool) -> Vec<Link> {
    let pairs = regions.iter().flat_map(|from| regions.iter().map(move |to| (from, to)));
    let concerned = pairs.filter(|(from, to)| {
        from != to && region.is_none_or(|region| *from == region || *to == region)
    });
    let changed = concerned.filter_map(|(from, to)| {
        let known = links.iter().find(|l| (&l.from_region, &l.to_region) == (from, to)).cloned();
        let plain = Link { from_region: from.clone(), to_region: to.clone(), ..Link::default() };
        let link = known.unwrap_or(plain);
        (link.partitioned != cut).then_some(Link { partitioned: cut, ..link })
    });
    changed.collect()
}

impl Faults {
    /// Connects to every node of a profile.
    pub(crate) async fn connect(profile: &Profile) -> Result<Self, FaultError> {
        let mut members = Vec::new();
        for endpoint in &profile.endpoints {
            let client = profile::connect(profile, &endpoint.node).await?;
            members.push(Member { endpoint: endpoint.clone(), client });
        }
        Ok(Self { members })
    }

    /// The nodes of a region, a node by its name, or all.
    fn at(&self, place: &str) -> Result<Vec<&Member>, FaultError> {
        let named =
            |m: &&Member| [&m.endpoint.node, &m.endpoint.region].iter().any(|n| *n == place);
        let found: Vec<_> = self.members.iter().filter(|m| place.is_empty() || named(m)).collect();
        if found.is_empty() { Err(self.unknown(place)) } else { Ok(found) }
    }

    fn regions(&self) -> BTreeSet<String> {
        self.members.iter().map(|m| m.endpoint.region.clone()).collect()
    }

    fn unknown(&self, place: &str) -> FaultError {
        let regions = self.regions().into_iter().collect::<Vec<_>>().join(", ");
        let nodes: Vec<&str> = self.members.iter().map(|m| m.endpoint.node.as_str()).collect();
        let message = format!(
            "there is no region or node `{place}`: the regions are {regions}, the nodes {}",
            nodes.join(", ")
        );
        FaultError::Asked(message)
    }

    fn check_region(&self, region: &str) -> Result<(), FaultError> {
        let regions = self.regions();
        if regions.contains(region) {
            return Ok(());
        }
        let regions = regions.into_iter().collect::<Vec<_>>().join(", ");
        Err(FaultError::Asked(format!("there is no region `{region}`: the regions are {regions}")))
    }

    /// Tells something to each node, also when another one refuses. Gives the first refusal.
    async fn tell<'m, F: Future<Output = Result<(), CallError>> + Send>(
        members: Vec<&'m Member>,
        tell: impl Fn(&'m Client) -> F + Send,
    ) -> Result<(), FaultError> {
        let mut first = Ok(());
        for member in members {
            let told = member.asked(tell(&member.client).await);
            first = first.and(told);
        }
        first
    }

    /// Cuts a region off from all others, both ways, or connects it again. `None`: every region.
    pub(crate) async fn partition(
        &self,
        region: Option<&str>,
        is_cut: bool,
    ) -> Result<(), FaultError> {
        region.map_or(Ok(()), |r| self.check_region(r))?;
        let regions = &self.regions();
        Self::tell(self.members.iter().collect(), |client| async move {
            let links = client.send(&ListLinksRequest {}).await?.links;
            for link in cut(&links, regions, region, is_cut) {
                client.send(&SetLinkRequest { link: Some(link) }).await?;
            }
            Ok(())
        })
        .await
    }

    /// Shapes a link, one way.
    pub(crate) async fn link(&self, link: Link) -> Result<(), FaultError> {
        self.check_region(&link.from_region)?;
        self.check_region(&link.to_region)?;
        let request = &SetLinkRequest { link: Some(link) };
        let members = self.members.iter().collect();
        Self::tell(members, |client| async move { client.send(request).await.map(drop) }).await
    }

    /// Lets nothing new decide at the nodes of a place, or again what has arrived.
    pub(crate) async fn freeze(&self, place: &str, frozen: bool) -> Result<(), FaultError> {
        let members = self.at(place)?;
        if let (true, Some(voter)) = (frozen, members.iter().find(|m| self.is_home(m))) {
            let message = format!(
                "{} is in the home region {}, where changes are made and decide at once: freeze \
                 another region",
                voter.endpoint.node, voter.endpoint.region
            );
            return Err(FaultError::Asked(message));
        }
        Self::tell(members, |client| async move {
            if frozen {
                client.send(&FreezePropagationRequest {}).await.map(drop)
            } else {
                client.send(&ThawPropagationRequest {}).await.map(drop)
            }
        })
        .await
    }

    /// True for the nodes of the region that the profile names first, where a development cluster
    /// has its voters.
    fn is_home(&self, member: &Member) -> bool {
        self.members.first().is_some_and(|m| m.endpoint.region == member.endpoint.region)
    }

    /// Sets how long changes take to decide.
    pub(crate) async fn model(
        &self,
        place: &str,
        model: &str,
        seed: u64,
    ) -> Result<(), FaultError> {
        let request = &SetPropagationModelRequest { model: model.to_owned(), seed };
        let members = self.at(place)?;
        Self::tell(members, |client| async move { client.send(request).await.map(drop) }).await
    }

    /// Sets the clock that all nodes go by.
    pub(crate) async fn clock(
        &self,
        request: SetClockRequest,
    ) -> Result<Option<Clock>, FaultError> {
        let Some(member) = self.members.first() else { return Ok(None) };
        Ok(member.asked(member.client.send(&request).await)?.clock)
    }

    /// The clock that was set; `None`: that of the machines.
    pub(crate) async fn clock_now(&self) -> Result<Option<Clock>, FaultError> {
        let Some(member) = self.members.first() else { return Ok(None) };
        Ok(member.asked(member.client.send(&DescribeClusterRequest::default()).await)?.clock)
    }

    /// How each node is.
    pub(crate) async fn nodes(&self) -> Result<Vec<DescribeNodeResponse>, FaultError> {
        let mut all = Vec::new();
        for member in &self.members {
            all.push(member.asked(member.client.send(&DescribeNodeRequest {}).await)?);
        }
        Ok(all)
    }

    /// The links that were shaped. Every node is told the same.
    pub(crate) async fn links(&self) -> Result<Vec<Link>, FaultError> {
        let Some(member) = self.members.first() else { return Ok(Vec::new()) };
        Ok(member.asked(member.client.send(&ListLinksRequest {}).await)?.links)
    }

    /// The changes that have arrived at the nodes of a place and do not decide yet.
    pub(crate) async fn held(&self, place: &str) -> Result<Vec<HeldAt>, FaultError> {
        let wanted: BTreeSet<&str> =
            self.at(place)?.into_iter().map(|m| m.endpoint.node.as_str()).collect();
        let (mut held, mut noted) = (Vec::new(), Vec::new());
        for member in &self.members {
            let node = &member.endpoint.node;
            let is_wanted = wanted.contains(node.as_str());
            let answer = member.asked(member.client.send(&ListHeldChangesRequest {}).await);
            let ListHeldChangesResponse { changes, noted: more } = match answer {
                Ok(answer) => answer,
                Err(error) if is_wanted => return Err(error),
                // The others are asked only for the makers of changes.
                Err(_) => continue,
            };
            noted.extend(more);
            if is_wanted {
                let at = |change| HeldAt { node: node.clone(), change };
                held.extend(changes.into_iter().map(at));
            }
        }
        with_makers(&mut held, &noted);
        Ok(held)
    }
}

impl Member {
    /// An answer of this node, or its refusal with its name.
    fn asked<T>(&self, answer: Result<T, CallError>) -> Result<T, FaultError> {
        answer.map_err(|source| FaultError::Node { node: self.endpoint.node.clone(), source })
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
    fn a_region_is_cut_off_both_ways_and_keeps_its_delays() {
        let delay = Some(prost_types::Duration { seconds: 1, nanos: 0 });
        let slow = Link {
            from_region: "a".to_owned(),
            to_region: "b".to_owned(),
            delay,
            ..Link::default()
        };
        let links = cut(std::slice::from_ref(&slow), &regions(), Some("b"), true);
        assert_eq!(pairs(&links), [("a", "b"), ("b", "a"), ("b", "c"), ("c", "b")]);
        assert!(links.iter().all(|l| l.partitioned));
        let healed = cut(&links, &regions(), None, false);
        assert_eq!(pairs(&healed), pairs(&links), "others were not cut");
        assert_eq!(healed[0], slow);
        assert_eq!(cut(&healed, &regions(), Some("b"), false), []);
    }

    #[test]
    fn a_held_change_is_told_with_its_maker() {
        let change = HeldChange {
            group: 2,
            revision: 7,
            what: vec!["role/job created".to_owned()],
            ..HeldChange::default()
        };
        let mut held = [HeldAt { node: "n5".to_owned(), change }];
        assert_eq!(sentence(&held[0].change), "role/job created");
        let by = "arn:aws:iam::111122223333:user/deployer".to_owned();
        with_makers(&mut held, &[NotedChange { group: 2, revision: 7, by }]);
        assert_eq!(sentence(&held[0].change), "role/job created, by user/deployer");
    }
}
