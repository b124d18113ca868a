//! Tidegate's web console.
//!
//! The console is an ordinary API client. Pages get all of their data through [`node::Node`], which
//! acts with the permissions of the signed-in user. Every page is rendered on the server; the
//! browser scripts swap in the parts that changed, keep drafts, and assist in the policy editor.
//!
//! `handle` routes a [`Request`] to its page and returns a [`Reply`]. Sign-in is in [`sign_in`].
//!
//! # Invariants
//!
//! - `GET` requests have no side effects.
//! - Only templates produce markup, and they escape all text.
//! - A form is executed only as the identity that it was rendered for.
//! - Redirect targets never come from the request.

// Request handling and access to the node.
mod assets;
mod context;
pub mod node;
mod request;
mod role_link;
mod routes;
mod xml;

// Shared page components.
mod access;
mod audit_log;
mod code;
mod command;
mod conditions;
mod form;
mod html;
mod humanize;
mod kind;
mod layout;
mod managed_policies;
mod menu;
mod outcome;
mod policy_view;
mod replication;
mod section;

// Pages and form submission.
mod pages;
pub mod sign_in;
mod submit;
pub mod switch_role;

pub use assets::{Asset, CONTENT_SECURITY_POLICY, asset, asset_path};
pub use html::IDENTITY_FIELD;
pub use request::{Reply, Request};
pub use routes::handle;
