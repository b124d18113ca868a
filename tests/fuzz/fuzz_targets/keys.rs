//! Fuzzes uploaded certificates, private keys and SSH keys. Parsing must not panic, and parsed SSH
//! keys must round-trip.

#![no_main]

use libfuzzer_sys::fuzz_target;
use tidegate_authn::{Certificate, SshKey};

/// The certificate that keys and chains are checked against.
const FIXED_CERTIFICATE: &str = include_str!("../../python/aws_api/expired.pem");

fuzz_target!(|data: &[u8]| {
    // The first byte selects the input type.
    let Some((first, text)) = data.split_first() else { return };
    let Ok(text) = std::str::from_utf8(text) else { return };
    match *first {
        b's' => match SshKey::parse(text) {
            Ok(key) => {
                let printed = key.to_open_ssh();
                let reparsed = SshKey::parse(&printed).expect("printed keys parse");
                assert_eq!(reparsed.fingerprint(), key.fingerprint());
            }
            Err(error) => assert!(!error.to_string().is_empty()),
        },
        b'k' => {
            let certificate =
                Certificate::parse(FIXED_CERTIFICATE).expect("the test certificate is valid");
            // The fuzzer cannot produce the matching private key.
            assert!(certificate.check_key(text).is_err());
            let _ = certificate.check_chain(text);
        }
        _ => {
            if let Ok(certificate) = Certificate::parse(text) {
                let _ = certificate.check_chain(text);
            }
        }
    }
});
