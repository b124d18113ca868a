//! Tests of the formats, with hostile text.

use serde_json::Value;
use tidegate_proto::compliance::v1::FindingIdentity;

use super::*;

const HOSTILE: &str = "<script>`<b>`\"\u{1b}[2J";

fn report() -> ComplianceReport {
    let finding = |status: i32| ComplianceFinding {
        requirement: format!("8.{status}"),
        status,
        summary: HOSTILE.to_owned(),
        identities: vec![FindingIdentity { arn: HOSTILE.to_owned(), detail: HOSTILE.to_owned() }],
        exceptions: vec![FindingException { reason: HOSTILE.to_owned(), ..Default::default() }],
        ..ComplianceFinding::default()
    };
    ComplianceReport {
        account_name: HOSTILE.to_owned(),
        findings: (0..=5).map(finding).collect(),
        ..ComplianceReport::default()
    }
}

#[test]
fn unrecognized_statuses_are_unknown() {
    assert_eq!(totals(&report()), "1 failed, 3 unknown, 1 passed, 1 out of scope");
    let events: Vec<Value> = serde_json::from_str(&ocsf(&report())).unwrap();
    let ids: Vec<_> = events.iter().map(|event| &event["compliance"]["status_id"]).collect();
    assert_eq!(ids, [2, 1, 3, 2, 99, 2].map(Value::from).each_ref());
}

#[test]
fn every_format_has_the_disclaimer_and_no_control_characters() {
    for text in [html(&report()).unwrap(), csv(&report()), ocsf(&report())] {
        assert!(text.contains(DISCLAIMER) && !text.contains('\u{1b}'), "{text}");
    }
}

#[test]
fn html_escapes_text() {
    let html = html(&report()).unwrap();
    assert!(!html.contains("<script") && !html.contains("<b>"), "{html}");
}

#[test]
fn csv_cells_are_never_formulas() {
    for (text, expected) in [
        ("a-b", "\"a-b\""),
        ("=1+1", "\"'=1+1\""),
        ("a;=1;b", "\"a;'=1;b\""),
        ("a;\"=1", "\"a;'\"\"=1\""),
        ("+1", "\"'+1\""),
        ("-1", "\"'-1\""),
        ("\t@SUM(A1)", "\"' @SUM(A1)\""),
        ("a\r\n=1", "\"a \n'=1\""),
        ("\",=1", "\"\"\",=1\""),
    ] {
        assert_eq!(csv::cell(text), expected);
    }
}
