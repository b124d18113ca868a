//! The user, group, role and policy lists. Search and pagination (by name) happen on the server.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use tidegate_model::{AccountState, EntityKind, compliance::UserStatus};
use tidegate_policy::{UnixMillis, aws_managed};

use crate::{
    command::Command,
    context::PageContext,
    form::{Field, Form, Input},
    html::Html,
    humanize,
    kind::Kind,
    layout::Page,
    managed_policies::{STARTER_POLICIES, policy_arn},
    node::{ConsoleError, Snapshot},
    section::Link,
};

/// Rows per page.
const ROWS_MAX: usize = 50;
/// Filters for the user list: form field and label.
const USER_FILTERS: [(&str, &str); 2] =
    [("no_mfa", "No MFA device"), ("old_key", "Access key older than 90 days")];

/// An entity, limited to the fields that its list operation returns.
pub(super) struct ListEntry<'a> {
    pub(super) name: &'a str,
    path: &'a str,
    id: &'a str,
    created: Option<UnixMillis>,
    is_aws_managed: bool,
}

impl ListEntry<'_> {
    /// Returns the sort key. The tilde sorts AWS managed policies after all other names.
    fn sort_key(&self) -> String {
        format!("{}{}", if self.is_aws_managed { "~" } else { "" }, self.name.to_ascii_lowercase())
    }

    fn arn(&self, ctx: &PageContext<'_>, kind: Kind) -> String {
        ctx.arn(&format!("{}{}{}", kind.as_str(), self.path, self.name))
    }

    /// Returns the name or ARN that identifies the entity in requests.
    pub(super) fn identifier(&self, ctx: &PageContext<'_>, kind: Kind) -> String {
        match kind {
            Kind::Policy if self.is_aws_managed => policy_arn(ctx, self.name),
            Kind::Policy => self.arn(ctx, kind),
            _ => self.name.to_owned(),
        }
    }
}

/// Returns the entities whose names contain `text`, sorted.
pub(super) fn find<'a>(account: &'a AccountState, kind: Kind, text: &str) -> Vec<ListEntry<'a>> {
    let account_entry = |name: &'a str, path: &'a str, id: &'a str, created| ListEntry {
        name,
        path,
        id,
        created: Some(UnixMillis(created)),
        is_aws_managed: false,
    };
    let mut all: Vec<ListEntry<'a>> = match kind {
        Kind::User => account
            .users()
            .map(|u| &u.value)
            .map(|u| account_entry(&u.name, &u.path, &u.id, u.created))
            .collect(),
        Kind::Group => account
            .groups()
            .map(|g| &g.value)
            .map(|g| account_entry(&g.name, &g.path, &g.id, g.created))
            .collect(),
        Kind::Role => account
            .roles()
            .map(|r| &r.value)
            .map(|r| account_entry(&r.name, &r.path, &r.id, r.created))
            .collect(),
        Kind::Policy => account
            .policies()
            .map(|p| &p.meta)
            .map(|p| account_entry(&p.name, &p.path, &p.id, p.created))
            .collect(),
    };
    if kind == Kind::Policy {
        all.extend(aws_managed::all().iter().map(|p| ListEntry {
            name: &p.name,
            path: &p.path,
            id: "",
            created: humanize::parse_time(&p.create_date),
            is_aws_managed: true,
        }));
        all.sort_by_cached_key(ListEntry::sort_key);
    }
    let text = text.to_ascii_lowercase();
    all.retain(|entry| entry.name.to_ascii_lowercase().contains(&text));
    all
}

/// A user's row in the credential report.
#[derive(Clone, Copy, Default)]
struct CredentialSummary {
    has_mfa: bool,
    oldest_key: Option<UnixMillis>,
    key_used: Option<UnixMillis>,
}

/// Credential summaries by lowercase user name.
struct CredentialReport<'a>(BTreeMap<&'a str, CredentialSummary>, &'a Snapshot);

impl<'a> CredentialReport<'a> {
    fn new(snapshot: &'a Snapshot) -> Self {
        let mut all = BTreeMap::<&str, CredentialSummary>::new();
        for user in snapshot.account.mfa_devices().filter_map(|(_, device)| device.user.as_deref())
        {
            all.entry(user).or_default().has_mfa = true;
        }
        for key in snapshot.account.all_access_keys() {
            let (user, created) = (all.entry(&key.user).or_default(), UnixMillis(key.created));
            user.oldest_key = Some(user.oldest_key.map_or(created, |other| other.min(created)));
            user.key_used = user.key_used.max(snapshot.last_used(&key.id));
        }
        Self(all, snapshot)
    }

    fn for_user(&self, user: &ListEntry<'_>) -> CredentialSummary {
        let mut found =
            self.0.get(user.name.to_ascii_lowercase().as_str()).copied().unwrap_or_default();
        found.has_mfa |= !self.1.account.passkeys(user.name).is_empty();
        found
    }
}

impl CredentialSummary {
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
}

struct TableRow<'a> {
    name: &'a str,
    url: String,
    is_quarantined: bool,
    cells: Vec<Cell>,
}

#[derive(Template)]
#[template(path = "list.html")]
struct ListPage<'a> {
    ctx: &'a PageContext<'a>,
    kind: Kind,
    heading: String,
    filters: &'a [(&'a str, &'a str)],
    rows: Vec<TableRow<'a>>,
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
    report: Option<&CredentialReport<'_>>,
) -> Vec<Cell> {
    let (account, name) = (&snapshot.account, entry.name);
    let arn = entry.arn(ctx, kind);
    let cell = |column, text| Cell { column, text, is_warning: false };
    let guarded = |column, action, text| {
        cell(column, if ctx.is_allowed(action, &arn) { text } else { format!("requires {action}") })
    };
    let mut cells = vec![match kind {
        Kind::User => {
            let groups = account.groups_of(name).filter_map(|group| account.group(group));
            let names: Vec<_> = groups.map(|group| &group.value.name).collect();
            guarded("Groups", "iam:ListGroupsForUser", humanize::join_names(&names))
        }
        Kind::Group => {
            let names: Vec<_> = account
                .attached(EntityKind::Group, name)
                .map(|arn| humanize::short_name(arn))
                .collect();
            guarded(
                "Attached policies",
                "iam:ListAttachedGroupPolicies",
                humanize::join_names(&names),
            )
        }
        Kind::Role => guarded("Last used", "iam:GetRole", ctx.ago(snapshot.last_used(entry.id))),
        Kind::Policy => {
            cell("Managed by", if entry.is_aws_managed { "AWS" } else { "Customer" }.to_owned())
        }
    }];
    if kind == Kind::User && ctx.is_allowed("tidegate:ListUserStatuses", "*") {
        cells.insert(0, status_cell(&account.user_status(entry.id), ctx.viewer.now));
    }
    if let Some(user) = report.map(|report| report.for_user(entry)) {
        let key_age = |time| if user.oldest_key.is_some() { ctx.ago(time) } else { String::new() };
        cells.extend([
            cell("MFA", if user.has_mfa { "Enabled" } else { "None" }.to_owned()),
            Cell {
                is_warning: user.has_old_key(ctx),
                ..cell("Oldest access key", key_age(user.oldest_key))
            },
            cell("Key last used", key_age(user.key_used)),
        ]);
    }
    cells.extend([cell("Path", entry.path.to_owned()), cell("Created", ctx.ago(entry.created))]);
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
    Cell { column: "Status", text, is_warning: !status.is_active(now.0) }
}

pub(crate) async fn page(ctx: &PageContext<'_>, kind: Kind) -> Result<Page, ConsoleError> {
    let snapshot = ctx.node.snapshot(kind.list_operation(), Some(kind.collection())).await?;
    let has_report = kind == Kind::User
        && ["iam:GenerateCredentialReport", "iam:GetCredentialReport"]
            .iter()
            .all(|action| ctx.is_allowed(action, "*"))
        && ctx.node.snapshot("GetCredentialReport", None).await.is_ok();
    let report = has_report.then(|| CredentialReport::new(&snapshot));
    let mut found = find(&snapshot.account, kind, ctx.query("q"));
    if let Some(report) = &report {
        found.retain(|user| report.for_user(user).passes_filters(ctx));
    }
    let start = found.partition_point(|entry| entry.sort_key().as_str() <= ctx.query("after"));
    let last = found.get(start + ROWS_MAX - 1).filter(|_| found.len() > start + ROWS_MAX);
    let quarantines = match kind {
        Kind::User | Kind::Role => super::quarantine::list_active(ctx).await.unwrap_or_default(),
        Kind::Group | Kind::Policy => Vec::new(),
    };
    let quarantined: BTreeSet<_> = quarantines.into_iter().map(|q| q.principal_id).collect();
    let rows = found.iter().skip(start).take(ROWS_MAX).map(|entry| TableRow {
        name: entry.name,
        url: kind.page_url(&entry.identifier(ctx, kind)),
        is_quarantined: quarantined.contains(entry.id),
        cells: cells(ctx, &snapshot, kind, entry, report.as_ref()),
    });
    let number = if found.is_empty() {
        format!("No {} found", kind.as_str())
    } else {
        humanize::count(found.len(), kind.as_str())
    };
    let list = ListPage {
        ctx,
        kind,
        heading: match ctx.query("q") {
            "" => number,
            text => format!("{number} matching “{text}”"),
        },
        filters: if has_report { &USER_FILTERS } else { &[] },
        rows: rows.collect(),
        next: last.map(|last| ctx.request.url_with("after", &last.sort_key())),
        create_button: create_button(ctx, kind),
    };
    Ok(Page::new(kind.list_operation().trim_start_matches("List"), &list))
}

fn create_button(ctx: &PageContext<'_>, kind: Kind) -> Html {
    let editor = |label, url: &str, action| {
        Link::new(label, url.to_owned()).requiring(ctx, action, None).into_html()
    };
    match kind {
        Kind::User => create_user_form(ctx).into_html(ctx),
        Kind::Group => Form::iam("CreateGroup", "Create group")
            .dialog(
                "Create group",
                "Members of the group inherit the policies that you attach to it.",
            )
            .field(Field::text("GroupName", "Name"))
            .into_html(ctx),
        Kind::Role => editor("Create role", "/edit?kind=trust", "iam:CreateRole"),
        Kind::Policy => editor("Create policy", "/edit?kind=policy", "iam:CreatePolicy"),
    }
}

fn create_user_form(ctx: &PageContext<'_>) -> Form {
    let command = |operation| Command::iam(operation).field("--user-name ", "UserName", "");
    let mut form = Form::iam("CreateUser", "Create user")
        .dialog(
            "Create user",
            &format!("With a password, the user can sign in to account {}.", ctx.viewer.account),
        )
        .field(Field::text("UserName", "Name"))
        .field(Field::new("password", "Initial password (optional)", Input::Password).optional())
        .field(Field::checked("must_change", "Require a new password at first sign-in"))
        .command(
            command("CreateLoginProfile")
                .literal("--password \"$PASSWORD\"")
                .field("", "must_change", "--password-reset-required")
                .only_with("password"),
        );
    for (field, policy, label) in STARTER_POLICIES {
        let attach = command("AttachUserPolicy").value("--policy-arn ", &policy_arn(ctx, policy));
        form = form.field(Field::checked(field, label)).command(attach.only_with(field));
    }
    let document: String = super::user_security::SELF_SERVICE_POLICY.split_whitespace().collect();
    let put = command("PutUserPolicy")
        .literal("--policy-name OwnSignIn")
        .value("--policy-document ", &document);
    form.field(Field::checked("allow_own_mfa", "Allow managing own password and MFA devices"))
        .command(put.only_with("allow_own_mfa"))
}
