//! Maps requests for DynamoDB, SQS, SNS, Lambda and other services to permissions.
//!
//! The mapping is defined in `data/operations.jsonl`. A caller takes these steps:
//!
//! 1. [`Services::parse`] identifies the operation and parses its parameters.
//! 2. [`Request::resolve`] returns a [`Step`]. While that is a [`Lookup`], the caller sends its
//!    request to the upstream and passes the response to [`Lookup::resume`].
//! 3. The last step is a [`Plan`]. If all its permissions are allowed, the caller signs and sends
//!    its request. If a look-up showed that the request cannot succeed, it is a [`Failure`].
//!
//! [`ErrorFormat`] encodes an error from any step.
//!
//! # One account and region per request
//!
//! Upstreams often ignore the account and region in an ARN or queue URL, and act on their own
//! resource of that name. All resources of a request must therefore be in the region of its
//! scope and in one [account](Request::account), and the caller must make the upstream run it
//! there. An upstream with one namespace can serve only one account and region.
//!
//! # Indirect access
//!
//! An upstream that acts on a stored reference, such as a subscription's endpoint, a dead-letter
//! queue or an event source, does so with its own authority. Within an account, permission to
//! create such a reference is permission to use its target. A known kind of reference to another
//! account needs a permission on its target, or is denied.

#![allow(clippy::doc_markdown, reason = "DynamoDB and PartiQL are not identifiers")]

mod accounts;
mod attributes;
mod aws_owned;
mod catalog;
mod cbor;
mod cloudformation;
mod convert;
mod dynamodb;
mod ec2;
mod expression;
mod form;
mod function_references;
mod instance_profiles;
pub mod inventory;
pub mod kms;
mod launch;
mod long_tail;
mod lookup;
mod missing_secrets;
mod names;
mod parameter_tags;
mod partiql;
mod passed_roles;
mod plan;
mod policy;
mod probe;
mod redaction;
mod request;
mod response;
mod rest;
mod restrictions;
mod rewrite;
pub mod secret_replicas;
mod side_effects;
mod stack_services;
mod template;
mod value;
mod xml;

use tidegate_gateway_protocol::{
    Error, ErrorKind,
    syntax::{invalid, quote},
};

pub use catalog::Services;
pub use cloudformation::StackRequest;
pub(crate) use cloudformation::object_of;
pub(crate) use ec2::Property;
pub use function_references::FunctionReferences;
pub use instance_profiles::{InstanceProfile, PassedProfiles};
pub use missing_secrets::MissingSecrets;
pub use parameter_tags::ParameterTags;
pub use plan::{Failure, Lookup, Plan, Step};
pub(crate) use policy::function_statement;
pub use policy::{PolicyAction, PolicyOperation, key_policy};
pub(crate) use probe::query_request;
pub use probe::{Probe, placeholder_role};
pub(crate) use request::finish;
pub use request::{BODY_BYTES_MAX, Request};
pub use response::ErrorFormat;
pub(crate) use value::{add_token, json_text};

/// Returns the error for a request whose permissions cannot be determined.
fn unmapped(reason: impl std::fmt::Display) -> Error {
    let message = format!("The gateway cannot determine the required permissions: {reason}");
    Error::new(ErrorKind::AccessDenied, message)
}

#[cfg(test)]
mod tests;
