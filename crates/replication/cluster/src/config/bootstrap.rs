//! Validates the `[bootstrap]` section.

use std::collections::BTreeSet;

use tidegate_base::AccountId;
use tidegate_model::{
    ids::{access_key_id, account_of_key},
    version::SPANNING_VERSION,
};

use super::{BootstrapConfig, ConfigError, NodeConfig};

/// The limit on the account groups of a new cluster.
const GROUPS_MAX: usize = 1_024;

/// Rejects an operator access key ID that does not encode the operator's account, because no node
/// could look it up.
pub(super) fn check_operator_key(bootstrap: &BootstrapConfig) -> Result<(), ConfigError> {
    let id = &bootstrap.operator_access_key_id;
    let Ok(account) = bootstrap.operator_account.parse::<AccountId>() else {
        let reason = "must be a 12-digit account ID".to_owned();
        return Err(ConfigError::Value { key: "bootstrap.operator_account", reason });
    };
    if account_of_key(id) == Some(account) {
        return Ok(());
    }
    let mut letters = [0; 16];
    letters.iter_mut().zip(id.bytes()).for_each(|(letter, byte)| *letter = byte);
    let reason = format!(
        "`{id}` does not encode the account {account}; use an ID such as {}",
        access_key_id(account.as_u64(), &letters)
    );
    Err(ConfigError::Value { key: "bootstrap.operator_access_key_id", reason })
}

/// Rejects home regions whose Raft groups could never elect a leader.
pub(super) fn check_homes(
    config: &NodeConfig,
    bootstrap: &BootstrapConfig,
) -> Result<(), ConfigError> {
    let invalid = |reason: String| Err(ConfigError::Value { key: "bootstrap.homes", reason });
    if !bootstrap.homes.is_empty() && config.raft.apply_version_max < SPANNING_VERSION {
        return invalid(format!("requires apply version {SPANNING_VERSION}"));
    }
    if bootstrap.homes.len().saturating_mul(bootstrap.groups as usize) > GROUPS_MAX {
        return invalid(format!("a new cluster can have at most {GROUPS_MAX} Raft groups"));
    }
    for voters in &bootstrap.homes {
        let distinct: BTreeSet<u64> = voters.iter().copied().collect();
        if distinct.len() != voters.len() || ![1, 3, 5, 7].contains(&voters.len()) {
            return invalid(format!("{voters:?} must list 1, 3, 5 or 7 distinct voters"));
        }
    }
    Ok(())
}
