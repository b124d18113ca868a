//! The user, group, role and policy lists. Search and pagination (by name) happen on the server.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use tidegate_model::{AccountState, EntityKind};
use tidegate_policy::{UnixMillis, aws_managed};

use crate::{
    command::Command,
    form::{Field, Form, Input},
    frame::Page,
    html::Html,
    kind::Kind,
    managed_policies::{STARTER_POLICIES, policy_arn},
    node::{ConsoleError, Snapshot},
    section::Link,
    visit::PageContext,
    words,
};

/// Rows per page.
const ROWS_MAX: usize = 50;
/// Filters for the user list: form field and label.
const USER_FILTERS: [(&str, &str); 2] =
    [("no_factor", "Without second factor"), ("old_key", "Key over 90 days")];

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
        ctx.arn(&format!("{}{}{}", kind.word(), self.path, self.name))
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
            created: words::parse_time(&p.create_date),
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
        self.oldest_key.is_some_and(|time| words::is_old(time, ctx.viewer.now))
    }

    fn passes_filters(self, ctx: &PageContext<'_>) -> bool {
        let query = &ctx.request.query;
        (!query.has("no_factor") || !self.has_mfa)
            && (!query.has("old_key") || self.has_old_key(ctx))
    }
}

struct Cell {
    column: &'static str,
    text: String,
    is_alarming: bool,
}

struct TableRow<'a> {
    name: &'a str,
    address: String,
    is_quarantined: bool,
    cells: Vec<Cell>,
}

#[derive(Template)]
#[template(path = "list.html")]
struct ListPage<'a> {
    visit: &'a PageContext<'a>,
    kind: Kind,
    heading: String,
    filters: &'a [(&'a str, &'a str)],
    lines: Vec<TableRow<'a>>,
    next: Option<String>,
    make: Html,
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
    let cell = |column, text| Cell { column, text, is_alarming: false };
    let guarded = |column, action, text| {
        cell(column, if ctx.may(action, &arn) { text } else { format!("needs {action}") })
    };
    let mut cells = vec![match kind {
        Kind::User => {
            let groups = account.groups_of(name).filter_map(|group| account.group(group));
            let names: Vec<_> = groups.map(|group| &group.value.name).collect();
            guarded("Groups", "iam:ListGroupsForUser", words::several(&names))
        }
        Kind::Group => {
            let names: Vec<_> =
                account.attached(EntityKind::Group, name).map(|arn| words::short(arn)).collect();
            guarded("Attached policies", "iam:ListAttachedGroupPolicies", words::several(&names))
        }
        Kind::Role => guarded("Last used", "iam:GetRole", ctx.ago(snapshot.last_used(entry.id))),
        Kind::Policy => {
            cell("Written by", if entry.is_aws_managed { "AWS" } else { "this account" }.to_owned())
        }
    }];
    if let Some(user) = report.map(|report| report.for_user(entry)) {
        let key_age = |time| if user.oldest_key.is_some() { ctx.ago(time) } else { String::new() };
        cells.extend([
            cell("Second factor", if user.has_mfa { "yes" } else { "none" }.to_owned()),
            Cell {
                is_alarming: user.has_old_key(ctx),
                ..cell("Oldest key", key_age(user.oldest_key))
            },
            cell("Key last used", key_age(user.key_used)),
        ]);
    }
    cells.extend([cell("Path", entry.path.to_owned()), cell("Made", ctx.ago(entry.created))]);
    cells
}

pub(crate) async fn page(ctx: &PageContext<'_>, kind: Kind) -> Result<Page, ConsoleError> {
    let snapshot = ctx.node.snapshot(kind.list_operation(), Some(kind.collection())).await?;
    let has_report = kind == Kind::User
        && ["iam:GenerateCredentialReport", "iam:GetCredentialReport"]
            .iter()
            .all(|action| ctx.may(action, "*"))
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
        address: kind.page(&entry.identifier(ctx, kind)),
        is_quarantined: quarantined.contains(entry.id),
        cells: cells(ctx, &snapshot, kind, entry, report.as_ref()),
    });
    let number = if found.is_empty() {
        format!("No {}", kind.word())
    } else {
        words::count(found.len(), kind.word())
    };
    let list = ListPage {
        visit: ctx,
        kind,
        heading: match ctx.query("q") {
            "" => number,
            text => format!("{number} with “{text}”"),
        },
        filters: if has_report { &USER_FILTERS } else { &[] },
        lines: rows.collect(),
        next: last.map(|last| ctx.request.with("after", &last.sort_key())),
        make: make(ctx, kind),
    };
    Ok(Page::new(kind.list_operation().trim_start_matches("List"), &list))
}

fn make(ctx: &PageContext<'_>, kind: Kind) -> Html {
    let editor = |label, url: &str, action| {
        Link::new(label, url.to_owned()).requiring(ctx, action, None).into_html()
    };
    match kind {
        Kind::User => create_user_form(ctx).into_html(ctx),
        Kind::Group => Form::iam("CreateGroup", "Make a group")
            .dialog("Make a group", "Its members get the policies that you attach to it.")
            .field(Field::text("GroupName", "Name"))
            .into_html(ctx),
        Kind::Role => editor("Make a role", "/edit?kind=trust", "iam:CreateRole"),
        Kind::Policy => editor("Make a policy", "/edit?kind=policy", "iam:CreatePolicy"),
    }
}

fn create_user_form(ctx: &PageContext<'_>) -> Form {
    let command = |operation| Command::iam(operation).field("--user-name ", "UserName", "");
    let mut form = Form::iam("CreateUser", "Make a user")
        .dialog(
            "Make a user",
            &format!("A user with a password signs in to account {}.", ctx.viewer.account),
        )
        .field(Field::text("UserName", "Name"))
        .field(Field::new("password", "First password (optional)", Input::Password).optional())
        .field(Field::checked("must_change", "Must be changed at the first sign-in"))
        .command(
            command("CreateLoginProfile")
                .words("--password \"$PASSWORD\"")
                .field("", "must_change", "--password-reset-required")
                .only_with("password"),
        );
    for (field, policy, label) in STARTER_POLICIES {
        let attach = command("AttachUserPolicy").value("--policy-arn ", &policy_arn(ctx, policy));
        form = form.field(Field::checked(field, label)).command(attach.only_with(field));
    }
    let document: String = super::user_security::SELF_SERVICE_POLICY.split_whitespace().collect();
    let put = command("PutUserPolicy")
        .words("--policy-name OwnSignIn")
        .value("--policy-document ", &document);
    form.field(Field::checked("may_keep_factors", "May change own password and second factors"))
        .command(put.only_with("may_keep_factors"))
}
