//! Tests of comparing a rebuilt policy with the second plan's.

use serde_json::{Value as Raw, json};

use crate::plan::tests::{JSON, UNKNOWN, attribute, plan, set};

const DOCUMENT: &str = "data.aws_iam_policy_document.d";
const OWN_USER: &str = "arn:aws:iam::*:user/${aws:username}";

fn statement(effect: &str, action: &str, resource: impl Into<Raw>) -> Raw {
    json!({"Effect": effect, "Action": action, "Resource": resource.into()})
}

/// Returns the statements to review in addition to `resolved`, or null.
fn additional_version(resolved: &[&Raw]) -> Raw {
    let mut plan = plan("policy", &[JSON]);
    let blocks = json!([
        {"actions": ["iam:*"], "resources": ["arn:aws:iam::*:user/&{aws:username}"]},
        {"actions": ["s3:*"], "resources": ["arn:aws:s3:::old", UNKNOWN]},
    ]);
    set(&mut plan, DOCUMENT, "statement", &blocks);
    let first = plan.resources();

    let policy = json!({"Version": "2012-10-17", "Statement": resolved});
    set(&mut plan, "aws_x_policy.x", "policy", &policy.to_string().into());
    let Some(version) = plan.resources().with_rebuilt_policies(&first) else { return Raw::Null };
    serde_json::from_str::<Raw>(&attribute(&version, "policy")).unwrap()["Statement"].take()
}

#[test]
fn reviews_both_versions_unless_the_second_refines_the_first() {
    let iam = statement("Allow", "iam:*", OWN_USER);
    let escaped = statement("Allow", "iam:*", OWN_USER.replace('$', "$$"));
    let s3 = statement("Allow", "s3:*", ["arn:aws:s3:::new", "arn:aws:s3:::old"]);
    let deny = statement("Deny", "*", "*");
    let mut conditional = iam.clone();
    conditional["Condition"] = json!({"Bool": {"k": "true"}});
    let rebuilt = json!([iam, s3]);

    for (name, resolved, expected) in [
        ("refined and reordered", vec![&s3, &iam], &Raw::Null),
        ("distorted statement", vec![&escaped, &s3], &rebuilt),
        ("dropped statement", vec![&s3], &rebuilt),
        ("added condition", vec![&conditional, &s3], &rebuilt),
        ("added deny", vec![&iam, &s3, &deny], &rebuilt),
    ] {
        assert_eq!(additional_version(&resolved), *expected, "{name}");
    }

    let without_known_value = statement("Allow", "s3:*", "arn:aws:s3:::new");
    let version = additional_version(&[&iam, &without_known_value]);
    assert!(version[1]["Resource"].as_array().unwrap().contains(&"arn:aws:s3:::old".into()));
}

#[test]
fn lists_resources_with_rebuilt_policies() {
    assert_eq!(plan("policy", &[JSON]).rebuilt_addresses(), ["aws_x_policy.x"]);
    assert!(plan("policy", &["aws_sqs_queue.q.arn"]).rebuilt_addresses().is_empty());
}
