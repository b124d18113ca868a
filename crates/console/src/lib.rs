//! Tidegate's web console.
//!
//! The console is an ordinary API client. Pages get all of their data through [`node::Node`], which
//! acts with the permissions of the signed-in user. Every page is rendered on the server; the
//! browser script only refetches pages and swaps in the parts that changed.
//!
//! The entry point turns a [`Request`] into a [`Reply`]. The sign-in pages are in [`sign_in`].
//!
//! # Invariants
//!
//! - `GET` requests have no side effects.
//! - Only templates produce markup, and they escape all text.
//! - Redirect targets never come from the request.

// Request handling and access to the node.
mod assets;
pub mod node;
mod request;
mod routes;
mod visit;
mod xml;

// Shared page components.
mod audit_log;
mod code;
mod command;
mod form;
mod frame;
mod html;
mod kind;
mod managed_policies;
mod outcome;
mod pulse;
mod section;
mod words;

// Pages and form submission.
mod changes;
mod pages;
pub mod sign_in;

pub use assets::{Asset, CONTENT_SECURITY_POLICY, asset, asset_path};
pub use request::{Reply, Request};
pub use routes::answer;
