//! A local credential service for workloads: EC2 instance metadata (version 2 only) and the
//! container credentials endpoint.
//!
//! Both serve the credentials of one instance's role, which are refreshed before they expire.

mod handler;
mod source;
mod tokens;

pub(crate) use handler::CONTAINER_CREDENTIALS_PATH;
pub use handler::{MachineInfo, MetadataHandler};
pub(crate) use source::CredentialSource;
pub use source::{CredentialState, Workload};
