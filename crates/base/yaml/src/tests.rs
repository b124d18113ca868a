//! Tests of the two dialects, the limits and the output.

use serde_json::json;

use super::*;

type Parser = fn(&str) -> Result<Value, Error>;

fn check(parse: Parser, cases: &[(&str, &str)]) {
    for (text, json) in cases {
        assert_eq!(serde_json::to_string(&parse(text).unwrap()).unwrap(), *json, "{text}");
    }
}

fn nested(depth: usize) -> String {
    "{a: ".repeat(depth) + &"}".repeat(depth)
}

#[test]
fn ambiguous_scalars_are_strings() {
    let text = "[no, on, N, 012345678901, 2012-10-17, 1:30, 1_000, True, 12]";
    let json = r#"["no","on","N","012345678901","2012-10-17","1:30","1_000",true,12]"#;
    check(from_str, &[(text, json)]);
    assert_eq!(from_str::<Vec<String>>("[1.10]").unwrap(), ["1.10"]);
}

#[test]
fn keys_keep_their_order_and_override_merged_ones() {
    let text = "y: &y {a: 1, b: 2}\nx: {c: 0, <<: [*y, {a: 5, z: 1}], b: 3}";
    let json = r#"{"y":{"a":1,"b":2},"x":{"c":0,"b":3,"a":1,"z":1}}"#;
    check(from_str, &[(text, json)]);
    check(parse_template, &[(text, json)]);
}

#[test]
fn rejects_documents_with_several_readings() {
    for (text, message) in [
        ("a: 1\nb: 2\na: 3", "duplicate mapping key `a` is not allowed here at line 3 column 1"),
        ("a: 1\n---\nb: 2", "multiple found"),
        ("a: !Ref b", "unsupported tag `!Ref`"),
        ("a: 1 # comment\u{2028}b: 2", "U+2028"),
        ("a: 123e4567", "not a finite number"),
    ] {
        let error = from_str::<Value>(text).unwrap_err().to_string();
        assert!(error.contains(message), "{text}: {error}");
    }
    assert!(parse_template("a: 1 # comment\u{85}b: 2").is_err());
    assert!(serde_json::from_str::<Value>(r#"{"a": 1, "a": 2}"#).is_err());
}

#[test]
fn rejects_deep_and_huge_documents() {
    let aliases = format!("a: &a {}\nb: [{}]", "x".repeat(100_000), "*a, ".repeat(1_000));
    for parse in [from_str, from_str_with_path, parse_template] as [Parser; 3] {
        assert!(parse(&nested(DEPTH_MAX)).is_ok());
        for text in [&nested(DEPTH_MAX + 1), &"- ".repeat(50_000), &aliases] {
            let error = parse(text).unwrap_err();
            assert!(error.message.contains("too large or too complex"), "{error}");
        }
        assert!(parse(&"[".repeat(50_000)).is_err());
    }
}

#[test]
fn templates_are_read_as_cloudformation_reads_them() {
    check(
        parse_template,
        &[
            (
                "[no, 'no', On, N, y, !!str no, &a yes, *a]",
                r#"[false,"no",true,"N","y","no",true,true]"#,
            ),
            ("[!Ref no, !GetAZs , {Sub: x}]", r#"[{"Ref":"no"},{"Fn::GetAZs":""},{"Sub":"x"}]"#),
            ("!GetAtt A.B.C", r#"{"Fn::GetAtt":["A","B.C"]}"#),
            ("!If [C, !Base64 {a: b}]", r#"{"Fn::If":["C",{"Fn::Base64":{"a":"b"}}]}"#),
            ("a: 1\nb: 2\na: 3", r#"{"a":3,"b":2}"#),
            ("\u{feff}{\"a\": \"no\", \"a\": \"on\"}", r#"{"a":"on"}"#),
        ],
    );
}

#[test]
fn output_quotes_strings_that_look_like_other_types() {
    for text in ["no", "on", "1:30", "1.10", "012345678901", "2012-10-17", "~", "<<", "="] {
        let yaml = to_string(&json!({"a": text})).unwrap();
        assert_eq!(yaml.replace('\'', "\""), format!("a: \"{text}\"\n"));
    }
    assert_eq!(to_string(&json!({"a": [{"b": "c"}]})).unwrap(), "a:\n- b: c\n");
}
