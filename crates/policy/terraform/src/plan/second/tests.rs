//! Tests of preparing and merging the second plan.

use serde_json::{Value, json};

use crate::plan::PlanError;
use crate::plan::raw::RawExt;
use crate::plan::tests::{JSON, QUEUE, UNKNOWN, check, new, plan, set};

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

#[test]
fn takes_only_values_on_which_both_runs_agree() {
    for (policies, expected) in [
        (["[ARN]", "[ARN]"], Some(QUEUE)),
        (["[875xg9uv]", "[k2qarab8]"], None),
        (["[POLICY]", "[POLICY]"], None),
    ] {
        let mut plan = plan("policy", &[JSON]);
        let round = plan.second_plan("", None).unwrap();
        let test = parsed(&round.test);
        let lines = test["run"].fields().zip(policies).map(|((_, run), policy)| {
            let queue = &run["override_resource"][1]["values"];
            let policy = policy.replace("ARN", queue["arn"].text());
            let after = json!({"policy": policy.replace("POLICY", queue["policy"].text())});
            let change = new("aws_x_policy.x", &after, &[], &Value::Null);
            json!({"test_plan": {"resource_changes": [change]}}).to_string()
        });
        plan.merge(&round, &lines.collect::<Vec<_>>().join("\n")).unwrap();
        check(&plan, "policy", expected);
        assert!(plan.second_plan("", Some(&round)).is_none());
        let empty = "{\"test_plan\":{}}\n".repeat(2);
        assert!(matches!(plan.merge(&round, &empty), Err(PlanError::Mismatch(_))));
    }
}

#[test]
fn varies_referenced_attributes_between_runs() {
    let mut plan = plan("policy", &[JSON]);
    set(&mut plan, "aws_sqs_queue.q", "enabled", &json!(UNKNOWN));
    plan.referenced.insert("aws_sqs_queue.q".into(), vec![json!(["enabled"])]);
    let test = parsed(&plan.second_plan("", None).unwrap().test);
    for (run, expected) in [("first", "0"), ("second", "1")] {
        assert_eq!(test["run"][run]["override_resource"][1]["values"]["enabled"], expected);
    }
}
