//! Fuzzes what a machine and an operator exchange to add a node: the machine's key, the invitation
//! and its join token (ADR 58). The first byte selects the input type.

#![no_main]

// The module is private to the CLI, and building that crate would only slow down every target.
#[expect(dead_code, reason = "the target generates no keys")]
#[path = "../../../crates/cli/src/init/invitation.rs"]
mod invitation;

use std::sync::LazyLock;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use libfuzzer_sys::fuzz_target;
use rcgen::PublicKeyData as _;
use rustls::crypto::{
    aws_lc_rs::hpke::DH_KEM_X25519_HKDF_SHA256_AES_256 as HPKE,
    hpke::{Hpke as _, HpkePublicKey},
};
use tidegate_cluster::join_token::JoinToken;

use self::invitation::{Holder, Invitation, JoinKey, MachineKey};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Alice's X25519 key pair from RFC 7748.
const PUBLIC_KEY: &str = "8520f0098930a754748b7ddcb43ef75a0dbf3a0d26381af4eba4a98eaa9b4e6a";
const PRIVATE_KEY: &str = "77076d0a7318a57d3c16c17251b26645df4c2f87ebc0992ab177fba51db92c2a";
const FILE_PREFIX: &str = "tidegate-invitation-1:";
/// The error for contents that cannot be decoded. It must not quote them, as they have secrets.
const UNDECODABLE: &str = "the invitation needs another version of Tidegate";

static KEY: LazyLock<JoinKey> = LazyLock::new(|| {
    JoinKey::parse(&format!("{PUBLIC_KEY}{PRIVATE_KEY}")).expect("the key is valid")
});
static GENUINE_FILE: LazyLock<String> = LazyLock::new(|| seal(&invitation()));

fn invitation() -> Invitation {
    let cluster = "prod".to_owned();
    Invitation { cluster, node: 6, expires: 1, peers: Vec::new(), new_node: None }
}

fn seal(invitation: &Invitation) -> String {
    KEY.machine_key(Holder::Node(6)).seal(invitation).expect("the key is valid")
}

fn check_machine_key(text: &str) {
    let Ok(key) = MachineKey::parse(text) else { return };
    // An operator's records identify a machine by this text.
    assert_eq!(key.to_text(), text.trim(), "a key has two spellings");
    match (&key.holder, key.certificate_key()) {
        (Holder::New(sent), Ok(certified)) => assert!(sent.ends_with(certified.der_bytes())),
        (Holder::New(_), Err(error)) => panic!("an accepted key cannot be certified: {error}"),
        (Holder::Node(_), certified) => assert!(certified.is_err(), "a claimed ID was certified"),
    }
    // `invite` checks the key before it changes the cluster, and seals afterward.
    let sealed = key.seal(&invitation());
    assert_eq!(key.check().is_ok(), sealed.is_ok());
    if let Ok(file) = sealed {
        let is_own_key = KEY.machine_key(key.holder).to_text() == text.trim();
        assert_eq!(KEY.open(&file).is_ok(), is_own_key, "only the invited machine opens the file");
    }
}

fn check_token(text: &str) {
    let Ok(token) = JoinToken::from_text(text) else { return };
    assert!(text.trim_start().starts_with("tidegate-join-") && !token.addresses.is_empty());
    assert!(JoinToken::from_text(&token.to_text()).is_ok_and(|again| again == token));
    let without_secrets = JoinToken {
        addresses: token.addresses.clone(),
        access_key_id: String::new(),
        secret_access_key: String::new(),
        session_token: String::new(),
    };
    assert_eq!(format!("{token:?}"), format!("{without_secrets:?}"), "a log would show a secret");
}

/// Checks text that was written without any key.
fn check_text(text: &str) {
    assert!(KEY.open(text).is_err(), "a forged invitation was accepted");
    check_machine_key(text);
    check_token(text);
    if let Some(key) = JoinKey::parse(text) {
        assert!(JoinKey::parse(&key.to_text()).is_some_and(|k| k.to_text() == key.to_text()));
        assert!(key.open(&GENUINE_FILE).is_err() || key.to_text().starts_with(PUBLIC_KEY));
    }
}

/// Flips the bits of a genuine file that are set in `mask`.
fn check_damaged_file(mask: &[u8]) {
    let mut file = GENUINE_FILE.clone().into_bytes();
    file.iter_mut().zip(mask).for_each(|(byte, mask)| *byte ^= mask);
    let file = String::from_utf8_lossy(&file);
    assert_eq!(KEY.open(&file).is_ok(), file.trim() == GENUINE_FILE.trim(), "{file}");
}

/// Seals arbitrary contents, as anyone can who has seen the machine's key.
fn check_contents(contents: &[u8]) {
    let key = HpkePublicKey(hex::decode(PUBLIC_KEY).expect("the key is valid"));
    let (secret, ciphertext) =
        HPKE.seal(FILE_PREFIX.as_bytes(), &[], contents, &key).expect("the key is valid");
    let file = format!("{FILE_PREFIX}{}", BASE64.encode([secret.0, ciphertext].concat()));
    match KEY.open(&file) {
        Ok(invitation) => {
            let again = KEY.open(&seal(&invitation)).expect("a sealed invitation opens");
            let json = |invitation| serde_json::to_string(invitation).expect("it was decoded");
            assert_eq!(json(&again), json(&invitation));
        }
        Err(error) => assert_eq!(error.to_string(), UNDECODABLE),
    }
}

fuzz_target!(|data: &[u8]| {
    let Some((kind, data)) = data.split_first() else { return };
    // Mutating the bytes before they are encoded reaches the parsers behind the encoding.
    let encode = |prefix: &str| format!("{prefix}{}", BASE64.encode(data));
    match kind % 8 {
        0 => check_text(&String::from_utf8_lossy(data)),
        1 => check_machine_key(&encode("tidegate-machine-")),
        2 => check_machine_key(&encode("tidegate-node-")),
        3 => check_token(&encode("tidegate-join-")),
        4 => check_text(&encode(FILE_PREFIX)),
        5 => check_damaged_file(data),
        _ => check_contents(data),
    }
});
