//! Reads requests for the services that only AWS mocks have, such as SQS, Lambda and KMS.
//!
//! This crate builds on [`tidegate_gateway_protocol`], which handles S3, and keeps its invariants.
//! Nothing here does I/O. If a mapping needs more information, it returns a value that asks for it.
//!
//! | module | task |
//! |--|--|
//! | [`services`] | map a request to permissions, and rebuild it |
//! | [`key_lookup`] | look up tags and other condition keys that only the mock knows |
//! | [`failure`] | convert moto's own failures into errors that clients do not retry |
//! | [`references`] | list the permissions that one resource needs to use another |
//! | [`role_aliases`] | find a role by a function's name or a logical ID |
//! | [`stacks`] | check templates, and read what moto has created for a stack |
//!
//! # Order of calls
//!
//! 1. Read at most [`services::BODY_BYTES_MAX`] bytes, and add them to the
//!    [`PendingSignature`](tidegate_gateway_protocol::signature::PendingSignature).
//! 2. Have a node verify the signature. This gives the caller's account, and must precede any
//!    look-up.
//! 3. Call [`services::Services::parse`] and [`services::Request::resolve`]. Sign and send each
//!    look-up.
//! 4. Have a node decide the plan's permissions. Then sign and send its request.

pub mod failure;
pub mod key_lookup;
pub mod references;
mod registry;
pub mod role_aliases;
pub mod services;
pub mod stacks;
#[cfg(test)]
mod tests;
