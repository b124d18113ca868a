//! Presents the replication state as text and per-node indicators.

use std::time::Duration;

use askama::Template;
use tidegate_base::units::duration_rounded_up;

use crate::{
    html::Html,
    humanize::{duration, join_names},
    node::{Member, ReplicationState},
};

/// Staleness at which pages show a warning.
const STALE_THRESHOLD: Duration = Duration::from_secs(3);
/// Larger clusters get one indicator per region instead of one per node.
const MAX_NODE_INDICATORS: usize = 9;

#[derive(Template)]
#[template(path = "parts/indicators.html")]
struct Indicators {
    label: String,
    /// CSS classes of each region's indicators.
    regions: Vec<Vec<&'static str>>,
}

/// Returns the CSS class of an indicator: propagated, partitioned or pending.
pub(crate) fn indicator_class(
    members: &[Member],
    has_change: impl Fn(&Member) -> bool,
) -> &'static str {
    if members.iter().all(&has_change) {
        "propagated"
    } else if members.iter().any(|member| member.unreachable_for.is_some() && !has_change(member)) {
        "partitioned"
    } else {
        "pending"
    }
}

/// Returns the region of the first member.
pub(crate) fn region_of(members: &[Member]) -> &str {
    members.first().map_or("", |member| &member.region)
}

impl ReplicationState {
    /// Sorts the members by region: the home region first, then by lowest node ID.
    pub fn sort(&mut self) {
        self.members.sort_by_key(|member| member.node);
        let order: Vec<String> = self.members.iter().map(|m| m.region.clone()).collect();
        self.members
            .sort_by_key(|m| (m.region != self.home, order.iter().position(|r| *r == m.region)));
    }

    pub(crate) fn regions(&self) -> impl Iterator<Item = &[Member]> {
        self.members.chunk_by(|a, b| a.region == b.region)
    }

    /// Returns text such as `all 5 nodes` or `4 of 5 nodes`.
    pub(crate) fn coverage(&self, has_change: impl Fn(&Member) -> bool) -> String {
        match (self.members.iter().filter(|member| has_change(member)).count(), self.members.len())
        {
            (1, 1) => "the only node".to_owned(),
            (count, all) if count == all => format!("all {all} nodes"),
            (count, all) => format!("{count} of {all} nodes"),
        }
    }

    pub(crate) fn indicators(&self, has_change: impl Fn(&Member) -> bool) -> Html {
        if self.members.is_empty() {
            return Html::default();
        }
        let size = if self.members.len() > MAX_NODE_INDICATORS { usize::MAX } else { 1 };
        let regions = self
            .regions()
            .map(|r| r.chunks(size).map(|m| indicator_class(m, &has_change)).collect());
        Html::render(&Indicators {
            regions: regions.collect(),
            label: format!("On {}", self.coverage(&has_change)),
        })
    }

    /// Returns the names of the matching nodes, using the region's name if all of its nodes match.
    pub(crate) fn locations(&self, predicate: impl Fn(&Member) -> bool) -> Vec<String> {
        let mut locations = Vec::new();
        for region in self.regions() {
            if region.iter().all(&predicate) {
                locations.push(region_of(region).to_owned());
            } else {
                locations
                    .extend(region.iter().filter(|m| predicate(m)).map(|m| format!("n{}", m.node)));
            }
        }
        locations
    }

    pub(crate) fn is_stale(&self) -> bool {
        self.staleness.is_none_or(|age| age >= STALE_THRESHOLD)
    }

    pub(crate) fn staleness_label(&self) -> String {
        match self.staleness {
            Some(age) if age < STALE_THRESHOLD => {
                let tenths = age.as_millis().div_ceil(100).max(1);
                format!("Served by n{}, at most {}.{} s old", self.node, tenths / 10, tenths % 10)
            }
            Some(age) => format!("Served by n{}, {} old", self.node, duration(age)),
            None => format!("Served by n{}, staleness unknown", self.node),
        }
    }

    /// Describes a node's staleness. A node that has all of the serving node's changes shares its
    /// bound.
    pub(crate) fn member_status(&self, member: &Member) -> String {
        match (member.unreachable_for, member.lag, self.staleness) {
            (Some(silent), ..) => format!("unreachable for {}", duration(silent)),
            (_, Some(behind), _) => format!("{} behind", duration(behind)),
            (.., Some(age)) => format!("at most {} old", duration_rounded_up(age)),
            _ => "staleness unknown".to_owned(),
        }
    }

    /// Returns the headline and detail of the warning banner, if one is needed.
    pub(crate) fn warning(&self) -> Option<(String, &'static str)> {
        if self.is_stale() {
            let voters = self.members.iter().filter(|member| member.is_voter);
            let (reachable, all) =
                (voters.clone().filter(|m| m.unreachable_for.is_none()).count(), voters.count());
            let headline = if reachable > 0 && reachable * 2 <= all {
                format!("Writes are unavailable: only {reachable} of {all} voters are reachable")
            } else {
                format!(
                    "This page may be stale: n{} in {} cannot reach the home region",
                    self.node, self.region
                )
            };
            return Some((
                headline,
                "Reads and quarantines still work. Other changes may fail until this is resolved.",
            ));
        }
        if self.peers_unknown {
            return Some((
                "The status of the other nodes is unknown".to_owned(),
                "This node is too busy to report it.",
            ));
        }
        let unreachable = self.locations(|member| member.unreachable_for.is_some());
        let lagging =
            self.locations(|member| member.lag.is_some_and(|behind| behind >= STALE_THRESHOLD));
        let (locations, state) =
            if unreachable.is_empty() { (lagging, "behind") } else { (unreachable, "partitioned") };
        let verb = if locations.len() == 1 { "is" } else { "are" };
        let detail = "Decisions there may not reflect the latest changes.";
        (!locations.is_empty())
            .then(|| (format!("{} {verb} {state}", join_names(&locations)), detail))
    }

    /// Returns a string that changes whenever a node receives a change, becomes unreachable or
    /// recovers.
    pub(crate) fn fingerprint(&self) -> String {
        let member_key = |m: &Member| {
            format!("{}{}", m.position, if m.unreachable_for.is_some() { "!" } else { "" })
        };
        self.members.iter().map(member_key).collect::<Vec<_>>().join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headline(age: u64, silent: &[u64]) -> String {
        let member = |(node, region): (u64, &str)| Member {
            node,
            region: region.to_owned(),
            is_voter: node <= 3,
            unreachable_for: silent.contains(&node).then_some(STALE_THRESHOLD),
            ..Member::default()
        };
        let members = (1..).zip(["eu", "eu", "eu", "us", "ap"]).map(member).collect();
        let replication = ReplicationState {
            members,
            staleness: Some(Duration::from_secs(age)),
            ..ReplicationState::default()
        };
        replication.warning().unwrap_or_default().0
    }

    #[test]
    fn warning_reports_most_severe_problem() {
        assert_eq!(headline(0, &[]), "");
        assert_eq!(headline(0, &[5]), "ap is partitioned");
        assert_eq!(headline(0, &[2, 4]), "n2 and us are partitioned");
        assert!(headline(9, &[2, 3]).ends_with("only 1 of 3 voters are reachable"));
        assert!(headline(9, &[1, 2, 3, 4]).ends_with("cannot reach the home region"));
    }
}
