//! Conversions between stored reviews and their protobuf messages.

use tidegate_model::compliance::{
    AdministratorStatus,
    reviews::{
        Access, Change, Counts, IdentityKind, Review, ReviewState, Reviewer, Schedule, Scope,
        Verdict,
    },
};
use tidegate_proto::compliance::v1 as pb;

use crate::{error::ApiError, ops::wire};

pub(super) fn parse_scope(number: i32) -> Result<Scope, ApiError> {
    match pb::ReviewScope::try_from(number) {
        Ok(pb::ReviewScope::Unspecified | pb::ReviewScope::All) => Ok(Scope::All),
        Ok(pb::ReviewScope::Users) => Ok(Scope::Users),
        Ok(pb::ReviewScope::Services) => Ok(Scope::Services),
        Err(_) => Err(ApiError::invalid(format!("unknown review scope {number}"))),
    }
}

fn scope(scope: Scope) -> pb::ReviewScope {
    match scope {
        Scope::All => pb::ReviewScope::All,
        Scope::Users => pb::ReviewScope::Users,
        Scope::Services => pb::ReviewScope::Services,
    }
}

pub(super) fn kind(kind: IdentityKind) -> pb::ReviewIdentityKind {
    match kind {
        IdentityKind::User => pb::ReviewIdentityKind::User,
        IdentityKind::ServiceUser => pb::ReviewIdentityKind::ServiceUser,
        IdentityKind::Role => pb::ReviewIdentityKind::Role,
    }
}

pub(super) fn verdict(verdict: Verdict) -> pb::ReviewDecision {
    match verdict {
        Verdict::Pending => pb::ReviewDecision::Pending,
        Verdict::Keep => pb::ReviewDecision::Keep,
        Verdict::Revoke => pb::ReviewDecision::Revoke,
    }
}

pub(super) fn change(change: Change) -> pb::ReviewChange {
    match change {
        Change::Unchanged => pb::ReviewChange::Unspecified,
        Change::Modified => pb::ReviewChange::Modified,
        Change::Created => pb::ReviewChange::Created,
        Change::Deleted => pb::ReviewChange::Deleted,
    }
}

pub(super) fn counts(counts: Counts) -> pb::ReviewCounts {
    let Counts { pending, keep, revoke, changed } = counts;
    pb::ReviewCounts { total: counts.total(), pending, keep, revoke, changed }
}

fn arns(reviewers: &[Reviewer]) -> Vec<String> {
    reviewers.iter().map(|reviewer| reviewer.arn.clone()).collect()
}

pub(super) fn review(review: &Review) -> pb::AccessReview {
    let state = match review.state() {
        ReviewState::Open => pb::ReviewState::Open,
        ReviewState::SignedOff => pb::ReviewState::SignedOff,
        ReviewState::Canceled => pb::ReviewState::Canceled,
    };
    pb::AccessReview {
        review_id: review.id.to_string(),
        name: review.name.clone(),
        scope: scope(review.scope()).into(),
        state: state.into(),
        start_time: wire::optional_time(review.started),
        started_by: review.started_by.clone(),
        due_time: wire::optional_time(review.due),
        reviewer_arns: arns(&review.reviewers),
        close_time: wire::optional_time(review.closed),
        closed_by: review.closed_by.clone(),
        comment: review.comment.clone(),
        result_digest: review.digest.clone(),
        counts: (state != pb::ReviewState::Open).then(|| counts(review.counts)),
    }
}

pub(super) fn schedule(schedule: &Schedule, next: u64) -> pb::ReviewSchedule {
    pb::ReviewSchedule {
        scope: scope(schedule.scope()).into(),
        interval_days: schedule.interval_days,
        due_days: schedule.due_days,
        reviewer_arns: arns(&schedule.reviewers),
        next_start_time: wire::optional_time(next),
    }
}

pub(super) fn access(access: Access) -> pb::ReviewAccess {
    let administrator = match access.administrator.status() {
        AdministratorStatus::No => pb::ReviewAdministrator::No,
        AdministratorStatus::Unknown => pb::ReviewAdministrator::Unknown,
        AdministratorStatus::Yes => pb::ReviewAdministrator::Yes,
    };
    pb::ReviewAccess {
        policies: access.policies,
        policy_count: access.policy_count,
        groups: access.groups,
        permissions_boundary: access.boundary,
        trust_policy: access.trust_policy,
        access_key_ids: access.access_keys,
        has_password: access.has_password,
        has_mfa: access.has_mfa,
        administrator: administrator.into(),
        administrator_reason: access.administrator.to_string(),
        disabled: access.is_disabled,
    }
}
