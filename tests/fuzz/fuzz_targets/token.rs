//! Fuzzes OpenID Connect tokens, key sets and discovery documents. Parsing must not panic, and no
//! token may verify without the key.

#![no_main]

use std::sync::LazyLock;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use libfuzzer_sys::fuzz_target;
use tidegate_authn::{Discovery, IdentityToken, JwkSet, OidcError};
use tidegate_policy::UnixMillis;

/// One key of each type, from RFC 7515 (A.2, A.3) and RFC 7517 (A.1). None of them signed a seed.
static KEYS: LazyLock<JwkSet> = LazyLock::new(|| {
    JwkSet::parse(include_bytes!("../seeds/token/keys")).expect("the seed key set is valid")
});
const NOW: UnixMillis = UnixMillis(1_800_000_000_000);
const NAME: &str = "idp.example.com";

/// Parses and verifies a token as a node does.
fn verify_token(token: &str, keys: &JwkSet) -> Result<(), OidcError> {
    let token = IdentityToken::parse(token)?;
    let checked = token.check(NAME, &["tide".to_owned()], NOW)?;
    checked.verify(keys).map(|_| ())
}

fuzz_target!(|data: &[u8]| {
    // Documents published by an issuer are untrusted too.
    let fuzzed_keys = JwkSet::parse(data);
    if let Some(discovery) = Discovery::parse(data, "https://idp.example.com") {
        assert_eq!(discovery.issuer.trim_end_matches('/'), "https://idp.example.com");
    }
    let Ok(text) = std::str::from_utf8(data) else { return };
    assert!(verify_token(text, &KEYS).is_err());
    // Take the header, claims and signature as plain lines, so that mutations get past base64
    // decoding.
    let mut lines = text.splitn(3, '\n');
    let mut line = || lines.next().unwrap_or_default();
    let (header, claims, signature) = (line(), line(), line());
    let packed = [header, claims, signature].map(|part| URL_SAFE_NO_PAD.encode(part)).join(".");
    match verify_token(&packed, &KEYS) {
        Ok(()) => panic!("accepted an unsigned token: {text}"),
        Err(error) => assert!(!error.to_string().is_empty()),
    }
    if let Some(fuzzed_keys) = fuzzed_keys {
        let _ = verify_token(&packed, &fuzzed_keys);
    }
});
