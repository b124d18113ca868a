//! Tests of reading moto's policies, and of comparing its stacks with their templates.

use serde_json::{Value, json};

use super::*;

fn listed(resources: &[(&str, &str, &str)]) -> Vec<Member> {
    let names = ["LogicalResourceId", "ResourceType", "PhysicalResourceId"].map(String::from);
    let member = |&(name, kind, id): &(&str, &str, &str)| {
        Member(names.clone().into_iter().zip([name, kind, id].map(String::from)).collect())
    };
    resources.iter().map(member).collect()
}

#[test]
fn policies_in_python_syntax_become_json() {
    let text = r#"{'Version': datetime.date(2012, 10, 17), 'A': ["it's True", None, 'a\'"\t\x07'],
        'B': {'C': True, 'D': 123456789012}}"#;
    let expected = json!({
        "Version": "2012-10-17",
        "A": ["it's True", "a'\"\t\u{7}"],
        "B": {"C": true, "D": "123456789012"},
    });
    assert_eq!(serde_json::from_str::<Value>(&policy_document(text)).unwrap(), expected);
    assert_eq!(policy_document("%7B%22A%22%3A%20%5Bnull%5D%7D"), r#"{"A":[]}"#);
    assert_eq!(policy_document("{'unterminated"), "{'unterminated");
}

#[test]
fn what_moto_leaves_out_is_reported() {
    let template = "
Resources:
  Role:
    Type: AWS::IAM::Role
    Properties:
      Policies: first
      ManagedPolicyArns:
        - !Sub arn:${AWS::Partition}:iam::aws:policy/A
        - !Join ['', ['arn:', !Ref 'AWS::Partition', ':iam::aws:policy/B']]
        - !If [Condition, a, b]
  Key: {Type: 'AWS::KMS::Key'}
  Unused: {Type: 'AWS::S3::Bucket', Condition: Never}
  Policy: {Type: 'AWS::SQS::QueuePolicy'}
";
    let resources = listed(&[("Role", "AWS::IAM::Role", "r"), ("Key", "AWS::KMS::Key", "k")]);
    let omitted = |stack: &Stack| {
        let mut names: Vec<_> = stack.omissions.iter().map(|omission| omission.0.clone()).collect();
        names.sort();
        names
    };
    let first = Stack::default().deployed("1", template, &resources, &[]);
    assert_eq!(omitted(&first), ["Policy", "Role"]);
    let arns = ["arn:aws:iam::aws:policy/A", "arn:aws:iam::aws:policy/B"];
    assert_eq!(first.resources["Role"].managed_policies, arns);

    let second = first.deployed("1", &template.replace("first", "second"), &resources[..1], &[]);
    assert_eq!(omitted(&second), ["Key", "Policy", "Role", "Role"]);
    assert_eq!(second.resources["Key"].id, "k");
    assert_eq!(omitted(&second.deployed("1", template, &resources, &[])), omitted(&first));
}
