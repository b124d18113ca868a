//! Checks that the cluster's data and its audit log would survive a failure or a flood.

use tidegate_base::units;
use tidegate_proto::cluster::v1::DescribeClusterResponse;

use super::{
    Findings, Level, Sample, level,
    serve::is_single_machine,
    voters::{group_names, serving_voters, voter_ids},
};

/// Warn when an audit log has reached this percentage of its limit. A window stays below it.
const AUDIT_LOG_WARN_PERCENT: u64 = 85;

pub(super) fn check(
    cluster: &DescribeClusterResponse,
    samples: &[Sample],
    findings: &mut Findings,
) {
    let single = cluster.groups.iter().filter(|group| serving_voters(group).len() == 1);
    let single = group_names(single.map(|group| group.id));
    if !single.is_empty() && !cluster.development && !is_single_machine(cluster, samples) {
        let message = format!(
            "a single voter in {single}: losing it stops all writes, and can lose acknowledged ones"
        );
        let advice = "run three nodes, then `tidegate cluster change-voters`";
        findings.add(Level::Warn, "voters", "cluster", message, advice);
    }
    if cluster.sinks_paused {
        let message = "delivery to all audit sinks has been paused since the restore".to_owned();
        let advice = "unless this is a drill, run `tidegate sink resume`";
        findings.add(Level::Warn, "sinks", "cluster", message, advice);
    }
    for sample in samples {
        check_audit_log(cluster, sample, findings);
    }
}

fn check_audit_log(cluster: &DescribeClusterResponse, sample: &Sample, findings: &mut Findings) {
    let Some(usage) = &sample.info.node.audit_log else { return };
    let (bytes, limit) = (usage.bytes, usage.limit_bytes);
    let advice = if usage.window {
        "a window evicts only what a voter with the full log has stored: check the voters' logs"
    } else {
        "raise audit.bytes_max and send the node SIGHUP; a full node applies audit.on_failure"
    };
    findings.add(
        level(bytes >= limit, bytes >= limit / 100 * AUDIT_LOG_WARN_PERCENT),
        "audit log",
        &sample.name,
        format!("{} of {} used", units::size(bytes), units::size(limit)),
        advice,
    );
    for share in &usage.low_shares {
        let (used, limit) = (units::size(share.bytes), units::size(share.limit_bytes));
        let effect = if share.bytes >= share.limit_bytes { "are" } else { "will soon be" };
        let message = format!(
            "account {} uses {used} of its {limit} share, so its changes {effect} rejected",
            share.account_id
        );
        let advice = "find the caller with `tidegate audit search --account`; to make room, raise \
             audit.bytes_max and send the node SIGHUP";
        findings.add(Level::Warn, "audit log", &sample.name, message, advice);
    }
    if usage.window && voter_ids(cluster).any(|voter| format!("n{voter}") == sample.info.node.node)
    {
        let message = "this voter keeps only a window of the audit log".to_owned();
        let advice = "set audit.keep = \"full\" and restart the node; it then fetches the rest";
        findings.add(Level::Warn, "audit log", &sample.name, message, advice);
    }
}

#[cfg(test)]
mod tests {
    use tidegate_proto::cluster::v1::{AuditLogUsage, Group};

    use super::*;

    /// Returns the findings that are not healthy, for a node n1 whose limit is 1,000 bytes.
    fn problems(voters: &[u64], bytes: u64, window: bool) -> Vec<(Level, &'static str)> {
        let groups = vec![Group { voters: voters.to_vec(), ..Group::default() }];
        let mut sample = Sample::default();
        sample.info.node.node = "n1".to_owned();
        sample.info.node.audit_log =
            Some(AuditLogUsage { bytes, limit_bytes: 1_000, window, low_shares: Vec::new() });
        let mut findings = Findings::default();
        check(&DescribeClusterResponse { groups, ..Default::default() }, &[sample], &mut findings);
        findings.0.iter().filter(|f| f.level != Level::Ok).map(|f| (f.level, f.check)).collect()
    }

    #[test]
    fn reports_single_voters_and_endangered_audit_logs() {
        assert_eq!(problems(&[1, 2, 3], 849, false), []);
        assert_eq!(problems(&[2, 3, 4], 750, true), []);
        assert_eq!(problems(&[1], 0, false), [(Level::Warn, "voters")]);
        assert_eq!(problems(&[1, 2, 3], 850, false), [(Level::Warn, "audit log")]);
        assert_eq!(problems(&[1, 2, 3], 1_000, false), [(Level::Fail, "audit log")]);
        assert_eq!(problems(&[1, 2, 3], 0, true), [(Level::Warn, "audit log")]);
    }
}
