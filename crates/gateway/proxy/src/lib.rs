//! A reverse proxy that enforces Tidegate's policies in front of an S3 store or an AWS mock.
//!
//! This crate is the I/O shell around [`tidegate_gateway_protocol`], which parses and rebuilds
//! requests. [`Server::start`] runs a gateway in the current process.
//!
//! | area | modules |
//! |--|--|
//! | lifecycle | `config`, `server`, `state` |
//! | clients | `listener`, `request`, `body`, `spool`, `console_host` |
//! | protocols | `s3`, `form`, `buckets`, `s3_replies`, `relay` |
//! | decisions | `authorize`, `tags`, `missing_keys` |
//! | backends | `nodes`, `relay_client`, `locks`, `upstream`, `store`, `namespace`, `moto` |
//! | operator commands | `import`, `probe` |
//! | AWS mocks only | `mock` |
//! | observability | `telemetry` |
//!
//! # Invariants
//!
//! - Every decision on a client comes from `authorize`, and none is cached. Without a decision, a
//!   request fails.
//! - Requests reach `mock` only through the trait `state::Mock`, and never with a real store.
//! - The gateway has no user's secret and no persistent state.
//! - Every request runs in its own task, which a disconnecting client does not cancel and which
//!   shutdown waits for. A sequence of registry and upstream calls therefore runs to its end.

mod authorize;
mod body;
mod bucket_lookups;
mod buckets;
mod clock;
mod config;
mod console_host;
mod cors;
mod cors_lookups;
mod delayed_iam;
mod form;
mod import;
mod limits;
mod listener;
mod locks;
mod missing_keys;
mod mock;
mod moto;
mod namespace;
mod nodes;
mod probe;
mod relay;
mod relay_client;
mod request;
mod s3;
mod s3_replies;
mod server;
mod spool;
mod state;
mod store;
mod tags;
mod telemetry;
mod test_suite;
mod test_suite_cluster;
mod upstream;
mod usage;

pub use buckets::{AdoptError, AdoptOutcome, Adopter, DeleteOutcome, PolicyOutcome, StoreAccess};
pub use config::{
    AccessLogTarget, CLIENT_CONNECTIONS_MAX, ClusterConfig, Config, ListenerConfig, RecordSink,
    StartError, TlsIdentity, UpstreamConfig, required_policy,
};
pub use delayed_iam::{AccountLookup, DelayedIam, IamLookup};
pub use import::{ImportError, Importer};
pub use mock::{DevAccounts, StackCopier};
pub use probe::{Probe, ProbeFailure, ProbeReport};
pub use server::{KeyCheck, Server};
pub use test_suite::MOTO_RESET;
pub use test_suite_cluster::TestSuite;
pub use upstream::UpstreamCheck;
