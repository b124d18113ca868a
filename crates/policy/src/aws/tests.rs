//! AWS's answers to policies, row by row, and AWS's own policies.

use serde::Deserialize;

use super::*;
use crate::{PolicyDocument, aws_managed};

/// A policy and what AWS answers to it.
#[derive(Deserialize)]
struct Row {
    kind: String,
    document: String,
    accepted: bool,
    code: Option<String>,
    message: Option<String>,
}

/// Rows that are deliberately not followed: line of the file, and why.
const NOT_FOLLOWED: [(usize, &str); 0] = [];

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

    /// The answer to a call that brings this policy.
    fn answer(&self) -> Result<(), PolicyError> {
        match self.kind.as_str() {
            "managed" => check_managed(&self.document)?,
            _ => check(&self.document, self.kind())?,
        }
        PolicyDocument::parse(&self.document, self.kind()).map(|_| ())
    }

    /// True if the row has this sentence. Some rows have several in backticks: AWS chooses one of
    /// them.
    fn can_be(&self, sentence: &str) -> bool {
        let Some(message) = &self.message else { return true };
        let mut several = message.split('`').skip(1).step_by(2).peekable();
        if several.peek().is_some() {
            several.any(|one| one == sentence)
        } else {
            message == sentence
        }
    }

    /// Our answer, where it differs from AWS's.
    fn difference(&self) -> Option<String> {
        match self.answer() {
            Ok(()) if self.accepted => None,
            Ok(()) => Some("accepted".to_owned()),
            Err(error) => {
                let as_aws = !self.accepted
                    && self.can_be(error.aws_sentence())
                    && self.code.as_deref().is_none_or(|code| code == error.code());
                (!as_aws).then(|| format!("{} {error}", error.code()))
            }
        }
    }
}

#[test]
fn policies_are_taken_and_refused_as_aws_does() {
    assert_eq!(rows().len(), 216);
    let mut wrong = Vec::new();
    for (number, row) in rows().iter().enumerate() {
        let listed = NOT_FOLLOWED.iter().any(|(line, _)| *line == number + 1);
        let difference = row.difference();
        if difference.is_some() != listed {
            let answer = difference.unwrap_or_else(|| "as AWS does, but it is listed".to_owned());
            let Row { kind, document, message, .. } = row;
            wrong.push(format!(
                "{} {kind} {document}\n  AWS: {message:?}\n  here: {answer}",
                number + 1
            ));
        }
    }
    assert!(wrong.is_empty(), "{} rows:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn the_parser_knows_the_sentence_of_what_it_refuses() {
    for row in rows().iter().filter(|row| row.kind != "managed" && row.kind != "boundary") {
        if let Err(error) = PolicyDocument::parse(&row.document, row.kind()) {
            assert!(row.can_be(error.aws_sentence()), "{}: {error}", row.document);
        }
    }
}

#[test]
fn the_policies_of_aws_pass() {
    for policy in aws_managed::all() {
        assert_eq!(check_managed(&policy.document), Ok(()), "{}", policy.name);
    }
}

/// AWS looks for one kind of mistake in the whole policy. Then it looks for the next kind.
#[test]
fn the_first_mistake_is_told_in_the_order_of_aws() {
    let mut policy = r#"{"Statement":[
{"Sid":"a b","Effect":"allow","Action":"s*:Get","Resource":"x","Principal":"*"},
{"Effect":"Maybe"}]}"#
        .to_owned();
    for (sentence, line, from, to) in [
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
        assert_eq!((error.aws_sentence(), error.line()), (sentence, line), "{policy}");
        assert!(policy.contains(from), "{from}");
        policy = policy.replacen(from, to, 1);
    }
    assert_eq!(check_managed(&policy), Ok(()));
}

/// Quarantines of keys are allowed on these resources, which AWS does not have.
#[test]
fn a_policy_can_name_access_keys() {
    let text = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
"Action":"tidegate:Quarantine","Resource":"arn:aws:iam::123456789012:access-key/*"}}"#;
    assert_eq!(check_managed(text), Ok(()));
}

#[test]
fn a_list_of_nothing_names_no_resource() {
    for element in ["Resource", "NotResource"] {
        for list in ["[]", "[null]"] {
            let text = format!(
                r#"{{"Version":"2012-10-17","Statement":{{"Effect":"Allow","Action":"s3:*","{element}":{list}}}}}"#
            );
            assert!(check(&text, PolicyKind::Identity).is_err(), "{text}");
        }
    }
}
