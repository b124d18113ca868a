//! The pages that people see in a browser.
//!
//! The one idea: the console is a client. A page knows nothing but what [`node::Node`] gives it, and
//! that trait acts as the person who has signed in. The server draws every page. The script only
//! fetches pages again and swaps their parts.
//!
//! # Invariants
//!
//! - A `GET` changes nothing.
//! - Only templates make markup, and they escape every text.
//! - A redirect never goes to an address that the request names.

// The way in, and the way to the node.
mod assets;
pub mod node;
mod request;
mod routes;
mod visit;
mod xml;

// The parts that pages are made of.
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
mod trail;
mod words;

// Pages, and the changes that their forms make.
mod changes;
mod pages;
pub mod sign_in;

pub use assets::{Asset, CONTENT_SECURITY_POLICY, asset, asset_path};
pub use request::{Reply, Request};
pub use routes::answer;
