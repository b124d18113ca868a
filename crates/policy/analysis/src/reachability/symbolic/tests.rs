//! Tests of symbolic evaluation results as displayed to users.

use super::*;
use tidegate_policy::{Context, PolicyDocument, PolicyKind, PolicySource};

fn policy_set(identity: &str, boundary: Option<&str>) -> PolicySet {
    let compile = |text: &str, kind| {
        let source = PolicySource::Session(0);
        Arc::new(CompiledPolicy::compile(source, &PolicyDocument::parse(text, kind).unwrap()))
    };
    PolicySet {
        identity: vec![compile(identity, PolicyKind::Identity)],
        boundary: boundary.map(|text| compile(text, PolicyKind::Boundary)),
        ..PolicySet::default()
    }
}

const MFA: &str = r#"{"Version": "2012-10-17", "Statement": [
    {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::b/*"},
    {"Effect": "Deny", "Action": "s3:Delete*", "Resource": "*",
     "Condition": {"BoolIfExists": {"aws:MultiFactorAuthPresent": "false"}}}]}"#;
const READ_ONLY: &str =
    r#"{"Statement": {"Effect": "Allow", "Action": "s3:Get*", "Resource": "*"}}"#;

#[test]
fn formats_verdicts() {
    let ada = Principal::user("123456789012".parse().unwrap(), "/", "ada", "AIDAADA");
    for (boundary, action, resource, expected) in [
        (None, "s3:GetObject", "arn:aws:s3:::b/k", "always"),
        (None, "S3:get*", "arn:aws:s3:::b/*", "always"),
        (None, "ec2:*", "arn:aws:s3:::b/k", "never"),
        (None, "s3:Get*", "arn:aws:s3:::*", "when resource `arn:aws:s3:::b/*`"),
        (
            None,
            "s3:DeleteObject",
            "arn:aws:s3:::b/k",
            "when not BoolIfExists aws:MultiFactorAuthPresent `false`",
        ),
        (
            None,
            "s3:*",
            "arn:aws:s3:::b/k",
            "when not action `s3:Delete*` or not BoolIfExists aws:MultiFactorAuthPresent `false`",
        ),
        (
            Some(READ_ONLY),
            "s3:*",
            "arn:aws:s3:::b/k",
            "when action `s3:Get*` and (not action `s3:Delete*` or not BoolIfExists \
             aws:MultiFactorAuthPresent `false`)",
        ),
        (Some(READ_ONLY), "s3:Put*", "arn:aws:s3:::b/k", "never"),
    ] {
        let result = evaluate_symbolic(
            &policy_set(MFA, boundary),
            &SymbolicRequest::new(&ada, action, resource),
        );
        assert_eq!(result.verdict().to_string(), expected, "{action} {resource}");
    }
}

#[test]
fn known_session_resolves_conditions() {
    let ada = Principal::user("123456789012".parse().unwrap(), "/", "ada", "AIDAADA");
    let query = SymbolicRequest::new(&ada, "s3:DeleteObject", "arn:aws:s3:::b/k");
    let policy_set = policy_set(MFA, None);
    // Requests signed with long-term credentials lack this key, so the `IfExists` deny applies.
    let result =
        evaluate_symbolic(&policy_set, &SymbolicRequest { open: Unknowns::Nothing, ..query });
    assert_eq!(result.verdict(), Verdict::Never);
    assert_eq!((result.grants.len(), result.denies.len()), (1, 1));
}

#[test]
fn deny_applies_under_either_matching_rule() {
    let ada = Principal::user("123456789012".parse().unwrap(), "/", "ada", "AIDAADA");
    let (action, context) = (Action::parse("s3:GetObject").unwrap(), Context::default());
    for element in ["Resource", "NotResource"] {
        for pattern in ["?", "??", "${aws:username, 'a}b'}"] {
            let text = format!(
                r#"{{"Version": "2012-10-17", "Statement": [
                    {{"Effect": "Allow", "Action": "*", "Resource": "*"}},
                    {{"Effect": "Deny", "Action": "*", "{element}": "arn:aws:s3:::b/{pattern}"}}
                ]}}"#
            );
            let set = policy_set(&text, None);
            for key in ["a", "\u{1f600}", "ada", "adab'}"] {
                let resource = format!("arn:aws:s3:::b/{key}");
                let request = Request::new(&ada, &action, &resource, &context);
                let expected = tidegate_policy::authorize(&set, &request).is_allowed();
                for asked in ["*", &resource] {
                    let found = evaluate_symbolic(&set, &SymbolicRequest::new(&ada, "*", asked));
                    assert_eq!(found.verdict().holds(&request), expected, "{text} {asked} {key}");
                }
            }
        }
    }
}
