//! Method metadata for the client and the server's registry, derived from `proto/`.

use prost::Message;

/// The request of a unary method, which can be passed to the client's `send`.
pub trait Operation: Message + Clone {
    /// The method path, `/package.Service/Method`.
    const PATH: &str;
    /// The response message.
    type Response: Message + Default;

    /// Returns the request's idempotency key, or `None` if it does not have one.
    fn request_id(&mut self) -> Option<&mut String> {
        None
    }

    /// Returns the response's consistency token, if it has one.
    fn token(_response: &Self::Response) -> Option<&str> {
        None
    }
}

include!("generated/operations.rs");
