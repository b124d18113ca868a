//! Tests for policy summaries.

use serde_json::{Value, json};

use super::*;

fn summarize(kind: PolicyKind, statements: &Value) -> Summary {
    let text = json!({"Version": "2012-10-17", "Statement": statements}).to_string();
    Summary::new(Catalog::built_in(), &text, kind)
}

fn text(cell: &Cell) -> String {
    let more = if cell.omitted > 0 { format!("+{}", cell.omitted) } else { String::new() };
    format!("{} {} {more}", cell.text, cell.values.join(" ")).trim().to_owned()
}

fn allow(action: &Value) -> Value {
    json!({"Effect": "Allow", "Action": action, "Resource": "*"})
}

#[test]
fn describes_actions() {
    for (action, expected) in [
        (json!("*"), "All actions *"),
        (json!("S3:*"), "All actions S3:*"),
        (json!("shop:*"), "All actions shop:*"),
        (json!("s3:GetObject"), "Limited: read s3:GetObject"),
        (json!("sqs:Tag*"), "Limited: tagging sqs:Tag*"),
        (json!(["sqs:Tag*", "sqs:UntagQueue"]), "Full: tagging sqs:Tag* sqs:UntagQueue"),
        (json!("iam:PutUserPolicy"), "Limited: permissions management iam:PutUserPolicy"),
        (json!("s3:Levitate"), "Includes actions that are not in the catalog s3:Levitate"),
        (json!("shop:Pay"), "Access levels unknown: the service is not in the catalog shop:Pay"),
    ] {
        let rows = summarize(PolicyKind::Identity, &allow(&action)).rows;
        assert_eq!(rows.iter().map(|row| text(&row.actions)).collect::<Vec<_>>(), [expected]);
    }
}

#[test]
fn a_wildcard_in_the_prefix_names_no_service() {
    assert!(["*", "*:Get*", "s?:GetObject"].iter().all(|p| Subject::of(p) == Subject::AnyService));
}

#[test]
fn merges_only_statements_with_the_same_scope() {
    let tls = json!({"Bool": {"aws:SecureTransport": "false"}});
    let statements = json!([
        allow(&json!("s3:GetObject")),
        allow(&json!("s3:PutObject")),
        {"Effect": "Allow", "Action": "s3:DeleteObject", "NotResource": "arn:aws:s3:::a/*"},
        {"Effect": "Allow", "NotAction": "iam:*", "Resource": "*"},
        {"Effect": "Allow", "NotAction": "sts:*", "Resource": "*"},
        {"Effect": "Deny", "Action": "s3:*", "Resource": "*", "Condition": tls},
    ]);
    let line = |row: &SummaryRow| {
        let cells = [&row.actions, &row.resources, &row.conditions].map(text);
        format!("{} | {}", if row.is_deny { "Deny" } else { "Allow" }, cells.join(" | "))
    };
    assert_eq!(
        summarize(PolicyKind::Identity, &statements).rows.iter().map(line).collect::<Vec<_>>(),
        [
            "Deny | All actions s3:* | All resources | without TLS",
            "Allow | All actions except iam:* | All resources | None",
            "Allow | All actions except sts:* | All resources | None",
            "Allow | Limited: read, write s3:GetObject s3:PutObject | All resources | None",
            "Allow | Limited: write s3:DeleteObject | All resources except arn:aws:s3:::a/* | None",
        ]
    );
}

#[test]
fn a_long_list_does_not_hide_a_wildcard() {
    let list = |last: &str| ["a", "b", "c", "d", last].map(Box::<str>::from).to_vec();
    assert_eq!(text(&resources(&ResourceBlock::Resource(list("*")))), "All resources");
    assert_eq!(text(&resources(&ResourceBlock::Resource(list("e*")))), "e* a b c +1");
    let pairs = |last| list(last).into_iter().map(|name| ("AWS".into(), name)).collect();
    assert_eq!(text(&principals(&PrincipalBlock::Principal(pairs("*")))), "Anyone");
    let negated = principals(&PrincipalBlock::NotPrincipal(pairs("e")));
    assert_eq!(text(&negated), "Anyone except a b c d +1");
}

#[test]
fn an_rcp_does_not_deny_an_unsupported_action() {
    let deny =
        json!({"Effect": "Deny", "Principal": "*", "Action": "kms:RetireGrant", "Resource": "*"});
    let rows = summarize(PolicyKind::ResourceControl, &deny).rows;
    assert!(rows[0].actions.text.starts_with("No effect"));
}

#[test]
fn reports_its_limits() {
    let services: Vec<_> = (0..=ROWS_MAX).map(|number| format!("s{number}x:A")).collect();
    let summary = summarize(PolicyKind::Identity, &allow(&json!(services)));
    assert_eq!((summary.rows.len(), summary.omitted), (ROWS_MAX, 1));
    assert!(summary.render().unwrap().contains("The summary is incomplete"));
    let patterns: Vec<_> = (0..1_000).map(|number| format!("ec2:*{number}")).collect();
    let rows = summarize(PolicyKind::Identity, &allow(&json!(patterns))).rows;
    assert!(rows[0].actions.text.contains("too many wildcards"));
    let invalid = summarize(PolicyKind::Identity, &json!({"Effect": "Allow"}));
    assert!(invalid.render().unwrap().contains("No summary"));
}
