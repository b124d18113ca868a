//! Tests of what the code adds to a plan.

use serde_json::{Value as Raw, json};

use super::{ModuleFiles, absent};
use crate::plan::Plan;
use crate::plan::tests::{JSON, check, new, plan, plan_with};

const ROLE: &str = "aws_iam_role.new";
/// The resources that [`plan`] has besides `aws_x_policy.x`.
const COMMON: &str = r#"
resource "aws_sqs_queue" "q" {}
resource "aws_iam_role" "r" {}
data "aws_iam_policy_document" "d" {}
locals {
  arn   = aws_sqs_queue.q.arn
  known = aws_iam_role.r.name
}
module "m" {
  unknown = local.arn
  known   = local.known
}
"#;
const MODULE: &str = r#"
output "unknown" { value = var.unknown }
output "known" { value = [var.known, var.unset] }
"#;

fn files(attribute: &str, expression: &str, more: &str) -> ModuleFiles {
    let resource = format!("resource \"aws_x_policy\" \"x\" {{\n{attribute} = {expression}\n}}\n");
    let root = vec![COMMON.to_owned(), resource, more.to_owned()];
    ModuleFiles::from([(String::new(), root), ("m".to_owned(), vec![MODULE.to_owned()])])
}

fn plan_with_role() -> Plan {
    let role = new(ROLE, &json!({}), &["arn", "inline_policy"], &json!({}));
    plan_with("role", &["aws_iam_role.new.arn"], &[role], &Raw::Null)
}

fn role_code(for_each: &str, policy: &str) -> ModuleFiles {
    let block = format!("for_each = {for_each}\ncontent {{\npolicy = {policy}\n}}");
    let role = format!(
        "resource \"aws_iam_role\" \"new\" {{\ndynamic \"inline_policy\" {{\n{block}\n}}\n}}\n"
    );
    files("role", "aws_iam_role.new.arn", &role)
}

#[test]
fn a_dynamic_block_is_hidden_if_its_collection_can_be_unknown() {
    for (for_each, expected) in [
        (r#"aws_sqs_queue.q.arn != "" ? [1] : []"#, true),
        ("toset([local.arn])", true),
        ("[for queue in [aws_sqs_queue.q] : 1 if queue.policy != null]", true),
        (r#"split(",", "%{if local.arn != null}a%{endif}")"#, true),
        ("{ a = [1] }[local.arn]", true),
        ("module.m.unknown", true),
        ("module.m", true),
        (r#"timestamp() != "" ? [1] : []"#, true),
        ("[]", false),
        ("var.enabled ? [1] : []", false),
        ("[for name in [local.known] : name if name == path.module]", false),
        ("module.m.known", false),
        ("aws_sqs_queue.absent[*].arn", false),
        ("length(aws_sqs_queue.q) > 1 ? [1] : []", false),
    ] {
        let mut plan = plan_with_role();
        assert!(plan.read_code(&role_code(for_each, "local.arn")), "{for_each}");
        assert_eq!(plan.instances[ROLE].is_hidden("inline_policy"), expected, "{for_each}");
    }
}

#[test]
fn without_code_any_unknown_input_can_hide_a_block() {
    for (block, path, expected) in [
        ("aws_sqs_queue.q", json!(["arn"]), true),
        ("aws_sqs_queue.q", json!([]), true),
        ("aws_iam_role.r", json!(["name"]), false),
        // These would be cycles.
        (ROLE, json!(["arn"]), false),
        ("aws_x_policy.x", json!(["role"]), false),
    ] {
        let mut plan = plan_with_role();
        plan.referenced.insert(block.into(), vec![path]);
        absent::assume_dynamic_blocks(&mut plan);
        assert_eq!(plan.instances[ROLE].is_hidden("inline_policy"), expected, "{block}");
    }
}

#[test]
fn other_code_is_not_used() {
    let role = "resource \"aws_iam_role\" \"new\" {}\n";
    let mut plan = plan_with_role();
    assert!(!plan.read_code(&files("role", "1", "")), "a resource is missing");
    assert!(!plan.read_code(&files("user", "1", role)), "an argument differs");
    assert!(!plan.read_code(&files("role", "(", role)), "the syntax is invalid");
    assert!(plan.read_code(&files("role", "1", role)));
    plan.referenced.insert(ROLE.into(), vec![json!(["arn"])]);
    assert!(!plan.read_code(&files("role", "1", role)), "a reference is missing");
}

#[test]
fn a_hidden_block_can_hide_a_sensitive_mark() {
    for (for_each, policy, expected) in [
        ("[local.arn]", r#"upper(sensitive("a"))"#, true),
        ("sensitive([local.arn])", "inline_policy.value", true),
        ("[local.arn]", "local.known", false),
        ("[1]", r#"sensitive("a")"#, false),
    ] {
        let mut plan = plan_with_role();
        assert!(plan.read_code(&role_code(for_each, policy)));
        let found = plan.instances[ROLE].code.unmarked_blocks.contains("inline_policy");
        assert_eq!(found, expected, "{for_each} {policy}");
    }
}

#[test]
fn a_name_is_linked_only_if_its_expression_keeps_it() {
    let arn = "aws_iam_role.r.arn";
    for (attribute, expression, is_linked) in [
        ("policy_arn", "try(ARN, null)", true),
        ("policy_arn", r#"ARN != "" ? ARN : aws_iam_role.absent[0].arn"#, true),
        ("policy_arn", r#"ARN != "" ? "AdministratorAccess" : ARN"#, false),
        ("policy_arn", r#""${ARN}-admin""#, false),
        ("source_arn", r#""${ARN}/*""#, true),
        ("source_arn", r#"replace(ARN, "app", "*")"#, false),
    ] {
        let mut plan = plan(attribute, &[arn]);
        assert!(plan.read_code(&files(attribute, &expression.replace("ARN", arn), "")));
        check(&plan, attribute, is_linked.then_some("role/a/app"));
    }
}

#[test]
fn a_function_of_a_deferred_document_is_not_examined() {
    for (expression, expected) in [
        ("JSON", 0),
        ("var.enabled ? JSON : null", 0),
        (r#"replace(JSON, "s3:*", "*")"#, 1),
        ("jsonencode({ Statement = concat(jsondecode(JSON).Statement, [{}]) })", 1),
    ] {
        let mut plan = plan("policy", &[JSON]);
        assert!(plan.read_code(&files("policy", &expression.replace("JSON", JSON), "")));
        check(&plan, "policy", Some("s3:*"));
        assert_eq!(plan.resources().unexamined.len(), expected, "{expression}");
    }
}
