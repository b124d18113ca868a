//! Golden tests for the encoding of sessions and sealed secrets.

use std::path::Path;

use tidegate_golden::{Format, check, unlisted_messages};

use crate::{
    ClusterKey, SessionAttributes,
    session::{FederationKey, SessionFederation, SessionTag, SessionV1, Signature},
};

fn key() -> ClusterKey {
    ClusterKey::new(&[7; 32]).unwrap().with_sealing_keys(&"ab".repeat(32)).unwrap()
}

#[test]
fn opens_golden_sessions_and_secrets() {
    let (cluster_key, sealing_key_id) = (key(), key().sealing_keys().next());
    let sealed = [
        cluster_key.seal("owner", b"secret", [1; 12]),
        cluster_key.seal_secret("owner", b"secret", [2; 12], None),
        cluster_key.seal_secret("owner", b"secret", [3; 12], sealing_key_id),
    ];
    let rewrite = |bytes: &[u8]| {
        let plaintext = key().open_secret("owner", bytes).ok()?;
        (plaintext == b"secret").then(|| bytes.to_vec())
    };
    let forms = [
        Format::message::<SessionV1>(),
        Format::message::<Signature>(),
        Format::message::<SessionTag>(),
        Format::message::<SessionAttributes>(),
        Format::message::<SessionFederation>(),
        Format::message::<FederationKey>(),
        Format::bytes("Sealed", sealed.map(Result::unwrap), rewrite),
    ];
    let dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    assert_eq!(unlisted_messages(&dir.join("src"), &forms), [""; 0]);
    assert_eq!(check(&dir.join("testdata/golden/sessions.txt"), &forms), [""; 0]);
}
