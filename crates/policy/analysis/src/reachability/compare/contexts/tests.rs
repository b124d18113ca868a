//! Tests for comparing a policy of several possible types.

use super::*;
use crate::reachability::Outcome::{Proved, Refuted};

#[test]
fn a_proof_holds_for_each_kind() {
    use PolicyKind::{Boundary, Identity, ServiceControl, Session};
    let allow = |action| json!({"Effect": "Allow", "Action": action, "Resource": "*"});
    let deny_root = |action| {
        json!({"Effect": "Deny", "Action": action, "Resource": "*",
            "Condition": {"ArnLike": {"aws:PrincipalArn": "arn:aws:iam::*:root"}}})
    };
    let all: &[_] = &[Identity, Boundary, Session, ServiceControl];
    for (versions, kinds, expected) in [
        (["*", "sqs:*"].map(deny_root), all, [Refuted, Proved]),
        (["*", "sqs:*"].map(deny_root), &[Identity], [Proved, Proved]),
        (["sqs:*", "sqs:Get*"].map(allow), all, [Proved, Refuted]),
        (["sqs:*", "SQS:**"].map(allow), all, [Proved, Proved]),
    ] {
        let read = |&kind: &PolicyKind| {
            let compile = |statement: &Value| {
                let text = json!({"Statement": statement}).to_string();
                let document = PolicyDocument::parse(&text, kind).unwrap();
                Arc::new(CompiledPolicy::compile(PolicySource::Resource("p".into()), &document))
            };
            (kind, versions.each_ref().map(compile))
        };
        let readings: Vec<_> = kinds.iter().map(read).collect();
        let found =
            compare_as_each_kind(&readings, |[old, new]| CompareScope::all_callers(old, new, None));
        assert_eq!(CHANGES.map(|change| found.outcome(change)), expected, "{versions:?}");
    }
}
