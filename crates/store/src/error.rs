//! What can go wrong with stored data.

/// A store that did not do what was asked. Unless a variant says otherwise, nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The disk is full, or nearly: writes are refused until there is room.
    #[error("the disk is full: {available} bytes are left, {reserve} are kept in reserve")]
    Full {
        /// Bytes left.
        available: u64,
        /// Bytes that are never used.
        reserve: u64,
    },
    /// The disk failed. What was written since the last sync may be lost.
    #[error("the disk failed: {0}")]
    Io(String),
    /// A row is not what was written. Signals damage: the node must be rebuilt from its peers.
    #[error("stored data is damaged: {0}")]
    Corrupt(String),
    /// The store was written by another version.
    #[error("the store has format {found}, this program reads {expected}")]
    Format {
        /// What the store says.
        found: u32,
        /// What this program knows.
        expected: u32,
    },
    /// The data directory is from before the first release.
    #[error(
        "`{path}` was written by an unreleased build whose format is no longer supported, and was \
         left untouched: use that build, or start a new cluster in an empty directory"
    )]
    ObsoleteFormat {
        /// The directory.
        path: String,
    },
    /// The data directory has a format that this build does not know yet.
    #[error(
        "`{path}` has format {found}, which is newer than this build, and was left untouched: \
         start a newer build"
    )]
    NewerFormat {
        /// The directory.
        path: String,
        /// Its format.
        found: u32,
    },
    /// A row is larger than a row may be. The caller's request is too large.
    #[error("a row of {0} bytes is too large")]
    TooLarge(usize),
    /// The store was to be opened in a way that can lose what it promises.
    #[error("refused: {0}")]
    Unsafe(&'static str),
    /// Another process has the store open: a node of this folder that still runs.
    #[error("another process uses `{0}`: stop it first")]
    InUse(String),
    /// The store was shut.
    #[error("the store is closed")]
    Closed,
}
