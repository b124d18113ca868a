//! The IDs of organizations and their parts, in AWS format.

use super::base32;

fn new_id(prefix: &str, length: usize, entropy: &[u8; 16]) -> String {
    format!("{prefix}-{}", base32(entropy, length).to_ascii_lowercase())
}

/// Builds an organization ID from random bytes.
pub fn new_organization_id(entropy: &[u8; 16]) -> String {
    new_id("o", 10, entropy)
}

/// Builds a root ID from random bytes.
pub fn new_root_id(entropy: &[u8; 16]) -> String {
    new_id("r", 4, entropy)
}

/// Builds a policy ID from random bytes.
pub fn new_policy_id(entropy: &[u8; 16]) -> String {
    new_id("p", 8, entropy)
}

/// Builds the ID of a `CreateAccount` request from random bytes.
pub fn new_creation_id(entropy: &[u8; 16]) -> String {
    new_id("car", 24, entropy)
}

/// Builds the ID of a unit from the ID of its parent, which is a root or a unit, and random bytes.
pub fn new_unit_id(parent: &str, entropy: &[u8; 16]) -> String {
    new_id(&format!("ou-{}", parent.split('-').nth(1).unwrap_or_default()), 8, entropy)
}
