//! Tests of explanation text. Complete examples are in `testdata/explain`.

use std::sync::Arc;

use super::*;
use crate::{
    Action, Arn, CompiledPolicy, Context, PolicyDocument, PolicyKind, PolicySource, PolicyType,
    Principal, authorize, aws_managed,
};

const POLICY: &str = r#"{
  "Version": "2012-10-17",
  "Statement": [
    {
      "Sid": "Photos",
      "Effect": "Allow",
      "Action": "s3:Get*",
      "Resource": ["arn:aws:s3:::photos/*", "arn:aws:s3:::films/*"],
      "Condition": {"Bool": {"aws:SecureTransport": true}, "StringEquals": {"aws:RequestedRegion": ["eu-west-1", "eu-west-2"]}}
    },
    {"Effect": "Deny", "Action": "*", "Resource": "arn:aws:s3:::photos/private/*"}
  ]
}"#;

fn compile(text: &str, kind: PolicyKind, source: PolicySource) -> Arc<CompiledPolicy> {
    let document = PolicyDocument::parse(text, kind).unwrap();
    Arc::new(CompiledPolicy::compile(source, &document))
}

fn inline(name: &str, text: &str) -> Arc<CompiledPolicy> {
    let source = PolicySource::UserInline { user: "ada".into(), name: name.into() };
    compile(text, PolicyKind::Identity, source)
}

fn ada() -> Principal {
    Principal::user("123456789012".parse().unwrap(), "/", "ada", "AIDAADA0000000000000")
}

fn explain_request(
    set: &PolicySet,
    principal: &Principal,
    action: &str,
    resource: &str,
) -> Explanation {
    let (action, context) = (Action::parse(action).unwrap(), Context::default());
    explain(set, &Request::new(principal, &action, resource, &context))
}

fn check(resource: &str, region: Option<&str>, expected: &str) {
    let source =
        PolicySource::Managed(Arn::parse("arn:aws:iam::123456789012:policy/photos").unwrap());
    let policy = compile(POLICY, PolicyKind::Identity, source);
    let set = PolicySet { identity: vec![policy], ..PolicySet::default() };
    let principal = ada();
    let mut context = Context::default().with("aws:SecureTransport", true);
    if let Some(region) = region {
        context.insert("aws:RequestedRegion", region);
    }
    let action = Action::parse("s3:GetObject").unwrap();
    let request = Request::new(&principal, &action, resource, &context);
    let explanation = explain(&set, &request);
    assert_eq!(explanation.decision.effect, authorize(&set, &request).effect);
    let output = explanation.to_string();
    let output = output.split("\n\nAll seven checks:").next().unwrap();
    assert_eq!(output, expected.trim_end());
}

#[test]
fn an_allow_names_its_statement() {
    let expected =
        "allowed by `Photos` of arn:aws:iam::123456789012:policy/photos (line 4, column 5)";
    check("arn:aws:s3:::photos/cat.jpg", Some("eu-west-1"), expected);
}

#[test]
fn explicit_deny_includes_policy_arn() {
    let expected = "User: arn:aws:iam::123456789012:user/ada is not authorized to perform: s3:GetObject on resource: arn:aws:s3:::photos/private/x with an explicit deny in an identity-based policy: arn:aws:iam::123456789012:policy/photos

Why: statement 2 of arn:aws:iam::123456789012:policy/photos (line 11, column 5) denies it, and no allow can undo that.

What would allow it (tried: it does):
  - in arn:aws:iam::123456789012:policy/photos, statement 2: remove the statement
A deny is usually meant: ask its owner before you change it.
";
    check("arn:aws:s3:::photos/private/x", Some("eu-west-1"), expected);
}

#[test]
fn a_near_miss_names_element_and_both_values() {
    let expected = "User: arn:aws:iam::123456789012:user/ada is not authorized to perform: s3:GetObject on resource: arn:aws:s3:::films/x because no identity-based policy allows the s3:GetObject action

Why: `Photos` of arn:aws:iam::123456789012:policy/photos (line 4, column 5) would allow it, but its Condition does not match:
       policy:  StringEquals aws:RequestedRegion `eu-west-1`, `eu-west-2`
       request: `us-east-1`

What would allow it (tried: it does):
  - make the request with aws:RequestedRegion = `eu-west-1`
";
    check("arn:aws:s3:::films/x", Some("us-east-1"), expected);
}

#[test]
fn missing_key_keeps_policy_spelling() {
    let expected = "User: arn:aws:iam::123456789012:user/ada is not authorized to perform: s3:GetObject on resource: arn:aws:s3:::films/x because no identity-based policy allows the s3:GetObject action

Why: `Photos` of arn:aws:iam::123456789012:policy/photos (line 4, column 5) would allow it, but its Condition does not match:
       policy:  StringEquals aws:RequestedRegion `eu-west-1`, `eu-west-2`
       request: it has no aws:RequestedRegion

What would allow it (tried: it does):
  - make the request with aws:RequestedRegion = `eu-west-1`
";
    check("arn:aws:s3:::films/x", None, expected);
    let set = PolicySet { identity: vec![inline("p", POLICY)], ..PolicySet::default() };
    let output = explain_request(&set, &ada(), "s3:GetObject", "arn:aws:s3:::films/x");
    assert_eq!(output.missing_keys, ["aws:SecureTransport", "aws:RequestedRegion"]);
}

#[test]
fn message_omits_wildcard_resource() {
    let message =
        explain_request(&PolicySet::default(), &ada(), "s3:ListAllMyBuckets", "*").message.unwrap();
    assert_eq!(
        message,
        "User: arn:aws:iam::123456789012:user/ada is not authorized to perform: s3:ListAllMyBuckets because no identity-based policy allows the s3:ListAllMyBuckets action"
    );
}

#[test]
fn reports_outcome_per_policy_type() {
    let text = r#"{"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}"#;
    let boundary = compile(text, PolicyKind::Boundary, PolicySource::Session(0));
    let set = PolicySet { boundary: Some(boundary), ..PolicySet::default() };
    let outcomes = |output: &Explanation| -> Vec<(&'static str, CheckOutcome)> {
        output.checks.iter().map(|check| (check.policy_type.aws_name(), check.outcome)).collect()
    };
    let absent = CheckOutcome::Spared(Exemption::Absent);
    let output = explain_request(&set, &ada(), "iam:GetUser", "*");
    let expected = [
        ("RESOURCE_CONTROL_POLICY", absent),
        ("SERVICE_CONTROL_POLICY", absent),
        ("VPC_ENDPOINT_POLICY", absent),
        ("RESOURCE_BASED_POLICY", absent),
        ("IDENTITY_BASED_POLICY", CheckOutcome::Lacks),
        ("PERMISSIONS_BOUNDARY", CheckOutcome::Lacks),
        ("SESSION_POLICY", absent),
    ];
    assert_eq!(outcomes(&output), expected);
    let root = Principal::root("123456789012".parse().unwrap());
    let output = explain_request(&set, &root, "iam:GetUser", "*");
    assert_eq!(
        outcomes(&output)[4],
        ("IDENTITY_BASED_POLICY", CheckOutcome::Spared(Exemption::Root))
    );
    assert!(output.to_string().starts_with("allowed: the root user needs no policy\n"), "{output}");
    let output =
        explain_request(&set, &Principal::service("ec2.amazonaws.com"), "iam:GetUser", "*");
    assert_eq!(outcomes(&output)[3], ("RESOURCE_BASED_POLICY", CheckOutcome::Lacks));
    assert_eq!(
        outcomes(&output)[5],
        ("PERMISSIONS_BOUNDARY", CheckOutcome::Spared(Exemption::Homeless))
    );
}

/// Returns the suggested changes as text.
fn suggestions(output: &Explanation) -> Vec<String> {
    let changes = output.suggestion.iter().flat_map(|suggestion| &suggestion.changes);
    changes.map(ToString::to_string).collect()
}

#[test]
fn aws_managed_policy_is_detached_or_copied() {
    let managed = |name: &str| aws_managed::compiled(&format!("arn:aws:iam::aws:policy/{name}"));
    let (all, nothing) = (managed("AdministratorAccess").unwrap(), managed("AWSDenyAll").unwrap());
    let set = PolicySet { identity: vec![nothing, Arc::clone(&all)], ..PolicySet::default() };
    let output = explain_request(&set, &ada(), "iam:GetUser", "*");
    assert_eq!(suggestions(&output), ["take arn:aws:iam::aws:policy/AWSDenyAll off"]);
    let boundary = managed("AmazonS3ReadOnlyAccess");
    let set = PolicySet { identity: vec![all], boundary, ..PolicySet::default() };
    let output = explain_request(&set, &ada(), "s3:PutObject", "arn:aws:s3:::photos/cat.jpg");
    assert_eq!(
        suggestions(&output),
        [
            "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess is AWS's own: use a copy of it with this statement added"
        ]
    );
}

#[test]
fn shared_deny_exempts_only_caller() {
    let all = inline("all", r#"{"Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#);
    let bucket = |conditions: &str| {
        let text = format!(
            r#"{{"Statement":{{"Sid":"No","Effect":"Deny","Principal":"*","Action":"s3:*","Resource":"*","Condition":{{{conditions}}}}}}}"#
        );
        let policy = compile(&text, PolicyKind::Resource, PolicySource::Resource("b".into()));
        PolicySet {
            identity: vec![Arc::clone(&all)],
            resource: Some(policy),
            ..PolicySet::default()
        }
    };
    let advice = |conditions| {
        suggestions(&explain_request(
            &bucket(conditions),
            &ada(),
            "s3:GetObject",
            "arn:aws:s3:::b/x",
        ))
    };
    assert_eq!(
        advice(""),
        [
            "in the resource's policy, `No`: add the condition ArnNotEquals aws:PrincipalArn `arn:aws:iam::123456789012:user/ada`"
        ]
    );
    assert_eq!(
        advice(
            r#""StringNotLike": {"aws:PrincipalArn": ["arn:aws:iam::123456789012:role/admin"]}"#
        ),
        [
            "in the resource's policy, `No` (line 1, column 120): add `arn:aws:iam::123456789012:user/ada` to the values of StringNotLike aws:PrincipalArn"
        ]
    );
    // Conditions with the same operator share a block.
    let output =
        advice(r#""ArnNotEquals": {"aws:SourceArn": "arn:aws:s3:::c"}, "Null": {"s3:x": "true"}"#);
    assert_eq!(output, ["make the request with aws:SourceArn = `arn:aws:s3:::c`"]);
}

#[test]
fn suggests_value_satisfying_both_conditions() {
    let text = r#"{"Statement": [
        {"Effect": "Allow", "Action": "s3:*", "Resource": "*"},
        {"Effect": "Deny", "Action": "s3:PutObject", "Resource": "*", "Condition": {"Null": {"s3:x-amz-server-side-encryption": true}}},
        {"Effect": "Deny", "Action": "s3:PutObject", "Resource": "*", "Condition": {"StringNotEqualsIfExists": {"s3:x-amz-server-side-encryption": "AES256"}}}]}"#;
    let set = PolicySet { identity: vec![inline("p", text)], ..PolicySet::default() };
    let output = explain_request(&set, &ada(), "s3:PutObject", "arn:aws:s3:::b/x");
    assert_eq!(
        suggestions(&output),
        ["make the request with s3:x-amz-server-side-encryption = `AES256`"]
    );
}

#[test]
fn unknown_action_is_treated_as_typo() {
    let text = r#"{"Statement": {"Effect": "Allow", "Action": ["s3:GetObjets", "s3:GetObjct"], "Resource": "*"}}"#;
    let set = PolicySet { identity: vec![inline("p", text)], ..PolicySet::default() };
    let output = explain_request(&set, &ada(), "s3:GetObject", "arn:aws:s3:::b/x");
    assert_eq!(
        suggestions(&output),
        [
            "in user/ada/p, statement 1 (line 1, column 35): of the actions, write `s3:GetObject` for `s3:GetObjct`"
        ]
    );
}

#[test]
fn fixes_every_denying_scp_level() {
    let all = r#"{"Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#;
    let scp = |text: &str| {
        let source = PolicySource::ServiceControl("p-limit".into());
        compile(text, PolicyKind::ServiceControl, source)
    };
    let s3 = r#"{"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}"#;
    let set = PolicySet {
        identity: vec![inline("all", all)],
        service_control: vec![vec![scp(s3)], vec![scp(all)], Vec::new()],
        ..PolicySet::default()
    };
    let output = explain_request(&set, &ada(), "ec2:RunInstances", "*");
    assert_eq!(
        suggestions(&output),
        [
            "in p-limit at level 1, add this statement",
            "add a service control policy at level 3 with this statement"
        ]
    );
    let blocking = output.checks.iter().filter(|check| check.outcome.blocks());
    let types: Vec<PolicyType> = blocking.map(|check| check.policy_type).collect();
    assert_eq!(types, [PolicyType::ServiceControl]);
}

#[test]
fn omits_redundant_changes() {
    // A same-account user named in the key policy needs no other allow.
    let facts = crate::ResourceFacts { policy_must_allow: true, ..Default::default() };
    let text = r#"{"Statement":{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam::123456789012:root"},"Action":"kms:Encrypt","Resource":"*"}}"#;
    let policy = compile(text, PolicyKind::Resource, PolicySource::Resource("key".into()));
    let set = PolicySet { resource: Some(policy), ..PolicySet::default() };
    let (principal, context) = (ada(), Context::default());
    let action = Action::parse("kms:Decrypt").unwrap();
    let mut request = Request::new(
        &principal,
        &action,
        "arn:aws:kms:eu-west-1:123456789012:key/1234abcd-12ab-34cd-56ef-1234567890ab",
        &context,
    );
    request.resource_facts = Some(&facts);
    let output = explain(&set, &request);
    let blocking = output.checks.iter().filter(|check| check.outcome.blocks()).count();
    assert_eq!((blocking, suggestions(&output).len()), (2, 1), "{output}");
}

#[test]
fn hints_at_literal_variables_and_wildcards() {
    let advice = |text: &str, action: &str, resource: &str| {
        let set = PolicySet { identity: vec![inline("p", text)], ..PolicySet::default() };
        let output = explain_request(&set, &ada(), action, resource);
        (output.to_string(), suggestions(&output))
    };
    let old = r#"{"Statement": {"Sid": "Own", "Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::b/${aws:username}/*"}}"#;
    let (output, suggestions) = advice(old, "s3:GetObject", "arn:aws:s3:::b/ada/x");
    assert!(output.contains("`arn:aws:s3:::b/${aws:username}/*` is plain text here"), "{output}");
    assert_eq!(suggestions, ["in user/ada/p: make the Version 2012-10-17, which knows variables"]);
    let equals = r#"{"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*", "Condition": {"StringLike": {"aws:userid": "AIDA*"}, "StringEquals": {"aws:username": "a*", "aws:PrincipalType": "User"}}}}"#;
    let (output, suggestions) = advice(equals, "s3:GetObject", "arn:aws:s3:::b/ada/x");
    assert!(
        output.contains("The wildcard in `a*` is plain text here: StringLike would"),
        "{output}"
    );
    assert_eq!(
        suggestions,
        [
            "in user/ada/p, statement 1 (line 1, column 140): compare the values of StringEquals aws:username by StringLike"
        ]
    );
    let objects = r#"{"Statement": {"Effect": "Allow", "Action": ["s3:ListBucket", "s3:GetObject"], "Resource": "arn:aws:s3:::b/*"}}"#;
    let (output, suggestions) = advice(objects, "s3:ListBucket", "arn:aws:s3:::b");
    assert!(output.contains("the thing itself is `arn:aws:s3:::b`"), "{output}");
    assert_eq!(
        suggestions,
        ["in user/ada/p, statement 1 (line 1, column 80): add `arn:aws:s3:::b` to the resources"]
    );
}

#[test]
fn change_targets_correct_policy_after_removal() {
    let deny = inline(
        "deny",
        r#"{"Statement": {"Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::a/*"}}"#,
    );
    let other = inline(
        "other",
        r#"{"Statement": {"Effect": "Allow", "Action": "sqs:*", "Resource": "*"}}"#,
    );
    let set = PolicySet { identity: vec![deny, other], ..PolicySet::default() };
    let changes = explain_request(&set, &ada(), "s3:GetObject", "arn:aws:s3:::a/b")
        .suggestion
        .unwrap()
        .changes;
    let [Change::Policy(first), Change::Policy(second)] = &changes[..] else {
        panic!("{changes:?}")
    };
    assert_eq!(first.edit, Edit::RemovePolicy);
    assert_eq!(second.document.as_ref().unwrap().contains("sqs:*"), second.source.is_some());
}
