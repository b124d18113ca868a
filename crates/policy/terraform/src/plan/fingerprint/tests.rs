//! Tests of what a fingerprint covers.

use serde_json::json;

use crate::plan::Plan;
use crate::plan::tests::{JSON, plan, set};

const QUEUE_ARN: &str = "aws_sqs_queue.q.arn";

fn fingerprint(plan: &Plan) -> String {
    let mut instances = plan.resources().instances.into_iter();
    instances.find(|resource| resource.kind == "aws_x_policy").unwrap().fingerprint
}

struct Case {
    name: &'static str,
    /// The expression that the hidden policy refers to.
    reference: &'static str,
    edit: fn(&mut Plan),
    lapses: bool,
}

const CASES: &[Case] = &[
    Case { name: "no edit", reference: QUEUE_ARN, edit: |_| {}, lapses: false },
    Case {
        name: "own attribute",
        reference: QUEUE_ARN,
        edit: |plan| set(plan, "aws_x_policy.x", "role", &json!("other")),
        lapses: true,
    },
    Case {
        name: "referenced resource",
        reference: QUEUE_ARN,
        edit: |plan| set(plan, "aws_sqs_queue.q", "name_prefix", &json!("other-")),
        lapses: true,
    },
    Case {
        name: "unrelated resource",
        reference: QUEUE_ARN,
        edit: |plan| set(plan, "aws_iam_role.r", "name", &json!("other")),
        lapses: false,
    },
    Case { name: "referenced document", reference: JSON, edit: widen_document, lapses: true },
    Case {
        name: "document behind a local",
        reference: "local.p",
        edit: widen_document,
        lapses: true,
    },
    Case {
        name: "referenced variable",
        reference: "var.actions",
        edit: |plan| plan.config.variables = json!({"actions": ["*"]}),
        lapses: true,
    },
];

fn widen_document(plan: &mut Plan) {
    set(plan, "data.aws_iam_policy_document.d", "statement", &json!([{"actions": ["*"]}]));
}

#[test]
fn changes_with_the_resource_and_its_inputs() {
    for case in CASES {
        let original = fingerprint(&plan("policy", &[case.reference]));
        let mut edited = plan("policy", &[case.reference]);
        (case.edit)(&mut edited);
        assert_eq!(original.len(), 64);
        assert_eq!(fingerprint(&edited) != original, case.lapses, "{}", case.name);
    }
}
