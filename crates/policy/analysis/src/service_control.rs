//! Checks the levels of service control policies (SCPs) that a user lists by hand.
//!
//! Most SCPs only deny, and rely on `FullAWSAccess` next to them. Without it, the level denies
//! every request, so any claim that something is not allowed would be true.

use std::sync::Arc;

use tidegate_policy::{CompiledPolicy, StatementEffect};

/// The name that stands for [`FULL_ACCESS`] in a list of policies.
pub const FULL_ACCESS_NAME: &str = "FullAWSAccess";

/// The SCP that AWS attaches to every level by default.
pub const FULL_ACCESS: &str = r#"{"Version": "2012-10-17", "Statement":
  {"Effect": "Allow", "Action": "*", "Resource": "*"}}"#;

/// Error for a level without an `Allow`. Levels are numbered from 1, starting at the root.
#[derive(Debug, thiserror::Error)]
#[error(
    "SCP level {0} has no Allow statement, so it denies everything; add `FullAWSAccess` to that \
     level's comma-separated list of policies"
)]
pub struct NoAllowError(usize);

/// Checks that each level has an `Allow` statement.
///
/// # Errors
///
/// Fails for the first level that has none.
pub fn check_levels(levels: &[Vec<Arc<CompiledPolicy>>]) -> Result<(), NoAllowError> {
    for (index, level) in levels.iter().enumerate() {
        let mut statements = level.iter().flat_map(|policy| policy.statements());
        if !statements.any(|statement| statement.effect == StatementEffect::Allow) {
            return Err(NoAllowError(index + 1));
        }
    }
    Ok(())
}
