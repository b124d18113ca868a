//! Tests that the workflows run the steps that are defined here.

use super::*;

#[test]
fn the_pull_request_workflow_runs_every_step_once() {
    let workflow = include_str!("../../../.github/workflows/pull-request.yml");
    let jobs = workflow.lines().filter_map(|line| line.trim_start().strip_prefix("steps: "));
    let mut in_workflow: Vec<&str> = jobs.flat_map(str::split_whitespace).collect();
    in_workflow.sort_unstable();

    let mut expected: Vec<&str> = QUICK.iter().chain(INTEGRATION).map(|step| step.name).collect();
    // The name that `.ci/run` gives to tier 1.
    expected.push("test");
    expected.sort_unstable();

    assert_eq!(in_workflow, expected);
}
