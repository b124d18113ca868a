//! Property tests: parsers that share no code with the encoders accept every response.

use proptest::prelude::*;
use tidegate_base::{UnixMillis, percent_decode};
use tinyjson::JsonValue;

use super::*;
use crate::{Code, OperationRef, RestError};

/// Text in which the characters that some format treats specially are frequent.
const TEXT: &str = "([\\x00-\\x20\\x7f-\\xa0<>&\"'\\\\%\u{fffd}-\u{10000}\u{10ffff}\u{2028}]|]]>|\
     \\\\ud800|&#1;|\\PC){1,24}";

/// Returns what an XML parser should read for `text`, with line breaks normalized.
fn representable(text: &str) -> String {
    let is_excluded = |c| matches!(u32::from(c), 0..=8 | 11 | 12 | 14..=31 | 0xfffe | 0xffff);
    normalized(&text.replace(is_excluded, "\u{fffd}"))
}

fn normalized(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Returns a value of the shape with every member set, and `text` in every string.
fn filled(api: &Api, shape: usize, text: &str) -> Value {
    match &api.shape(shape).unwrap().kind {
        Kind::Structure(members) => {
            let add = |fields: Fields, member: &crate::api::Member| {
                fields.with(&member.name, filled(api, member.shape, text))
            };
            members.iter().fold(Fields::new(), add).into()
        }
        Kind::List(item) => Value::List(vec![filled(api, *item, text)]),
        Kind::Map(_, item) => Value::Map([(text.to_owned(), filled(api, *item, text))].into()),
        Kind::Text => text.into(),
        Kind::Integer => Value::Integer(i64::MIN),
        Kind::Boolean => true.into(),
        Kind::Timestamp => UnixMillis(1_764_000_000_123).into(),
        Kind::Blob => text.as_bytes().to_vec().into(),
    }
}

fn xml_message(error: &AwsError) -> String {
    let body = error.body(Some(Service::Iam), "id");
    let document = roxmltree::Document::parse(&body).unwrap();
    let message = document.descendants().find(|node| node.tag_name().name() == "Message");
    normalized(message.unwrap().text().unwrap())
}

#[test]
fn an_error_can_echo_every_character() {
    let all: String = ('\0'..=char::MAX).collect();
    assert_eq!(xml_message(&AwsError::new(Code::InvalidInput, &all)), representable(&all));
}

proptest! {
    #[test]
    fn errors_parse(text in TEXT) {
        let error = AwsError::new(Code::InvalidInput, &text);
        prop_assert_eq!(xml_message(&error), representable(&text));
        let rest: JsonValue = RestError::new(&error, None, None).body.parse().unwrap();
        prop_assert_eq!(&rest["message"], &JsonValue::String(text.clone()));
        let json: JsonValue = error.body_json("id").parse().unwrap();
        prop_assert_eq!(&json["Error"]["Message"], &JsonValue::String(text));
    }

    #[test]
    fn hints_are_valid_and_bounded_header_values(text in TEXT, repeats in 1_usize..60) {
        let hint = format!("a{}z", text.repeat(repeats));
        let error = AwsError { hint: hint.clone(), ..AwsError::new(Code::InvalidInput, "") };
        let value = error.hint_header().unwrap();
        prop_assert!(value.len() <= HINT_BYTES_MAX && value.is_ascii());
        let head = format!("{HINT_HEADER}: {value}\r\n\r\n");
        let mut headers = [httparse::EMPTY_HEADER; 2];
        let (_, headers) = httparse::parse_headers(head.as_bytes(), &mut headers).unwrap().unwrap();
        prop_assert_eq!(headers.len(), 1);
        let decoded = percent_decode(str::from_utf8(headers[0].value).unwrap()).unwrap();
        if let Some(start) = decoded.strip_suffix("...") {
            prop_assert!(hint.starts_with(start) && value.len() > 1_000);
        } else {
            prop_assert_eq!(decoded, hint);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]

    #[test]
    fn the_output_of_every_operation_parses(text in TEXT) {
        for service in Service::ALL {
            for operation in service.api().operations() {
                let output = operation.output.map(|shape| filled(service.api(), shape, &text));
                let Some(Value::Structure(output)) = output else { continue };
                let operation = OperationRef { service, operation };
                let xml = operation.encode_xml(&output, "id").unwrap();
                prop_assert!(roxmltree::Document::parse(&xml).is_ok(), "{}", xml);
                let json = operation.encode_json(&output, "id").unwrap();
                prop_assert!(json.parse::<JsonValue>().is_ok(), "{}", json);
            }
        }
    }
}
