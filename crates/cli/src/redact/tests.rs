//! Tests of the recognition of secrets.

use super::*;

const HEX: &str = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08";
const BASE64: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";

#[test]
fn scrubs_keys_and_keeps_ordinary_values() {
    let check = |input: &str, expected: &str| assert_eq!(scrub(input, &[input]), expected);
    check(HEX, REDACTED);
    check(BASE64, REDACTED);
    check(&format!("--cluster-key={HEX}"), "--cluster-key=<redacted>");
    check(
        "-----BEGIN PRIVATE KEY-----\nMC4CAQAwBQYDK2Vw\n-----END PRIVATE KEY-----",
        "-----BEGIN PRIVATE KEY-----\n<redacted>\n-----END PRIVATE KEY-----",
    );
    for ordinary in [
        "/missing/tidegate/production/n1/store/db",
        "arn:aws:iam::123456789012:role/ApplicationServer2",
        "GetServiceLastAccessedDetailsWithEntities",
        "0c7d7a52-5f0e-4a0b-9d55-3c1c0c1f6f11",
    ] {
        check(ordinary, ordinary);
    }
}

#[test]
fn parse_errors_have_a_position_but_no_value() {
    type Numbers = std::collections::BTreeMap<String, u64>;
    let error = parse_toml::<Numbers>("a = 1\nb = \"hunter2\"").unwrap_err();
    assert_eq!(error, "line 2, column 5: invalid type: string, expected u64");
    let error = parse_toml::<Numbers>("a = \"hunter2").unwrap_err();
    assert!(error.starts_with("line 1, ") && !error.contains("hunter2"), "{error}");
}
