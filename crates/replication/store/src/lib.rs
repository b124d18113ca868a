//! A node's durable key-value store. This is the only crate that depends on sled.
//!
//! All data is in one ordered key space, in which the first byte selects a [`Tree`]. Records,
//! indexes, the clock and the Raft log can therefore change in one atomic [`Batch`]. A batch is
//! visible immediately and durable after the next [`Committer::sync`]. One thread syncs for all
//! waiters, so many writers share an fsync.
//!
//! [`Engine`] abstracts the storage backend, and [`NodeStore`] stores replicated records on top of
//! it. A [`Disk`] opens the engine, or sets aside a store that cannot be trusted.
//!
//! # Invariants
//!
//! - A batch is applied completely or not at all, even across a crash.
//! - Everything applied before a successful `sync` survives a power loss.
//! - A row that fails its checksum returns an error, never a value.
//! - A store opens only if it has everything that was synced. A torn write is not damage.
//! - Reclaiming disk space changes no row, wherever it is interrupted.
//! - A store with an unknown format is rejected and left untouched.

mod commit;
mod database;
mod disk;
mod engine;
mod error;
mod faulty;
mod files;
mod format;
mod journal;
mod keys;
mod manifest;
mod memory;
mod node_store;
mod overlay;
mod rows;
mod sled_engine;

pub use commit::Committer;
pub use database::{Database, RowIterator};
pub use disk::{DataDirectory, Disk, SET_ASIDE_DIRECTORY, UNTRUSTED_FILE};
pub use engine::{Batch, Engine, Op, ROW_MAX, Rows};
pub use error::StoreError;
pub use faulty::{Faults, FaultyEngine};
pub use files::{DataFile, Files};
pub use format::{check_data_directory, init_data_directory, store_owner};
pub use keys::Tree;
pub use memory::MemoryEngine;
pub use node_store::{NodeStore, RecordChange};
pub use rows::{decode_row, encode_row, read as decode_record};
pub use sled_engine::{SledEngine, SledOptions, SyncMode};

#[cfg(test)]
mod conformance;
#[cfg(test)]
mod crash;
#[cfg(test)]
mod golden;
