//! Fuzzes AWS Query protocol forms. Parsing must not panic, and errors must render as XML.

#![no_main]

use libfuzzer_sys::fuzz_target;
use tidegate_aws_protocol::{AwsError, Form, OperationRef, Service};

/// Parses a form as the AWS endpoint does.
fn parse_form(text: &str, scope: Option<Service>) -> Result<(), AwsError> {
    let form = Form::parse(&[text])?;
    let operation = OperationRef::from_form(&form, scope)?;
    let input = operation.input(&form)?;
    // Every parsed parameter must be retrievable by name.
    for (name, _) in input.iter() {
        assert!(input.get(name).is_some());
    }
    Ok(())
}

fuzz_target!(|data: &[u8]| {
    let Ok(text) = std::str::from_utf8(data) else { return };
    for scope in [None, Some(Service::Iam), Some(Service::Sts)] {
        if let Err(error) = parse_form(text, scope) {
            let body = error.body(scope, "id");
            assert!(roxmltree::Document::parse(&body).is_ok(), "{body}");
        }
    }
});
