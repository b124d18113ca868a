//! The operator's pages for the accounts of the cluster.

pub(crate) mod create;
pub(crate) mod detail;
pub(crate) mod list;

mod access;
