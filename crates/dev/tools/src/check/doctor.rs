//! Runs `tidegate doctor` on a local cluster, which must recover from all faults by itself.

use std::{path::Path, process::Stdio, time::Duration};

use serde::Deserialize;
use tidegate_cli::BoxError;
use tokio::{process::Command, time::Instant};

const RETRY_DELAY: Duration = Duration::from_millis(500);
/// Checks whose warnings describe the setup and not the cluster's recovery: the delays between the
/// regions, the random choice of voters and this machine's free space.
const SETUP_CHECKS: [&str; 3] = ["links", "region loss", "disk"];

#[derive(Deserialize)]
struct Report {
    findings: Vec<Finding>,
}

#[derive(Deserialize)]
struct Finding {
    level: String,
    check: String,
    subject: String,
    message: String,
}

/// Describes the failures and warnings in `doctor`'s JSON output.
fn parse_problems(output: &[u8]) -> Result<Vec<String>, serde_json::Error> {
    let mut problems = Vec::new();
    for Finding { level, check, subject, message } in
        serde_json::from_slice::<Report>(output)?.findings
    {
        let is_expected = level == "warn" && SETUP_CHECKS.contains(&check.as_str());
        if level != "ok" && !is_expected {
            problems.push(format!("{level} {check} {subject}: {message}"));
        }
    }
    Ok(problems)
}

async fn run(profile: &Path) -> Result<Vec<String>, BoxError> {
    let output = Command::new(std::env::current_exe()?)
        .args(["doctor", "--output", "json", "--profile"])
        .arg(profile)
        .env_remove("TIDEGATE_AT")
        .stdin(Stdio::null())
        .output()
        .await?;
    parse_problems(&output.stdout).map_err(|error| {
        format!("{error}: {}", String::from_utf8_lossy(&output.stderr).trim()).into()
    })
}

/// Repeats `doctor` until it finds no problem, or for `limit`. Returns the remaining problems.
pub(crate) async fn wait_until_clean(profile: &Path, limit: Duration) -> Vec<String> {
    let start = Instant::now();
    loop {
        let problems = match run(profile).await {
            Ok(problems) => problems,
            Err(error) => vec![format!("failed to run: {error}")],
        };
        if problems.is_empty() || start.elapsed() >= limit {
            return problems;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn ignores_only_passed_checks_and_warnings_about_the_setup() {
        let cases = [("ok", "peer"), ("warn", "links"), ("warn", "leader"), ("fail", "disk")];
        let findings = cases.map(|(level, check)| {
            json!({ "level": level, "check": check, "subject": "n1", "message": "x" })
        });
        let output = json!({ "findings": findings }).to_string();
        let problems = parse_problems(output.as_bytes()).unwrap();
        assert_eq!(problems, ["warn leader n1: x", "fail disk n1: x"]);
        assert!(parse_problems(b"").is_err());
    }
}
