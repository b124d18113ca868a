//! Access reviews.

mod convert;
mod items;

use tidegate_model::{
    Reply,
    compliance::reviews::{
        AssignItems, CloseReview, Counts, DecideItems, DecidedItem, Item, PutSchedule,
        ReviewChange, ReviewState, StartReview, result_digest, result_lines,
    },
    resource::{Resource, ResourceBody},
};
use tidegate_proto::compliance::v1 as pb;
use tidegate_service::{Reason, ServiceError};

use items::find;
pub(crate) use items::list as list_items;

use crate::{
    consistency::ReadView,
    context::{CommitResult, Context, ResourceRef},
    error::ApiError,
    ops::{escalation::find_administrators, wire},
};

/// The size after which a page of an export ends.
const EXPORT_PAGE_BYTES: usize = 1 << 20;

fn committed_review(result: &CommitResult) -> Option<pb::AccessReview> {
    match &result.reply.reply {
        Some(Reply::Resource(Resource {
            body: Some(ResourceBody::AccessReview(review)), ..
        })) => Some(convert::review(review)),
        _ => None,
    }
}

pub(crate) async fn start(
    cx: &Context,
    request: pb::StartAccessReviewRequest,
) -> Result<pb::StartAccessReviewResponse, ApiError> {
    let start = StartReview {
        name: request.name,
        scope: convert::parse_scope(request.scope)?.into(),
        reviewers: request.reviewer_arns,
        due_days: request.due_days,
    };
    let result = cx.commit(ReviewChange::Start(start).command("")).await?;
    Ok(pb::StartAccessReviewResponse {
        review: committed_review(&result),
        metadata: wire::write_metadata(cx, &result)?,
    })
}

pub(crate) async fn list(
    cx: &Context,
    _request: pb::ListAccessReviewsRequest,
) -> Result<pb::ListAccessReviewsResponse, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let schedules = account
        .review_schedules()
        .map(|s| convert::schedule(s, account.next_review_time(s, cx.now().0)));
    Ok(pb::ListAccessReviewsResponse {
        reviews: account.reviews().rev().map(convert::review).collect(),
        schedules: schedules.collect(),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn get(
    cx: &Context,
    request: pb::GetAccessReviewRequest,
) -> Result<pb::GetAccessReviewResponse, ApiError> {
    let (view, account) = cx.read(ResourceRef::Account).await?;
    let review = find(&account, &request.review_id)?;
    let mut converted = convert::review(review);
    if review.state() == ReviewState::Open {
        let entries = items::entries(cx, &view, &account, review).await?;
        let counts: Counts = entries.iter().collect();
        converted.counts = Some(convert::counts(counts));
        if counts.pending == 0 {
            converted.result_digest = result_digest(account.id(), review, &entries);
        }
    }
    Ok(pb::GetAccessReviewResponse {
        review: Some(converted),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn assign(
    cx: &Context,
    request: pb::AssignAccessReviewItemsRequest,
) -> Result<pb::AssignAccessReviewItemsResponse, ApiError> {
    items::check_batch(request.identity_ids.len())?;
    let assign = AssignItems { ids: request.identity_ids, reviewer: request.reviewer_arn };
    let result = cx.commit(ReviewChange::Assign(assign).command(&request.review_id)).await?;
    Ok(pb::AssignAccessReviewItemsResponse { metadata: wire::write_metadata(cx, &result)? })
}

/// Returns a view with every acknowledged change to the account, for a search that a write relies
/// on. The state machine cannot repeat the search.
async fn view_for_search(cx: &Context) -> Result<ReadView, ApiError> {
    let group = cx.caller()?.group;
    cx.forward_unless_voter(group)?;
    Ok(cx.strong_view(&[group]).await?)
}

/// Rejects a sign-off if an identity may have become an administrator after it was decided on.
async fn check_no_new_paths(cx: &Context, review_id: &str) -> Result<(), ApiError> {
    let view = view_for_search(cx).await?;
    let account = view.account(cx.caller()?.account)?;
    // The state machine responds to a retry, and rejects any other request for a closed review.
    let open = account.review(review_id).filter(|review| review.state() == ReviewState::Open);
    let Some(review) = open else { return Ok(()) };
    let administrators = find_administrators(cx, &view, account).await?;
    let escalated = |item: &Item| {
        let found = items::administrator(account, &administrators, &item.id)?;
        item.has_escalated(&found).then(|| {
            format!(
                "Access review {} cannot be signed off: the administrator status of {} has \
                 changed since it was decided on. Review it again.",
                review.id, item.arn
            )
        })
    };
    match account.review_items(review).find_map(escalated) {
        Some(_) if !administrators.is_finished() => {
            let message = "the search for escalation paths has not finished; retry to continue it";
            Err(ServiceError::new(Reason::Overloaded, message).into())
        }
        Some(message) => Err(ServiceError::new(Reason::ConcurrentModification, message).into()),
        None => Ok(()),
    }
}

pub(crate) async fn decide(
    cx: &Context,
    request: pb::DecideAccessReviewItemsRequest,
) -> Result<pb::DecideAccessReviewItemsResponse, ApiError> {
    items::check_batch(request.items.len())?;
    let revoke = match request.decision() {
        pb::ReviewDecision::Keep => false,
        pb::ReviewDecision::Revoke => true,
        _ => return Err(ApiError::invalid("the decision must be keep or revoke")),
    };
    let command = |decide| ReviewChange::Decide(decide).command(&request.review_id);
    cx.authorize_command(&command(DecideItems::default()))?;
    let view = view_for_search(cx).await?;
    let account = view.account(cx.caller()?.account)?;
    let administrators = find_administrators(cx, &view, account).await?;
    let activity = cx.activity(&view, account);
    let decided = |item: &pb::ReviewItemRef| DecidedItem {
        id: item.identity_id.clone(),
        fingerprint: item.fingerprint.clone(),
        usage: items::usage(cx, account, &activity, &item.identity_id),
        administrator: items::administrator(account, &administrators, &item.identity_id)
            .unwrap_or_default(),
    };
    let items = request.items.iter().map(decided).collect();
    let reason = request.reason.clone();
    let result = cx.commit(command(DecideItems { items, revoke, reason })).await?;
    Ok(pb::DecideAccessReviewItemsResponse { metadata: wire::write_metadata(cx, &result)? })
}

pub(crate) async fn sign_off(
    cx: &Context,
    request: pb::SignOffAccessReviewRequest,
) -> Result<pb::SignOffAccessReviewResponse, ApiError> {
    let close = CloseReview { digest: request.result_digest, comment: request.comment };
    let command = ReviewChange::SignOff(close).command(&request.review_id);
    cx.authorize_command(&command)?;
    check_no_new_paths(cx, &request.review_id).await?;
    let result = cx.commit(command).await?;
    Ok(pb::SignOffAccessReviewResponse {
        review: committed_review(&result),
        metadata: wire::write_metadata(cx, &result)?,
    })
}

pub(crate) async fn cancel(
    cx: &Context,
    request: pb::CancelAccessReviewRequest,
) -> Result<pb::CancelAccessReviewResponse, ApiError> {
    let close = CloseReview { digest: String::new(), comment: request.comment };
    let result = cx.commit(ReviewChange::Cancel(close).command(&request.review_id)).await?;
    Ok(pb::CancelAccessReviewResponse { metadata: wire::write_metadata(cx, &result)? })
}

pub(crate) async fn export(
    cx: &Context,
    request: pb::ExportAccessReviewRequest,
) -> Result<pb::ExportAccessReviewResponse, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let review = find(&account, &request.review_id)?;
    if review.signed_off().is_none() {
        let message = format!("access review {} has no result: it is not signed off", review.id);
        return Err(ApiError::invalid(message));
    }
    // The result never changes, so the token can be a plain line number.
    let first: usize = match request.page_token.as_str() {
        "" => 0,
        token => token.parse().map_err(|_| ApiError::invalid("the page token is not valid"))?,
    };
    let (entries, mut data) = (account.review_entries(review), String::new());
    let mut next_page_token = String::new();
    for (number, line) in result_lines(account.id(), review, &entries).enumerate().skip(first) {
        if data.len() >= EXPORT_PAGE_BYTES {
            next_page_token = number.to_string();
            break;
        }
        data.push_str(&line);
    }
    let consistency_metadata = wire::read_metadata(cx)?;
    Ok(pb::ExportAccessReviewResponse { data, next_page_token, consistency_metadata })
}

pub(crate) async fn put_schedule(
    cx: &Context,
    request: pb::PutAccessReviewScheduleRequest,
) -> Result<pb::PutAccessReviewScheduleResponse, ApiError> {
    let put = PutSchedule {
        scope: convert::parse_scope(request.scope)?.into(),
        interval_days: request.interval_days,
        due_days: request.due_days,
        reviewers: request.reviewer_arns,
    };
    let result = cx.commit(ReviewChange::PutSchedule(put).command("")).await?;
    Ok(pb::PutAccessReviewScheduleResponse { metadata: wire::write_metadata(cx, &result)? })
}
