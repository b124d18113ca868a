//! Checks the wording of each key under negation and `IfExists`.

use tidegate_policy::Operator;

use super::phrase;

/// Each case is a condition, its wording, and the wording of its negation. `-` means none.
const CASES: &str = r#"
Bool AWS:securetransport = False
without TLS
over TLS

BoolIfExists aws:MultiFactorAuthPresent = false
without MFA
with MFA

Bool aws:MultiFactorAuthPresent = false
-
with MFA (or with no MFA status, as with long-term access keys)

NumericGreaterThan aws:MultiFactorAuthAge = 60
with MFA more than 60 seconds ago
with MFA at most 60 seconds ago (or without MFA)

NotIpAddress aws:SourceIp = 10.0.0.0/8 ::1
from an IP address outside 10.0.0.0/8, ::1 (or with no source IP address)
from an IP address in 10.0.0.0/8, ::1

DateLessThan aws:CurrentTime = 2030-01-01T00:00:00Z
before 2030-01-01T00:00:00Z
at or after 2030-01-01T00:00:00Z

StringNotEqualsIfExists aws:RequestedRegion = a b
when the region is not any of "a", "b" (or is not set)
when the region is any of "a", "b"

StringLikeIfExists aws:ResourceTag/Team = a*
when the resource’s tag "Team" matches "a*" (or is not set)
when the resource’s tag "Team" is set but does not match "a*"

Null aws:PrincipalOrgID = false
when the caller’s organization is set
when the caller’s organization is not set
"#;

fn wordings(line: &str) -> [String; 2] {
    let (condition, values) = line.split_once(" = ").unwrap();
    let (operator, key) = condition.split_once(' ').unwrap();
    let operator = Operator::parse(operator).unwrap();
    let values: Vec<_> = values.split_whitespace().collect();
    [true, false]
        .map(|outcome| phrase(operator, key, &values, outcome).unwrap_or_else(|| "-".into()))
}

#[test]
fn words_a_condition_and_its_negation() {
    for case in CASES.trim().split("\n\n") {
        let (condition, expected) = case.split_once('\n').unwrap();
        assert_eq!(wordings(condition).join("\n"), expected);
    }
}

#[test]
fn gives_no_inexact_wording() {
    for condition in [
        "Bool aws:SecureTransport = true false",
        "Bool aws:SecureTransport = yes",
        "Bool aws:SecureTransport/x = true",
        "Bool aws:SecureTransport `true` = true",
        "IpAddress aws:SourceIp = 10.0.0.0/8`,`::1",
        "StringEquals aws:RequestedRegion = a\"b",
        "StringEquals aws:RequestedRegion = a\u{202e}b",
        "Null aws:SecureTransport = true",
        "IpAddress aws:SourceIp = office",
        "IpAddress aws:SourceIp = ",
        "StringEquals aws:SourceIp = 10.0.0.0/8",
        "DateGreaterThan aws:CurrentTime = 2030-01-01",
        "ForAllValues:StringEquals aws:PrincipalOrgID = o-1",
        "StringEquals aws:ResourceTag/owner = ${aws:username}",
        "StringEquals s3:prefix = home",
    ] {
        assert_eq!(wordings(condition), ["-", "-"], "{condition}");
    }
}
