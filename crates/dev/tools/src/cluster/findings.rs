//! Findings: references between resources that would not work on AWS.

pub(crate) use tidegate_mock_protocol::services::inventory::Finding;

use super::DevCluster;

impl DevCluster {
    /// Examines the upstream's current references with the current policies. Adds what could not be
    /// copied from stacks.
    pub(crate) async fn findings(&self) -> Vec<Finding> {
        let (Some(gateways), Some(node)) = (self.gateways(), self.nodes().first()) else {
            return Vec::new();
        };
        let mut findings = gateways.reference_findings(node.account_ids().await).await;
        findings.extend(gateways.stack_findings());
        findings.sort_unstable();
        findings.dedup();
        findings
    }
}
