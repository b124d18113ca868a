//! The `CloudTrail` operations, whose handlers take and return JSON.

use futures::future::BoxFuture;
use serde_json::Value;

use super::{Route, operation, routes};
use crate::{context::Context, error::ApiError, ops::cloudtrail};

/// A handler that takes the request's JSON object and returns that of the response.
pub type Handler = for<'a> fn(&'a Context, &'a Value) -> BoxFuture<'a, Result<Value, ApiError>>;

/// Returns the route of an operation by its name, such as `LookupEvents`.
pub fn find(name: &str) -> Option<&'static Route<Handler>> {
    ROUTES.iter().find(|route| route.operation.name == name)
}

// The audit log authorizes its readers itself, on the ARN of the trail that it finds.
routes! {
    CloudTrail;
    LookupEvents => cloudtrail::lookup_events, Read, CustomAuthorization;
    ListPublicKeys => cloudtrail::list_public_keys, Read, CustomAuthorization;
    DescribeTrails => cloudtrail::describe_trails, Read, CustomAuthorization;
    ListTrails => cloudtrail::list_trails, Read, CustomAuthorization;
    ListTags => cloudtrail::list_tags, Read, CustomAuthorization;
    GetTrail => cloudtrail::get_trail, Read, CustomAuthorization;
    GetTrailStatus => cloudtrail::get_trail_status, Read, CustomAuthorization;
    GetEventSelectors => cloudtrail::get_event_selectors, Read, CustomAuthorization;
    GetInsightSelectors => cloudtrail::get_insight_selectors, Read, CustomAuthorization;
    StopLogging => cloudtrail::reject_change, Write, CustomAuthorization;
    DeleteTrail => cloudtrail::reject_change, Write, CustomAuthorization;
    UpdateTrail => cloudtrail::reject_change, Write, CustomAuthorization;
    PutEventSelectors => cloudtrail::reject_change, Write, CustomAuthorization;
}
