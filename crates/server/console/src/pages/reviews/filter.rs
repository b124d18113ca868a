//! The item filter, which is kept in the query string.

use tidegate_proto::compliance::v1::{self as pb, ReviewDecision, ReviewIdentityKind};

use crate::{context::PageContext, humanize::short_name, node::ConsoleError, request::link};

/// The PCI DSS limit for inactivity.
const UNUSED_DAYS: u32 = 90;

/// The query field and label of each checkbox.
pub(super) const FLAGS: [(&str, &str); 5] = [
    ("mine", "Mine to decide"),
    ("changed", "Changed during the review"),
    ("administrators", "Administrators, or unknown"),
    ("unused", "No known use in 90 days"),
    ("without_mfa", "Password without MFA"),
];

/// The query value, label and API value of each entry in a drop-down list.
type Choices<T> = [(&'static str, &'static str, T); 4];

pub(super) const DECISIONS: Choices<ReviewDecision> = [
    ("", "Any", ReviewDecision::Unspecified),
    ("pending", "Undecided", ReviewDecision::Pending),
    ("keep", "Keep", ReviewDecision::Keep),
    ("revoke", "Revoke", ReviewDecision::Revoke),
];

pub(super) const KINDS: Choices<ReviewIdentityKind> = [
    ("", "Any", ReviewIdentityKind::Unspecified),
    ("user", "User", ReviewIdentityKind::User),
    ("service-user", "Service user", ReviewIdentityKind::ServiceUser),
    ("role", "Role", ReviewIdentityKind::Role),
];

/// Looks up a choice. An unknown value is an error, because ignoring it would match more items.
fn choose<T: Copy>(
    ctx: &PageContext<'_>,
    field: &str,
    choices: &Choices<T>,
) -> Result<T, ConsoleError> {
    let value = ctx.query(field);
    let found = choices.iter().find(|choice| choice.0 == value).map(|choice| choice.2);
    found.ok_or_else(|| ConsoleError::invalid(format!("Unknown {field} filter “{value}”.")))
}

pub(super) fn parse(ctx: &PageContext<'_>) -> Result<pb::ReviewFilter, ConsoleError> {
    let query = &ctx.request.query;
    Ok(pb::ReviewFilter {
        decision: choose(ctx, "decision", &DECISIONS)?.into(),
        kind: choose(ctx, "kind", &KINDS)?.into(),
        search: ctx.query("q").to_owned(),
        reviewer_arn: ctx.query("reviewer").to_owned(),
        decidable: query.has("mine"),
        changed: query.has("changed"),
        administrator: query.has("administrators"),
        unused_days: if query.has("unused") { UNUSED_DAYS } else { 0 },
        without_mfa: query.has("without_mfa"),
        identity_ids: Vec::new(),
    })
}

/// Narrows a filter for an action on all matching items. The action replaces earlier decisions
/// only if the filter asks for them, so that keeping the rest cannot undo a revocation.
pub(super) fn for_all_matching(mut filter: pb::ReviewFilter) -> pb::ReviewFilter {
    if filter.decision() == ReviewDecision::Unspecified {
        filter.set_decision(ReviewDecision::Pending);
    }
    filter
}

/// Returns the query fields that identify the review, the filter and the page.
pub(super) fn fields<'a>(ctx: &PageContext<'a>) -> Vec<(&'a str, &'a str)> {
    let names = ["id", "q", "decision", "kind", "reviewer", "after"];
    let names = names.into_iter().chain(FLAGS.map(|(name, _)| name));
    names.map(|name| (name, ctx.query(name))).filter(|(_, value)| !value.is_empty()).collect()
}

/// Returns a URL that retains the review, the filter and the page.
pub(super) fn url(ctx: &PageContext<'_>, path: &str, more: &[(&str, &str)]) -> String {
    link(&link(path, &fields(ctx)), more)
}

/// Describes the conditions of a filter that was parsed from this request.
pub(super) fn describe(ctx: &PageContext<'_>, filter: &pb::ReviewFilter) -> String {
    let decision = DECISIONS.iter().skip(1).filter(|choice| choice.2 == filter.decision());
    let kind = KINDS.iter().skip(1).filter(|choice| choice.2 == filter.kind());
    let flags = FLAGS.iter().filter(|(name, _)| ctx.request.query.has(name));
    let labels = decision.map(|c| c.1).chain(kind.map(|c| c.1)).chain(flags.map(|flag| flag.1));
    let mut parts: Vec<_> = labels.map(str::to_owned).collect();
    if !filter.search.is_empty() {
        parts.push(format!("Contains “{}”", filter.search));
    }
    if !filter.reviewer_arn.is_empty() {
        parts.push(format!("Assigned to {}", short_name(&filter.reviewer_arn)));
    }
    parts.join(" · ")
}
