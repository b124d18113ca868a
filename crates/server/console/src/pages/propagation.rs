//! The propagation page: which nodes a change has reached, and how long it took.

mod diagram;

use std::{collections::BTreeMap, time::Duration};

use askama::Template;
use futures::future::{join, join_all};
use tidegate_proto::propagation::v1::{self as pb, wait_for_propagation_response::Event};

use self::diagram::Diagram;
use crate::{
    audit_log,
    command::Command,
    context::PageContext,
    html::Html,
    humanize::{self, duration, from_proto_duration},
    layout::Page,
    node::{ConsoleError, Member, ReplicationState, TargetNode},
};

pub(super) const STATUS: &str = "/tidegate.propagation.v1.PropagationService/GetReplicationStatus";
const WAIT: &str = "/tidegate.propagation.v1.PropagationService/WaitForPropagation";

/// Durations by node name.
type NodeDurations = BTreeMap<String, Duration>;

/// The propagation of one change.
struct Propagation {
    replication: ReplicationState,
    /// Time from the commit to the arrival on each node.
    arrivals: NodeDurations,
    /// One-way latency from the home region, estimated as half the round-trip time.
    latencies: NodeDurations,
}

impl Propagation {
    fn arrival(&self, member: &Member) -> Option<Duration> {
        self.arrivals.get(&format!("n{}", member.node)).copied()
    }

    fn latency(&self, member: &Member) -> Option<Duration> {
        self.latencies.get(&format!("n{}", member.node)).copied()
    }

    fn has_reached(&self, member: &Member) -> bool {
        member.has_saved_change || self.arrival(member).is_some()
    }

    fn arrival_label(&self, member: &Member) -> String {
        match self.arrival(member) {
            Some(time) => format!("after {}", duration(time)),
            None if member.has_saved_change => "propagated".to_owned(),
            None if member.unreachable_for.is_some() => "not confirmed".to_owned(),
            None => "pending".to_owned(),
        }
    }

    fn latency_label(&self, member: &Member) -> String {
        if member.region == self.replication.home {
            return "home".to_owned();
        }
        self.latency(member).map_or_else(|| "unknown".to_owned(), duration)
    }

    fn summary(&self) -> String {
        let missing = self.replication.locations(|member| !self.has_reached(member));
        let mut non_voters = self.replication.members.iter().filter(|member| !member.is_voter);
        match self.arrivals.values().max() {
            _ if !missing.is_empty() => {
                format!("Not yet confirmed in {}.", humanize::join_names(&missing))
            }
            Some(last) if non_voters.all(|member| self.arrival(member).is_some()) => {
                format!("It reached all nodes in {}.", duration(*last))
            }
            _ => "Arrival times are not available.".to_owned(),
        }
    }
}

#[derive(Template)]
#[template(path = "propagation.html")]
struct PropagationPage<'a> {
    heading: String,
    change: String,
    token: &'a str,
    is_pinned: bool,
    propagation: &'a Propagation,
    diagrams: [Html; 2],
    timeline: Html,
}

/// Returns the nodes that may have timed a change. Any voter may have been the leader when it was
/// committed.
fn reachable_voters(replication: &ReplicationState) -> impl Iterator<Item = TargetNode> {
    replication
        .members
        .iter()
        .filter(|m| m.is_voter && m.unreachable_for.is_none())
        .map(|m| TargetNode::Node(m.node))
}

async fn arrivals(ctx: &PageContext<'_>, token: &str) -> NodeDurations {
    if !ctx.is_allowed("tidegate:WaitForPropagation", "*") {
        return NodeDurations::new();
    }
    let request = pb::WaitForPropagationRequest {
        token: token.to_owned(),
        scope: None,
        timeout: Some(prost_types::Duration::default()),
    };
    if let Some(leader) = ctx.replication.leader.filter(|_| !ctx.replication.is_stale()) {
        let times = arrivals_from(ctx, TargetNode::Node(leader), &request).await;
        if !times.is_empty() {
            return times;
        }
    }
    join_all(reachable_voters(&ctx.replication).map(|target| arrivals_from(ctx, target, &request)))
        .await
        .into_iter()
        .flatten()
        .collect()
}

/// Returns no times if the voter fails. The page then reports them as not available.
async fn arrivals_from(
    ctx: &PageContext<'_>,
    target: TargetNode,
    request: &pb::WaitForPropagationRequest,
) -> NodeDurations {
    let responses: Vec<pb::WaitForPropagationResponse> =
        ctx.stream(target, WAIT, request).await.unwrap_or_default();
    responses
        .into_iter()
        .filter_map(|response| match response.event? {
            Event::Arrival(arrival) => Some((arrival.node, from_proto_duration(arrival.estimate)?)),
            Event::Finished(_) | Event::Follower(_) => None,
        })
        .collect()
}

async fn latencies(ctx: &PageContext<'_>) -> Option<NodeDurations> {
    let replication = &ctx.replication;
    let target = if replication.region == replication.home {
        TargetNode::Local
    } else {
        reachable_voters(replication).next()?
    };
    let status: pb::GetReplicationStatusResponse = ctx.grpc_at(target, STATUS, &()).await.ok()?;
    Some(
        status
            .nodes
            .into_iter()
            .filter_map(|node| Some((node.node, from_proto_duration(node.round_trip)? / 2)))
            .collect(),
    )
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    ctx.require("tidegate:GetReplicationStatus", "*")?;
    let (changes, pinned) = (audit_log::changes(ctx, "").await, ctx.query("change"));
    let is_selected = |event: &&audit_log::Event| {
        !event.is_from_revoked_node
            && !event.token().is_empty()
            && (pinned.is_empty() || event.token() == pinned)
    };
    let event = match ctx.query("event") {
        "" => changes.iter().flatten().find(is_selected).cloned(),
        id => Some(audit_log::by_id(ctx, id).await?),
    };
    let (token, mut change) = match &event {
        Some(event) if event.is_from_revoked_node => {
            return Err(ConsoleError::invalid("This event was recorded by a revoked node."));
        }
        Some(event) => (event.token(), format!("{}, {}.", event.summary(), event.ago(ctx))),
        None if pinned.is_empty() => {
            (ctx.replication.token.as_str(), "The latest change on this node.".to_owned())
        }
        None => (pinned, "The saved change.".to_owned()),
    };
    // Quarantines propagate through a separate channel, so make clear that the diagram shows a
    // different change.
    if changes.iter().flatten().next().is_some_and(|latest| latest.name() == "Quarantine") {
        change.insert_str(
            0,
            "The status of the latest quarantine is on its target’s page. Shown here: ",
        );
    }
    let replication = ctx.node.replication_state(token).await;
    if replication.members.is_empty() {
        return Err(ConsoleError::new(
            "ServiceUnavailable",
            "This node cannot determine the status of the other nodes.",
        ));
    }
    if replication.has_saved_change.is_none() {
        return Err(ConsoleError::invalid("The URL does not identify a change in this cluster."));
    }
    let (arrivals, latencies) = join(arrivals(ctx, token), latencies(ctx)).await;
    let propagation =
        Propagation { replication, arrivals, latencies: latencies.unwrap_or_default() };
    let page = PropagationPage {
        heading: format!(
            "The change has reached {}",
            propagation.replication.coverage(|member| propagation.has_reached(member))
        ),
        change,
        token,
        is_pinned: !pinned.is_empty(),
        propagation: &propagation,
        diagrams: [false, true]
            .map(|is_vertical| Html::render(&Diagram::new(&propagation, is_vertical))),
        timeline: audit_log::timeline(ctx, "", &changes),
    };
    Ok(Page::new("Propagation", &page))
}
