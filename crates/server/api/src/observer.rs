//! Reports the permission checks of requests for AWS's APIs to the process that runs the node.
//!
//! `tidegate dev` adds them to its access log. A server has no observer.

use std::net::IpAddr;

use tidegate_service::PermissionCheck;

use crate::{error::ApiError, operation::Operation};

/// Receives a request before its response is sent, on the node that executed it.
pub type Observer = Box<dyn Fn(&ObservedRequest<'_>) + Send + Sync>;

/// An authenticated request for IAM, STS, Organizations, `CloudTrail` or IAM Access Analyzer.
#[derive(Debug)]
pub struct ObservedRequest<'a> {
    /// The operation.
    pub operation: &'a Operation,
    /// The ID that the client receives; empty if the protocol has none.
    pub request_id: &'a str,
    /// The client's address.
    pub address: IpAddr,
    /// The caller's ARN.
    pub principal: &'a str,
    /// The distinct checks, up to the first that denied the request.
    pub checks: Vec<PermissionCheck>,
    /// The reason why the request failed.
    pub error: Option<&'a ApiError>,
}
