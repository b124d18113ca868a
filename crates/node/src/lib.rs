//! One node of a Tidegate cluster: the thin shell around the pure crates.
//!
//! The one idea: every decision is made elsewhere, by values; here is only what waits. One task owns the convergence machine, openraft owns
//! the groups, one pointer holds the view that all answers come from, and the world is met through [`platform::Platform`] alone.

mod admission;
mod attempts;
mod audit;
mod aws;
pub mod backup;
mod carrying;
mod certificates;
mod clock;
mod collection;
pub mod config;
mod console;
mod core;
mod departure;
mod dial;
mod distrust;
mod divergence;
mod federation;
mod forks;
mod founding;
pub mod gate;
#[cfg(test)]
mod golden;
mod gossip;
mod grpc;
pub mod join;
pub mod link;
mod machine;
mod marks;
mod moves;
mod node;
mod operations;
mod patience;
mod peer_door;
mod peers;
pub mod places;
mod planting;
pub mod platform;
mod proxy;
mod raft_lane;
mod readers;
mod recovery;
mod region;
mod returning;
mod sealing;
mod sessions;
mod shaper;
mod shares;
mod sign_in;
pub mod telemetry;
mod tls;
mod upgrade;
mod views;
mod voters;
mod vouching;
mod warden;

pub use node::{Node, StartError};
pub use planting::{Planted, PlantedKey};
pub use tidegate_store::{StoreError, check_data_directory, init_data_directory};
pub use tls::{TlsError, node_name};
pub use vouching::proof::sign_frame;
