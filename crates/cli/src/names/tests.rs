//! Tests of parsing, matching and suggestions.

use super::*;

const KNOWN: [&str; 9] = [
    "arn:aws:iam::111122223333:root",
    "arn:aws:iam::111122223333:user/eng/Ada",
    "arn:aws:iam::111122223333:user/deploy",
    "arn:aws:iam::111122223333:role/ci/deploy",
    "arn:aws:iam::111122223333:user/anonymous",
    "arn:aws:iam::111122223333:group/ada",
    "arn:aws:iam::111122223333:policy/ReadOnlyAccess",
    "arn:aws:iam::aws:policy/ReadOnlyAccess",
    "arn:aws:iam::aws:policy/service-role/AWSLambdaRole",
];

fn find(text: &str, kinds: &[Kind]) -> Result<String, String> {
    let name: Name = text.parse().unwrap();
    name.find(kinds, &KNOWN, "the test").map_err(|error| error.to_string())
}

#[test]
fn finds_an_entity_by_each_form() {
    let outsider = "arn:aws:iam::999999999999:user/ada";
    for (text, expected) in [
        ("ada", KNOWN[1]),
        ("user/ADA", KNOWN[1]),
        ("user/eng/ada", KNOWN[1]),
        ("root", KNOWN[0]),
        ("role/deploy", KNOWN[3]),
        ("assumed-role/Deploy/a", "arn:aws:sts::111122223333:assumed-role/deploy/a"),
        ("user/anonymous", KNOWN[4]),
        ("anonymous", "anonymous"),
        ("ec2.amazonaws.com", "ec2.amazonaws.com"),
        ("caller:abc", "caller:abc"),
        (outsider, outsider),
    ] {
        assert_eq!(find(text, Kind::PRINCIPALS).as_deref(), Ok(expected), "{text}");
    }
    assert_eq!(find("deploy", &[Kind::Role]).unwrap(), KNOWN[3]);
    assert_eq!(find("awslambdarole", &[Kind::Policy]).unwrap(), KNOWN[8]);
    assert!("".parse::<Name>().is_err());
}

#[test]
fn explains_why_a_name_selects_nothing() {
    let policy: &[Kind] = &[Kind::Policy];
    for (text, kinds, end) in [
        ("deploy", Kind::PRINCIPALS, format!("pass `{}` or `{}`", KNOWN[3], KNOWN[2])),
        ("ReadOnlyAccess", policy, format!("pass `{}` or `{}`", KNOWN[6], KNOWN[7])),
        ("group/ada", Kind::PRINCIPALS, "does not name a user or role".into()),
        ("adda", Kind::PRINCIPALS, "did you mean `user/Ada`?".into()),
        ("role/ada", Kind::PRINCIPALS, "did you mean `user/Ada`?".into()),
        ("user/ops/ada", Kind::PRINCIPALS, "did you mean `user/Ada`?".into()),
        ("LambdaRole", policy, "did you mean `policy/AWSLambdaRole`?".into()),
        ("grace", Kind::PRINCIPALS, "was not found in the test".into()),
    ] {
        let error = find(text, kinds).unwrap_err();
        assert!(error.ends_with(&end), "{text}: {error}");
    }
}

#[test]
fn a_path_cannot_change_the_type_or_the_owner() {
    let parts = Parts::parse("arn:aws:iam::111122223333:user/:role/:aws:policy/ada").unwrap();
    assert_eq!((parts.kind, parts.owner), (Some(Kind::User), Some(("aws", "111122223333"))));
    for other in ["user/", "arn:aws:s3:::user/a", "arn:aws:iam:eu:1:user/a", "assumed-role/a"] {
        assert_eq!(Parts::parse(other), None, "{other}");
    }
}
