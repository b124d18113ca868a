//! Linter tests: a positive and a negative case per code, all AWS managed policies, and the
//! reference page.

use std::{collections::BTreeMap, collections::BTreeSet, fmt::Write as _};

use super::*;

mod cases;

use cases::{LENGTHS, all_cases};

/// Wraps a bare statement in a policy. Full policies are returned unchanged.
fn policy(text: &str) -> String {
    if text.contains("\"Statement\"") {
        return text.to_owned();
    }
    format!(r#"{{"Version":"2012-10-17","Statement":{text}}}"#)
}

/// Returns a policy that triggers each code.
pub(super) fn triggering_policies() -> impl Iterator<Item = (PolicyKind, String)> {
    all_cases().map(|case| (case.kind, policy(case.raises)))
}

fn codes(findings: &[Finding]) -> Vec<LintCode> {
    findings.iter().map(|finding| finding.code).collect()
}

#[test]
fn cases_trigger_and_near_misses_do_not() {
    for case in all_cases() {
        let (raises, near_miss) = (policy(case.raises), policy(case.near_miss));
        let found = codes(&lint_text(&raises, case.kind));
        let expected = match case.code {
            // The old version triggers both codes.
            LintCode::VariableUnsupportedInVersion => vec![LintCode::MissingVersion, case.code],
            code => vec![code],
        };
        assert_eq!(found, expected, "{raises}");
        assert_eq!(
            codes(&lint_text(&near_miss, case.kind)),
            [],
            "near miss for {}: {near_miss}",
            case.code
        );
    }
}

#[test]
fn fixes_resolve_findings_cleanly() {
    let mut fixed = BTreeSet::new();
    for case in all_cases() {
        let text = policy(case.raises);
        for finding in lint_text(&text, case.kind) {
            let Some(fix) = &finding.fix else { continue };
            let fixed_text = fix.apply(&text);
            assert_eq!(
                codes(&lint_text(&fixed_text, case.kind)),
                [],
                "{} {fixed_text}",
                finding.code
            );
            fixed.insert(finding.code);
        }
    }
    assert_eq!(fixed.len(), 19, "codes with a suggested fix: {fixed:?}");
}

/// Returns the replacement suggested by the only finding for this condition.
fn suggested_fix(condition: &str) -> Option<String> {
    let text = policy(&format!(
        r#"{{"Effect":"Deny","Action":"*","Resource":"*","Condition":{condition}}}"#
    ));
    let findings = lint_text(&text, PolicyKind::Identity);
    let [finding] = findings.as_slice() else { panic!("{condition}: {findings:?}") };
    finding.fix.as_ref().map(|fix| fix.replacement.to_string())
}

#[test]
fn operator_fix_requires_single_key() {
    for (condition, expected) in [
        (r#"{"StringEquals":{"aws:TagKeys":"a"}}"#, Some("ForAnyValue:StringEquals")),
        (r#"{"StringNotEquals":{"aws:TagKeys":"a"}}"#, Some("ForAllValues:StringNotEquals")),
        (r#"{"StringEquals":{"aws:TagKeys":"a","aws:username":"b"}}"#, None),
        (r#"{"StringEquals":{"s3:prefix":"a*"}}"#, Some("StringLike")),
        (r#"{"StringNotEqualsIfExists":{"s3:prefix":"a*"}}"#, Some("StringNotLikeIfExists")),
        (r#"{"StringEqualsIgnoreCase":{"s3:prefix":"a*"}}"#, None),
        (r#"{"ForAllValues:StringLike":{"s3:prefix":"a"}}"#, Some("StringLike")),
        (r#"{"Bool":{"aws:MultiFactorAuthPresent":false}}"#, Some("BoolIfExists")),
    ] {
        let expected = expected.map(|operator| format!("\"{operator}\""));
        assert_eq!(suggested_fix(condition), expected, "{condition}");
    }
}

#[test]
fn suggests_canonical_cidr() {
    let block = |text: &str| {
        let condition = format!(r#"{{"IpAddress":{{"aws:SourceIp":"{text}"}}}}"#);
        let text =
            format!(r#"{{"Effect":"Deny","Action":"*","Resource":"*","Condition":{condition}}}"#);
        let found = lint_text(&policy(&text), PolicyKind::Identity);
        let suggested_fix = found.first().and_then(|finding| finding.fix.as_ref());
        (codes(&found), suggested_fix.map(|fix| fix.replacement.to_string()))
    };
    let improved = |fix: &str| (vec![LintCode::ImproveIpRange], Some(format!("\"{fix}\"")));
    assert_eq!(block("203.0.113.9/24"), improved("203.0.113.0/24"));
    assert_eq!(block("::ffff:203.0.113.9/120"), improved("203.0.113.0/24"));
    assert_eq!(block("::ffff:203.0.113.9"), (vec![], None));
    assert_eq!(block("::ffff:203.0.113.0/120"), (vec![], None));
    assert_eq!(
        block("10.0.0.0/8"),
        (vec![], None),
        "private ranges are valid in self-hosted deployments"
    );
    assert_eq!(block("::ffff:203.0.113.9/64"), improved("::/64"));
}

/// Statements that AWS accepts and that work as intended.
const VALID_STATEMENTS: [(PolicyKind, &str); 10] = [
    // The reference lists no resource type for these two actions.
    (PolicyKind::Identity, r#""Action":"s3:ListAllMyBuckets","Resource":"arn:aws:s3:::*""#),
    (
        PolicyKind::Identity,
        r#""Action":"acm:RequestCertificate","Resource":"arn:aws:acm:*:*:certificate/*""#,
    ),
    // The reference lists only version 2 resources for these verbs.
    (
        PolicyKind::Identity,
        r#""Action":"apigateway:GET","Resource":"arn:aws:apigateway:eu-west-1::/restapis/*""#,
    ),
    (
        PolicyKind::Identity,
        r#""Action":"logs:DescribeLogGroups","Resource":"arn:aws:logs:*:*:log-group:*""#,
    ),
    // Tidegate runs in private networks.
    (
        PolicyKind::Identity,
        r#""Action":"s3:*","Resource":"*","Condition":{"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}}"#,
    ),
    // Service control policies have supported the full policy language since 2025.
    (PolicyKind::ServiceControl, r#""Action":"s3:GetObject","Resource":"arn:aws:s3:::b/*""#),
    (PolicyKind::ServiceControl, r#""Action":"iam:*Role","Resource":"*""#),
    (PolicyKind::ServiceControl, r#""NotAction":"s3:*","Resource":"arn:aws:s3:::b/*""#),
    (PolicyKind::ServiceControl, r#""Action":"s3:GetObject","NotResource":"arn:aws:s3:::b/*""#),
    (
        PolicyKind::ServiceControl,
        r#""Action":"s3:*","Resource":"*","Condition":{"Bool":{"aws:SecureTransport":true}}"#,
    ),
];

#[test]
fn valid_statements_have_no_warnings() {
    for (kind, rest) in VALID_STATEMENTS {
        let found = lint_text(&policy(&format!(r#"{{"Effect":"Allow",{rest}}}"#)), kind);
        let alarms = [LintLevel::Error, LintLevel::Warning];
        let alarm = found.iter().find(|finding| alarms.contains(&finding.code.level()));
        assert_eq!(alarm, None, "{rest}");
    }
}

#[test]
fn fix_ignores_invalid_span() {
    let fix = Fix { span: Span { start: 2, end: 4 }, replacement: "x".into() };
    for (text, expected) in [("abcdef", "abxef"), ("abcd", "abx"), ("abc", "abc"), ("aéb", "aéb")]
    {
        assert_eq!(fix.apply(text), expected, "{text}");
    }
}

/// Ways to allow `iam:PassRole` and `iam:CreateServiceLinkedRole` on all roles, with their codes.
const ROLE_CASES: [(&str, [LintCode; 2]); 6] = [
    (
        r#""Action":["iam:PassRole","iam:CreateServiceLinkedRole"],"Resource":"*""#,
        [LintCode::PassRoleWithStarInResource, LintCode::CreateSlrWithStarInResource],
    ),
    (
        r#""Action":"*","Resource":"*""#,
        [
            LintCode::PassRoleWithStarInActionAndResource,
            LintCode::CreateSlrWithStarInActionAndResource,
        ],
    ),
    (
        r#""NotAction":"s3:*","Resource":"*""#,
        [
            LintCode::PassRoleWithStarInResourceAndNotAction,
            LintCode::CreateSlrWithStarInResourceAndNotAction,
        ],
    ),
    (
        r#""Action":["iam:PassRole","iam:CreateServiceLinkedRole"],
           "NotResource":"arn:aws:iam::*:role/a""#,
        [LintCode::PassRoleWithNotResource, LintCode::CreateSlrWithNotResource],
    ),
    (
        r#""Action":"iam:*","NotResource":"arn:aws:iam::*:role/a""#,
        [
            LintCode::PassRoleWithStarInActionAndNotResource,
            LintCode::CreateSlrWithStarInActionAndNotResource,
        ],
    ),
    (
        r#""NotAction":"s3:*","NotResource":"arn:aws:iam::*:role/a""#,
        [
            LintCode::PassRoleWithNotActionAndNotResource,
            LintCode::CreateSlrWithNotActionAndNotResource,
        ],
    ),
];

#[test]
fn role_actions_have_a_code_for_each_form() {
    let role_codes = |elements: &str| {
        let text = policy(&format!(r#"{{"Effect":"Allow",{elements}}}"#));
        let mut found = codes(&lint_text(&text, PolicyKind::Identity));
        found.retain(|code| ROLE_CASES.iter().any(|(_, codes)| codes.contains(code)));
        found
    };
    let restricted = r#""Condition":{"StringEquals":
        {"iam:PassedToService":"ec2.amazonaws.com","iam:AWSServiceName":"ec2.amazonaws.com"}}"#;
    for (elements, expected) in ROLE_CASES {
        assert_eq!(role_codes(elements), expected, "{elements}");
        assert_eq!(role_codes(&format!("{elements},{restricted}")), [], "{elements}");
    }
    assert_eq!(role_codes(r#""NotAction":"iam:*","Resource":"*""#), []);
    assert_eq!(role_codes(r#""Action":"*","NotResource":"*""#), []);
}

#[test]
fn every_code_has_a_case() {
    let lengths = LENGTHS.iter().map(|length| length.0);
    let roles = ROLE_CASES.iter().flat_map(|(_, codes)| *codes);
    let with_case: BTreeSet<LintCode> =
        all_cases().map(|case| case.code).chain(lengths).chain(roles).collect();
    let all: BTreeSet<LintCode> = LintCode::ALL.iter().copied().collect();
    assert_eq!(all.difference(&with_case).collect::<Vec<_>>(), [&LintCode::MissingVersion; 0]);
    let texts: BTreeSet<&str> = LintCode::ALL.iter().map(|code| code.as_str()).collect();
    assert_eq!((all.len(), texts.len()), (LintCode::ALL.len(), LintCode::ALL.len()));
    assert!(LintCode::ALL.is_sorted_by_key(|code| code.level()), "codes are sorted by severity");
}

#[test]
fn size_limits_follow_each_quota() {
    for (code, kind, max) in LENGTHS {
        let organization = matches!(kind, PolicyKind::ServiceControl | PolicyKind::ResourceControl);
        let counts_whitespace = organization || *code == LintCode::DocumentTooLarge;
        let text = |counted: usize, space: usize| {
            let principal = if kind.has_principals() { r#""Principal":{"AWS":"*"},"# } else { "" };
            let resource = if *kind == PolicyKind::Trust { "" } else { r#","Resource":"*""# };
            let start = r#"{"Version":"2012-10-17","Statement":{"Sid":""#;
            let action = if *kind == PolicyKind::Trust { "sts:AssumeRole" } else { "s3:*" };
            let end = format!(r#"","Effect":"Deny",{principal}"Action":"{action}"{resource}}}}}"#);
            let sid = "a".repeat(counted - start.len() - end.len());
            format!("{start}{sid}{}{}", end, " ".repeat(space))
        };
        assert_eq!(codes(&lint_text(&text(*max, 0), *kind)), [], "{code}");
        assert_eq!(codes(&lint_text(&text(*max + 1, 0), *kind)), [*code]);
        let spaced = codes(&lint_text(&text(*max, 1), *kind));
        assert_eq!(
            spaced,
            if counts_whitespace { vec![*code] } else { vec![] },
            "{code} with whitespace"
        );
    }
}

#[test]
fn findings_have_correct_positions() {
    let text = "{\n  \"Statement\": [\n    {\"Effect\": \"Allow\", \"Action\": \"s3:*\", \
         \"Resource\": \"*\"},\n    {\n      \"Effect\": \"Allow\",\n      \"Action\": \
         [\"iam:GetRole\", \"iam:PassRole\"],\n      \"Resource\": \"*\",\n      \"Condition\": \
         {\"Bool\": {\"aws:SecureTransport\": [\"yes\"]}}\n    }\n  ]\n}";
    let found: Vec<String> =
        lint_text(text, PolicyKind::Identity).iter().map(ToString::to_string).collect();
    assert_eq!(
        found,
        [
            "line 1, column 1: warning MISSING_VERSION",
            "line 6, column 33: security warning PASS_ROLE_WITH_STAR_IN_RESOURCE: `iam:PassRole`",
            "line 8, column 54: warning TYPE_MISMATCH_BOOLEAN: `yes`",
        ]
    );
    // In every case, the span must contain the subject.
    for case in all_cases() {
        let text = policy(case.raises);
        for finding in lint_text(&text, case.kind) {
            let (start, end) = (finding.span.start, finding.span.end);
            assert_eq!((finding.line, finding.column), line_and_column(&text, start));
            let spanned = text.get(start..end).unwrap_or_else(|| panic!("{finding}"));
            let has_subject = !finding.subject.is_empty() && spanned.starts_with('"');
            let is_whole = spanned == format!("\"{}\"", finding.subject);
            let is_variable = spanned.contains(&format!("${{{}}}", finding.subject));
            assert!(!has_subject || is_whole || is_variable, "{finding}: {spanned}");
        }
    }
}

#[test]
fn parse_error_is_single_finding() {
    let found = lint_text("{\"Statement\": [\n  {\"Effect\" \"Deny\"}]}", PolicyKind::Identity);
    let texts: Vec<String> = found.iter().map(ToString::to_string).collect();
    assert_eq!(texts, ["line 2, column 13: error JSON_SYNTAX_ERROR: `\\\"`"]);
    assert_eq!((found[0].statement, found[0].fix.as_ref()), (None, None));
    assert_eq!(LintLevel::SecurityWarning.as_str(), "SECURITY_WARNING");
}

/// Lints every case with a few bytes removed. Nothing may panic, and all spans must be valid.
#[test]
fn mutated_text_never_panics() {
    let mut parsed = 0;
    for (number, case) in all_cases().enumerate() {
        let text = policy(case.raises);
        for start in (number % 13..text.len()).step_by(13) {
            let end = (start + 1 + start % 5).min(text.len());
            let (Some(before), Some(after)) = (text.get(..start), text.get(end..)) else {
                continue;
            };
            let mutated = format!("{before}{after}");
            let findings = lint_text(&mutated, case.kind);
            parsed += usize::from(PolicyDocument::parse(&mutated, case.kind).is_ok());
            for finding in &findings {
                assert!(
                    mutated.get(finding.span.start..finding.span.end).is_some(),
                    "{finding}: {mutated}"
                );
                assert_eq!(
                    (finding.line, finding.column),
                    line_and_column(&mutated, finding.span.start),
                    "{mutated}"
                );
            }
            assert_eq!(
                findings,
                lint_text(&mutated, case.kind),
                "linting is not deterministic: {mutated}"
            );
        }
    }
    assert!(parsed > 100, "too few mutations parsed: {parsed}");
}

/// Finding counts for all AWS managed policies. AWS's reference lags behind them, so unknown names
/// are common and are never errors.
const MANAGED_POLICY_COUNTS: &[(LintCode, usize)] = &[
    (LintCode::AllowWithNotAction, 2),
    (LintCode::AllowWithNotResource, 7),
    (LintCode::PassRoleWithStarInResource, 12),
    (LintCode::PassRoleWithStarInActionAndResource, 3),
    (LintCode::StringLikeOperatorWithArnConditionKeys, 15),
    (LintCode::ForAllValuesWithSingleValuedKey, 2),
    (LintCode::UnknownService, 332),
    (LintCode::UnknownAction, 987),
    (LintCode::UnknownResourceType, 97),
    (LintCode::InvalidArnResource, 13),
    (LintCode::MissingArnAccount, 2),
    (LintCode::UnknownConditionKey, 13),
    (LintCode::ResourceMismatch, 652),
    (LintCode::IrrelevantConditionKey, 6),
    (LintCode::UnsupportedActionForConditionKey, 85),
    (LintCode::CreateSlrWithStarInResource, 3),
    (LintCode::CreateSlrWithStarInActionAndResource, 3),
    (LintCode::ForAnyValueWithSingleValuedKey, 2),
    (LintCode::UnusualComparison, 3),
    (LintCode::TypeMismatch, 2),
    (LintCode::PolicySizeExceedsIdentityPolicyQuota, 84),
    (LintCode::EquivalentToNullFalse, 118),
    (LintCode::ResourceWithoutAction, 142),
    (LintCode::RedundantAction, 48),
    (LintCode::RedundantResource, 179),
];

/// The release check covers all of them.
#[test]
fn sample_of_managed_policies_has_no_errors() {
    for policy in tidegate_policy::aws_managed::all().iter().step_by(50) {
        for finding in lint_text(&policy.document, PolicyKind::Identity) {
            assert_ne!(finding.code.level(), LintLevel::Error, "{}: {finding}", policy.name);
        }
    }
}

/// Builds the tables expected in `docs/reference/lint.md`, one per level.
fn expected_tables() -> String {
    let mut text = String::new();
    let mut level = None;
    for code in LintCode::ALL {
        if level != Some(code.level()) {
            text.push_str("|--|--|\n");
            level = Some(code.level());
        }
        let _ = writeln!(text, "| `{code}` | {} |", code.description());
    }
    text
}

#[test]
fn reference_doc_lists_all_codes() {
    let document = include_str!("../../../../../docs/reference/lint.md");
    let rows =
        document.lines().filter(|row| row.starts_with('|') && *row != "| code | what it means |");
    let rows: Vec<&str> = rows.collect();
    assert_eq!(rows, expected_tables().lines().collect::<Vec<_>>());
    let titles = ["Errors", "Security warnings", "Warnings", "Suggestions"];
    let found: Vec<&str> =
        document.lines().filter_map(|l| l.strip_prefix("## ")?.split(':').next()).collect();
    assert_eq!(found, titles, "one section per level");
}

mod release {
    use super::*;

    #[test]
    #[ignore = "release check"]
    fn managed_policies_have_no_errors_and_match_snapshot() {
        let mut counts: BTreeMap<LintCode, usize> = BTreeMap::new();
        for policy in tidegate_policy::aws_managed::all() {
            for finding in lint_text(&policy.document, PolicyKind::Identity) {
                assert_ne!(finding.code.level(), LintLevel::Error, "{}: {finding}", policy.name);
                *counts.entry(finding.code).or_default() += 1;
            }
        }
        assert_eq!(counts.into_iter().collect::<Vec<_>>(), MANAGED_POLICY_COUNTS);
    }
}
