//! The map: where one change has arrived, and how long it took to get there.

mod sea;

use std::{collections::BTreeMap, time::Duration};

use askama::Template;
use futures::future::{join, join_all};
use tidegate_proto::propagation::v1::{self as pb, wait_for_propagation_response::Event};

use self::sea::Sea;
use crate::{
    command::Command,
    frame::Page,
    html::Html,
    node::{At, Member, Pulse, Refusal},
    trail,
    visit::Visit,
    words::{self, read_duration, span},
};

pub(super) const STATUS: &str = "/tidegate.propagation.v1.PropagationService/GetReplicationStatus";
const WAIT: &str = "/tidegate.propagation.v1.PropagationService/WaitForPropagation";

/// Times by the names of nodes.
type Times = BTreeMap<String, Duration>;

/// The way of one change.
struct Journey {
    pulse: Pulse,
    /// The times from the commit to each arrival.
    arrivals: Times,
    /// Half of each round trip from home.
    distances: Times,
}

impl Journey {
    fn arrival(&self, member: &Member) -> Option<Duration> {
        self.arrivals.get(&format!("n{}", member.node)).copied()
    }

    fn distance(&self, member: &Member) -> Option<Duration> {
        self.distances.get(&format!("n{}", member.node)).copied()
    }

    fn has(&self, member: &Member) -> bool {
        member.has_saved || self.arrival(member).is_some()
    }

    fn when(&self, member: &Member) -> String {
        match self.arrival(member) {
            Some(time) => format!("after {}", span(time)),
            None if member.has_saved => "has it".to_owned(),
            None if member.silent.is_some() => "not confirmed".to_owned(),
            None => "not yet".to_owned(),
        }
    }

    fn away(&self, member: &Member) -> String {
        if member.region == self.pulse.home {
            return "home".to_owned();
        }
        self.distance(member).map_or_else(|| "unknown".to_owned(), span)
    }

    fn outcome(&self) -> String {
        let missing = self.pulse.places(|member| !self.has(member));
        let mut far = self.pulse.members.iter().filter(|member| !member.is_voter);
        match self.arrivals.values().max() {
            _ if !missing.is_empty() => {
                format!("It is not confirmed in {}.", words::several(&missing))
            }
            Some(last) if far.all(|member| self.arrival(member).is_some()) => {
                format!("It was everywhere {} later.", span(*last))
            }
            _ => "Its times of arrival are not known.".to_owned(),
        }
    }
}

#[derive(Template)]
#[template(path = "map.html")]
struct Map<'a> {
    heading: String,
    change: String,
    token: &'a str,
    is_pinned: bool,
    journey: &'a Journey,
    seas: [Html; 2],
    timeline: Html,
}

/// The nodes that may have measured a change: each voter may have led the group at that time.
fn measurers(pulse: &Pulse) -> impl Iterator<Item = At> {
    pulse.members.iter().filter(|m| m.is_voter && m.silent.is_none()).map(|m| At::Node(m.node))
}

async fn arrivals(visit: &Visit<'_>, token: &str) -> Times {
    if !visit.may("tidegate:WaitForPropagation", "*") {
        return Times::new();
    }
    let request = pb::WaitForPropagationRequest {
        token: token.to_owned(),
        scope: None,
        timeout: Some(prost_types::Duration::default()),
    };
    if let Some(leader) = visit.pulse.leader.filter(|_| !visit.pulse.is_old()) {
        let times = measured(visit, At::Node(leader), &request).await;
        if !times.is_empty() {
            return times;
        }
    }
    join_all(measurers(&visit.pulse).map(|at| measured(visit, at, &request)))
        .await
        .into_iter()
        .flatten()
        .collect()
}

async fn measured(visit: &Visit<'_>, at: At, request: &pb::WaitForPropagationRequest) -> Times {
    let answers: Vec<pb::WaitForPropagationResponse> =
        visit.stream(at, WAIT, request).await.unwrap_or_default();
    answers
        .into_iter()
        .filter_map(|answer| match answer.event? {
            Event::Arrival(arrival) => Some((arrival.node, read_duration(arrival.estimate)?)),
            Event::Finished(_) => None,
        })
        .collect()
}

async fn distances(visit: &Visit<'_>) -> Option<Times> {
    let pulse = &visit.pulse;
    let at = if pulse.region == pulse.home { At::Here } else { measurers(pulse).next()? };
    let status: pb::GetReplicationStatusResponse = visit.grpc_at(at, STATUS, &()).await.ok()?;
    Some(
        status
            .nodes
            .into_iter()
            .filter_map(|node| Some((node.node, read_duration(node.round_trip)? / 2)))
            .collect(),
    )
}

pub(crate) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    visit.require("tidegate:GetReplicationStatus", "*")?;
    let (changes, pinned) = (trail::changes(visit, "").await, visit.query("change"));
    let is_meant = |event: &&trail::Event| {
        !event.is_distrusted
            && !event.token().is_empty()
            && (pinned.is_empty() || event.token() == pinned)
    };
    let event = match visit.query("event") {
        "" => changes.iter().flatten().find(is_meant).cloned(),
        id => Some(trail::by_id(visit, id).await?),
    };
    let (token, mut change) = match &event {
        Some(event) if event.is_distrusted => {
            return Err(Refusal::invalid("A distrusted node has written this event."));
        }
        Some(event) => (event.token(), format!("{}, {}.", event.sentence(), event.ago(visit))),
        None if pinned.is_empty() => {
            (visit.pulse.token.as_str(), "The latest change that this node has.".to_owned())
        }
        None => (pinned, "The change that was saved.".to_owned()),
    };
    // A quarantine travels by another lane, and must not pass for the change that is drawn.
    if changes.iter().flatten().next().is_some_and(|latest| latest.name() == "Quarantine") {
        change.insert_str(
            0,
            "The reach of the latest quarantine stands on its target’s page. Drawn here: ",
        );
    }
    let pulse = visit.node.pulse(token).await;
    if pulse.members.is_empty() {
        return Err(Refusal::new(
            "ServiceUnavailable",
            "This node can’t tell how the others stand.",
        ));
    }
    if pulse.shows_saved.is_none() {
        return Err(Refusal::invalid("The address names no change of this cluster."));
    }
    let (arrivals, distances) = join(arrivals(visit, token), distances(visit)).await;
    let journey = Journey { pulse, arrivals, distances: distances.unwrap_or_default() };
    let map = Map {
        heading: format!("The change is on {}", journey.pulse.reach(|member| journey.has(member))),
        change,
        token,
        is_pinned: !pinned.is_empty(),
        journey: &journey,
        seas: [false, true].map(|is_upright| Html::of(&Sea::new(&journey, is_upright))),
        timeline: trail::timeline(visit, "", &changes),
    };
    Ok(Page::new("Map", &map))
}
