//! Translates a store's own users, keys and permissions into IAM entities.
//!
//! [`minio::plan`] and [`garage::plan`] turn a store's export into an import plan, which
//! `tidegate gateway import` applies. Nothing here does I/O.
//!
//! # Invariants
//!
//! - A key gets no access to data that it did not have in the store. If a statement has no exact
//!   translation, an `Allow` is narrowed or omitted, and a `Deny` is widened.
//! - A user is planned with all of its policies and groups, or not at all.
//! - No error or remark contains a secret.

#![allow(clippy::doc_markdown, reason = "MinIO is not an identifier")]

pub mod garage;
pub mod minio;
mod plan;
#[cfg(test)]
mod tests;

pub use plan::{ExportError, Settings};
