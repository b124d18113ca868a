//! Lists and filters the items of an access review.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_account_analysis::Administrators;
use tidegate_model::{
    AccountState, EntityKind,
    compliance::{
        Administrator, AdministratorStatus,
        reviews::{BATCH_MAX, Change, Decider, Entry, Review, ReviewState, Usage},
    },
    node_local::LastUses,
    sign_in::DAY_MILLIS,
};
use tidegate_proto::compliance::v1 as pb;
use tidegate_service::{View, inactivity::AccountActivity};

use super::convert;
use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    ops::{escalation::find_administrators, wire},
};

pub(super) fn find<'a>(account: &'a AccountState, id: &str) -> Result<&'a Review, ApiError> {
    account.review(id).ok_or_else(|| wire::no_such("access review", &format!("{id:.32}")))
}

pub(super) fn check_batch(size: usize) -> Result<(), ApiError> {
    if size > BATCH_MAX {
        return Err(ApiError::invalid(format!("{size} items exceed the limit of {BATCH_MAX}")));
    }
    Ok(())
}

/// Returns the entries of a review. Those of an open one have their current administrator status.
pub(super) async fn entries(
    cx: &Context,
    view: &View,
    account: &Arc<AccountState>,
    review: &Review,
) -> Result<Vec<Entry>, ApiError> {
    let mut entries = account.review_entries(review);
    if review.state() == ReviewState::Open {
        let administrators = find_administrators(cx, view, account).await?;
        for entry in &mut entries {
            entry.set_administrator(administrators.get(&entry.item.arn));
        }
    }
    Ok(entries)
}

/// Returns the result for the user or role with the unique ID `id`, if it still exists.
pub(super) fn administrator(
    account: &AccountState,
    all: &Administrators,
    id: &str,
) -> Option<Administrator> {
    let user = account.user_by_id(id).map(|u| account.arn(EntityKind::User, &u.path, &u.name));
    let role =
        || account.reviewed_role(id).map(|r| account.arn(EntityKind::Role, &r.path, &r.name));
    Some(all.get(&user.or_else(role)?))
}

/// Returns the last activity of the user or role with the unique ID `id`.
pub(super) fn usage(
    cx: &Context,
    account: &AccountState,
    activity: &AccountActivity<'_>,
    id: &str,
) -> Usage {
    let user = account.user_by_id(id).map(|user| activity.user(user));
    let found = user.or_else(|| account.reviewed_role(id).map(|role| activity.role(role)));
    found.map_or_else(Usage::default, |found| Usage {
        last_used: found.last_used.max(cx.buffered_use(account, id)).unwrap_or(0),
        is_complete: found.is_complete,
    })
}

/// Returns the services that each user and role is known to have used, by unique ID.
fn used_services(uses: LastUses<'_>, account: u64) -> BTreeMap<&str, Vec<&str>> {
    let mut services = BTreeMap::<_, Vec<_>>::new();
    for (cell, _) in uses.all_last_used(account) {
        // Cells with a colon are about single actions.
        if let Some((id, service)) = cell.split_once('/').filter(|_| !cell.contains(':')) {
            services.entry(id).or_default().push(service);
        }
    }
    services
}

/// The context in which entries are filtered and converted.
struct Listing<'a> {
    cx: &'a Context,
    review: &'a Review,
    account: &'a AccountState,
    activity: AccountActivity<'a>,
    services: BTreeMap<&'a str, Vec<&'a str>>,
    decider: Decider<'a>,
    now: u64,
}

impl Listing<'_> {
    fn is_open(&self) -> bool {
        self.review.state() == ReviewState::Open
    }

    fn usage(&self, entry: &Entry) -> Usage {
        match &entry.item.decision {
            Some(decision) if !self.is_open() => decision.usage,
            _ => usage(self.cx, self.account, &self.activity, &entry.item.id),
        }
    }

    fn blocked_reason(&self, entry: &Entry) -> Option<String> {
        if self.is_open() {
            self.decider.objection(self.review, entry)
        } else {
            Some("the review is closed".to_owned())
        }
    }

    /// `filter.search` must be lowercase.
    fn matches(&self, filter: &pb::ReviewFilter, entry: &Entry) -> bool {
        let (item, access) = (&entry.item, &entry.access);
        let mut texts = [&item.arn].into_iter().chain(&access.groups).chain(&access.policies);
        // In a closed review, the period ends with the decision, as the usage does.
        let decided = item.decision.as_ref().filter(|_| !self.is_open()).map(|d| d.time);
        let period = u64::from(filter.unused_days) * DAY_MILLIS;
        let unused_since = decided.unwrap_or(self.now).saturating_sub(period);
        let reviewer = || entry.reviewer(self.review).map(|reviewer| &reviewer.arn);
        [0, convert::verdict(entry.verdict()).into()].contains(&filter.decision)
            && [0, convert::kind(item.kind()).into()].contains(&filter.kind)
            && (filter.identity_ids.is_empty() || filter.identity_ids.contains(&item.id))
            && (!filter.changed || entry.change != Change::Unchanged)
            && (!filter.administrator || access.administrator.status() != AdministratorStatus::No)
            && (!filter.without_mfa || access.has_password && !access.has_mfa)
            && (filter.reviewer_arn.is_empty() || reviewer() == Some(&filter.reviewer_arn))
            && (period == 0 || self.usage(entry).last_used <= unused_since)
            && (!filter.decidable || self.blocked_reason(entry).is_none())
            && (filter.search.is_empty()
                || texts.any(|text| text.to_ascii_lowercase().contains(&filter.search)))
    }

    /// `entry` must match `filter`.
    fn to_item(&self, filter: &pb::ReviewFilter, entry: Entry) -> pb::ReviewItem {
        let usage = self.usage(&entry);
        let start = self.now.saturating_sub(u64::from(filter.unused_days) * DAY_MILLIS);
        let is_covered = self.is_open() && self.activity.coverage().is_complete_since(start);
        let services = self.services.get(entry.item.id.as_str()).filter(|_| self.is_open());
        let decision = entry.item.decision.as_ref();
        pb::ReviewItem {
            kind: convert::kind(entry.item.kind()).into(),
            usage: Some(pb::ReviewUsage {
                last_used: wire::optional_time(usage.last_used),
                complete: usage.is_complete,
                known_unused: filter.unused_days > 0 && (usage.is_complete || is_covered),
                services: services.into_iter().flatten().map(|&name| name.to_owned()).collect(),
            }),
            reviewer_arn: entry.reviewer(self.review).map_or_default(|r| r.arn.clone()),
            decision: convert::verdict(entry.verdict()).into(),
            change: convert::change(entry.change).into(),
            reason: decision.map_or_default(|d| d.reason.clone()),
            decided_by: decision.map_or_default(|d| d.by.clone()),
            decide_time: decision.and_then(|d| wire::optional_time(d.time)),
            blocked_reason: self.blocked_reason(&entry).unwrap_or_default(),
            fingerprint: entry.listed_fingerprint(),
            identity_id: entry.item.id,
            arn: entry.item.arn,
            access: Some(convert::access(entry.access)),
        }
    }
}

pub(crate) async fn list(
    cx: &Context,
    request: pb::ListAccessReviewItemsRequest,
) -> Result<pb::ListAccessReviewItemsResponse, ApiError> {
    let (view, account) = cx.read(ResourceRef::Account).await?;
    let review = find(&account, &request.review_id)?;
    let mut filter = request.filter.unwrap_or_default();
    filter.search.make_ascii_lowercase();
    check_batch(filter.identity_ids.len().max(request.page_size as usize))?;
    let mut entries = entries(cx, &view, &account, review).await?;
    let (caller, now) = (cx.caller()?, cx.now().0);
    let listing = Listing {
        cx,
        review,
        account: &account,
        activity: cx.activity(&view, &account),
        services: used_services(view.last_uses(now), account.id().as_u64()),
        decider: Decider::new(&account, &caller.reference, &caller.resolved),
        now,
    };
    let counts = convert::counts(entries.iter().collect());
    entries.retain(|entry| listing.matches(&filter, entry));
    let matching = convert::counts(entries.iter().collect());
    // A space sorts before every character of an ARN.
    let keyed = entries.into_iter().map(|e| (format!("{} {}", e.item.arn, e.item.id), e));
    let (page, next_page_token) = cx.page(request.page_size, &request.page_token, keyed)?;
    let has_gap = listing.is_open() && page.iter().any(|entry| !listing.usage(entry).is_complete);
    let usage_gap = has_gap.then(|| listing.activity.coverage().describe_incomplete(0));
    Ok(pb::ListAccessReviewItemsResponse {
        usage_gap: usage_gap.unwrap_or_default(),
        items: page.into_iter().map(|entry| listing.to_item(&filter, entry)).collect(),
        next_page_token,
        matching: Some(matching),
        counts: Some(counts),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}
