//! Checks validation against responses recorded from AWS and against the AWS managed policies.

use serde::Deserialize;

use super::*;
use crate::{PolicyDocument, aws_managed};

/// A policy and AWS's response to it.
#[derive(Deserialize)]
struct Row {
    kind: String,
    document: String,
    accepted: bool,
    code: Option<String>,
    message: Option<String>,
}

/// Rows where Tidegate intentionally differs from AWS, as line number and reason.
const KNOWN_DIFFERENCES: [(usize, &str); 0] = [];

fn rows() -> Vec<Row> {
    let text = include_str!("../../testdata/policy-documents.jsonl");
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

impl Row {
    fn kind(&self) -> PolicyKind {
        match self.kind.as_str() {
            "managed" | "inline" | "inline-role" => PolicyKind::Identity,
            "boundary" => PolicyKind::Boundary,
            "trust" => PolicyKind::Trust,
            "session" | "federation" => PolicyKind::Session,
            "scp" => PolicyKind::ServiceControl,
            "resource" => PolicyKind::Resource,
            other => panic!("{other}"),
        }
    }

    /// Validates the policy as an API call would.
    fn validate(&self) -> Result<(), PolicyError> {
        match self.kind.as_str() {
            "managed" => check_managed(&self.document)?,
            _ => check(&self.document, self.kind())?,
        }
        PolicyDocument::parse(&self.document, self.kind()).map(|_| ())
    }

    /// Returns `true` if the row allows this message. Some rows list several alternatives in
    /// backticks.
    fn allows_message(&self, actual: &str) -> bool {
        let Some(message) = &self.message else { return true };
        let mut alternatives = message.split('`').skip(1).step_by(2).peekable();
        if alternatives.peek().is_some() {
            alternatives.any(|one| one == actual)
        } else {
            message == actual
        }
    }

    /// Returns the actual result if it differs from AWS's.
    fn difference(&self) -> Option<String> {
        match self.validate() {
            Ok(()) if self.accepted => None,
            Ok(()) => Some("accepted".to_owned()),
            Err(error) => {
                let matches_aws = !self.accepted
                    && self.allows_message(error.aws_message())
                    && self.code.as_deref().is_none_or(|code| code == error.code());
                (!matches_aws).then(|| format!("{} {error}", error.code()))
            }
        }
    }
}

#[test]
fn validation_matches_aws() {
    assert_eq!(rows().len(), 216);
    let mut mismatches = Vec::new();
    for (number, row) in rows().iter().enumerate() {
        let listed = KNOWN_DIFFERENCES.iter().any(|(line, _)| *line == number + 1);
        let difference = row.difference();
        if difference.is_some() != listed {
            let actual = difference
                .unwrap_or_else(|| "matches AWS but is listed in KNOWN_DIFFERENCES".to_owned());
            let Row { kind, document, message, .. } = row;
            mismatches.push(format!(
                "{} {kind} {document}\n  AWS: {message:?}\n  here: {actual}",
                number + 1
            ));
        }
    }
    assert!(mismatches.is_empty(), "{} rows:\n{}", mismatches.len(), mismatches.join("\n"));
}

#[test]
fn parser_errors_have_aws_message() {
    for row in rows().iter().filter(|row| row.kind != "managed" && row.kind != "boundary") {
        if let Err(error) = PolicyDocument::parse(&row.document, row.kind()) {
            assert!(row.allows_message(error.aws_message()), "{}: {error}", row.document);
        }
    }
}

#[test]
fn accepts_aws_managed_policies() {
    for policy in aws_managed::all() {
        assert_eq!(check_managed(&policy.document), Ok(()), "{}", policy.name);
    }
}

/// AWS checks the whole policy for one kind of error before moving on to the next kind.
#[test]
fn reports_errors_in_aws_order() {
    let mut policy = r#"{"Statement":[
{"Sid":"a b","Effect":"allow","Action":"s*:Get","Resource":"x","Principal":"*"},
{"Effect":"Maybe"}]}"#
        .to_owned();
    for (message, line, from, to) in [
        (SYNTAX, 3, "Maybe", "Deny"),
        (
            "Policy document must be version 2012-10-17 or greater.",
            1,
            r#"{"Statement""#,
            r#"{"Version":"2012-10-17","Statement""#,
        ),
        (LEGACY, 2, "allow", "Allow"),
        ("Policy document should not specify a principal.", 2, r#","Principal":"*""#, ""),
        (SID, 2, "a b", "a"),
        ("Policy statement must contain actions.", 3, r#""Deny""#, r#""Deny","Action":"s3:*""#),
        ("Resource x must be in ARN format or \"*\".", 2, r#""x""#, r#""*""#),
        ("Policy statement must contain resources.", 3, r#""s3:*""#, r#""s3:*","Resource":"*""#),
        (
            "Action vendors (e.g., aws, ec2, etc.) must not contain wildcards.",
            2,
            "s*:Get",
            "s3:Get",
        ),
    ] {
        let error = check_managed(&policy).unwrap_err();
        assert_eq!((error.aws_message(), error.line()), (message, line), "{policy}");
        assert!(policy.contains(from), "{from}");
        policy = policy.replacen(from, to, 1);
    }
    assert_eq!(check_managed(&policy), Ok(()));
}

/// Access key ARNs do not exist in AWS, but Tidegate uses them to authorize key quarantines.
#[test]
fn accepts_access_key_resources() {
    let text = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
"Action":"tidegate:Quarantine","Resource":"arn:aws:iam::123456789012:access-key/*"}}"#;
    assert_eq!(check_managed(text), Ok(()));
}

#[test]
fn rejects_empty_resource_list() {
    for element in ["Resource", "NotResource"] {
        for list in ["[]", "[null]"] {
            let text = format!(
                r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow","Action":"s3:*",
                    "{element}":{list}}}}}"#
            );
            assert!(check(&text, PolicyKind::Identity).is_err(), "{text}");
        }
    }
}
