//! Reports unfinished account migrations.

use tidegate_proto::membership::v1::AccountMigration;

use super::{Finding, level};

/// Describes a migration's progress and what it is waiting for.
pub fn describe_migration(migration: &AccountMigration) -> String {
    let AccountMigration { from, to, waiting_for, .. } = migration;
    let progress = if migration.cancelable {
        format!("the migration from g{from} to g{to} has not started")
    } else if migration.moved {
        format!("moved from g{from} to g{to}")
    } else {
        format!("moving from g{from} to g{to}, with writes paused")
    };
    format!("{progress}: waiting for {waiting_for}")
}

/// Returns what an operator can do about a migration that does not advance.
pub fn migration_advice(migration: &AccountMigration) -> &'static str {
    if migration.cancelable {
        "it blocks nothing yet; to cancel it, run `tidegate cluster migrate-account` with the \
         old Raft group"
    } else if !migration.groups_without_quorum.is_empty() {
        "it can no longer be canceled; start the missing voters, or run `tidegate cluster recover` \
         if they are lost"
    } else if !migration.unreachable_nodes.is_empty() {
        "the account works as usual; start those nodes, or take them out of the cluster"
    } else {
        "it continues by itself; if not, read the log of the old Raft group's leader"
    }
}

/// Returns the finding for a migration. It fails if the account's writes wait for a quorum.
pub fn check_migration(migration: &AccountMigration) -> Finding {
    let is_in_transit = !migration.cancelable && !migration.moved;
    Finding {
        level: level(is_in_transit && !migration.groups_without_quorum.is_empty(), true),
        check: "migration",
        subject: migration.account_id.clone(),
        message: describe_migration(migration),
        advice: migration_advice(migration),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Level;

    #[test]
    fn suggests_a_recovery_only_after_the_start() {
        let check = |cancelable, moved, groups_without_quorum: &[u32]| {
            let finding = check_migration(&AccountMigration {
                cancelable,
                moved,
                groups_without_quorum: groups_without_quorum.to_vec(),
                ..AccountMigration::default()
            });
            (finding.level, finding.advice.contains("cluster recover"))
        };
        assert_eq!(check(true, false, &[2]), (Level::Warn, false));
        assert_eq!(check(false, false, &[]), (Level::Warn, false));
        assert_eq!(check(false, false, &[2]), (Level::Fail, true));
        assert_eq!(check(false, true, &[]), (Level::Warn, false));
    }
}
