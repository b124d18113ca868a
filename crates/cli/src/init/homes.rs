//! Assigns the voters of a new cluster to the directory and to the account groups.

use std::collections::BTreeSet;

use super::topology::Node;

/// The numbers of voters that a Raft group can have.
const VOTER_COUNTS: [usize; 4] = [1, 3, 5, 7];

/// The initial voters of a cluster's Raft groups, as in the `[bootstrap]` section.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct VoterLayout {
    /// The voters of the directory.
    pub(crate) directory: Vec<u64>,
    /// The voters of each home region's account groups, starting with one in that region. Empty if
    /// the account groups have the directory's voters.
    pub(crate) homes: Vec<Vec<u64>>,
}

fn ids_in(voters: &[&Node], region: &str) -> Vec<u64> {
    voters.iter().filter(|voter| voter.region == region).map(|voter| voter.id).collect()
}

/// Returns the first voter of each region, which together vote in the directory.
fn one_per_region(voters: &[&Node]) -> Result<Vec<u64>, String> {
    let mut regions = BTreeSet::new();
    let first = voters.iter().filter(|voter| regions.insert(&voter.region));
    let directory: Vec<u64> = first.map(|voter| voter.id).collect();
    if !VOTER_COUNTS.contains(&directory.len()) {
        return Err(format!(
            "the directory takes one voter from each region, and needs 3, 5 or 7 regions, not {}: \
             add a voter in another region",
            directory.len()
        ));
    }
    Ok(directory)
}

impl VoterLayout {
    /// Lays out `voters`. A region in `homes` that has three or more keeps its account groups to
    /// them. All other Raft groups have the directory's voters.
    pub(crate) fn new(voters: &[&Node], homes: &[String]) -> Result<Self, String> {
        let has_own_voters = |home: &String| ids_in(voters, home).len() >= 3;
        let is_one_region =
            voters.windows(2).all(|pair| matches!(pair, [a, b] if a.region == b.region));
        let directory = if !is_one_region && homes.iter().any(has_own_voters) {
            one_per_region(voters)?
        } else if VOTER_COUNTS.contains(&voters.len()) {
            voters.iter().map(|voter| voter.id).collect()
        } else {
            let advice = if is_one_region { "" } else { "; for several home regions, use --home" };
            return Err(format!(
                "a cluster needs 1, 3, 5 or 7 voters, not {}{advice}",
                voters.len()
            ));
        };
        let mut layout = Self { directory, homes: Vec::new() };
        let mut seen = BTreeSet::new();
        for home in homes {
            if !seen.insert(home) {
                return Err(format!("the home region {home} is listed twice"));
            }
            let group = layout.voters_of_home(home, ids_in(voters, home))?;
            if !is_one_region {
                layout.homes.push(group);
            }
        }
        let votes =
            |id: &u64| layout.homes.iter().flatten().chain(&layout.directory).any(|v| v == id);
        if let Some(Node { id, region, .. }) = voters.iter().find(|voter| !votes(&voter.id)) {
            return Err(format!(
                "n{id} would vote in no Raft group: give {region} only one voter, or make it a \
                 home region with 3, 5 or 7"
            ));
        }
        Ok(layout)
    }

    fn voters_of_home(&self, home: &str, own: Vec<u64>) -> Result<Vec<u64>, String> {
        match own.as_slice() {
            [] => Err(format!("the home region {home} has no voter")),
            [first] | [first, _] => {
                let others = self.directory.iter().filter(|id| *id != first);
                Ok([first].into_iter().chain(others).copied().collect())
            }
            _ if VOTER_COUNTS.contains(&own.len()) => Ok(own),
            _ => Err(format!("the home region {home} needs 3, 5 or 7 voters, not {}", own.len())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::init::topology::{Ports, Role};

    /// Lays out voters in the regions that the letters name.
    fn check(regions: &str, homes: &str) -> String {
        let ports = Ports { grpc: 0, peer: 0, metrics: 0, aws: 0, console: 0 };
        let node = |(id, region): (u64, char)| Node {
            id,
            role: Role::Voter,
            machine_key: None,
            region: region.to_string(),
            host: String::new(),
            ports,
        };
        let voters: Vec<Node> = (1..).zip(regions.chars()).map(node).collect();
        let homes: Vec<String> = homes.chars().map(String::from).collect();
        match VoterLayout::new(&Vec::from_iter(&voters), &homes) {
            Ok(layout) => format!("{:?} {:?}", layout.directory, layout.homes),
            Err(error) => error,
        }
    }

    #[test]
    fn assigns_voters_to_groups() {
        for (regions, homes, expected) in [
            ("aaa", "", "[1, 2, 3] []"),
            ("aaa", "a", "[1, 2, 3] []"),
            ("abc", "", "[1, 2, 3] []"),
            ("aabbc", "", "[1, 2, 3, 4, 5] []"),
            ("abc", "ac", "[1, 2, 3] [[1, 2, 3], [3, 1, 2]]"),
            ("aaabbbc", "ab", "[1, 4, 7] [[1, 2, 3], [4, 5, 6]]"),
            ("aaabc", "ac", "[1, 4, 5] [[1, 2, 3], [5, 1, 4]]"),
        ] {
            assert_eq!(check(regions, homes), expected, "{regions} {homes}");
        }
    }

    #[test]
    fn rejects_layouts_that_cannot_work() {
        for (regions, homes, expected) in [
            ("", "", "voters, not 0"),
            ("ab", "", "voters, not 2; for several home regions"),
            ("aaabbb", "ab", "3, 5 or 7 regions, not 2"),
            ("aaabbbc", "a", "n5 would vote in no Raft group"),
            ("aaaabc", "a", "a needs 3, 5 or 7 voters, not 4"),
            ("abc", "d", "d has no voter"),
            ("abc", "aa", "listed twice"),
        ] {
            let error = check(regions, homes);
            assert!(error.contains(expected), "{regions} {homes}: {error}");
        }
    }
}
