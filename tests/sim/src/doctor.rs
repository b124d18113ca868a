//! The check that a cluster has recovered from its faults without an operator.

use std::time::Duration;

use futures::future::try_join_all;
use tidegate_doctor::{Finding, Level, REGION_LOSS, diagnose};

use crate::{
    BoxError,
    data_loss::sample,
    network::{EPOCH, elapsed, within},
};

/// Time for the cluster to become healthy.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Checks whose warnings describe the simulated operator's choices: where it has put voters, and
/// that it does not update `peers` after it has replaced them.
const LAYOUT_CHECKS: [&str; 2] = [REGION_LOSS, "peers"];

fn is_problem(finding: &Finding) -> bool {
    match finding.level {
        Level::Ok => false,
        Level::Warn => !LAYOUT_CHECKS.contains(&finding.check),
        Level::Fail => true,
    }
}

async fn check(nodes: &[u64]) -> Result<(), BoxError> {
    let responses = try_join_all(nodes.iter().copied().map(sample)).await?;
    let freshest = responses.iter().min_by_key(|(sample, _)| sample.directory_age());
    let cluster = freshest.map(|(_, cluster)| cluster);
    let samples: Vec<_> = responses.iter().map(|(sample, _)| sample.clone()).collect();
    let now_ms = i64::try_from((EPOCH + elapsed()).as_millis())?;
    let problems: Vec<String> = diagnose(cluster, &samples, &[], &[], now_ms)
        .into_iter()
        .filter(is_problem)
        .map(|finding| format!("{} {}: {}", finding.check, finding.subject, finding.message))
        .collect();
    if problems.is_empty() { Ok(()) } else { Err(problems.join("; ").into()) }
}

/// Waits until all `nodes` respond, and `doctor` has no failure or warning.
pub(crate) async fn wait_until_clean(nodes: Vec<u64>) -> Result<(), BoxError> {
    within(TIMEOUT, "a clean doctor", async || check(&nodes).await).await
}
