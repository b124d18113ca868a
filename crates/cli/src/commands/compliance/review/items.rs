//! Selects the items of a review, and assigns or decides them in batches.

use std::{collections::BTreeSet, process::ExitCode};

use clap::{Args, ValueEnum};
use serde_json::json;
use tidegate_client::Client;
use tidegate_model::compliance::reviews::BATCH_MAX;
use tidegate_proto::{common::v1::ResponseMetadata, compliance::v1 as pb};

use super::render::{self, emit, finish_write};
use crate::{
    commands::{BoxError, GlobalOptions, connect, output::notice},
    names::{self, Name, NameError, Parts, Resolver},
};

const IDENTITIES: &[names::Kind] = &[names::Kind::User, names::Kind::Role];
const REVIEWERS: &[names::Kind] = &[names::Kind::User, names::Kind::Role, names::Kind::Root];

/// Conditions on items, all of which must hold.
#[derive(Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "command-line flags")]
pub struct Filters {
    /// Only items with this outcome
    #[arg(long, value_enum)]
    decision: Option<Decision>,
    /// Only this kind of identity
    #[arg(long, value_enum)]
    kind: Option<Kind>,
    /// Only items with this text in their ARN, groups or policies
    #[arg(long, value_name = "TEXT")]
    search: Option<String>,
    /// Only items assigned to this reviewer
    #[arg(long, value_name = "REVIEWER")]
    assigned_to: Option<Name>,
    /// Only items that you can decide
    #[arg(long)]
    mine: bool,
    /// Only items that changed during the review
    #[arg(long)]
    changed: bool,
    /// Only administrators, and identities for which that is unknown
    #[arg(long)]
    administrator: bool,
    /// Only identities with no known activity in this many days
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..))]
    unused_days: Option<u32>,
    /// Only users that have a password and no MFA
    #[arg(long)]
    without_mfa: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Decision {
    Pending,
    Keep,
    Revoke,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    User,
    ServiceUser,
    Role,
}

impl Filters {
    async fn to_proto(&self, mut resolver: Resolver<'_>) -> Result<pb::ReviewFilter, BoxError> {
        let reviewer_arn = match &self.assigned_to {
            Some(name) => Box::pin(resolver.arn(name, REVIEWERS)).await?,
            None => String::new(),
        };
        resolver.require_verified()?;
        let decision = match self.decision {
            None => pb::ReviewDecision::Unspecified,
            Some(Decision::Pending) => pb::ReviewDecision::Pending,
            Some(Decision::Keep) => pb::ReviewDecision::Keep,
            Some(Decision::Revoke) => pb::ReviewDecision::Revoke,
        };
        let kind = match self.kind {
            None => pb::ReviewIdentityKind::Unspecified,
            Some(Kind::User) => pb::ReviewIdentityKind::User,
            Some(Kind::ServiceUser) => pb::ReviewIdentityKind::ServiceUser,
            Some(Kind::Role) => pb::ReviewIdentityKind::Role,
        };
        Ok(pb::ReviewFilter {
            decision: decision.into(),
            kind: kind.into(),
            search: self.search.clone().unwrap_or_default(),
            reviewer_arn,
            decidable: self.mine,
            changed: self.changed,
            administrator: self.administrator,
            unused_days: self.unused_days.unwrap_or(0),
            without_mfa: self.without_mfa,
            identity_ids: Vec::new(),
        })
    }
}

/// The items that a command changes.
#[derive(Debug, Args)]
pub struct Selection {
    /// Review ID
    review: String,
    /// Names, ARNs or unique IDs of users and roles
    #[arg(required_unless_present = "all")]
    identities: Vec<Name>,
    /// Select all pending items that match the filters
    ///
    /// A decision skips the items that you cannot decide, changed items unless --changed is set,
    /// and items for which --unused-days or --administrator has an unknown result. Use --decision
    /// to select items that are already decided.
    #[arg(long, conflicts_with = "identities")]
    all: bool,
    #[command(flatten)]
    filters: Filters,
}

/// A change to items.
pub(super) enum Action {
    /// Assigns them to a reviewer.
    Assign(String),
    /// Decides them, for a reason.
    Decide(pb::ReviewDecision, String),
}

/// Returns a reviewer as the API accepts it: an ARN, or a type and a name without a path.
pub(super) async fn resolve_reviewer(
    name: &Name,
    resolver: &mut Resolver<'_>,
) -> Result<String, BoxError> {
    if name.short().is_some_and(|parts| parts.kind.is_some() && parts.path.is_none()) {
        resolver.suggest_on_failure(name, REVIEWERS);
        return Ok(name.to_string());
    }
    Box::pin(resolver.arn(name, REVIEWERS)).await
}

fn is_named(item: &pb::ReviewItem, name: &str) -> bool {
    Parts::parse(name).zip(Parts::parse(&item.arn)).is_some_and(|(name, arn)| name.matches(arn))
}

/// Returns the unique IDs of the items that `names` select, and requires an item for each name.
fn select(
    items: &[pb::ReviewItem],
    names: &[Name],
    review: &str,
) -> Result<BTreeSet<String>, NameError> {
    let arns: Vec<&str> = items.iter().map(|item| item.arn.as_str()).collect();
    let (mut ids, place) = (BTreeSet::new(), format!("the matching items of review {review}"));
    for name in names {
        let has_id = |item: &&pb::ReviewItem| item.identity_id.eq_ignore_ascii_case(name.as_str());
        let mut found: Vec<_> = items.iter().filter(has_id).collect();
        // A user or role can be named after the ID of another.
        let namesake = items.iter().find(|item| !has_id(item) && is_named(item, name.as_str()));
        if let (Some(owner), Some(namesake)) = (found.first(), namesake) {
            return Err(name.ambiguous([owner.arn.clone(), namesake.arn.clone()]));
        }
        if found.is_empty() {
            let arn = name.find(IDENTITIES, &arns, &place)?;
            found.extend(items.iter().filter(|item| is_named(item, &arn)));
        }
        if found.is_empty() {
            return Err(name.not_found(IDENTITIES, &arns, &place));
        }
        ids.extend(found.into_iter().map(|item| item.identity_id.clone()));
    }
    Ok(ids)
}

/// Fetches all matching items. If `names` is not empty, returns only those, and requires each.
async fn fetch(
    client: &Client,
    review: &str,
    names: &[Name],
    filter: pb::ReviewFilter,
    globals: &GlobalOptions,
) -> Result<pb::ListAccessReviewItemsResponse, BoxError> {
    let mut found = None;
    // For a single name, a search avoids fetching the whole review. A bare name could be an ID.
    if let ([name], "") = (names, filter.search.as_str())
        && let Some(parts) = name.parts().filter(|parts| parts.kind.is_some())
    {
        let search = pb::ReviewFilter { search: parts.name.to_owned(), ..filter.clone() };
        let page = fetch_pages(client, review, search, globals).await?;
        found = (!page.items.is_empty()).then_some(page);
    }
    let mut all = match found {
        Some(found) => found,
        None => fetch_pages(client, review, filter, globals).await?,
    };
    if !names.is_empty() {
        let ids = select(&all.items, names, review)?;
        all.items.retain(|item| ids.contains(&item.identity_id));
        all.matching = None;
    }
    Ok(all)
}

async fn fetch_pages(
    client: &Client,
    review: &str,
    filter: pb::ReviewFilter,
    globals: &GlobalOptions,
) -> Result<pb::ListAccessReviewItemsResponse, BoxError> {
    let mut request = pb::ListAccessReviewItemsRequest {
        review_id: review.to_owned(),
        filter: Some(filter),
        page_size: u32::try_from(BATCH_MAX)?,
        page_token: String::new(),
        consistency: globals.consistency.0.clone(),
    };
    let mut all = client.send(&request).await?;
    while !all.next_page_token.is_empty() {
        request.page_token = all.next_page_token;
        let page = client.send(&request).await?;
        all.items.extend(page.items);
        all.usage_gap = all.usage_gap.max(page.usage_gap);
        all.next_page_token = page.next_page_token;
    }
    Ok(all)
}

pub(super) async fn list(
    review: &str,
    names: &[Name],
    filters: &Filters,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let client = connect(globals).await?;
    let filter = filters.to_proto(Resolver::new(&client, globals.consistency.0.clone())).await?;
    let found = fetch(&client, review, names, filter, globals).await?;
    if !found.usage_gap.is_empty() {
        notice!("note: {}", found.usage_gap);
    }
    let text = if names.is_empty() {
        render::items(&found)
    } else {
        found.items.iter().map(render::item).collect::<Vec<_>>().join("\n")
    };
    emit("ListAccessReviewItemsResponse", &found, &text, globals)
}

/// Removes the items that a bulk change must not include, and reports them. Returns their number.
fn skip_items(items: &mut Vec<pb::ReviewItem>, filters: &Filters, action: &Action) -> usize {
    let before = items.len();
    let mut skip = |reason: &str, is_skipped: &dyn Fn(&pb::ReviewItem) -> bool| {
        let count = items.iter().filter(|item| is_skipped(item)).count();
        items.retain(|item| !is_skipped(item));
        if count > 0 {
            notice!("skipped {count}: {reason}");
        }
    };
    if let Action::Assign(reviewer) = action {
        skip("the reviewer's own access", &|item| is_named(item, reviewer));
    } else {
        skip("your own access, or assigned to someone else", &|i| !i.blocked_reason.is_empty());
        skip("changed during the review; name them or use --changed", &|item| {
            !filters.changed && item.change() != pb::ReviewChange::Unspecified
        });
        skip(
            "recent activity is unknown; `review items` shows why, and you can still name them",
            &|item| {
                filters.unused_days.is_some()
                    && !item.usage.as_ref().is_some_and(|u| u.known_unused)
            },
        );
        skip("not known to be an administrator; you can still name them", &|item| {
            filters.administrator
                && item.access.as_ref().is_none_or(render::is_administrator_unknown)
        });
    }
    before - items.len()
}

async fn send(
    client: &Client,
    review: &str,
    batch: &[pb::ReviewItem],
    action: &Action,
    validate_only: bool,
) -> Result<Option<ResponseMetadata>, BoxError> {
    let (review_id, request_id) = (review.to_owned(), String::new());
    Ok(match action {
        Action::Assign(reviewer) => {
            let request = pb::AssignAccessReviewItemsRequest {
                review_id,
                identity_ids: batch.iter().map(|item| item.identity_id.clone()).collect(),
                reviewer_arn: reviewer.clone(),
                request_id,
                validate_only,
            };
            client.send(&request).await?.metadata
        }
        Action::Decide(decision, reason) => {
            let seen = |item: &pb::ReviewItem| pb::ReviewItemRef {
                identity_id: item.identity_id.clone(),
                fingerprint: item.fingerprint.clone(),
            };
            let request = pb::DecideAccessReviewItemsRequest {
                review_id,
                items: batch.iter().map(seen).collect(),
                decision: (*decision).into(),
                reason: reason.clone(),
                request_id,
                validate_only,
            };
            client.send(&request).await?.metadata
        }
    })
}

pub(super) async fn change(
    client: &Client,
    selection: &Selection,
    action: &Action,
    globals: &GlobalOptions,
) -> Result<ExitCode, BoxError> {
    let Selection { review, identities, all, filters } = selection;
    let mut filter = filters.to_proto(Resolver::for_write(client)).await?;
    if *all && filters.decision.is_none() {
        filter.set_decision(pb::ReviewDecision::Pending);
    }
    let mut items = fetch(client, review, identities, filter, globals).await?.items;
    let skipped = if *all { skip_items(&mut items, filters, action) } else { 0 };
    let (mut done, mut metadata) = (0, None);
    for batch in items.chunks(BATCH_MAX) {
        let sent = send(client, review, batch, action, globals.dry_run).await;
        if sent.is_err() && done > 0 && !globals.dry_run {
            notice!("{done} of {} items were recorded before the error", items.len());
        }
        metadata = sent?;
        done += batch.len();
    }
    let count = if done == 1 { "1 item".to_owned() } else { format!("{done} items") };
    let summary = match action {
        Action::Assign(reviewer) => format!("assigned {count} to {reviewer}"),
        Action::Decide(pb::ReviewDecision::Revoke, _) => format!("{count} to revoke at sign-off"),
        Action::Decide(..) => format!("{count} to keep"),
    };
    let json = json!({ "items": done, "skipped": skipped });
    finish_write(client, &json, &summary, metadata, globals).await
}
