//! Reports decisions, and requests for AWS's APIs, to the process that runs the node.
//!
//! `tidegate dev` adds them to its access log. A server has no observer.

use std::net::IpAddr;

use tidegate_service::{AuthorizationResponse, PermissionCheck, ServiceError};

use crate::{error::ApiError, operation::Operation};

/// Receives a request before its response is sent, on the node that executed it.
pub type Observer = Box<dyn Fn(&Observation<'_>) + Send + Sync>;

/// An event that an [`Observer`] receives.
#[derive(Debug)]
pub enum Observation<'a> {
    /// A request for one of AWS's APIs.
    Request(ObservedRequest<'a>),
    /// A request that was rejected before its operation was known, as for an unknown access key.
    Rejection {
        /// The service that the request claims to be for.
        service: &'a str,
        /// The reason.
        error: &'a ApiError,
    },
    /// A decision that a client other than a gateway asked for.
    Decision {
        /// The requested action.
        action: &'a str,
        /// The requested resource.
        resource: &'a str,
        /// The decision, or the reason why there is none.
        result: &'a Result<AuthorizationResponse, ServiceError>,
    },
}

/// A request for IAM, STS, Organizations, `CloudTrail` or IAM Access Analyzer.
#[derive(Debug)]
pub struct ObservedRequest<'a> {
    /// The operation.
    pub operation: &'a Operation,
    /// The ID that the client receives; empty if the protocol has none.
    pub request_id: &'a str,
    /// The client's address.
    pub address: IpAddr,
    /// The caller's ARN, or `None` for a failed request without a verified signature.
    pub principal: Option<&'a str>,
    /// The distinct checks, up to the first that denied the request.
    pub checks: Vec<PermissionCheck>,
    /// The reason why the request failed.
    pub error: Option<&'a ApiError>,
}
