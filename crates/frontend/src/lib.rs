//! TODO

pub mod aws;
pub mod console;
pub mod grpc;
pub mod peer;
pub mod sign_in;
