//! Fuzzes backup files. Reading must not panic, and no file may be accepted without the key.

#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use tidegate_authn::ClusterKey;
use tidegate_controllers::backup::{Backup, BackupError};

static KEY: LazyLock<ClusterKey> =
    LazyLock::new(|| ClusterKey::new(&[7; 32]).expect("the key is valid"));

/// Encrypts frames, each preceded by its length in one byte, so that mutations reach the decoders.
fn encrypt(mut frames: &[u8]) -> Vec<u8> {
    let mut file = [&b"tidegate backup 2\n"[..], &[0; 16]].concat();
    for number in 0_u64.. {
        let Some((length, rest)) = frames.split_first() else { break };
        let (frame, rest) = rest.split_at(rest.len().min(usize::from(*length)));
        let owner = format!("backup {:032} {number}", 0);
        let sealed = KEY.seal(&owner, frame, [0; 12]).expect("sealing succeeds");
        file.extend(u32::try_from(sealed.len()).expect("frames are short").to_be_bytes());
        file.extend(sealed);
        frames = rest;
    }
    file
}

fuzz_target!(|data: &[u8]| {
    assert!(Backup::read(data, &KEY).is_err());
    match Backup::read(encrypt(data).as_slice(), &KEY) {
        Ok(backup) => drop(backup.contents(&KEY)),
        // This error would mean that `encrypt` no longer matches the format.
        Err(error) => assert!(!matches!(error, BackupError::Decrypt(_)), "{error}"),
    }
});
