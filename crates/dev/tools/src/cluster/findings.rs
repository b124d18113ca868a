//! Findings: references between resources that would not work on AWS.

pub(crate) use tidegate_mock_protocol::services::inventory::{Finding, Verdict};

use super::DevCluster;

impl DevCluster {
    /// Examines the upstream's current references with the current policies. Adds what could not be
    /// copied from stacks. Returns what is wrong, and what was not checked.
    pub(crate) async fn findings(&self) -> (Vec<Finding>, Vec<Finding>) {
        let (Some(gateways), Some(node)) = (self.gateways(), self.nodes().first()) else {
            return (Vec::new(), Vec::new());
        };
        let all = gateways.findings(node.account_ids().await).await;
        all.into_iter().partition(|found| found.verdict == Verdict::Wrong)
    }
}
