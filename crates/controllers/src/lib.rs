//! TODO

pub mod account_migration;
pub mod backup;
pub mod bootstrap;
pub mod cert_expiry;
pub mod consistency_check;
pub mod key_rotation;
pub mod membership;
pub mod quarantine_import;
pub mod recovery;
pub mod rollback_detection;
pub mod topology;
pub mod upgrade;
