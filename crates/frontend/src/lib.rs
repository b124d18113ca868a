//! The listeners of a node, and the codecs between their protocols and the request pipeline.
//!
//! A front end finds a request's operation in the registry and passes it to
//! [`tidegate_api::pipeline::run`] with a codec. It does not authenticate, limit or audit requests
//! itself. The exception is [`peer`], which serves other nodes and authorizes them by certificate.

pub mod aws;
pub mod console;
pub mod grpc;
mod http_server;
pub mod peer;
pub mod sign_in;
mod sign_in_queue;
mod state;

pub use state::Frontend;
