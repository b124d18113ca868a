//! Summarizes a loss of quorum, which makes many checks fail at once.

use std::collections::BTreeSet;

use tidegate_base::text::escape;
use tidegate_proto::cluster::v1::{DescribeClusterResponse, Group};

use super::{Sample, Unreachable, serving_voters, voters::Responses};

/// The cause of a loss of quorum or of a split, and what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// Which nodes are missing, and the consequence.
    pub cause: String,
    /// The recommended next step.
    pub advice: &'static str,
    /// The command that previews a recovery, if a voter or standby can run one.
    pub command: Option<String>,
}

/// Returns the outage if a Raft group has no quorum without the `unreachable` nodes and lost logs.
///
/// `trusted` has the samples of the nodes that the profile trusts. The command names only one of
/// those, so that a read replica cannot direct the operator to itself.
pub fn explain_outage(
    cluster: &DescribeClusterResponse,
    trusted: &[&Sample],
    unreachable: &[Unreachable],
) -> Option<Outage> {
    let responses = Responses { samples: trusted, unreachable };
    let has_no_quorum =
        |group: &&Group| responses.lacks_quorum(group, responses.required_voters(group));
    let groups: Vec<&Group> = cluster.groups.iter().filter(has_no_quorum).collect();
    let region = &groups.first()?.region;
    let (mut down, mut surviving) = (BTreeSet::new(), BTreeSet::new());
    for group in &groups {
        for &id in responses.required_voters(group).iter().chain(serving_voters(group)) {
            if responses.is_unavailable(group, id) {
                down.insert(id);
            } else {
                surviving.insert(id);
            }
        }
    }

    let names = down.iter().map(|id| format!("n{id}")).collect::<Vec<_>>().join(", ");
    let is_one_region = groups.iter().all(|group| group.region == *region)
        && cluster.nodes.iter().all(|node| node.region == *region || !down.contains(&node.id));
    let missing = if surviving.is_empty() && is_one_region {
        format!("No voter in {} is available ({names})", escape(region))
    } else {
        format!("Too many voters are unavailable ({names})")
    };
    let cause = format!(
        "{missing}. {} of {} Raft groups have no quorum, so their writes and strong reads fail.\n\
         Other requests fail after `limits.staleness_hard_ms`, which is six hours by default.",
        groups.len(),
        cluster.groups.len()
    );

    let other_voters = cluster.groups.iter().flat_map(serving_voters);
    let command = surviving.iter().chain(&cluster.standbys).chain(other_voters).find_map(|id| {
        let sample = trusted.iter().find(|sample| sample.name == format!("n{id}"))?;
        let key =
            if sample.info.node.recovery_key.is_empty() { "" } else { " --recovery-key FILE" };
        Some(format!("tidegate --at n{id} cluster recover {id}{key}"))
    });
    let advice = if command.is_some() {
        "Bring them back if you can. If they are lost, preview a recovery \
         (docs/guides/recovery.md):"
    } else {
        "Bring them back if you can. If they are lost, see docs/guides/recovery.md#recovering."
    };
    Some(Outage { cause, advice, command })
}
