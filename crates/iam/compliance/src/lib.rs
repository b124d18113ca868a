//! The evidence report: evaluates an account against a compliance standard, and renders the result.
//!
//! A node gathers [`facts::Facts`], and [`pci_dss::evaluate`] turns them into one finding per
//! requirement. The CLI and the console format the findings with [`render`].
//!
//! # Invariants
//!
//! - Missing or incomplete data never yields a pass.
//! - A requirement that Tidegate cannot observe is out of scope, with the reason.
//! - Each control decides one requirement, so that a failure points to one setting.

pub mod facts;
pub mod pci_dss;
pub mod render;
mod verdict;
