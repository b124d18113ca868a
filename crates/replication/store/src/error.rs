//! Store errors.

/// A failed store operation. Nothing was changed unless the variant states otherwise.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The disk is full or nearly full. Writes are rejected until space is freed.
    #[error("the disk is full: {available} bytes are left, {reserve} are kept in reserve")]
    Full {
        /// Bytes left.
        available: u64,
        /// Bytes kept in reserve.
        reserve: u64,
    },
    /// An I/O error. Writes since the last sync may be lost.
    #[error("the disk failed: {0}")]
    Io(String),
    /// A row is corrupt. The node must be rebuilt from its peers.
    #[error("stored data is damaged: {0}")]
    Corrupt(String),
    /// The store was written by another version.
    #[error("the store has format {found}, but this build requires {expected}")]
    Format { found: u32, expected: u32 },
    /// The data directory is from before the first release.
    #[error(
        "`{path}` was written by an unreleased build whose format is no longer supported, and was \
         left untouched: use that build, or start a new cluster in an empty directory"
    )]
    ObsoleteFormat { path: String },
    /// The data directory has a format that this build does not know yet.
    #[error(
        "`{path}` has format {found}, which is newer than this build, and was left untouched: \
         start a newer build"
    )]
    NewerFormat { path: String, found: u32 },
    /// A row exceeds the size limit.
    #[error("a row of {0} bytes is too large")]
    TooLarge(usize),
    /// The requested options cannot guarantee durability.
    #[error("rejected: {0}")]
    Unsafe(&'static str),
    /// Another process has the store open.
    #[error("another process uses `{0}`: stop it first")]
    InUse(String),
    /// The store is closed.
    #[error("the store is closed")]
    Closed,
}
