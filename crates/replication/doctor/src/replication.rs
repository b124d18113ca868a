//! Checks leaders, replication lag, state digests, staleness and peer connectivity.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tidegate_base::units;
use tidegate_proto::propagation::v1::{GetReplicationStatusResponse, GroupStatus};

use super::{Findings, Level, Sample, duration, level};

/// Number of log positions that a node may lag without a warning.
const LAG_WARN: u64 = 100;
/// Warn about staleness above this.
pub(super) const STALENESS_WARN: Duration = Duration::from_secs(5);

/// Checks each Raft group's leader, digests and replication lag.
pub(super) fn check_groups(
    samples: &[Sample],
    resamples: &[(String, GetReplicationStatusResponse)],
    findings: &mut Findings,
) {
    let mut by_group: BTreeMap<u32, Vec<(&str, &GroupStatus)>> = BTreeMap::new();
    for sample in samples {
        for group in &sample.status.groups {
            by_group.entry(group.group).or_default().push((&sample.name, group));
        }
    }
    for (id, statuses) in by_group {
        let subject = format!("g{id}");
        let leaders: BTreeSet<&str> =
            statuses.iter().map(|(_, g)| g.leader.as_str()).filter(|l| !l.is_empty()).collect();
        let names = leaders.iter().copied().collect::<Vec<_>>().join(", ");
        match leaders.len() {
            1 => findings.add(Level::Ok, "leader", &subject, format!("leader is {names}"), ""),
            0 => findings.add(
                Level::Fail,
                "leader",
                &subject,
                "no leader: writes and strong reads are unavailable".to_owned(),
                "make sure that a majority of its voters are running and can reach each other",
            ),
            _ => findings.add(
                Level::Warn,
                "leader",
                &subject,
                format!("election in progress: {names}"),
                "check again in a few seconds",
            ),
        }
        check_digests(&subject, &statuses, findings);
        let max = statuses.iter().map(|(_, g)| g.published).max().unwrap_or(0);
        for (name, group) in statuses {
            let behind = max - group.published;
            let resampled = resamples
                .iter()
                .find(|(n, _)| n == name)
                .and_then(|(_, s)| s.groups.iter().find(|g| g.group == id));
            let is_stuck = resampled.is_some_and(|g| g.published == group.published);
            let level = level(behind > 0 && is_stuck, behind > LAG_WARN);
            let trend = match resampled {
                None => "",
                Some(_) if is_stuck => " and not advancing",
                Some(_) => " and catching up",
            };
            let message = if behind == 0 {
                "no checked node is further ahead".to_owned()
            } else {
                format!("{behind} positions behind the most advanced node{trend}")
            };
            findings.add(
                level,
                "position",
                &format!("{subject} on {name}"),
                message,
                "check \
                 whether the node is partitioned, frozen or out of disk space; see its log and \
                 the other checks",
            );
        }
    }
}

fn check_digests(subject: &str, statuses: &[(&str, &GroupStatus)], findings: &mut Findings) {
    let mut by_position: BTreeMap<u64, BTreeMap<&[u8], Vec<&str>>> = BTreeMap::new();
    for (name, group) in statuses {
        by_position
            .entry(group.published)
            .or_default()
            .entry(&group.digest)
            .or_default()
            .push(name);
    }
    if let Some((position, by_digest)) = by_position.iter().find(|(_, all)| all.len() > 1) {
        let sides: Vec<String> = by_digest.values().map(|names| names.join(" ")).collect();
        let message = format!("states differ at position {position}: {}", sides.join(" vs. "));
        findings.add(
            Level::Fail,
            "digest",
            subject,
            message,
            "this is a bug or a copied \
                 data directory: trust the Raft group's voters, keep the logs of both sides and \
                 report it",
        );
    } else {
        // A node that is alone at its position was not compared with any other.
        let sizes = by_position.values().flat_map(BTreeMap::values).map(Vec::len);
        let compared: usize = sizes.filter(|nodes| *nodes > 1).sum();
        if compared > 0 {
            let message = format!("states match on {compared} nodes at equal positions");
            findings.add(Level::Ok, "digest", subject, message, "");
        }
    }
}

/// Checks a node's staleness and whether it can reach its peers.
pub(super) fn check_connectivity(sample: &Sample, findings: &mut Findings) {
    let name = &sample.name;
    let soft =
        duration(sample.info.node.staleness_soft.as_ref()).unwrap_or(Duration::from_secs(30));
    let bounds = sample.status.groups.iter().map(|g| duration(g.staleness_bound.as_ref()));
    let (mut worst, mut unknown) = (Duration::ZERO, false);
    for bound in bounds {
        match bound {
            Some(bound) => worst = worst.max(bound),
            None => unknown = true,
        }
    }
    let message = if unknown {
        "has not synced with every Raft group's home region since startup".to_owned()
    } else {
        format!("view is at most {} old", units::duration_rounded_up(worst))
    };
    let level = level(worst > soft, unknown || worst > STALENESS_WARN);
    findings.add(
        level,
        "staleness",
        name,
        message,
        "check that it can reach the home region and that the Raft groups there have leaders",
    );
    let linked = sample.status.nodes.iter().filter(|n| n.node != sample.status.node && !n.indirect);
    for other in linked.filter(|other| !other.unknown) {
        let subject = format!("{name} to {}", other.node);
        let level = if other.alive { Level::Ok } else { Level::Fail };
        let message = match duration(other.round_trip.as_ref()) {
            _ if !other.alive => "unreachable".to_owned(),
            Some(round_trip) => format!("round trip {}", units::duration(round_trip)),
            None => "reachable".to_owned(),
        };
        findings.add(
            level,
            "peer",
            &subject,
            message,
            "check that the peer is running and that the peer ports are open in both directions",
        );
    }
}
