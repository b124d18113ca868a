//! Checks that each spare could replace a voter.

use tidegate_base::{text::escape, units};
use tidegate_proto::cluster::v1::{DescribeClusterResponse, Spare};

use super::{
    Findings, Level, Sample, Unreachable, duration, replication::STALENESS_WARN, serving_voters,
};

const CHECK: &str = "spare";

/// Reports each spare, with the reason if the cluster could not use it now.
pub(super) fn check(
    cluster: &DescribeClusterResponse,
    samples: &[Sample],
    unreachable: &[Unreachable],
    findings: &mut Findings,
) {
    for spare in &cluster.spares {
        let name = format!("n{}", spare.node);
        let is_unreachable = unreachable.iter().any(|node| node.name == name);
        if spare.replaces != 0 {
            let message = format!("replacing the voter n{}", spare.replaces);
            let advice = "check again in a minute; the `voters` checks show what it waits for";
            findings.add(Level::Warn, CHECK, &name, message, advice);
        } else if let Some(obstacle) = find_obstacle(cluster, spare, samples, is_unreachable) {
            let message = format!("cannot replace a voter, because {obstacle}");
            let advice = "fix the cause, or run `tidegate cluster set-spare N --undo`; see \
                          docs/guides/operations.md#keep-a-spare";
            findings.add(Level::Warn, CHECK, &name, message, advice);
        } else {
            let delay = units::duration(duration(spare.replace_after.as_ref()).unwrap_or_default());
            let message = format!("replaces a voter in its region that is dead for {delay}");
            findings.add(Level::Ok, CHECK, &name, message, "");
        }
    }
}

fn find_obstacle(
    cluster: &DescribeClusterResponse,
    spare: &Spare,
    samples: &[Sample],
    is_unreachable: bool,
) -> Option<String> {
    if !spare.obstacle.is_empty() {
        return Some(escape(&spare.obstacle).to_string());
    }
    if is_unreachable {
        return Some("it does not respond".to_owned());
    }
    let sample_of = |id: u64| samples.iter().find(|s| s.info.node.node == format!("n{id}"));
    let sample = sample_of(spare.node)?;
    let node = &sample.info.node;
    let directory = sample.status.groups.iter().find(|group| group.group == 0);
    let staleness = directory.and_then(|group| duration(group.staleness_bound.as_ref()));
    let voters = cluster.groups.iter().flat_map(serving_voters);
    let mut voters = voters.filter_map(|id| sample_of(*id));
    let obstacle = if staleness.is_none_or(|age| age > STALENESS_WARN) || !node.stuck.is_empty() {
        "it is not up to date"
    } else if node.disk_available.is_some_and(|bytes| bytes < node.disk_reserve) {
        "its disk is full"
    } else if voters.any(|voter| voter.info.node.version != node.version) {
        "an upgrade is in progress: a voter runs another version"
    } else {
        return None;
    };
    Some(obstacle.to_owned())
}

#[cfg(test)]
mod tests {
    use tidegate_proto::{cluster::v1::Group, propagation::v1::GroupStatus};

    use super::*;
    use crate::diagnose;

    type Change = fn(&mut Spare, &mut Sample);

    fn sample(name: &str) -> Sample {
        let mut sample = Sample { name: name.to_owned(), ..Sample::default() };
        name.clone_into(&mut sample.info.node.node);
        sample.info.node.sealing_keys = vec!["a".to_owned()];
        let staleness_bound = Some(prost_types::Duration::default());
        sample.status.groups = vec![GroupStatus { staleness_bound, ..GroupStatus::default() }];
        sample
    }

    #[test]
    fn reports_why_a_spare_cannot_be_used_but_not_its_sealing_key() {
        let cases: [(Change, Level, &str); 5] = [
            (|_, _| {}, Level::Ok, "replaces a voter in its region"),
            (|spare, _| spare.obstacle = "n2 is drained".to_owned(), Level::Warn, "n2 is drained"),
            (|spare, _| spare.replaces = 3, Level::Warn, "replacing the voter n3"),
            (|_, sample| sample.status.groups.clear(), Level::Warn, "not up to date"),
            (|_, sample| sample.info.node.version = "2".to_owned(), Level::Warn, "an upgrade"),
        ];
        for (change, level, expected) in cases {
            let mut spare = Spare { node: 4, ..Spare::default() };
            let mut samples = [sample("n1"), sample("n4")];
            change(&mut spare, &mut samples[1]);
            let cluster = DescribeClusterResponse {
                groups: vec![Group { voters: vec![1], ..Group::default() }],
                spares: vec![spare],
                ..DescribeClusterResponse::default()
            };
            let mut findings = diagnose(Some(&cluster), &samples, &[], &[], 0);
            findings.retain(|finding| [CHECK, "secrets"].contains(&finding.check));
            let [finding] = &findings[..] else { panic!("{findings:?}") };
            assert!(finding.level == level && finding.message.contains(expected), "{finding:?}");
        }
    }
}
