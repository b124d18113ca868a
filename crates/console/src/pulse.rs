//! Puts the state of replication into words and marks.

use std::time::Duration;

use askama::Template;

use crate::{
    html::Html,
    node::{Member, Pulse},
    words::{several, span},
};

/// A view that may be older is worth a warning.
const OLD: Duration = Duration::from_secs(3);
/// With more nodes there is one mark for each region.
const MARKS_MAX: usize = 9;

#[derive(Template)]
#[template(path = "parts/marks.html")]
struct Marks {
    label: String,
    /// The classes of each region's marks.
    regions: Vec<Vec<&'static str>>,
}

/// The class of a mark: arrived, cut off, or on its way.
pub(crate) fn mark(members: &[Member], has: impl Fn(&Member) -> bool) -> &'static str {
    if members.iter().all(&has) {
        "on"
    } else if members.iter().any(|member| member.silent.is_some() && !has(member)) {
        "cut"
    } else {
        "off"
    }
}

/// The name of the region of some nodes.
pub(crate) fn region_of(members: &[Member]) -> &str {
    members.first().map_or("", |member| &member.region)
}

impl Pulse {
    /// Orders the members: home first, then the regions by their first nodes.
    pub fn sort(&mut self) {
        self.members.sort_by_key(|member| member.node);
        let order: Vec<String> = self.members.iter().map(|m| m.region.clone()).collect();
        self.members
            .sort_by_key(|m| (m.region != self.home, order.iter().position(|r| *r == m.region)));
    }

    pub(crate) fn regions(&self) -> impl Iterator<Item = &[Member]> {
        self.members.chunk_by(|a, b| a.region == b.region)
    }

    /// `all 5 nodes` or `4 of 5 nodes`.
    pub(crate) fn reach(&self, has: impl Fn(&Member) -> bool) -> String {
        match (self.members.iter().filter(|member| has(member)).count(), self.members.len()) {
            (some, all) if some == all => format!("all {all} nodes"),
            (some, all) => format!("{some} of {all} nodes"),
        }
    }

    pub(crate) fn marks(&self, has: impl Fn(&Member) -> bool) -> Html {
        if self.members.is_empty() {
            return Html::default();
        }
        let size = if self.members.len() > MARKS_MAX { usize::MAX } else { 1 };
        let regions = self.regions().map(|r| r.chunks(size).map(|m| mark(m, &has)).collect());
        Html::of(&Marks { regions: regions.collect(), label: format!("On {}", self.reach(&has)) })
    }

    /// Names the nodes that a test picks, and a region in place of all its nodes.
    pub(crate) fn places(&self, test: impl Fn(&Member) -> bool) -> Vec<String> {
        let mut places = Vec::new();
        for region in self.regions() {
            if region.iter().all(&test) {
                places.push(region_of(region).to_owned());
            } else {
                places.extend(region.iter().filter(|m| test(m)).map(|m| format!("n{}", m.node)));
            }
        }
        places
    }

    pub(crate) fn is_old(&self) -> bool {
        self.age.is_none_or(|age| age >= OLD)
    }

    pub(crate) fn seen(&self) -> String {
        match self.age {
            Some(age) if age < OLD => {
                let tenths = age.as_millis().div_ceil(100).max(1);
                format!("Seen from n{}, at most {}.{} s old", self.node, tenths / 10, tenths % 10)
            }
            Some(age) => format!("Seen from n{}, {} old", self.node, span(age)),
            None => format!("Seen from n{}, age unknown", self.node),
        }
    }

    /// Bounds the age of a node's view. One that has all our changes is no older than we are.
    pub(crate) fn age_of(&self, member: &Member) -> String {
        match (member.silent, member.behind, self.age) {
            (Some(silent), ..) => format!("not heard for {}", span(silent)),
            (_, Some(behind), _) => format!("{} behind", span(behind)),
            (.., Some(age)) => format!("view at most {} old", span(age)),
            _ => "age unknown".to_owned(),
        }
    }

    /// The warning that stands above every page: a headline, and its meaning.
    pub(crate) fn warning(&self) -> Option<(String, &'static str)> {
        if self.is_old() {
            let voters = self.members.iter().filter(|member| member.is_voter);
            let (heard, all) =
                (voters.clone().filter(|m| m.silent.is_none()).count(), voters.count());
            let headline = if heard > 0 && heard * 2 <= all {
                format!("Nothing can be changed now: home has {heard} of {all} voters")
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
        if self.is_blind {
            return Some((
                "The state of the other nodes is unknown".to_owned(),
                "This node is too busy to tell.",
            ));
        }
        let cut = self.places(|member| member.silent.is_some());
        let late = self.places(|member| member.behind.is_some_and(|behind| behind >= OLD));
        let (places, state) = if cut.is_empty() { (late, "behind") } else { (cut, "cut off") };
        let verb = if places.len() == 1 { "is" } else { "are" };
        let meaning = "Decisions there may not follow the latest changes.";
        (!places.is_empty()).then(|| (format!("{} {verb} {state}", several(&places)), meaning))
    }

    /// A text that changes when a node gets a change, falls silent or comes back.
    pub(crate) fn stamp(&self) -> String {
        let of =
            |m: &Member| format!("{}{}", m.position, if m.silent.is_some() { "!" } else { "" });
        self.members.iter().map(of).collect::<Vec<_>>().join(" ")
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
            silent: silent.contains(&node).then_some(OLD),
            ..Member::default()
        };
        let members = (1..).zip(["eu", "eu", "eu", "us", "ap"]).map(member).collect();
        let pulse = Pulse { members, age: Some(Duration::from_secs(age)), ..Pulse::default() };
        pulse.warning().unwrap_or_default().0
    }

    #[test]
    fn the_warning_names_the_worst_trouble() {
        assert_eq!(headline(0, &[]), "");
        assert_eq!(headline(0, &[5]), "ap is cut off");
        assert_eq!(headline(0, &[2, 4]), "n2 and us are cut off");
        assert!(headline(9, &[2, 3]).ends_with("home has 1 of 3 voters"));
        assert!(headline(9, &[1, 2, 3, 4]).ends_with("has no news from home"));
    }
}
