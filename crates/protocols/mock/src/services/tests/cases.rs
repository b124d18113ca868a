//! Runs the handwritten cases in `testdata/services.txt`, which describes its own format.

use super::{expand, permissions, plan, policy_operations};

#[test]
fn requests_have_the_expected_outcome() {
    let mut failures = Vec::new();
    for case in include_str!("../../../testdata/services.txt").split("\n\n") {
        let mut lines = case.lines().filter(|line| !line.starts_with('#'));
        let Some(request) = lines.next() else { continue };
        let expected: Vec<String> = lines.map(|line| expand(line.trim_start())).collect();
        let is_expected = |kind: &str| expected.iter().any(|line| line.starts_with(kind));
        let actual = match plan(request) {
            Ok(plan) => {
                let mut actual = permissions(&plan);
                actual.extend(policy_operations(&plan).iter().map(|line| format!("policy {line}")));
                if is_expected("forward ") {
                    let body = str::from_utf8(plan.request.body()).unwrap();
                    actual.push(format!("forward {} {body}", plan.request.uri()));
                }
                actual
            }
            Err(error) => {
                let kind = format!("{:?}: ", error.kind);
                let fragment = expected.first().and_then(|line| line.strip_prefix(&kind));
                let fragment = fragment.filter(|fragment| error.message.contains(fragment));
                vec![format!("{kind}{}", fragment.unwrap_or(&error.message))]
            }
        };
        if actual != expected {
            failures.push(format!("{request}\n  {}", actual.join("\n  ")));
        }
    }
    assert!(failures.is_empty(), "unexpected outcomes:\n{}", failures.join("\n\n"));
}
