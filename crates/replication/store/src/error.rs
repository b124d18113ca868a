//! Store errors.

/// A failed store operation. Nothing was changed unless the variant states otherwise.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The disk is full or nearly full. Writes are rejected until space is freed.
    #[error("the disk is full: {available} bytes are left, {reserve} are needed; free some space")]
    Full {
        /// Bytes left.
        available: u64,
        /// Bytes that must be free, or 0 if the file system reported the error.
        reserve: u64,
    },
    /// An I/O error. Writes since the last sync may be lost.
    #[error("the disk failed: {0}")]
    Io(String),
    /// A file or a row failed a check, so the store cannot be trusted.
    #[error("stored data is damaged: {0}")]
    Corrupt(String),
    /// The store was written by another version.
    #[error("the store has format {found}, but this build requires {expected}")]
    Format { found: u32, expected: u32 },
    /// The data directory has data, but no format that a release wrote.
    #[error(
        "`{path}` has data without a valid `FORMAT` file, and was left untouched: if you moved the \
         directory, move that file too"
    )]
    UnknownFormat { path: String },
    /// The data directory has a format that this build does not know yet.
    #[error(
        "`{path}` has format {found} according to its `FORMAT` file, which is newer than this \
         build, and was left untouched: start a newer build"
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

impl StoreError {
    /// Returns the store error inside an error of the Raft log. Any other error from there is about
    /// a row that cannot be decoded.
    pub fn from_io(error: std::io::Error) -> Self {
        error.downcast().unwrap_or_else(|error| Self::Corrupt(error.to_string()))
    }

    /// Converts the error of an operation that cannot be retried. Callers wait out a full disk.
    pub(crate) fn into_permanent(self) -> Self {
        match self {
            Self::Full { .. } => {
                Self::Io("it filled up during a write; free some space and restart".to_owned())
            }
            other => other,
        }
    }
}
