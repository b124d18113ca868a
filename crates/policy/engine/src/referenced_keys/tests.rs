//! Tests of the keys that are listed for a policy.

use crate::{Arn, CompiledPolicy, PolicyDocument, PolicyKind, PolicySource};

fn check(version: &str, expected: &[&str]) {
    let statement = r#"{"Effect": "Allow", "Action": "*", "Sid": "username",
        "Resource": "arn:aws:s3:::home/${aws:\u0075sername}/${*}",
        "Condition": {"StringEquals": {"s3:prefix": ["${aws:userid}", "aws:SourceIp"]}}}"#;
    let text = format!(r#"{{"Version": "{version}", "Statement": {statement}}}"#);
    let document = PolicyDocument::parse(&text, PolicyKind::Identity).unwrap();
    assert_eq!(document.referenced_keys().collect::<Vec<_>>(), expected);

    let source = PolicySource::Managed(Arn::parse("arn:aws:iam::111122223333:policy/p").unwrap());
    let policy = CompiledPolicy::compile(source, &document);
    let mut compiled: Vec<String> = policy.referenced_keys().map(ToString::to_string).collect();
    let mut expected = expected.to_vec();
    compiled.sort();
    expected.sort_unstable();
    assert_eq!(compiled, expected);
}

#[test]
fn lists_conditions_and_variables() {
    check("2012-10-17", &["aws:username", "s3:prefix", "aws:userid"]);
}

#[test]
fn the_old_version_has_no_variables() {
    check("2008-10-17", &["s3:prefix"]);
}
