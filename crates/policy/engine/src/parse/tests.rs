//! Tests of accepted and rejected policies, and of error locations.

use super::*;

/// Returns the error text without AWS's message.
fn detail(error: &PolicyError) -> String {
    let text = error.to_string();
    let detail = text.strip_prefix(error.aws_message()).unwrap();
    detail.trim_start().to_owned()
}

/// `expected` is `ok` or the error text. Valid policies must also survive a round trip.
fn check(kind: PolicyKind, text: &str, expected: &str) {
    match PolicyDocument::parse(text, kind) {
        Ok(document) => {
            assert_eq!(expected, "ok", "{text}");
            let reparsed = PolicyDocument::parse(&document.to_json(), kind).unwrap();
            assert_eq!(document.source(), text);
            assert_eq!((document.version(), document.id()), (reparsed.version(), reparsed.id()));
            assert_eq!(document.statements().len(), reparsed.statements().len());
            assert!(
                document
                    .statements()
                    .iter()
                    .zip(reparsed.statements())
                    .all(|(a, b)| a.eq_ignoring_span(b)),
                "{text}"
            );
            assert_eq!(document.to_json(), reparsed.to_json());
        }
        Err(error) => assert_eq!(detail(&error), expected, "{text}"),
    }
}

/// Checks a single-statement policy with `element` added to the required elements.
fn with(kind: PolicyKind, element: &str, expected: &str) {
    let rest = match kind {
        PolicyKind::Trust => r#""Effect":"Allow","Action":"sts:AssumeRole""#,
        _ => r#""Effect":"Allow","Action":"s3:*","Resource":"*""#,
    };
    check(kind, &format!("{{\n\"Statement\":{{\n{element},\n{rest}}}}}"), expected);
}

#[test]
fn identity_policies() {
    use PolicyKind::Identity;
    let ok = r#"{"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}"#;
    check(Identity, ok, "ok");
    check(
        Identity,
        &format!("{ok}x"),
        "Line 1, column 64: expected the end of the document, found `x`",
    );
    check(Identity, "", "Line 1, column 1: expected a JSON value, found the end of the document");
    check(
        Identity,
        "{\n  \"Statement\": [}\n",
        "Line 2, column 17: expected a JSON value, found `}`",
    );
    check(Identity, "{}", "Line 1, column 1: expected a `Statement`, found none");
    check(
        Identity,
        r#"{"Statement":[{"Effect":"allow","Action":"s3:*","Resource":"*"}]}"#,
        "Line 1, column 25: expected `Allow` or `Deny`, found `allow`",
    );
    check(
        Identity,
        r#"{"Statement":[{"Effect":"Allow","Effect":"Deny"}]}"#,
        "Line 1, column 33: expected unique object keys, found `Effect` again",
    );
    check(
        Identity,
        r#"{"Statement":[{"Effect":"Allow","Action":"s3","Resource":"*"}]}"#,
        "Line 1, column 42: expected an action as `service:Name`, or `*`, found `s3`",
    );
    check(
        Identity,
        r#"{"Statement":[{"Effect":"Allow","Action":"s3:*","Resource":"*","Principal":"*"}]}"#,
        "Line 1, column 64: expected no principal in this kind of policy, found `Principal`",
    );
    check(
        Identity,
        r#"{"Id":"x","Statement":[]}"#,
        "Line 1, column 23: expected at least one statement, found an empty array",
    );
    check(
        Identity,
        concat!(
            r#"{"Statement":[{"Effect":"Allow","Action":"s3:*","Resource":"*","#,
            r#""Condition":{"StringEqual":{"a:b":"c"}}}]}"#,
        ),
        "Line 1, column 77: expected a condition operator, found `StringEqual`",
    );
    check(
        Identity,
        "{\"Id\":\"\u{4e2d}\"}",
        "Line 1, column 8: expected characters up to U+00FF, found `\\u{4e2d}`",
    );
}

#[test]
fn trust_policies() {
    use PolicyKind::Trust;
    let ok = r#"{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":
        ["123456789012"],"Service":"ec2.amazonaws.com"},"Action":"sts:AssumeRole","Condition":
        {"Bool":{"aws:MultiFactorAuthPresent":true},"StringLike":{"a:b":["x*","y"]}}}]}"#;
    check(Trust, ok, "ok");
    check(
        Trust,
        concat!(
            r#"{"Statement":{"Effect":"Allow","Principal":{"AWS":"*"},"Action":"sts:AssumeRole","#,
            r#""Resource":"*"}}"#,
        ),
        "Line 1, column 82: expected no resource in a trust policy, found `Resource`",
    );
    check(
        Trust,
        r#"{"Statement":{"Effect":"Allow","Action":"sts:AssumeRole"}}"#,
        "Line 1, column 14: expected a `Principal` in the statement, found none",
    );
}

#[test]
fn elements() {
    use PolicyKind::{Boundary, Identity, Resource, ServiceControl, Session, Trust};
    for kind in [Identity, Boundary, Session, ServiceControl] {
        with(kind, r#""Sid":"A1""#, "ok");
        with(
            kind,
            r#""Principal":"*""#,
            "Line 3, column 1: expected no principal in this kind of policy, found `Principal`",
        );
        with(
            kind,
            r#""Sid":"a b""#,
            "Line 3, column 7: expected a `Sid` of letters and digits, found `a b`",
        );
    }
    with(Resource, r#""Sid":"a b","Principal":"*""#, "ok");
    with(
        Trust,
        r#""Principal":"*""#,
        "Line 3, column 13: expected principals of a trust policy as an object, such as \
         `{\"AWS\": \"*\"}`, found `*`",
    );
    with(
        Trust,
        r#""NotPrincipal":"*""#,
        "Line 3, column 1: expected `Principal` in a trust policy, found `NotPrincipal`",
    );
    with(
        Identity,
        r#""NotAction":"s3:*""#,
        "Line 4, column 18: expected either `Action` or `NotAction`, found `Action`",
    );
    with(
        Identity,
        r#""NotResource":"*""#,
        "Line 4, column 34: expected either `Resource` or `NotResource`, found `Resource`",
    );
    with(
        Identity,
        r#""action":"s3:*""#,
        "Line 3, column 1: expected one of `Sid`, `Effect`, `Principal`, `Action`, `Resource` \
         (or their `Not` forms) and `Condition`, found `action`",
    );
}

/// Strings that resemble principals but are invalid.
const INVALID_PRINCIPALS: [&str; 22] = [
    "AIDA1234567890",
    "AIDA1234567890example",
    "AGPA1234567890EXAMPLE",
    "ANPA1234567890EXAMPLE",
    "AKIA1234567890EXAMPLE",
    "ADMINISTRATORSEXAMPLE",
    "arn:aws:s3:::photos",
    "arn:aws:sqs::123456789012:root",
    "arn:aws:iam::123456789012:root/ada",
    "arn:aws:iam::123456789012:user",
    "arn:aws:iam::123456789012:user/",
    "arn:aws:iam::123456789012:user/team/",
    "arn:aws:iam::123456789012:group/team",
    "arn:aws:iam::123456789012:policy/photos",
    "arn:aws:iam::123456789012:instance-profile/web",
    "arn:aws:iam::123456789012:saml-provider/idp",
    "arn:aws:iam::aws:role/r",
    "arn:aws:iam:eu-west-1:123456789012:role/r",
    "arn:aws:sts::123456789012:assumed-role/r",
    "arn:aws:sts::123456789012:assumed-role/r/",
    "arn:aws:sts::123456789012:assumed-role/path/r/s",
    "arn:aws:sts::123456789012:federated-user/",
];

#[test]
fn validates_principals() {
    use PolicyKind::Trust;
    let aws = "Line 3, column 20: expected an account ID, an ARN without wildcards, a unique ID, \
         or `*`, found ";
    for (value, expected) in [
        ("*", "ok".to_owned()),
        ("123456789012", "ok".to_owned()),
        ("AIDA1234567890EXAMPLE", "ok".to_owned()),
        ("arn:aws:iam::123456789012:root", "ok".to_owned()),
        ("AROA1234567890EXAMPLE", "ok".to_owned()),
        ("arn:aws-cn:iam::123456789012:root", "ok".to_owned()),
        ("arn:aws:iam::123456789012:user/team/ada", "ok".to_owned()),
        ("arn:aws:iam::123456789012:role/aws-service-role/x.amazonaws.com/Linked", "ok".to_owned()),
        ("arn:aws:sts::123456789012:assumed-role/r/s", "ok".to_owned()),
        ("arn:aws:sts::123456789012:federated-user/guest", "ok".to_owned()),
        ("arn:aws:iam::123456789012:user/*", format!("{aws}`arn:aws:iam::123456789012:user/*`")),
        ("12345678901", format!("{aws}`12345678901`")),
        ("", format!("{aws}``")),
        ("ada", format!("{aws}`ada`")),
    ]
    .into_iter()
    .chain(INVALID_PRINCIPALS.map(|value| (value, format!("{aws}`{value}`"))))
    {
        with(Trust, &format!(r#""Principal":{{"AWS":"{value}"}}"#), &expected);
    }
    with(
        Trust,
        r#""Principal":{"Service":["ec2.amazonaws.com","*"],"Federated":"accounts.google.com"}"#,
        "ok",
    );
    with(
        Trust,
        r#""Principal":{"Service":"ec2"}"#,
        "Line 3, column 24: expected a service such as `ec2.amazonaws.com`, found `ec2`",
    );
    with(
        Trust,
        r#""Principal":{"aws":"*"}"#,
        "Line 3, column 14: expected `*`, or an object of `AWS`, `Service`, `Federated` or \
         `CanonicalUser`, found `aws`",
    );
}

#[test]
fn validates_conditions() {
    use PolicyKind::Identity;
    let with = |condition: &str, expected: &str| {
        with(Identity, &format!(r#""Condition":{condition}"#), expected);
    };
    with(r#"{"Bool":{"aws:SecureTransport":false},"NumericLessThan":{"a:b":[1,"2",3.5e2]}}"#, "ok");
    with(r#"{"StringLike":{"aws:ResourceTag/two words":"x"}}"#, "ok");
    with(
        r#"{"StringLike":{"a:b":"x","A:B":"y"}}"#,
        "Line 3, column 38: expected unique condition keys (ignoring case), found `A:B` again",
    );
    with(
        r#"{"StringLike":{"a:b":"x"},"stringlike":{"c:d":"y"}}"#,
        "Line 3, column 39: expected unique condition operators, found `StringLike` again",
    );
    with(
        r#"{"NullIfExists":{"a:b":"x"}}"#,
        "Line 3, column 14: expected a condition operator, found `NullIfExists`",
    );
    with(
        r#"{"Bool":{"a:b":{}}}"#,
        "Line 3, column 28: expected a string, number or boolean, found an object",
    );
    with(
        r#"{"Bool":{"a:b":null}}"#,
        "Line 3, column 28: expected a string, number or boolean, found null",
    );
    for key in ["", "a b", "a:b c", "aws:", ":team", ":"] {
        with(
            &format!(r#"{{"Bool":{{"{key}":"x"}}}}"#),
            &format!("Line 3, column 22: expected a condition key as `service:key`, found `{key}`"),
        );
    }
    for key in [
        "a:b",
        "team",
        "accounts.google.com:aud",
        "oidc.example.com/id/1:sub",
        "aws:ResourceTag/a:b c",
    ] {
        with(&format!(r#"{{"StringEquals":{{"{key}":"x"}}}}"#), "ok");
    }
    with(
        r#"{"ForAllValues:Null":{"a:b":true},"Null":{"a:b":true},"ForAnyValue:Null":{"a:b":true}}"#,
        "ok",
    );
    with(r"[]", "Line 3, column 13: expected conditions as an object of operators, found an array");
}

#[test]
fn actions_and_resources() {
    let action = |action: &str, expected: &str| {
        check(
            PolicyKind::Identity,
            &format!(r#"{{"Statement":{{"Effect":"Deny","Action":"{action}","Resource":"*"}}}}"#),
            expected,
        );
    };
    for valid in ["*", "s3:*", "s3:Get?bject", "*:Get*", "a-b:c", "s3:Get Object"] {
        action(valid, "ok");
    }
    for bad in ["", "s3", ":Get", "s3:", "s3:a:b", "s 3:Get"] {
        action(
            bad,
            &format!(
                "Line 1, column 40: expected an action as `service:Name`, or `*`, found `{bad}`"
            ),
        );
    }
    let resource = |resource: &str, expected: &str| {
        check(
            PolicyKind::Identity,
            &format!(r#"{{"Statement":{{"Effect":"Deny","Action":"*","Resource":"{resource}"}}}}"#),
            expected,
        );
    };
    for valid in [
        "*",
        "arn:aws:s3:::b/*",
        "arn:aws:s3*",
        "arn:aws:iam::*:user/${aws:username}",
        "arn:*:*:*:*:*",
    ] {
        resource(valid, "ok");
    }
    // Version 2008-10-17 has no variables, so this is literal text.
    resource("arn:aws:iam::${aws:userid}:user/a", "ok");
    for bad in ["", "b", "arn:aws", "arn:aws:", "arn:aws:s3::b", "s3:*", "?"] {
        resource(
            bad,
            &format!("Line 1, column 55: expected a resource as an ARN, or `*`, found `{bad}`"),
        );
    }
}

#[test]
fn rejects_duplicate_sids_and_oversized_documents() {
    let one = r#"{"Sid":"A","Effect":"Allow","Action":"*","Resource":"*"}"#;
    check(
        PolicyKind::Identity,
        &format!(r#"{{"Statement":[{one},{one}]}}"#),
        "Line 1, column 72: expected a unique `Sid`, found `A` again",
    );
    let many = |n: usize| {
        let numbered = |n| one.replace(r#""A""#, &format!(r#""S{n}""#));
        let statements: Vec<String> = (0..n).map(|i| numbered(i % 40)).collect();
        let text = format!(r#"{{"Statement":[{}]}}"#, statements.join(","));
        PolicyDocument::parse(&text, PolicyKind::Identity).map_err(|e| e.found().to_owned())
    };
    assert_eq!(many(40).map(|document| document.statements().len()), Ok(40));
    assert_eq!(many(41).map(|_| ()), Err("`S0` again".to_owned()));
    let large = " ".repeat(DOCUMENT_MAX + 1);
    check(
        PolicyKind::Identity,
        &large,
        "Line 1, column 1: expected at most 1048576 bytes, found 1048577 bytes",
    );
}

#[test]
fn truncates_offending_value() {
    let text = format!(r#"{{"Statement":{{"Effect":"{}"}}}}"#, "x".repeat(10_000));
    assert!(
        PolicyDocument::parse(&text, PolicyKind::Identity).unwrap_err().to_string().len() < 300
    );
}

#[test]
fn white_space_is_not_counted() {
    let text =
        "{ \"Statement\" : [ {\n\"Effect\":\"Allow\",\"Action\":\"*\",\"Resource\":\"*\"} ] }";
    let document = PolicyDocument::parse(text, PolicyKind::Identity).unwrap();
    assert_eq!(document.counted_size(), text.chars().filter(|c| *c != ' ' && *c != '\n').count());
}

#[test]
fn restricts_variable_positions() {
    let check = |resource: &str, good: bool| {
        let text = format!(
            r#"{{"Statement":{{"Effect":"Allow","Action":"*","NotResource":["{resource}"]}},
                "Version":"2012-10-17"}}"#
        );
        let found = PolicyDocument::parse(&text, PolicyKind::Identity).map_err(|e| detail(&e));
        let expected = format!(
            "Line 1, column 60: expected variables only after the fifth colon of a resource, \
             found `{resource}`"
        );
        assert_eq!(found.map(|_| ()), if good { Ok(()) } else { Err(expected) });
    };
    check("arn:aws:s3:::${aws:username}", true);
    check("arn:aws:s3:::b/${aws:username}:${aws:userid}", true);
    check("arn:*:kms:*:${aws:PrincipalAccount}:key/*", true);
    check("arn:*:kms:*:${AWS:resourceaccount}:key/${aws:username}", true);
    check("arn:aws:kms:${aws:RequestedRegion}:1:key/*", true);
    check("arn:aws:${aws:RequestedRegion}:eu-west-1:1:key/*", false);
    check("arn:aws:kms:*:${aws:PrincipalTag/account}:key/*", false);
    check("arn:aws:kms:*:${aws:PrincipalAccount, '1'}:key/*", false);
    check("arn:aws:s3::${aws:username}", false);
}

#[test]
fn validates_rcp_syntax() {
    let check = |statement: &str, expected: &str| {
        let text = format!(r#"{{"Statement":{statement}}}"#);
        check(PolicyKind::ResourceControl, &text, expected);
    };
    let at = "Line 1, column 14: expected";
    // `RCPFullAWSAccess` as AWS attaches it.
    check(r#"[{"Effect":"Allow","Principal":"*","Action":"*","Resource":"*"}]"#, "ok");
    check(
        r#"{"Sid":"A","Effect":"Deny","Principal":"*","Action":["s3:*","sts:AssumeRole"],
            "NotResource":"arn:aws:s3:::b","Condition":{"Bool":{"aws:SecureTransport":"false"}}}"#,
        "ok",
    );
    check(r#"{"Effect":"Deny","Principal":{"AWS":"*"},"Action":"s3:*","Resource":"*"}"#, "ok");
    for (principal, found) in [
        (r#""Principal":{"AWS":"123456789012"}"#, "a different principal"),
        (r#""Principal":{"AWS":["*","123456789012"]}"#, "a different principal"),
        (r#""NotPrincipal":"*""#, "a different principal"),
    ] {
        check(
            &format!(r#"{{"Effect":"Deny",{principal},"Action":"s3:*","Resource":"*"}}"#),
            &format!("{at} `\"Principal\": \"*\"` in a resource control policy, found {found}"),
        );
    }
    check(
        r#"{"Effect":"Deny","Principal":"*","NotAction":"s3:*","Resource":"*"}"#,
        &format!("{at} `Action` in a resource control policy, found `NotAction`"),
    );
    check(
        r#"{"Effect":"Deny","Principal":"*","Action":"*","Resource":"*"}"#,
        &format!("{at} service-specific actions in a resource control policy, found `*`"),
    );
    for rest in [
        r#""Action":"s3:*","Resource":"*""#,
        r#""Action":"*","Resource":"arn:aws:s3:::b""#,
        r#""Action":"*","Resource":"*","Condition":{"Bool":{"a:b":"true"}}"#,
    ] {
        check(
            &format!(r#"{{"Effect":"Allow","Principal":"*",{rest}}}"#),
            &format!(
                "{at} `Deny` (or a full-access `Allow`) in a resource control policy, found `Allow`"
            ),
        );
    }
}

#[test]
fn scps_support_everything_except_principals() {
    let check = |statement: &str, expected: &str| {
        let text = format!(r#"{{"Statement":{statement}}}"#);
        check(PolicyKind::ServiceControl, &text, expected);
    };
    check(
        r#"{"Effect":"Allow","NotAction":"iam:*","NotResource":"arn:aws:s3:::b",
            "Condition":{"Bool":{"a:b":"true"}}}"#,
        "ok",
    );
    check(
        r#"{"Effect":"Deny","NotPrincipal":"*","Action":"*","Resource":"*"}"#,
        "Line 1, column 31: expected no principal in this kind of policy, found `NotPrincipal`",
    );
}

#[test]
fn rejects_group_principal() {
    with(
        PolicyKind::Trust,
        r#""Principal":{"AWS":"arn:aws:iam::123456789012:group/g"}"#,
        "Line 3, column 20: expected an account ID, an ARN without wildcards, a unique ID, or \
         `*`, found `arn:aws:iam::123456789012:group/g`",
    );
}

/// Unusual input that AWS accepts, as a `Statement` value or a whole policy.
const UNUSUAL: [(PolicyKind, &str); 13] = [
    (
        PolicyKind::Identity,
        r#"{"Id":"x","Statement":{"Effect":"Deny","Action":"*","Resource":"*"}}"#,
    ),
    (
        PolicyKind::Identity,
        r#"[{"Sid":"","Effect":"Deny","Action":"*","Resource":"*"},
            {"Sid":"","Effect":"Deny","Action":"s3:*","Resource":"*"}]"#,
    ),
    (
        PolicyKind::Resource,
        r#"[{"Sid":"a","Effect":"Deny","Principal":"*","Action":"*"},
            {"Sid":"a","Effect":"Deny","Principal":"*","Action":"s3:*"}]"#,
    ),
    (
        PolicyKind::Identity,
        r#"{"Effect":"Deny","Action":"*","Resource":"*","Condition":{"Bool":{"team":"true"}}}"#,
    ),
    (PolicyKind::Trust, r#"{"Effect":"deny","Principal":{"AWS":"*"},"Action":"sts:AssumeRole"}"#),
    (PolicyKind::Resource, r#"{"Effect":"ALLOW","Principal":{"AWS":"*"},"Action":"s3:*"}"#),
    (
        PolicyKind::Identity,
        r#"{"Effect":"Deny","Action":"*","Resource":"*","Condition":{"Own":{}}}"#,
    ),
    (PolicyKind::Identity, r#"{"Effect":"Deny","Action":"*","Resource":[null,"*"]}"#),
    (PolicyKind::Identity, r#"{"Effect":"Deny","Action":"s3: Get ","Resource":"*"}"#),
    (PolicyKind::Identity, r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:s3"}"#),
    (PolicyKind::Identity, r#"{"Effect":"Allow","Action":"*","NotResource":"arn:aws:s3:x"}"#),
    (
        PolicyKind::Identity,
        r#"{"Effect":"Deny","Action":"*","Resource":"arn:aws:sqs:${aws:RequestedRegion}:1:q"}"#,
    ),
    (
        PolicyKind::Trust,
        r#"{"Effect":"Allow","Principal":{"AWS":111122223333},"Action":"sts:AssumeRole"}"#,
    ),
];

#[test]
fn unusual_policies_that_aws_accepts_are_parsed() {
    for (kind, text) in UNUSUAL {
        let whole = format!(r#"{{"Version":"2012-10-17","Statement":{text}}}"#);
        let text = if text.contains("Statement") { text } else { &whole };
        check(kind, text, "ok");
    }
}

#[test]
fn truncated_arn_only_removes_access() {
    let resources = |effect: &str, element: &str| {
        let text = format!(
            r#"{{"Statement":{{"Effect":"{effect}","Action":"*","{element}":["arn:aws:s3",
                "arn:aws:s3*"]}}}}"#
        );
        let document = PolicyDocument::parse(&text, PolicyKind::Identity).unwrap();
        match &document.statements()[0].resources {
            ResourceBlock::Resource(list) | ResourceBlock::NotResource(list) => list.join(" "),
            ResourceBlock::None => String::new(),
        }
    };
    let (whole, bare) = ("arn:aws:s3:*:*:* arn:aws:s3*", "arn:aws:s3 arn:aws:s3*");
    assert_eq!(resources("Deny", "Resource"), whole);
    assert_eq!(resources("Allow", "NotResource"), whole);
    assert_eq!(resources("Allow", "Resource"), bare);
    assert_eq!(resources("Deny", "NotResource"), bare);
}
