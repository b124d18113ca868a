//! The table of operations: one row and one handler each.
//!
//! A row reads `Name => handler, Kind, Flag...;`. See [`Kind`](crate::Kind) and
//! [`Flag`](crate::Flag) for what the pipeline does with each. `testdata/operations.txt` lists all
//! rows, so a review shows every change to how an operation is authenticated or audited.
//!
//! Tidegate's own gRPC methods declare their kind and flags in `proto/` instead; see [`rpc`].

pub mod access_analyzer;
pub mod authzen;
pub mod aws;
pub mod browser;
pub mod cloudtrail;
pub mod organizations;
pub mod proxies;
pub mod rpc;

use crate::operation::Operation;

/// An operation and its handler.
#[derive(Debug)]
pub struct Route<H> {
    /// The registry row.
    pub operation: Operation,
    /// The handler. Its type depends on how the operation's input and output are represented.
    pub handler: H,
}

/// Builds an [`Operation`] from the columns of a row.
macro_rules! operation {
    ($service:ident, $name:ident, $kind:ident $(, $flag:ident $(($queue:ident))?)*) => {
        $crate::Operation::new(
            $crate::Service::$service,
            stringify!($name),
            $crate::Kind::$kind,
            &[$($crate::Flag::$flag $(($crate::Queue::$queue))?),*],
        )
    };
}
use operation;

/// Defines `ROUTES` from the rows of one service, whose `Handler` type must be in scope.
macro_rules! routes {
    ($service:ident;
        $($name:ident => $handler:path, $kind:ident $(, $flag:ident $(($queue:ident))?)*;)*
    ) => {
        /// Every operation.
        pub static ROUTES: &[Route<Handler>] = &[$(Route {
            operation: operation!($service, $name, $kind $(, $flag $(($queue))?)*),
            handler: |cx, input| Box::pin($handler(cx, input)),
        },)*];
    };
}
use routes;
