//! File access that does not trust what a directory contains.
//!
//! A pull request or an archive can put links, pipes and huge files anywhere in a directory. The
//! user has chosen only the paths that they name, so links are resolved in those paths and are
//! restricted below them.
//!
//! | to | use |
//! |---|---|
//! | read a file that the user named | [`read_text`] |
//! | list a directory, or read the files in it | [`InputDir`] |
//! | write a file that the user named | [`create`], [`write`], [`Replacement`] or [`open_log`] |
//! | write files whose names the program chooses | [`OutputDir`] |
//!
//! Errors do not contain the path, so callers add it. `cargo xtask tidy` rejects other ways to
//! write a file or to list a directory.

mod input;
mod named;
mod output;

pub use input::{Entry, InputDir, Limits, read_text};
pub use named::{Replacement, create, open_lock, open_log, write};
pub use output::{Access, OutputDir};

#[cfg(test)]
mod tests;
