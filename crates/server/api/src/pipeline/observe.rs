//! Collects a request's permission checks for the node's [`Observer`].

use tidegate_service::CheckLog;

use crate::{
    context::Context,
    error::ApiError,
    observer::{Observation, ObservedRequest, Observer},
    operation::Service,
    request::Protocol,
};

fn is_observed(cx: &Context) -> bool {
    cx.head().protocol != Protocol::Browser
        && !matches!(cx.operation().service, Service::SignIn | Service::Tidegate)
}

/// Starts to collect the checks of a request whose caller has just been authenticated.
pub(super) fn begin(cx: &Context) {
    if let Some(checks) = cx.caller().ok().and_then(|caller| caller.checks.as_ref())
        && is_observed(cx)
    {
        checks.keep_history();
    }
}

/// Reports a request that this node has executed or rejected.
pub(super) fn finish(observer: &Observer, cx: &Context, error: Option<&ApiError>) {
    let (principal, checks) = match cx.caller() {
        Ok(caller) => {
            let Some(checks) = caller.checks.as_ref().and_then(CheckLog::take_history) else {
                return;
            };
            (Some(&*caller.resolved.principal.arn), checks)
        }
        Err(_) if error.is_some() && is_observed(cx) => (None, Vec::new()),
        Err(_) => return,
    };
    observer(&Observation::Request(ObservedRequest {
        operation: cx.operation(),
        request_id: &cx.head().request_id,
        address: cx.head().source.address,
        principal,
        checks,
        error,
    }));
}
