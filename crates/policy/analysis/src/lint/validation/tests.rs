//! Tests the codes and locations that `ValidatePolicy` reports.

use tidegate_policy::aws_managed;

use super::*;
use crate::lint::{lint_text, tests::triggering_policies};

const IDENTITY: Target = Target::Kind(PolicyKind::Identity);

fn policy(statement: &str) -> String {
    format!(r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"Allow",{statement}}}]}}"#)
}

fn issue_codes(statement: &str, target: Target) -> Vec<&'static str> {
    validate(&policy(statement), target, Catalog::built_in())
        .unwrap()
        .iter()
        .map(|issue| issue.code)
        .collect()
}

#[test]
fn managed_policies_are_well_within_the_work_limit() {
    for policy in aws_managed::all() {
        let document = PolicyDocument::parse(&policy.document, PolicyKind::Identity).unwrap();
        let work: usize =
            document.statements().iter().map(|s| comparisons(Catalog::built_in(), s)).sum();
        assert!(work < COMPARISONS_MAX / 10, "{}: {work}", policy.name);
    }
}

#[test]
fn actions_of_managed_policies_are_never_invalid() {
    let text = &aws_managed::find("arn:aws:iam::aws:policy/ReadOnlyAccess").unwrap().document;
    let findings = lint_text(text, PolicyKind::Identity);
    assert!(findings.iter().any(|finding| finding.code == LintCode::UnknownAction));
    let issues = validate(text, IDENTITY, Catalog::built_in()).unwrap();
    assert_eq!(issues.iter().find(|issue| issue.code.starts_with("INVALID_")), None);
}

#[test]
fn a_policy_that_does_not_parse_has_an_error() {
    let mut rejected = 0;
    for (kind, text) in triggering_policies() {
        if PolicyDocument::parse(&text, kind).is_err() {
            let issues = validate(&text, Target::Kind(kind), Catalog::built_in()).unwrap();
            assert!(issues.iter().any(|issue| issue.level == LintLevel::Error), "{text}");
            rejected += 1;
        }
    }
    assert!(rejected > 30, "{rejected}");
}

/// Follows each path through an independent JSON parser, and compares the result with the span.
#[test]
fn paths_and_spans_identify_the_same_json() {
    let mut compared = 0;
    for (kind, text) in triggering_policies() {
        let (locator, issues) = (
            Locator::new(&text),
            validate(&text, Target::Kind(kind), Catalog::built_in()).unwrap(),
        );
        for issue in issues.iter().filter(|issue| issue.code != "JSON_SYNTAX_ERROR") {
            for span in &issue.spans {
                let Location { path, start, end } = locator.locate(*span);
                let root: serde_json::Value = serde_json::from_str(&text).unwrap();
                let by_path = path.iter().fold(root, |json, element| match element {
                    PathElement::Index(index) => json[index].clone(),
                    PathElement::Key(key) => key.as_str().into(),
                    PathElement::Value(key) => json[key].clone(),
                });
                let spanned: String = text.chars().take(end.offset).skip(start.offset).collect();
                assert_eq!(serde_json::from_str(&spanned).ok(), Some(by_path), "{issue:?}: {text}");
                compared += 1;
            }
        }
    }
    assert!(compared > 100, "{compared}");
}

#[test]
fn positions_count_characters() {
    let text = "{\"Id\": \"é\",\n \"é\": x}";
    let issues = validate(text, IDENTITY, Catalog::built_in()).unwrap();
    let Location { path, start, end } = Locator::new(text).locate(issues[0].spans[0]);
    assert_eq!((issues[0].code, path), ("JSON_SYNTAX_ERROR", vec![]));
    assert_eq!(start, Position { line: 2, column: 6, offset: 18 });
    assert_eq!(end, Position { line: 2, column: 7, offset: 19 });
}

#[test]
fn reports_only_checks_that_aws_has() {
    let check = |statement, expected: &[&str]| {
        assert_eq!(issue_codes(statement, IDENTITY), expected, "{statement}");
    };
    check(r#""NotAction":"iam:*","Resource":"*""#, &[]);
    check(r#""Action":"s3:GetObject","Resource":"arn:aws:sqs:*:*:q""#, &[]);
    check(r#""Action":"s3:BrewCoffee","Resource":"*""#, &["INVALID_ACTION"]);
    check(r#""Action":"espresso:Brew","Resource":"*""#, &["INVALID_SERVICE_IN_ACTION"]);
    check(r#""Action":"s3:*","Action":"s3:*","Resource":"*""#, &["JSON_SYNTAX_ERROR"]);
}

#[test]
fn resource_type_selects_the_checks() {
    let (bucket, role) = (Target::ResourceOf("s3"), Target::Kind(PolicyKind::Trust));
    let check = |target, rest: &str, expected: &[&str]| {
        let statement = format!(r#""Principal":{{"AWS":"123456789012"}},{rest}"#);
        assert_eq!(issue_codes(&statement, target), expected, "{target:?}: {rest}");
    };
    let queue = r#""Action":"sqs:SendMessage","Resource":"arn:aws:sqs:*:*:q""#;
    check(Target::AnyResource, queue, &[]);
    check(bucket, queue, &["UNSUPPORTED_ACTION_IN_POLICY", "UNSUPPORTED_RESOURCE_ARN_IN_POLICY"]);
    check(role, queue, &["ROLE_TRUST_POLICY_SYNTAX_ERROR_RESOURCE"]);
    check(bucket, r#""Action":"*","Resource":"arn:aws:s3:::b/*""#, &[]);
    check(bucket, r#""Action":"s3:GetObject""#, &["MISSING_RESOURCE"]);
    check(role, r#""Action":"s3:GetObject""#, &["UNSUPPORTED_ACTION_IN_POLICY"]);
    check(Target::AnyResource, r#""Action":"ecr:BatchGetImage""#, &[]);
    let saml = r#""Action":"sts:AssumeRoleWithSAML""#;
    check(Target::AnyResource, saml, &["MISMATCHED_ACTION_FOR_PRINCIPAL"]);
}

#[test]
fn rejects_a_policy_that_expands_too_far() {
    let actions = [r#""*""#; 1_000].join(",");
    let text = policy(&format!(r#""Action":[{actions}],"Resource":"*""#));
    assert_eq!(validate(&text, IDENTITY, Catalog::built_in()), Err(TooComplex));
}
