//! A node's listeners: the AWS, gRPC, console and peer front ends.
//!
//! A front end only translates its protocol: it looks up the request's operation and calls
//! [`tidegate_api::pipeline::run`], which authenticates, rate-limits and audits the request. The
//! exception is [`peer`], which serves other nodes and authorizes them by certificate.

pub mod aws;
pub mod console;
pub mod grpc;
mod http_server;
pub mod peer;
mod sign_in;
mod signing;
