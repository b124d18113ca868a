//! Presents the replication state as text and per-node indicators.

use std::time::Duration;

use askama::Template;

use crate::{
    html::Html,
    node::{Member, ReplicationState},
    words::{duration, several},
};

/// Staleness at which pages show a warning.
const STALE_THRESHOLD: Duration = Duration::from_secs(3);
/// Larger clusters get one indicator per region instead of one per node.
const MAX_NODE_INDICATORS: usize = 9;

#[derive(Template)]
#[template(path = "parts/marks.html")]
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
        "on"
    } else if members.iter().any(|member| member.silent.is_some() && !has_change(member)) {
        "cut"
    } else {
        "off"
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
            (count, all) if count == all => format!("all {all} nodes"),
            (count, all) => format!("{count} of {all} nodes"),
        }
    }

    pub(crate) fn marks(&self, has_change: impl Fn(&Member) -> bool) -> Html {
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
        self.age.is_none_or(|age| age >= STALE_THRESHOLD)
    }

    pub(crate) fn seen(&self) -> String {
        match self.age {
            Some(age) if age < STALE_THRESHOLD => {
                let tenths = age.as_millis().div_ceil(100).max(1);
                format!("Seen from n{}, at most {}.{} s old", self.node, tenths / 10, tenths % 10)
            }
            Some(age) => format!("Seen from n{}, {} old", self.node, duration(age)),
            None => format!("Seen from n{}, age unknown", self.node),
        }
    }

    /// Describes a node's staleness. A node that has all of the serving node's changes shares its
    /// bound.
    pub(crate) fn age_of(&self, member: &Member) -> String {
        match (member.silent, member.lag, self.age) {
            (Some(silent), ..) => format!("not heard for {}", duration(silent)),
            (_, Some(behind), _) => format!("{} behind", duration(behind)),
            (.., Some(age)) => format!("view at most {} old", duration(age)),
            _ => "age unknown".to_owned(),
        }
    }

    /// Returns the headline and detail of the warning banner, if one is needed.
    pub(crate) fn warning(&self) -> Option<(String, &'static str)> {
        if self.is_stale() {
            let voters = self.members.iter().filter(|member| member.is_voter);
            let (reachable, all) =
                (voters.clone().filter(|m| m.silent.is_none()).count(), voters.count());
            let headline = if reachable > 0 && reachable * 2 <= all {
                format!("Nothing can be changed now: home has {reachable} of {all} voters")
            } else {
                format!(
                    "This page may be old: n{} in {} has no news from home",
                    self.node, self.region
                )
            };
            return Some((
                headline,
                "You can read, and you can quarantine. Saving may have to wait.",
            ));
        }
        if self.peers_unknown {
            return Some((
                "The state of the other nodes is unknown".to_owned(),
                "This node is too busy to tell.",
            ));
        }
        let unreachable = self.locations(|member| member.silent.is_some());
        let lagging =
            self.locations(|member| member.lag.is_some_and(|behind| behind >= STALE_THRESHOLD));
        let (locations, state) =
            if unreachable.is_empty() { (lagging, "behind") } else { (unreachable, "cut off") };
        let verb = if locations.len() == 1 { "is" } else { "are" };
        let detail = "Decisions there may not follow the latest changes.";
        (!locations.is_empty()).then(|| (format!("{} {verb} {state}", several(&locations)), detail))
    }

    /// Returns a string that changes whenever a node receives a change, becomes unreachable or
    /// recovers.
    pub(crate) fn stamp(&self) -> String {
        let member_key =
            |m: &Member| format!("{}{}", m.position, if m.silent.is_some() { "!" } else { "" });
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
            silent: silent.contains(&node).then_some(STALE_THRESHOLD),
            ..Member::default()
        };
        let members = (1..).zip(["eu", "eu", "eu", "us", "ap"]).map(member).collect();
        let replication = ReplicationState {
            members,
            age: Some(Duration::from_secs(age)),
            ..ReplicationState::default()
        };
        replication.warning().unwrap_or_default().0
    }

    #[test]
    fn warning_reports_most_severe_problem() {
        assert_eq!(headline(0, &[]), "");
        assert_eq!(headline(0, &[5]), "ap is cut off");
        assert_eq!(headline(0, &[2, 4]), "n2 and us are cut off");
        assert!(headline(9, &[2, 3]).ends_with("home has 1 of 3 voters"));
        assert!(headline(9, &[1, 2, 3, 4]).ends_with("has no news from home"));
    }
}
