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
      "Condition": {"Bool": {"aws:SecureTransport": true},
        "StringEquals": {"aws:RequestedRegion": ["eu-west-1", "eu-west-2"]}}},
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
    let output = output.split("\n\nResults by policy type:").next().unwrap();
    assert_eq!(output, expected.trim_end());
}

#[test]
fn an_allow_names_its_statement() {
    let expected =
        "Allowed by `Photos` in arn:aws:iam::123456789012:policy/photos (line 4, column 5)";
    check("arn:aws:s3:::photos/cat.jpg", Some("eu-west-1"), expected);
}

#[test]
fn explicit_deny_includes_policy_arn() {
    let expected = "User: arn:aws:iam::123456789012:user/ada is not authorized to perform: \
         s3:GetObject on resource: arn:aws:s3:::photos/private/x with an explicit deny in an \
         identity-based policy: arn:aws:iam::123456789012:policy/photos\n\nReason: statement 2 \
         in arn:aws:iam::123456789012:policy/photos (line 11, column 5) explicitly denies the \
         request. An explicit deny overrides any allow.\n\nTo allow this request, make the \
         following change (verified by simulation):\n  - In \
         arn:aws:iam::123456789012:policy/photos, statement 2, remove the statement\nExplicit \
         denies are usually intentional. Contact the policy owner before you change one.\n";
    check("arn:aws:s3:::photos/private/x", Some("eu-west-1"), expected);
}

#[test]
fn a_near_miss_names_element_and_both_values() {
    let expected = "User: arn:aws:iam::123456789012:user/ada is not authorized to perform: \
         s3:GetObject on resource: arn:aws:s3:::films/x because no identity-based policy allows \
         the s3:GetObject action\n\nReason: `Photos` in arn:aws:iam::123456789012:policy/photos \
         (line 4, column 5) would allow the request, but its Condition element does not \
         match:\n       policy:  StringEquals aws:RequestedRegion `eu-west-1`, \
         `eu-west-2`\n       request: `us-east-1`\n\nTo allow this request, make the following \
         change (verified by simulation):\n  - Make the request with aws:RequestedRegion = \
         `eu-west-1`\n";
    check("arn:aws:s3:::films/x", Some("us-east-1"), expected);
}

#[test]
fn missing_key_keeps_policy_spelling() {
    let expected = "User: arn:aws:iam::123456789012:user/ada is not authorized to perform: \
         s3:GetObject on resource: arn:aws:s3:::films/x because no identity-based policy allows \
         the s3:GetObject action\n\nReason: `Photos` in arn:aws:iam::123456789012:policy/photos \
         (line 4, column 5) would allow the request, but its Condition element does not \
         match:\n       policy:  StringEquals aws:RequestedRegion `eu-west-1`, \
         `eu-west-2`\n       request: aws:RequestedRegion is not present\n\nTo allow this \
         request, make the following change (verified by simulation):\n  - Make the request with \
         aws:RequestedRegion = `eu-west-1`\n";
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
        "User: arn:aws:iam::123456789012:user/ada is not authorized to perform: \
         s3:ListAllMyBuckets because no identity-based policy allows the s3:ListAllMyBuckets \
         action"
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
    let absent = CheckOutcome::NotRequired(Exemption::Absent);
    let output = explain_request(&set, &ada(), "iam:GetUser", "*");
    let expected = [
        ("RESOURCE_CONTROL_POLICY", absent),
        ("SERVICE_CONTROL_POLICY", absent),
        ("VPC_ENDPOINT_POLICY", absent),
        ("RESOURCE_BASED_POLICY", absent),
        ("IDENTITY_BASED_POLICY", CheckOutcome::ImplicitDeny),
        ("PERMISSIONS_BOUNDARY", CheckOutcome::ImplicitDeny),
        ("SESSION_POLICY", absent),
    ];
    assert_eq!(outcomes(&output), expected);
    let root = Principal::root("123456789012".parse().unwrap());
    let output = explain_request(&set, &root, "iam:GetUser", "*");
    assert_eq!(
        outcomes(&output)[4],
        ("IDENTITY_BASED_POLICY", CheckOutcome::NotRequired(Exemption::Root))
    );
    assert!(
        output.to_string().starts_with("Allowed: the root user does not require a policy\n"),
        "{output}"
    );
    let output =
        explain_request(&set, &Principal::service("ec2.amazonaws.com"), "iam:GetUser", "*");
    assert_eq!(outcomes(&output)[3], ("RESOURCE_BASED_POLICY", CheckOutcome::ImplicitDeny));
    assert_eq!(
        outcomes(&output)[5],
        ("PERMISSIONS_BOUNDARY", CheckOutcome::NotRequired(Exemption::NoAccount))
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
    assert_eq!(suggestions(&output), ["Detach arn:aws:iam::aws:policy/AWSDenyAll"]);
    let boundary = managed("AmazonS3ReadOnlyAccess");
    let set = PolicySet { identity: vec![all], boundary, ..PolicySet::default() };
    let output = explain_request(&set, &ada(), "s3:PutObject", "arn:aws:s3:::photos/cat.jpg");
    assert_eq!(
        suggestions(&output),
        ["arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess is managed by AWS. Replace it with a \
             copy that includes the following statement"]
    );
}

#[test]
fn shared_deny_exempts_only_caller() {
    let all = inline("all", r#"{"Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#);
    let bucket = |conditions: &str| {
        let text = format!(
            concat!(
                r#"{{"Statement":{{"Sid":"No","Effect":"Deny","Principal":"*","Action":"s3:*","#,
                r#""Resource":"*","Condition":{{{}}}}}}}"#,
            ),
            conditions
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
        ["In the resource-based policy, `No`, add the condition ArnNotEquals aws:PrincipalArn \
             `arn:aws:iam::123456789012:user/ada`"]
    );
    assert_eq!(
        advice(
            r#""StringNotLike": {"aws:PrincipalArn": ["arn:aws:iam::123456789012:role/admin"]}"#
        ),
        ["In the resource-based policy, `No` (line 1, column 120), add \
             `arn:aws:iam::123456789012:user/ada` to the values of StringNotLike \
             aws:PrincipalArn"]
    );
    // Conditions with the same operator share a block.
    let output =
        advice(r#""ArnNotEquals": {"aws:SourceArn": "arn:aws:s3:::c"}, "Null": {"s3:x": "true"}"#);
    assert_eq!(output, ["Make the request with aws:SourceArn = `arn:aws:s3:::c`"]);
}

#[test]
fn suggests_value_satisfying_both_conditions() {
    let text = r#"{"Statement": [
        {"Effect": "Allow", "Action": "s3:*", "Resource": "*"},
        {"Effect": "Deny", "Action": "s3:PutObject", "Resource": "*",
          "Condition": {"Null": {"s3:x-amz-server-side-encryption": true}}},
        {"Effect": "Deny", "Action": "s3:PutObject", "Resource": "*", "Condition":
          {"StringNotEqualsIfExists": {"s3:x-amz-server-side-encryption": "AES256"}}}]}"#;
    let set = PolicySet { identity: vec![inline("p", text)], ..PolicySet::default() };
    let output = explain_request(&set, &ada(), "s3:PutObject", "arn:aws:s3:::b/x");
    assert_eq!(
        suggestions(&output),
        ["Make the request with s3:x-amz-server-side-encryption = `AES256`"]
    );
}

#[test]
fn unknown_action_is_treated_as_typo() {
    let text = concat!(
        r#"{"Statement": {"Effect": "Allow", "Action": ["s3:GetObjets", "s3:GetObjct"],"#,
        r#" "Resource": "*"}}"#,
    );
    let set = PolicySet { identity: vec![inline("p", text)], ..PolicySet::default() };
    let output = explain_request(&set, &ada(), "s3:GetObject", "arn:aws:s3:::b/x");
    assert_eq!(
        suggestions(&output),
        ["In user/ada/p, statement 1 (line 1, column 35), replace `s3:GetObjct` with \
             `s3:GetObject` in the actions"]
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
            "In p-limit at level 1, add the following statement",
            "Attach a service control policy at level 3 with the following statement"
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
    let text = r#"{"Statement":{"Effect":"Allow","Principal":
        {"AWS":"arn:aws:iam::123456789012:root"},"Action":"kms:Encrypt","Resource":"*"}}"#;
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
    let old = r#"{"Statement": {"Sid": "Own", "Effect": "Allow", "Action": "s3:*",
        "Resource": "arn:aws:s3:::b/${aws:username}/*"}}"#;
    let (output, suggestions) = advice(old, "s3:GetObject", "arn:aws:s3:::b/ada/x");
    assert!(
        output.contains("`arn:aws:s3:::b/${aws:username}/*` is treated as literal text"),
        "{output}"
    );
    assert_eq!(
        suggestions,
        ["In user/ada/p, set Version to 2012-10-17 to enable policy variables"]
    );
    let equals = concat!(
        r#"{"Statement": {"Effect": "Allow", "Action": "s3:*","#,
        r#" "Resource": "*", "Condition": {"StringLike": {"aws:userid": "AIDA*"},"#,
        r#" "StringEquals": {"aws:username": "a*", "aws:PrincipalType": "User"}}}}"#,
    );
    let (output, suggestions) = advice(equals, "s3:GetObject", "arn:aws:s3:::b/ada/x");
    assert!(
        output.contains("`a*` is treated as literal text. To use wildcards, use StringLike"),
        "{output}"
    );
    assert_eq!(
        suggestions,
        ["In user/ada/p, statement 1 (line 1, column 140), use StringLike to compare the \
             values of StringEquals aws:username"]
    );
    let objects = concat!(
        r#"{"Statement": {"Effect": "Allow", "Action": ["s3:ListBucket", "s3:GetObject"],"#,
        r#" "Resource": "arn:aws:s3:::b/*"}}"#,
    );
    let (output, suggestions) = advice(objects, "s3:ListBucket", "arn:aws:s3:::b");
    assert!(output.contains("To match the resource itself, use `arn:aws:s3:::b`"), "{output}");
    assert_eq!(
        suggestions,
        ["In user/ada/p, statement 1 (line 1, column 80), add `arn:aws:s3:::b` to the resources"]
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
