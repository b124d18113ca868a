//! The user, group, role and policy lists. Search and pagination (by name) happen on the server.

use std::collections::BTreeSet;

use askama::Template;
use tidegate_base::UnixMillis;
use tidegate_model::{EntityKind, compliance::UserStatus};
use tidegate_service::inactivity::LastUse;

use super::listing::{self, ListEntry, Manager};
use crate::{
    access,
    command::Command,
    context::PageContext,
    form::{Field, Form},
    html::Html,
    humanize,
    kind::Kind,
    layout::Page,
    node::{ConsoleError, Snapshot},
    request::link,
    section::Link,
};

/// Rows per page.
const ROWS_MAX: usize = 50;
/// Filters for the user list: form field and label.
const USER_FILTERS: [(&str, &str); 2] =
    [("no_mfa", "No MFA device"), ("old_key", "Access key older than 90 days")];

/// A user's row in the credential report.
#[derive(Clone, Copy, Default)]
struct CredentialSummary {
    has_mfa: bool,
    oldest_key: Option<UnixMillis>,
    key_used: Option<UnixMillis>,
}

impl CredentialSummary {
    fn new(snapshot: &Snapshot, user: &str) -> Self {
        let keys = || snapshot.account.access_keys(user);
        Self {
            has_mfa: snapshot.account.factor_count(user) > 0,
            oldest_key: keys().map(|key| UnixMillis(key.created)).min(),
            key_used: keys().filter_map(|key| snapshot.last_used(&key.id)).max(),
        }
    }

    fn has_old_key(self, ctx: &PageContext<'_>) -> bool {
        self.oldest_key.is_some_and(|time| humanize::is_old(time, ctx.viewer.now))
    }

    fn passes_filters(self, ctx: &PageContext<'_>) -> bool {
        let query = &ctx.request.query;
        (!query.has("no_mfa") || !self.has_mfa) && (!query.has("old_key") || self.has_old_key(ctx))
    }
}

struct Cell {
    column: &'static str,
    text: String,
    is_warning: bool,
    /// CSS class that lets the cell wrap. Without one, it stays on one line.
    class: &'static str,
}

struct TableRow<'a> {
    name: &'a str,
    url: String,
    is_quarantined: bool,
    cells: Vec<Cell>,
}

/// A link to the policies of one [`Manager`].
struct Tab {
    url: String,
    label: String,
    is_current: bool,
}

#[derive(Template)]
#[template(path = "list.html")]
struct ListPage<'a> {
    ctx: &'a PageContext<'a>,
    kind: Kind,
    heading: String,
    /// The value of the `scope` query field.
    scope: &'a str,
    tabs: Vec<Tab>,
    filters: &'a [(&'a str, &'a str)],
    rows: Vec<TableRow<'a>>,
    /// The error message, if listing quarantines failed.
    quarantine_error: Option<String>,
    first: Option<String>,
    next: Option<String>,
    create_button: Html,
}

/// Returns an entity's table cells. Data that the list operation does not return requires its own
/// permission.
fn cells(
    ctx: &PageContext<'_>,
    snapshot: &Snapshot,
    kind: Kind,
    entry: &ListEntry<'_>,
    has_report: bool,
) -> Vec<Cell> {
    let (account, name) = (&snapshot.account, entry.name);
    let arn = entry.arn(ctx, kind);
    let cell = |column, text| Cell { column, text, is_warning: false, class: "" };
    let guarded = |column, class, action, text| {
        if ctx.is_allowed(action, &arn) {
            Cell { class, ..cell(column, text) }
        } else {
            Cell { class: "words", ..cell(column, format!("requires {action}")) }
        }
    };
    let last_used = |time: Option<UnixMillis>, is_unknown: bool| {
        if time.is_none() && is_unknown { LastUse::UNKNOWN.to_owned() } else { ctx.ago(time) }
    };
    let mut cells = vec![match kind {
        Kind::User => {
            let groups = account.groups_of(name).filter_map(|group| account.group(group));
            let names: Vec<_> = groups.map(|group| &group.value.name).collect();
            guarded("Groups", "text", "iam:ListGroupsForUser", humanize::join_names(&names))
        }
        Kind::Group => {
            let names: Vec<_> = account
                .attached(EntityKind::Group, name)
                .map(|arn| humanize::short_name(arn))
                .collect();
            guarded(
                "Attached policies",
                "text",
                "iam:ListAttachedGroupPolicies",
                humanize::join_names(&names),
            )
        }
        Kind::Role => {
            let is_unknown = snapshot.is_use_unknown(entry.id, entry.created.map_or(0, |t| t.0));
            guarded(
                "Last used",
                "",
                "iam:GetRole",
                last_used(snapshot.last_used(entry.id), is_unknown),
            )
        }
        Kind::Policy => {
            cell("Attached to", humanize::count(account.policy_usage(&arn).0, "identity"))
        }
    }];
    if kind == Kind::User && ctx.is_allowed("tidegate:ListUserStatuses", "*") {
        cells.insert(0, status_cell(&account.user_status(entry.id), ctx.viewer.now));
    }
    if has_report {
        let user = CredentialSummary::new(snapshot, name);
        let if_key = |text| if user.oldest_key.is_some() { text } else { String::new() };
        let is_unknown =
            account.access_keys(name).any(|key| snapshot.is_use_unknown(&key.id, key.created));
        cells.extend([
            cell("MFA", if user.has_mfa { "Enabled" } else { "None" }.to_owned()),
            Cell {
                is_warning: user.has_old_key(ctx),
                ..cell("Oldest access key", if_key(ctx.ago(user.oldest_key)))
            },
            cell("Key last used", if_key(last_used(user.key_used, is_unknown))),
        ]);
    }
    let path = Cell { class: "text", ..cell("Path", entry.path.to_owned()) };
    cells.extend([path, cell("Created", ctx.ago(entry.created))]);
    cells
}

fn status_cell(status: &UserStatus, now: UnixMillis) -> Cell {
    let mut text = match status.state(now.0) {
        "disabled" => "Disabled".to_owned(),
        "ended" => "Ended".to_owned(),
        _ if status.end_date == 0 => "Active".to_owned(),
        _ => format!("Active until {:.10}", humanize::date(UnixMillis(status.end_date))),
    };
    if status.is_service {
        text.push_str(" (service user)");
    }
    Cell { column: "Status", text, is_warning: !status.is_active(now.0), class: "words" }
}

/// Returns the page's entries followed by the next one, if any, and the number of matches on all
/// pages. Only a search or a filter scans the account.
fn select<'a>(
    ctx: &PageContext<'_>,
    snapshot: &'a Snapshot,
    kind: Kind,
    manager: Manager,
    has_report: bool,
) -> (Vec<ListEntry<'a>>, usize) {
    let (account, text) = (&*snapshot.account, ctx.query("q").to_ascii_lowercase());
    let after = ctx.query("after").to_ascii_lowercase();
    let is_filtered =
        has_report && USER_FILTERS.iter().any(|(field, _)| ctx.request.query.has(field));
    let is_match = |entry: &ListEntry<'_>| {
        entry.contains(&text)
            && (!is_filtered || CredentialSummary::new(snapshot, entry.name).passes_filters(ctx))
    };
    let total = if text.is_empty() && !is_filtered {
        listing::count(account, kind, manager)
    } else {
        listing::entries(account, kind, manager, "").filter(is_match).count()
    };
    let rest = listing::entries(account, kind, manager, &after)
        .skip_while(|entry| entry.name.eq_ignore_ascii_case(&after));
    (rest.filter(is_match).take(ROWS_MAX + 1).collect(), total)
}

/// Returns the tabs of the policy list. Each counts its matches, so a search covers all of them.
fn tabs(ctx: &PageContext<'_>, snapshot: &Snapshot, current: Manager) -> Vec<Tab> {
    let tab = |manager: Manager| {
        let (_, total) = select(ctx, snapshot, Kind::Policy, manager, false);
        Tab {
            url: link("/policies", &[("scope", manager.scope()), ("q", ctx.query("q"))]),
            label: format!("{} ({})", manager.label(), humanize::with_separators(total as u64)),
            is_current: manager == current,
        }
    };
    Manager::ALL.map(tab).into()
}

pub(crate) async fn page(ctx: &PageContext<'_>, kind: Kind) -> Result<Page, ConsoleError> {
    let snapshot = ctx.node.snapshot(kind.list_operation(), Some(kind.collection())).await?;
    let has_report = kind == Kind::User
        && ["iam:GenerateCredentialReport", "iam:GetCredentialReport"]
            .iter()
            .all(|action| ctx.is_allowed(action, "*"))
        && ctx.node.snapshot("GetCredentialReport", None).await.is_ok();
    let manager = match kind {
        Kind::Policy => Manager::parse(ctx.query("scope")),
        _ => Manager::Customer,
    };
    let (mut found, total) = select(ctx, &snapshot, kind, manager, has_report);
    let has_more = found.len() > ROWS_MAX;
    found.truncate(ROWS_MAX);
    let last = found.last().filter(|_| has_more);
    let quarantines = match kind {
        Kind::User | Kind::Role => super::quarantine::list_active(ctx).await,
        Kind::Group | Kind::Policy => Ok(Vec::new()),
    };
    let quarantine_error = quarantines.as_ref().err().map(|error| error.message.clone());
    let quarantined: BTreeSet<_> =
        quarantines.into_iter().flatten().map(|q| q.principal_id).collect();
    let rows = found.iter().map(|entry| TableRow {
        name: entry.name,
        url: access::link_if_open(ctx, kind.page_url(&entry.identifier(ctx, kind))),
        is_quarantined: quarantined.contains(entry.id),
        cells: cells(ctx, &snapshot, kind, entry, has_report),
    });
    let number = if total == 0 && kind == Kind::Policy && manager == Manager::Customer {
        "No customer managed policies".to_owned()
    } else if total == 0 {
        format!("No {} found", kind.as_str())
    } else {
        humanize::count(total, kind.as_str())
    };
    let list = ListPage {
        ctx,
        kind,
        heading: match ctx.query("q") {
            "" => number,
            text => format!("{number} matching “{text}”"),
        },
        scope: manager.scope(),
        tabs: if kind == Kind::Policy { tabs(ctx, &snapshot, manager) } else { Vec::new() },
        filters: if has_report { &USER_FILTERS } else { &[] },
        rows: rows.collect(),
        quarantine_error,
        first: (!ctx.query("after").is_empty()).then(|| ctx.request.url_with("after", "")),
        next: last.map(|last| ctx.request.url_with("after", &last.name.to_ascii_lowercase())),
        create_button: create_button(ctx, kind),
    };
    Ok(Page::new(kind.list_operation().trim_start_matches("List"), &list))
}

fn create_button(ctx: &PageContext<'_>, kind: Kind) -> Html {
    let editor = |label, url: &str, action| {
        Link::new(label, url.to_owned()).requiring(ctx, action, None).into_html()
    };
    match kind {
        Kind::User => editor("Create user", "/users/new", "iam:CreateUser"),
        Kind::Group => Form::iam("CreateGroup", "Create group")
            .dialog(
                "Create group",
                "Members of the group inherit the policies that you attach to it.",
            )
            .field(Field::text("GroupName", "Name"))
            .into_html(ctx),
        Kind::Role => editor("Create role", "/roles/new", "iam:CreateRole"),
        Kind::Policy => editor("Create policy", "/edit?kind=policy", "iam:CreatePolicy"),
    }
}
