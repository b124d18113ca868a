//! Fuzzes SAML metadata and responses. A response must verify only if its signed content is
//! unchanged.

#![no_main]

use std::sync::LazyLock;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use libfuzzer_sys::fuzz_target;
use tidegate_authn::{SamlExpected, SamlMetadata, verify_saml};
use tidegate_policy::UnixMillis;

/// The provider's private keys were discarded, so only the seed corpus has valid signatures.
static METADATA: LazyLock<SamlMetadata> = LazyLock::new(|| {
    let text = include_str!("../../../crates/iam/authn/testdata/saml/metadata.xml");
    SamlMetadata::parse(text).expect("the test metadata is valid")
});
static RECIPIENTS: LazyLock<Vec<String>> = LazyLock::new(|| {
    ["https://signin.aws.amazon.com/saml", "urn:amazon:webservices"].map(str::to_owned).to_vec()
});
/// One second after the seed responses were issued.
const NOW: UnixMillis = UnixMillis(1_800_000_001_000);

fn check_response(text: &str) {
    let expected =
        SamlExpected { recipients: &RECIPIENTS, account: "000000000001", provider: "corp" };
    match verify_saml(&STANDARD.encode(text), &METADATA, &expected, NOW) {
        // All signed seeds have these values, so a mismatch means that tampering was accepted.
        Ok(assertion) => {
            assert_eq!(assertion.identity.subject, "ada & sons");
            assert_eq!(assertion.session_name, "ada@example.com");
            assert_eq!(assertion.identity.tags, [("Team".to_owned(), "blue".to_owned())]);
            assert_eq!(assertion.session_seconds, Some(7_200));
        }
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}

fuzz_target!(|data: &[u8]| {
    // The first byte selects the input type.
    let Some((first, text)) = data.split_first() else { return };
    let Ok(text) = std::str::from_utf8(text) else { return };
    if *first == b'm' {
        match SamlMetadata::parse(text) {
            Ok(metadata) => assert!(!metadata.entity_id.is_empty()),
            Err(error) => assert!(!error.to_string().is_empty()),
        }
    } else {
        check_response(text);
    }
});
