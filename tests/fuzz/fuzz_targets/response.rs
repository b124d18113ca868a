//! Fuzzes the response encoders. Independent parsers must accept their output for any text.

#![no_main]

use libfuzzer_sys::fuzz_target;
use tidegate_aws_protocol::{AwsError, Code, Fields, OperationRef, Service};
use tidegate_base::percent_decode;
use tidegate_console::sign_in::{Notice, render};
use tinyjson::JsonValue;

fn check_html(text: &str) {
    let page = |text| render(&Notice { heading: text, text, secrets: &[] }).expect("pages render");
    let markup = |html: &str| html.matches(['<', '>', '"', '\'']).collect::<String>();
    let html = page(text);
    assert_eq!(markup(&html), markup(&page("x")));
    assert!(!html.contains(|c: char| c.is_control() && !c.is_ascii_whitespace()));
}

fuzz_target!(|data: &[u8]| {
    let text = &*String::from_utf8_lossy(data);
    let service = Service::Sts;
    let operation = service.api().operation("GetCallerIdentity").expect("STS has this operation");
    let operation = OperationRef { service, operation };
    let output = Fields::new().with("Arn", text);
    let error = AwsError { hint: text.to_owned(), ..AwsError::new(Code::InvalidInput, text) };

    let xml = operation.encode_xml(&output, "id").expect("the output has the right shape");
    for body in [xml, error.body(Some(service), "id")] {
        roxmltree::Document::parse(&body).expect("the XML is well-formed");
    }
    let json = operation.encode_json(&output, "id").expect("the output has the right shape");
    for body in [json, error.body_json("id")] {
        body.parse::<JsonValue>().expect("the JSON is well-formed");
    }
    if let Some(hint) = error.hint_header() {
        assert!(hint.len() <= 1_024 && percent_decode(&hint).is_some(), "{hint}");
        assert!(http::HeaderValue::from_str(&hint).is_ok_and(|value| value.to_str().is_ok()));
    }
    check_html(text);
});
