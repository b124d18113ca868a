//! SHA-256 with a fixed-size result.

use aws_lc_rs::digest::{SHA256, digest};

/// Returns the SHA-256 of `bytes`. It does not allocate, unlike an incremental aws-lc context.
pub fn sha256(bytes: &[u8]) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest(&SHA256, bytes).as_ref());
    hash
}
