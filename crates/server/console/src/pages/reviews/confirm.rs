//! The confirmation of a decision or reassignment, for selected items or all that match a filter.
//!
//! The form carries a digest of the items that the page described. Submitting it lists them again
//! and changes nothing unless the digest is the same, so a decision never covers an identity or a
//! permission that appeared after the reviewer looked.

use askama::Template;
use aws_lc_rs::digest::{SHA256, digest};
use tidegate_proto::compliance::v1::{self as pb, ReviewChange, ReviewDecision};

use super::{
    api::{self, BATCH_ITEMS_MAX},
    filter,
    table::{self, ROWS_MAX, RowActions},
};
use crate::{
    command::Command,
    context::{PageContext, decode_error},
    form::{Field, Form, Input},
    html::Html,
    humanize::{self, count, short_name, with_separators},
    layout::Page,
    node::ConsoleError,
    outcome::{Outcome, write_token},
};

/// The most items that one form changes.
const ITEMS_MAX: usize = 10_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verb {
    Keep,
    Revoke,
    Assign,
}

impl Verb {
    fn parse(ctx: &PageContext<'_>) -> Result<Self, ConsoleError> {
        match ctx.query("do") {
            "keep" => Ok(Self::Keep),
            "revoke" => Ok(Self::Revoke),
            "assign" => Ok(Self::Assign),
            other => Err(ConsoleError::invalid(format!("Unknown review action “{other}”."))),
        }
    }

    fn operation(self) -> &'static str {
        if self == Self::Assign { "AssignAccessReviewItems" } else { "DecideAccessReviewItems" }
    }
}

/// The properties that deserve a second look, in the order of [`Selection::add`].
const WARNINGS: [&str; 8] = [
    "Administrators",
    "Administrator status unknown",
    "Changed during the review",
    "Password without MFA",
    "Used in the last 90 days",
    "No known use in 90 days",
    "Activity is not fully known",
    "Already decided",
];

/// The items that an action applies to.
#[derive(Default)]
struct Selection {
    /// Pairs of ARN and reference.
    items: Vec<(String, pb::ReviewItemRef)>,
    /// The first page of items, in full.
    shown: Vec<pb::ReviewItem>,
    /// The number of items for each of [`WARNINGS`].
    warnings: [u64; WARNINGS.len()],
    /// The number of matching items that the user cannot decide.
    blocked: usize,
    /// The number of items that match the filter for unused identities only for lack of data.
    unknown: usize,
    /// The same for the filter for administrators.
    unknown_administrators: usize,
    /// One line for each item, from which the digest is computed.
    described: Vec<String>,
}

impl Selection {
    async fn load(ctx: &PageContext<'_>, verb: Verb) -> Result<Self, ConsoleError> {
        let mut selection = Self::default();
        let filter = if ctx.request.query.has("all") {
            filter::for_all_matching(filter::parse(ctx)?)
        } else {
            let ids = ctx.request.query.iter().filter(|(name, _)| *name == "item");
            let identity_ids: Vec<_> = ids.map(|(_, id)| id.to_owned()).collect();
            // An empty list would match every item.
            if identity_ids.is_empty() {
                return Ok(selection);
            }
            pb::ReviewFilter { identity_ids, ..Default::default() }
        };
        let mut token = String::new();
        loop {
            let page = api::list_items(ctx, &filter, BATCH_ITEMS_MAX, &token).await?;
            let total = page.matching.ok_or_else(decode_error)?.total as usize;
            let omitted = selection.blocked + selection.unknown + selection.unknown_administrators;
            if total.max(selection.items.len() + omitted) > ITEMS_MAX {
                let limit = count(ITEMS_MAX, "identity");
                return Err(ConsoleError::invalid(format!("Narrow the filter to {limit}.")));
            }
            for item in page.items {
                let is_unused = item.usage.as_ref().is_some_and(|usage| usage.known_unused);
                let is_administrator = item.access.as_ref().is_some_and(table::is_administrator);
                if verb != Verb::Assign && filter.unused_days > 0 && !is_unused {
                    selection.unknown += 1;
                } else if verb != Verb::Assign && filter.administrator && !is_administrator {
                    selection.unknown_administrators += 1;
                } else {
                    selection.add(ctx, verb, item);
                }
            }
            if page.next_page_token.is_empty() {
                return Ok(selection);
            }
            token = page.next_page_token;
        }
    }

    fn add(&mut self, ctx: &PageContext<'_>, verb: Verb, item: pb::ReviewItem) {
        if verb != Verb::Assign && !item.blocked_reason.is_empty() {
            self.blocked += 1;
            return;
        }
        let last_used = item.usage.as_ref().and_then(|usage| usage.last_used);
        let last_used = last_used.map(humanize::from_proto_timestamp);
        let is_unused = last_used.is_none_or(|time| humanize::is_old(time, ctx.viewer.now));
        let applies = [
            item.access.as_ref().is_some_and(table::is_administrator),
            item.access.as_ref().is_none_or(table::is_administrator_unknown),
            item.change() != ReviewChange::Unspecified,
            item.access.as_ref().is_some_and(table::lacks_mfa),
            verb == Verb::Revoke && !is_unused,
            verb == Verb::Keep && is_unused,
            verb == Verb::Revoke && is_unused && !item.usage.as_ref().is_some_and(|u| u.complete),
            item.decision() != ReviewDecision::Pending,
        ];
        for (number, applies) in self.warnings.iter_mut().zip(applies) {
            *number += u64::from(applies);
        }
        let (identity_id, fingerprint) = (item.identity_id.clone(), item.fingerprint.clone());
        self.described.push(format!("{identity_id} {fingerprint} {}\n", item.decision));
        self.items.push((item.arn.clone(), pb::ReviewItemRef { identity_id, fingerprint }));
        if self.shown.len() < ROWS_MAX as usize {
            self.shown.push(item);
        }
    }

    /// Describes the items that were left out for lack of data.
    fn unknown_notes(&self) -> impl Iterator<Item = String> {
        let all = [
            (self.unknown, "recent activity"),
            (self.unknown_administrators, "administrator status"),
        ];
        all.into_iter().filter(|(number, _)| *number > 0).map(|(number, property)| {
            format!(
                "Leaves out {} whose {property} is unknown. You can still select them in the list.",
                count(number, "identity")
            )
        })
    }

    fn digest(&self) -> String {
        hex::encode(digest(&SHA256, self.described.concat().as_bytes()))
    }
}

#[derive(Default, Template)]
#[template(path = "reviews/confirm.html")]
struct Confirmation {
    heading: String,
    lead: &'static str,
    notes: Vec<String>,
    warnings: Vec<String>,
    form: Html,
    back: String,
    caption: String,
    table: Html,
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let verb = Verb::parse(ctx)?;
    let selection = Selection::load(ctx, verb).await?;
    let mut page = Confirmation {
        heading: "Nothing is selected".to_owned(),
        lead: "Go back and select at least one identity.",
        back: filter::url(ctx, api::CAMPAIGN_PATH, &[]),
        ..Confirmation::default()
    };
    let is_all = ctx.request.query.has("all");
    if is_all {
        let filter = filter::for_all_matching(filter::parse(ctx)?);
        page.notes.push(format!("Filter: {}", filter::describe(ctx, &filter)));
    }
    if selection.blocked > 0 {
        let blocked = count(selection.blocked, "identity");
        page.notes.push(format!("Leaves out {blocked} that you cannot decide."));
    }
    page.notes.extend(selection.unknown_notes());
    let subject = match selection.items.as_slice() {
        [] => return Ok(Page::new(&page.heading, &page)),
        [(arn, _)] => short_name(arn).to_owned(),
        items => count(items.len(), "identity"),
    };
    let reason = Field::text("reason", "Reason").value(ctx.posted("reason"));
    let (label, lead, field) = match verb {
        Verb::Keep => ("Keep", "This records that the access is appropriate.", reason),
        Verb::Revoke => (
            "Revoke",
            "At sign-off, revoked users are disabled and revoked roles are cut off. Until then, \
             you can change the decision.",
            reason,
        ),
        Verb::Assign => (
            "Reassign",
            "Only the new reviewer can then decide. The reviewer’s own access is not reassigned.",
            Field::new("reviewer", "New reviewer", Input::Autocomplete("principal"))
                .value(ctx.posted("reviewer")),
        ),
    };
    let label = format!("{label} {subject}");
    let form =
        Form::tidegate(verb.operation(), &label).hidden("digest", &selection.digest()).field(field);
    let form = if is_all { form } else { form.command(command(ctx, verb, &selection)) };
    let form = if verb == Verb::Revoke { form.destructive() } else { form };
    page.form = form.into_html(ctx);
    (page.heading, page.lead) = (format!("{label}?"), lead);
    let warnings = WARNINGS.iter().zip(selection.warnings).filter(|(_, number)| *number > 0);
    page.warnings =
        warnings.map(|(label, number)| format!("{label}: {}", with_separators(number))).collect();
    page.caption = if selection.items.len() > selection.shown.len() {
        format!("The first {ROWS_MAX} of {subject}")
    } else {
        "Current access".to_owned()
    };
    page.table = table::render(ctx, &selection.shown, RowActions::default());
    Ok(Page::new(&page.heading, &page))
}

fn command(ctx: &PageContext<'_>, verb: Verb, selection: &Selection) -> Command {
    let command = Command::new("tidegate compliance review").value("", ctx.query("do"));
    let names = selection.items.iter().map(|(arn, _)| api::short_form(arn));
    let command = names.fold(command.value("", ctx.query("id")), |c, name| c.value("", &name));
    match verb {
        Verb::Assign => command.field("--to ", "reviewer", ""),
        Verb::Keep | Verb::Revoke => command.field("--reason ", "reason", ""),
    }
}

pub(crate) async fn submit(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let verb = Verb::parse(ctx)?;
    let selection = Selection::load(ctx, verb).await?;
    if selection.items.is_empty() || selection.digest() != ctx.posted("digest") {
        return Err(ConsoleError::invalid(
            "These identities or their access changed after the page was loaded, so nothing was \
             recorded. Check them and confirm again.",
        ));
    }
    let (mut items, mut reviewer) = (selection.items, String::new());
    if verb == Verb::Assign {
        reviewer = api::reviewer(ctx.posted("reviewer").trim());
        // The API would reject the whole batch. For a single item, its error is the right response.
        if items.len() > 1 {
            let own = api::short_form(&reviewer);
            items.retain(|(arn, _)| !api::short_form(arn).eq_ignore_ascii_case(&own));
        }
    }
    let (mut token, mut done) = (String::new(), 0);
    for batch in items.chunks(BATCH_ITEMS_MAX as usize) {
        let references = batch.iter().map(|(_, reference)| reference.clone()).collect();
        let sent = send(ctx, verb, references, &reviewer).await;
        token = sent.map_err(|error| with_progress(error, done, items.len()))?;
        done += batch.len();
    }
    Ok(Outcome::Redirect(filter::url(ctx, api::CAMPAIGN_PATH, &[("saved", &token)])))
}

/// Adds the number of items that earlier batches have already changed.
fn with_progress(error: ConsoleError, done: usize, total: usize) -> ConsoleError {
    if done == 0 {
        return error;
    }
    let ConsoleError { code, message, .. } = error.into_user_facing();
    ConsoleError::new(&code, format!("Saved {done} of {total} identities, then failed: {message}"))
}

/// Changes one batch of items, and returns the consistency token.
async fn send(
    ctx: &PageContext<'_>,
    verb: Verb,
    items: Vec<pb::ReviewItemRef>,
    reviewer: &str,
) -> Result<String, ConsoleError> {
    let review_id = ctx.query("id").to_owned();
    if verb == Verb::Assign {
        let request = pb::AssignAccessReviewItemsRequest {
            review_id,
            identity_ids: items.into_iter().map(|item| item.identity_id).collect(),
            reviewer_arn: reviewer.to_owned(),
            ..Default::default()
        };
        let response: pb::AssignAccessReviewItemsResponse =
            api::call(ctx, verb.operation(), &request).await?;
        return Ok(write_token(response.metadata));
    }
    let decision = if verb == Verb::Keep { ReviewDecision::Keep } else { ReviewDecision::Revoke };
    let request = pb::DecideAccessReviewItemsRequest {
        review_id,
        items,
        decision: decision.into(),
        reason: ctx.posted("reason").trim().to_owned(),
        ..Default::default()
    };
    let response: pb::DecideAccessReviewItemsResponse =
        api::call(ctx, verb.operation(), &request).await?;
    Ok(write_token(response.metadata))
}
