//! The table of identities, with their access, activity and decisions.

use askama::Template;
use tidegate_proto::compliance::v1::{
    self as pb, ReviewAdministrator, ReviewChange, ReviewDecision, ReviewIdentityKind,
};

use super::{api, filter};
use crate::{
    access,
    context::PageContext,
    html::Html,
    humanize::{self, short_name},
    kind::Kind,
};

/// Rows per page. With the filter, their checkboxes must fit within the limit on query fields.
pub(super) const ROWS_MAX: u32 = 50;

/// The controls that the rows offer.
#[derive(Clone, Copy, Default)]
pub(super) struct RowActions {
    pub(super) can_decide: bool,
    pub(super) can_assign: bool,
}

#[derive(Template)]
#[template(path = "reviews/table.html")]
struct Table<'a> {
    rows: Vec<Row<'a>>,
    is_selectable: bool,
}

struct Row<'a> {
    item: &'a pb::ReviewItem,
    access: pb::ReviewAccess,
    name: &'a str,
    /// Empty if the identity was deleted.
    url: String,
    kind: &'static str,
    warnings: Vec<&'static str>,
    policies: String,
    credentials: String,
    last_used: String,
    services: String,
    /// The CSS class and label of the decision.
    status: (&'static str, &'static str),
    notes: Vec<String>,
    /// Pairs of label and URL.
    actions: Vec<(&'static str, String)>,
}

pub(super) fn render(ctx: &PageContext<'_>, items: &[pb::ReviewItem], actions: RowActions) -> Html {
    Html::render(&Table {
        rows: items.iter().map(|item| Row::new(ctx, item, actions.can_decide)).collect(),
        is_selectable: actions.can_decide || actions.can_assign,
    })
}

pub(super) fn is_administrator(access: &pb::ReviewAccess) -> bool {
    access.administrator() == ReviewAdministrator::Yes
}

pub(super) fn is_administrator_unknown(access: &pb::ReviewAccess) -> bool {
    !matches!(access.administrator(), ReviewAdministrator::Yes | ReviewAdministrator::No)
}

pub(super) fn lacks_mfa(access: &pb::ReviewAccess) -> bool {
    access.has_password && !access.has_mfa
}

impl<'a> Row<'a> {
    fn new(ctx: &PageContext<'_>, item: &'a pb::ReviewItem, can_decide: bool) -> Self {
        let (access, name) = (item.access.clone().unwrap_or_default(), short_name(&item.arn));
        let usage = item.usage.clone().unwrap_or_default();
        let (page, kind) = match item.kind() {
            ReviewIdentityKind::Role => (Kind::Role, "Role"),
            ReviewIdentityKind::ServiceUser => (Kind::User, "Service user"),
            _ => (Kind::User, "User"),
        };
        let is_deleted = item.change() == ReviewChange::Deleted;
        let warnings = [
            (is_administrator(&access), "Administrator"),
            (is_administrator_unknown(&access), "Administrator status unknown"),
            (item.change() == ReviewChange::Modified, "Changed"),
            (item.change() == ReviewChange::Created, "New"),
            (is_deleted, "Deleted"),
        ];
        let action = |label, verb| {
            let fields = [("do", verb), ("item", item.identity_id.as_str())];
            (label, filter::url(ctx, api::CONFIRM_PATH, &fields))
        };
        let is_decidable = can_decide && item.blocked_reason.is_empty();
        Self {
            item,
            name,
            url: if is_deleted {
                String::new()
            } else {
                access::link_if_open(ctx, page.page_url(name))
            },
            kind,
            warnings: applicable(&warnings),
            policies: describe_policies(&access),
            credentials: describe_credentials(&access),
            last_used: describe_last_use(ctx, &usage),
            services: usage.services.join(", "),
            status: match item.decision() {
                ReviewDecision::Keep => ("status-ok", "Keep"),
                ReviewDecision::Revoke => ("status-error", "Revoke"),
                _ => ("soft", "Undecided"),
            },
            notes: notes(item, can_decide),
            actions: if is_decidable {
                vec![action("Keep", "keep"), action("Revoke", "revoke")]
            } else {
                Vec::new()
            },
            access,
        }
    }

    fn unlisted_policies(&self) -> usize {
        (self.access.policy_count as usize).saturating_sub(self.access.policies.len())
    }

    fn may_be_administrator(&self) -> bool {
        self.access.administrator() != ReviewAdministrator::No
    }

    fn has_details(&self) -> bool {
        let access = &self.access;
        access.policy_count > 0 || !access.groups.is_empty() || !access.trust_policy.is_empty()
    }
}

fn applicable<'a>(labels: &[(bool, &'a str)]) -> Vec<&'a str> {
    labels.iter().filter(|(applies, _)| *applies).map(|(_, label)| *label).collect()
}

/// Names the first few policies, without their ARN prefixes.
fn describe_policies(access: &pb::ReviewAccess) -> String {
    let names: Vec<_> = access.policies.iter().take(3).map(|name| short_name(name)).collect();
    match (access.policy_count as usize).saturating_sub(names.len()) {
        0 if names.is_empty() => "No policies".to_owned(),
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

fn describe_credentials(access: &pb::ReviewAccess) -> String {
    let keys = humanize::count(access.access_key_ids.len(), "access key");
    let labels = [
        (access.disabled, "Disabled"),
        (lacks_mfa(access), "Password without MFA"),
        (access.has_password && access.has_mfa, "Password with MFA"),
        (!access.access_key_ids.is_empty(), keys.as_str()),
    ];
    applicable(&labels).join(" · ")
}

fn describe_last_use(ctx: &PageContext<'_>, usage: &pb::ReviewUsage) -> String {
    let ago = usage.last_used.map(|time| ctx.ago(Some(humanize::from_proto_timestamp(time))));
    match (ago, usage.complete) {
        (Some(ago), true) => ago,
        (Some(ago), false) => format!("{ago}, possibly later"),
        (None, true) => "Never".to_owned(),
        (None, false) => "Unknown".to_owned(),
    }
}

fn notes(item: &pb::ReviewItem, can_decide: bool) -> Vec<String> {
    let mut notes = Vec::new();
    let is_pending = item.decision() == ReviewDecision::Pending;
    if !item.decided_by.is_empty() {
        let prefix = if is_pending { "Before the change: " } else { "" };
        let (by, day) = (short_name(&item.decided_by), api::day(item.decide_time));
        notes.push(format!("{prefix}“{}” {by}, {day}", item.reason));
    }
    if is_pending && !item.reviewer_arn.is_empty() {
        notes.push(format!("Reviewer: {}", short_name(&item.reviewer_arn)));
    }
    if can_decide && !item.blocked_reason.is_empty() {
        notes.push(format!("You cannot decide: {}", item.blocked_reason));
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policy_summary_counts_unlisted_policies() {
        let describe = |policies: &[&str], policy_count| {
            let policies = policies.iter().copied().map(str::to_owned).collect();
            describe_policies(&pb::ReviewAccess { policies, policy_count, ..Default::default() })
        };
        assert_eq!(describe(&[], 0), "No policies");
        let inherited = "arn:aws:iam::aws:policy/ReadOnlyAccess (group staff)";
        assert_eq!(describe(&[inherited, "inline:own"], 2), "ReadOnlyAccess (group staff), own");
        assert_eq!(describe(&["a", "b", "c", "d"], 60), "a, b, c and 57 more");
    }
}
