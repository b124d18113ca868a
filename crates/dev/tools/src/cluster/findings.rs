//! Findings: references between resources that would not work on AWS.

pub(crate) use tidegate_mock_protocol::services::inventory::{Finding, Verdict};

use super::{DevCluster, suite::UNCHECKED_FILE};

impl DevCluster {
    /// Examines the upstream's current references with the current policies. Adds what could not be
    /// copied from stacks, the principals of other accounts, the requests that missed the gateway,
    /// and the findings that resets have kept. Returns what is wrong, and what was not checked.
    pub(crate) async fn findings(&self) -> (Vec<Finding>, Vec<Finding>) {
        let mut all = self.kept_findings.clone();
        all.extend(self.reference_findings().await);
        all.extend(self.principal_findings().await);
        all.extend(self.unchecked_requests());
        all.into_iter().partition(|found| found.verdict == Verdict::Wrong)
    }

    pub(super) async fn reference_findings(&self) -> Vec<Finding> {
        match self.gateways().zip(self.nodes().first()) {
            Some((gateways, node)) => gateways.findings(node.account_ids().await).await,
            None => Vec::new(),
        }
    }

    pub(super) async fn principal_findings(&self) -> Vec<Finding> {
        let Some(node) = self.nodes().first() else { return Vec::new() };
        let message = "The policy names a principal of an account that this cluster does not \
                       have. AWS rejects the policy if the principal does not exist";
        let mut all = Vec::new();
        for found in node.outside_principals().await {
            let (source, target) = (&found.resource, &found.principal);
            all.push(Finding::new(Verdict::NotChecked, "principal", source, target, message));
        }
        all
    }

    fn unchecked_requests(&self) -> Vec<Finding> {
        // The file is missing if there are none.
        let text = tidegate_files::read_text(&self.layout().dir().join(UNCHECKED_FILE));
        let message = "The request did not reach the gateway, so no policy was evaluated";
        let to_finding = |(request, destination)| {
            Finding::new(Verdict::NotChecked, "request", request, destination, message)
        };
        let text = text.unwrap_or_default();
        text.lines().filter_map(|line| line.split_once('\t')).map(to_finding).collect()
    }
}
