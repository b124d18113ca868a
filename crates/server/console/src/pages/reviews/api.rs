//! Calls to the access review service, and conversions that all review pages share.

use prost::Message;
use tidegate_proto::compliance::v1 as pb;

use crate::{context::PageContext, humanize, node::ConsoleError};

pub(super) const LIST_PATH: &str = "/compliance/reviews";
pub(super) const CAMPAIGN_PATH: &str = "/compliance/reviews/campaign";
pub(super) const CONFIRM_PATH: &str = "/compliance/reviews/confirm";
pub(super) const DOWNLOAD_PATH: &str = "/compliance/reviews/download";

/// The most items that the API lists or changes in one request.
pub(super) const BATCH_ITEMS_MAX: u32 = 200;

pub(super) async fn call<A: Message + Default>(
    ctx: &PageContext<'_>,
    method: &str,
    request: &impl Message,
) -> Result<A, ConsoleError> {
    ctx.grpc(&format!("/tidegate.compliance.v1.AccessReviewService/{method}"), request).await
}

/// Lists items of the review that the URL names.
pub(super) async fn list_items(
    ctx: &PageContext<'_>,
    filter: &pb::ReviewFilter,
    page_size: u32,
    page_token: &str,
) -> Result<pb::ListAccessReviewItemsResponse, ConsoleError> {
    let request = pb::ListAccessReviewItemsRequest {
        review_id: ctx.query("id").to_owned(),
        filter: Some(filter.clone()),
        page_size,
        page_token: page_token.to_owned(),
        consistency: None,
    };
    call(ctx, "ListAccessReviewItems", &request).await
}

/// Converts `ada` to `user/ada`. The API also accepts `role/NAME`, `root` and ARNs.
pub(super) fn reviewer(input: &str) -> String {
    let is_qualified = input == "root" || input.contains(['/', ':']);
    if is_qualified { input.to_owned() } else { format!("user/{input}") }
}

/// Returns `user/NAME`, `role/NAME` or `root`: an ARN without its prefix and path.
pub(super) fn short_form(arn: &str) -> String {
    let resource = humanize::resource_part(arn).unwrap_or(arn);
    match resource.split_once('/') {
        Some((kind, _)) => format!("{kind}/{}", humanize::short_name(arn)),
        None => resource.to_owned(),
    }
}

/// Formats the day of a timestamp, such as `2026-03-14`.
pub(super) fn day(timestamp: Option<prost_types::Timestamp>) -> String {
    let time = timestamp.map(humanize::from_proto_timestamp);
    time.map_or_else(|| "unknown".to_owned(), |time| time.to_utc().date().to_string())
}

pub(super) fn describe_scope(scope: pb::ReviewScope) -> &'static str {
    match scope {
        pb::ReviewScope::All | pb::ReviewScope::Unspecified => "All users and roles",
        pb::ReviewScope::Users => "Users, except service users",
        pb::ReviewScope::Services => "Service users and roles",
    }
}

pub(super) fn describe_reviewers(arns: &[String]) -> String {
    let names: Vec<_> = arns.iter().map(|arn| humanize::short_name(arn)).collect();
    if names.is_empty() {
        "No assigned reviewers.".to_owned()
    } else {
        format!("Assigned to {}.", humanize::join_names(&names))
    }
}

pub(super) fn title(review: &pb::AccessReview) -> String {
    if review.name.is_empty() {
        format!("Review {}", review.review_id)
    } else {
        review.name.clone()
    }
}

pub(super) fn is_overdue(ctx: &PageContext<'_>, review: &pb::AccessReview) -> bool {
    let due = review.due_time.map(humanize::from_proto_timestamp);
    review.state() == pb::ReviewState::Open && due.is_some_and(|due| due < ctx.viewer.now)
}

/// Summarizes the scope and state of a review.
pub(super) fn describe(review: &pb::AccessReview) -> String {
    let (closed, by) = (day(review.close_time), humanize::short_name(&review.closed_by));
    let state = match review.state() {
        pb::ReviewState::SignedOff => format!("signed off {closed} by {by}"),
        pb::ReviewState::Canceled => format!("canceled {closed} by {by}"),
        _ => format!("due {}", day(review.due_time)),
    };
    format!("{}. Started {}, {state}.", describe_scope(review.scope()), day(review.start_time))
}
