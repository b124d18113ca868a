//! Tests of preparing and merging the second plan.

use serde_json::{Value, json};

use crate::plan::PlanError;

use crate::plan::tests::{JSON, QUEUE, UNKNOWN, check, new, plan, plan_with, set};

/// Returns the values that each run of a test gives to `address`. They are valid JSON too.
fn overrides(test: &str, address: &str) -> Vec<Value> {
    let start = format!("target = {address}\noverride_during = plan\nvalues = ");
    let lines = test.split(&start).skip(1).map(|rest| rest.lines().next().unwrap());
    lines.map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Returns the output of a test in which both runs plan `changes`.
fn output(changes: &[&Value]) -> String {
    format!("{}\n", json!({"test_plan": {"resource_changes": changes}})).repeat(2)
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
        let queues = overrides(&round.test, "aws_sqs_queue.q");
        let lines = queues.iter().zip(policies).map(|(queue, policy)| {
            let policy = policy.replace("ARN", queue["arn"].as_str().unwrap());
            let after =
                json!({"policy": policy.replace("POLICY", queue["policy"].as_str().unwrap())});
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
    let queues = overrides(&plan.second_plan("", None).unwrap().test, "aws_sqs_queue.q");
    assert_eq!([&queues[0]["enabled"], &queues[1]["enabled"]], ["0", "1"]);
}

#[test]
fn passes_template_syntax_as_literal_text() {
    let text = "${aws:username} $${a} %{if} \\\"\n";
    let mut plan = plan("policy", &[JSON]);
    set(&mut plan, "aws_sqs_queue.q", "tags", &json!({text: text}));
    let test = plan.second_plan("", None).unwrap().test;
    assert!(!test.contains(['$', '%']), "{test}");
    assert_eq!(overrides(&test, "aws_sqs_queue.q")[0]["tags"], json!({text: text}));
}

#[test]
fn never_reads_a_deferred_data_source() {
    let by_id = json!({"id": {"references": ["aws_sqs_queue.q.id"]}});
    let subnet = new("data.aws_subnet.s", &json!({}), &["id", "vpc_id"], &by_id);
    let plan = plan_with("policy", &[JSON], &[subnet], &Value::Null);
    let round = plan.second_plan("", None).unwrap();

    let file: Value = serde_json::from_str(&round.overrides["."]).unwrap();
    assert!(file["data"]["aws_subnet"]["s"]["id"].is_string());
    assert_eq!(overrides(&round.test, "data.aws_subnet.s").len(), 2);
}

#[test]
fn imports_dependencies_until_that_fails() {
    let none = json!({});
    let region = new("data.aws_region.c", &none, &["region"], &none);
    let role = new("aws_iam_role.r", &json!({"name": "app"}), &[], &none);
    let policy = new("aws_x_policy.x", &none, &["policy"], &none);
    let mut plan = plan_with("policy", &[JSON], std::slice::from_ref(&region), &Value::Null);

    let first = plan.second_plan("", None).unwrap();
    assert_eq!(first.imports, "");
    plan.merge(&first, &output(&[&region, &role, &policy])).unwrap();

    let second = plan.second_plan("", Some(&first)).unwrap();
    assert_eq!(Vec::from_iter(&second.imported), ["aws_iam_role.r"]);
    plan.merge(&second, "").unwrap();

    let third = plan.second_plan("", Some(&second)).unwrap();
    assert_eq!(third.imports, "");
    assert!(matches!(plan.merge(&third, ""), Err(PlanError::SecondPlan(_))));
}
