//! Tests of parsing plans and filling in their values.

use std::collections::BTreeSet;

use serde_json::{Value as Raw, json};

use super::raw::planned_value;
use super::{Plan, document, sensitive};
use crate::{Resources, Value};

pub(super) const QUEUE: &str = "arn:aws:sqs:eu-west-1:111122223333:jobs-<aws_sqs_queue.q.name>";
pub(super) const JSON: &str = "data.aws_iam_policy_document.d.json";
/// The string that [`value`] turns into an unknown value.
pub(super) const UNKNOWN: &str = "(known after apply)";

/// Converts JSON in which [`UNKNOWN`] marks the unknown values.
pub(super) fn value(json: &Raw) -> Value {
    fn mask(json: &Raw) -> Raw {
        match json {
            Raw::Array(items) => items.iter().map(mask).collect(),
            Raw::Object(fields) => fields.iter().map(|(name, field)| (name, mask(field))).collect(),
            _ => (json == UNKNOWN).into(),
        }
    }
    planned_value("x", &json!({"after": json, "after_unknown": mask(json)}), &|text| text.into())
}

/// Sets an attribute of an instance after the change.
pub(super) fn set(plan: &mut Plan, address: &str, name: &str, json: &Raw) {
    let after = &mut plan.instances.get_mut(address).unwrap().resource.after;
    let Some(Value::Object(attributes)) = after else { unreachable!() };
    attributes.insert(name.into(), value(json));
}

/// Returns a new instance, which also serves as its block in the configuration.
pub(super) fn new(address: &str, after: &Raw, unknown: &[&str], expressions: &Raw) -> Raw {
    let (kind, name) = address.trim_start_matches("data.").split_once('.').unwrap();
    let unknown: Raw = unknown.iter().map(|name| (*name, true)).collect();
    json!({
        "address": address, "type": kind, "name": name, "provider_config_key": "aws",
        "mode": if address.starts_with("data.") { "data" } else { "managed" },
        "change": {"actions": ["create"], "after": after, "after_unknown": unknown},
        "expressions": expressions,
    })
}

/// Returns a plan in which an attribute of `aws_x_policy.x` is unknown and has these references.
pub(super) fn plan(attribute: &str, references: &[&str]) -> Plan {
    plan_with(attribute, references, &[], &Raw::Null)
}

/// Returns [`plan`] with more instances, and a second provider unless that is null.
pub(super) fn plan_with(
    attribute: &str,
    references: &[&str],
    more: &[Raw],
    other_provider: &Raw,
) -> Plan {
    let (none, statement) = (json!({}), json!({"statement": [{"actions": ["s3:*"]}]}));
    let all = [
        new("aws_sqs_queue.q", &json!({"name_prefix": "jobs-"}), &["arn", "name", "policy"], &none),
        new("aws_iam_role.r", &json!({"name": "app", "path": "/a/"}), &["arn", "id"], &none),
        new("data.aws_iam_policy_document.d", &statement, &["json"], &none),
        new("aws_x_policy.x", &none, &[attribute], &json!({attribute: {"references": references}})),
    ];
    let all = [&all, more].concat();
    let provider = json!({"name": "aws", "expressions": {
        "region": {"constant_value": "eu-west-1"},
        "assume_role": [{"role_arn": {"constant_value": "arn:aws:iam::111122223333:role/ci"}}],
    }});
    let providers = json!({"aws": provider, "aws.other": other_provider});
    let config = json!({"provider_config": providers, "root_module": {"resources": all}});
    let json = json!({"format_version": "1.2", "resource_changes": all, "configuration": config});
    Plan::parse(&json.to_string(), None).unwrap()
}

/// Returns an attribute of `aws_x_policy.x`, with the labels of its unknown parts.
pub(super) fn attribute(resources: &Resources, name: &str) -> String {
    let instance = resources.instances.iter().find(|i| i.kind == "aws_x_policy").unwrap();
    let text = instance.after.as_ref().unwrap().get(name).text().unwrap();
    resources.placeholders.display(&text.render())
}

/// Checks that the attribute contains `expected`, or else is hidden.
pub(super) fn check(plan: &Plan, name: &str, expected: Option<&str>) {
    let text = attribute(&plan.resources(), name);
    assert!(text.contains(expected.unwrap_or("<aws_x_policy.x.")), "{name}: {text}");
}

#[test]
fn rejects_other_input() {
    let with = |field| format!(r#"{{"format_version":"1.2","planned_values":{{}},{field}}}"#);
    for (text, expected) in [
        ("PK\x03\x04".into(), "binary plan"),
        ("{\"@level\":1}\n{}".into(), "plan -json"),
        (r#"{"format_version":"1.0","values":{}}"#.into(), "state"),
        (with(r#""errored":true"#), "errored"),
        (with(r#""format_version":"2.0""#), "format version"),
        (with(r#""deferred_changes":[{}]"#), "deferred"),
        (with(r#""resource_changes":[{"change":{"actions":["x"]}}]"#), "unknown action"),
        (with(r#""x":"[\"\\u0074gzqn0123456789\"]""#), "reserved"),
    ] {
        assert!(Plan::parse(&text, None).unwrap_err().to_string().contains(expected), "{text}");
    }
    assert!(Plan::parse(&with(r#""errored":false"#), None).is_ok());
}

#[test]
fn links_a_version_only_to_a_version() {
    let none = json!({});
    let generated = ["arn", "arn_without_revision", "revision"];
    let more = [
        new("aws_launch_template.t", &none, &["id", "latest_version"], &none),
        new("aws_ecs_task_definition.d", &json!({"family": "web"}), &generated, &none),
    ];
    for (attribute, reference, expected) in [
        ("version", "aws_launch_template.t.latest_version", Some("template.t.latest_version>")),
        ("version", "aws_launch_template.t.id", None),
        ("task_definition", "aws_ecs_task_definition.d.arn", Some("task-definition/web:<")),
        ("task_definition", "aws_ecs_task_definition.d.revision", Some("definition.d.revision>")),
        ("task_definition", "aws_sqs_queue.q.name", None),
    ] {
        check(&plan_with(attribute, &[reference], &more, &Raw::Null), attribute, expected);
    }
}

#[test]
fn links_only_unambiguous_references() {
    for (attribute, references, expected) in [
        ("role", &["aws_iam_role.r.id", "aws_iam_role.r"][..], Some("app")),
        ("role_arn", &["aws_iam_role.r.arn"], Some("arn:aws:iam::111122223333:role/a/app")),
        ("role_arn", &["aws_iam_role.r.id"], None),
        ("source_arn", &["aws_sqs_queue.q.arn"], Some(QUEUE)),
        ("source_arn", &["aws_sqs_queue.q.arn", "aws_iam_role.r.arn"], None),
        ("policy_arns", &["aws_iam_role.r.arn"], None),
        ("policy", &[JSON], Some("s3:*")),
        ("policy", &[JSON, "local.more"], None),
        ("policy", &["aws_sqs_queue.q.arn"], None),
        ("policy", &["aws_x_policy.x.policy"], None),
    ] {
        check(&plan(attribute, references), attribute, expected);
    }
}

/// Returns the deferred data source `data.KIND.c`.
fn deferred(kind: &str, after: &Raw, unknown: &[&str], expressions: &Raw) -> Raw {
    new(&format!("data.{kind}.c"), after, unknown, expressions)
}

#[test]
fn takes_deferred_data_sources_from_the_provider() {
    let none = json!({});
    let argument = |expression| json!({"region": expression});
    let unknown_region = argument(json!({"references": ["aws_sqs_queue.q.id"]}));
    let service = json!({"service_name": "logs"});
    for (kind, after, expressions, name, expected) in [
        ("aws_region", &none, &none, "region", Some("eu-west-1")),
        ("aws_region", &none, &unknown_region, "region", None),
        ("aws_partition", &none, &none, "partition", Some("aws")),
        ("aws_partition", &none, &none, "dns_suffix", Some("amazonaws.com")),
        ("aws_caller_identity", &none, &none, "account_id", Some("111122223333")),
        ("aws_caller_identity", &none, &none, "arn", None),
        ("aws_service_principal", &service, &none, "name", Some("logs.amazonaws.com")),
    ] {
        let source = deferred(kind, after, &[name], expressions);
        let plan = plan_with("policy", &[], &[source], &Raw::Null);
        let after = plan.instances[&format!("data.{kind}.c")].after();
        assert_eq!(after.get(name).known_str(), expected, "{kind}.{name}");
    }
}

#[test]
fn derives_the_arn_of_a_data_source_only_from_a_lookup_by_name() {
    for (kind, expected) in [
        ("aws_cloudwatch_log_group", "arn:aws:logs:eu-west-1:111122223333:log-group:app"),
        ("aws_secretsmanager_secret", "<data.aws_secretsmanager_secret.c.arn>"),
    ] {
        let source = deferred(kind, &json!({"name": "app"}), &["arn"], &json!({}));
        let plan = plan_with("source_arn", &[], &[source], &Raw::Null);
        let resources = plan.resources();
        let source = resources.instances.iter().find(|resource| resource.kind == kind).unwrap();
        let arn = source.after.as_ref().unwrap().get("arn").text().unwrap();
        assert_eq!(resources.placeholders.display(&arn.render()), expected);
    }
}

#[test]
fn links_the_account_only_where_it_is_certain_and_whole() {
    let other = json!({"name": "aws", "expressions": {"profile": {"constant_value": "vendor"}}});
    for (attribute, provider, expected) in [
        ("source_account", "aws", Some("111122223333")),
        ("bucket", "aws", None),
        ("source_account", "aws.other", Some("<data.aws_caller_identity.c.account_id>")),
    ] {
        let mut caller = deferred("aws_caller_identity", &json!({}), &["account_id"], &json!({}));
        caller["provider_config_key"] = provider.into();
        let references = ["data.aws_caller_identity.c.account_id"];
        check(&plan_with(attribute, &references, &[caller], &other), attribute, expected);
    }
}

#[test]
fn builds_documents() {
    let condition = |value| json!({"test": "T", "variable": "k", "values": [value]});
    let other = r#"{"Statement":[{"Sid":"A","Effect":"Deny"}]}"#;
    for (arguments, expected) in [
        (
            json!({"statement": [{"condition": [condition("&{a}"), condition("b")]}]}),
            json!([{"Effect": "Allow", "Condition": {"T": {"k": ["${a}", "b"]}}}]),
        ),
        (
            json!({"statement": [{"sid": "A"}], "source_policy_documents": [other]}),
            json!([{"Sid": "A", "Effect": "Allow"}]),
        ),
        (
            json!({"statement": [{"sid": "A"}], "override_policy_documents": [other]}),
            json!([{"Sid": "A", "Effect": "Deny"}]),
        ),
        (json!({"statement": [{"sid": UNKNOWN}], "source_json": other}), Raw::Null),
        (json!({"statement": [{"condition": UNKNOWN}]}), Raw::Null),
        (json!({"statement": [{}], "source_policy_documents": [UNKNOWN]}), Raw::Null),
    ] {
        let text = document::build(&value(&arguments)).map_or_default(|json| json.to_pretty_text());
        let built: Raw = serde_json::from_str(&text.render()).unwrap_or_default();
        assert_eq!(built["Statement"], expected, "{arguments}");
    }
}

#[test]
fn collects_sensitive_conditions_as_a_policy_shows_them() {
    let conditions = json!([
        {"test": "StringLike", "variable": "aws:userid", "values": ["a&{b}"]},
        {"test": "StringLike", "variable": "aws:PrincipalTag/c", "values": []},
    ]);
    let mut found = BTreeSet::new();
    sensitive::collect(&value(&conditions), &json!(true), &mut found);
    assert_eq!(found, BTreeSet::from(["a${b}", "a&{b}", "aws:PrincipalTag/c"].map(String::from)));
}

#[test]
fn hides_policies_revealed_from_sensitive_documents() {
    for (action, is_marked, expected) in
        [("s3:*", true, true), ("s3:*", false, false), ("sqs:*", true, false)]
    {
        let mut plan = plan("policy", &[JSON]);
        let source = plan.instances.get_mut("data.aws_iam_policy_document.d").unwrap();
        source.sensitive_masks.push(json!({"statement": [{"resources": is_marked}]}));
        let statement = json!([{"actions": ["s3:*"], "resources": [UNKNOWN]}]);
        set(&mut plan, "data.aws_iam_policy_document.d", "statement", &statement);
        let policy = json!({"Statement": [{"Action": action, "Resource": "secret"}]}).to_string();
        set(&mut plan, "aws_x_policy.x", "policy", &json!(policy));
        assert_eq!(plan.resources().sensitive.contains(&policy), expected, "{action}");
    }
}
