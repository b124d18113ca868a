//! The lists of users, groups, roles and policies. The server searches, and pages by name.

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
    managed_policies::{FIRST_POLICIES, policy_arn},
    node::{Refusal, Snapshot},
    section::Link,
    visit::Visit,
    words,
};

/// Rows of one page.
const ROWS_MAX: usize = 50;
/// The filters of users: each one's field and label.
const USER_FILTERS: [(&str, &str); 2] =
    [("no_factor", "Without second factor"), ("old_key", "Key over 90 days")];

/// An entity, with facts that its list operation tells.
pub(super) struct Listed<'a> {
    pub(super) name: &'a str,
    path: &'a str,
    id: &'a str,
    created: Option<UnixMillis>,
    is_of_aws: bool,
}

impl Listed<'_> {
    /// Lists are ordered by this. A tilde sorts behind every name.
    fn order(&self) -> String {
        format!("{}{}", if self.is_of_aws { "~" } else { "" }, self.name.to_ascii_lowercase())
    }

    fn arn(&self, visit: &Visit<'_>, kind: Kind) -> String {
        visit.arn(&format!("{}{}{}", kind.word(), self.path, self.name))
    }

    /// The text by which operations name it.
    pub(super) fn reference(&self, visit: &Visit<'_>, kind: Kind) -> String {
        match kind {
            Kind::Policy if self.is_of_aws => policy_arn(visit, self.name),
            Kind::Policy => self.arn(visit, kind),
            _ => self.name.to_owned(),
        }
    }
}

/// The entities whose names contain a text, in order.
pub(super) fn find<'a>(account: &'a AccountState, kind: Kind, text: &str) -> Vec<Listed<'a>> {
    let own = |name: &'a str, path: &'a str, id: &'a str, created| Listed {
        name,
        path,
        id,
        created: Some(UnixMillis(created)),
        is_of_aws: false,
    };
    let mut all: Vec<Listed<'a>> = match kind {
        Kind::User => account
            .users()
            .map(|u| &u.value)
            .map(|u| own(&u.name, &u.path, &u.id, u.created))
            .collect(),
        Kind::Group => account
            .groups()
            .map(|g| &g.value)
            .map(|g| own(&g.name, &g.path, &g.id, g.created))
            .collect(),
        Kind::Role => account
            .roles()
            .map(|r| &r.value)
            .map(|r| own(&r.name, &r.path, &r.id, r.created))
            .collect(),
        Kind::Policy => account
            .policies()
            .map(|p| &p.meta)
            .map(|p| own(&p.name, &p.path, &p.id, p.created))
            .collect(),
    };
    if kind == Kind::Policy {
        all.extend(aws_managed::all().iter().map(|p| Listed {
            name: &p.name,
            path: &p.path,
            id: "",
            created: words::read_time(&p.create_date),
            is_of_aws: true,
        }));
        all.sort_by_cached_key(Listed::order);
    }
    let text = text.to_ascii_lowercase();
    all.retain(|listed| listed.name.to_ascii_lowercase().contains(&text));
    all
}

/// A user's line in the credential report.
#[derive(Clone, Copy, Default)]
struct Credentials {
    has_factor: bool,
    oldest_key: Option<UnixMillis>,
    key_used: Option<UnixMillis>,
}

/// The credentials of users, by their names in lower case.
struct Report<'a>(BTreeMap<&'a str, Credentials>, &'a Snapshot);

impl<'a> Report<'a> {
    fn new(snapshot: &'a Snapshot) -> Self {
        let mut all = BTreeMap::<&str, Credentials>::new();
        for user in snapshot.account.mfa_devices().filter_map(|(_, device)| device.user.as_deref())
        {
            all.entry(user).or_default().has_factor = true;
        }
        for key in snapshot.account.all_access_keys() {
            let (user, created) = (all.entry(&key.user).or_default(), UnixMillis(key.created));
            user.oldest_key = Some(user.oldest_key.map_or(created, |other| other.min(created)));
            user.key_used = user.key_used.max(snapshot.last_used(&key.id));
        }
        Self(all, snapshot)
    }

    fn of(&self, user: &Listed<'_>) -> Credentials {
        let mut found =
            self.0.get(user.name.to_ascii_lowercase().as_str()).copied().unwrap_or_default();
        found.has_factor |= !self.1.account.passkeys(user.name).is_empty();
        found
    }
}

impl Credentials {
    fn has_old_key(self, visit: &Visit<'_>) -> bool {
        self.oldest_key.is_some_and(|time| words::is_old(time, visit.viewer.now))
    }

    fn passes_filters(self, visit: &Visit<'_>) -> bool {
        let query = &visit.request.query;
        (!query.has("no_factor") || !self.has_factor)
            && (!query.has("old_key") || self.has_old_key(visit))
    }
}

struct Cell {
    column: &'static str,
    text: String,
    is_alarming: bool,
}

struct Line<'a> {
    name: &'a str,
    address: String,
    is_quarantined: bool,
    cells: Vec<Cell>,
}

#[derive(Template)]
#[template(path = "list.html")]
struct List<'a> {
    visit: &'a Visit<'a>,
    kind: Kind,
    heading: String,
    filters: &'a [(&'a str, &'a str)],
    lines: Vec<Line<'a>>,
    next: Option<String>,
    make: Html,
}

/// The columns of an entity. Those that the list operation does not tell need their own permission.
fn cells(
    visit: &Visit<'_>,
    snapshot: &Snapshot,
    kind: Kind,
    listed: &Listed<'_>,
    report: Option<&Report<'_>>,
) -> Vec<Cell> {
    let (account, name) = (&snapshot.account, listed.name);
    let arn = listed.arn(visit, kind);
    let cell = |column, text| Cell { column, text, is_alarming: false };
    let guarded = |column, action, text| {
        cell(column, if visit.may(action, &arn) { text } else { format!("needs {action}") })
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
        Kind::Role => guarded("Last used", "iam:GetRole", visit.ago(snapshot.last_used(listed.id))),
        Kind::Policy => {
            cell("Written by", if listed.is_of_aws { "AWS" } else { "this account" }.to_owned())
        }
    }];
    if let Some(user) = report.map(|report| report.of(listed)) {
        let of_key = |time| if user.oldest_key.is_some() { visit.ago(time) } else { String::new() };
        cells.extend([
            cell("Second factor", if user.has_factor { "yes" } else { "none" }.to_owned()),
            Cell {
                is_alarming: user.has_old_key(visit),
                ..cell("Oldest key", of_key(user.oldest_key))
            },
            cell("Key last used", of_key(user.key_used)),
        ]);
    }
    cells.extend([cell("Path", listed.path.to_owned()), cell("Made", visit.ago(listed.created))]);
    cells
}

pub(crate) async fn page(visit: &Visit<'_>, kind: Kind) -> Result<Page, Refusal> {
    let snapshot = visit.node.snapshot(kind.list_operation(), Some(kind.collection())).await?;
    let has_report = kind == Kind::User
        && ["iam:GenerateCredentialReport", "iam:GetCredentialReport"]
            .iter()
            .all(|action| visit.may(action, "*"))
        && visit.node.snapshot("GetCredentialReport", None).await.is_ok();
    let report = has_report.then(|| Report::new(&snapshot));
    let mut found = find(&snapshot.account, kind, visit.query("q"));
    if let Some(report) = &report {
        found.retain(|user| report.of(user).passes_filters(visit));
    }
    let start = found.partition_point(|listed| listed.order().as_str() <= visit.query("after"));
    let last = found.get(start + ROWS_MAX - 1).filter(|_| found.len() > start + ROWS_MAX);
    let quarantines = match kind {
        Kind::User | Kind::Role => super::quarantine::all_standing(visit).await.unwrap_or_default(),
        Kind::Group | Kind::Policy => Vec::new(),
    };
    let quarantined: BTreeSet<_> = quarantines.into_iter().map(|q| q.principal_id).collect();
    let lines = found.iter().skip(start).take(ROWS_MAX).map(|listed| Line {
        name: listed.name,
        address: kind.page(&listed.reference(visit, kind)),
        is_quarantined: quarantined.contains(listed.id),
        cells: cells(visit, &snapshot, kind, listed, report.as_ref()),
    });
    let number = if found.is_empty() {
        format!("No {}", kind.word())
    } else {
        words::count(found.len(), kind.word())
    };
    let list = List {
        visit,
        kind,
        heading: match visit.query("q") {
            "" => number,
            text => format!("{number} with “{text}”"),
        },
        filters: if has_report { &USER_FILTERS } else { &[] },
        lines: lines.collect(),
        next: last.map(|last| visit.request.with("after", &last.order())),
        make: make(visit, kind),
    };
    Ok(Page::new(kind.list_operation().trim_start_matches("List"), &list))
}

fn make(visit: &Visit<'_>, kind: Kind) -> Html {
    let editor = |label, address: &str, action| {
        Link::new(label, address.to_owned()).needing(visit, action, None).draw()
    };
    match kind {
        Kind::User => new_user(visit).draw(visit),
        Kind::Group => Form::iam("CreateGroup", "Make a group")
            .asking("Make a group", "Its members get the policies that you attach to it.")
            .field(Field::text("GroupName", "Name"))
            .draw(visit),
        Kind::Role => editor("Make a role", "/edit?kind=trust", "iam:CreateRole"),
        Kind::Policy => editor("Make a policy", "/edit?kind=policy", "iam:CreatePolicy"),
    }
}

fn new_user(visit: &Visit<'_>) -> Form {
    let command = |operation| Command::iam(operation).field("--user-name ", "UserName", "");
    let mut form = Form::iam("CreateUser", "Make a user")
        .asking(
            "Make a user",
            &format!("A user with a password signs in to account {}.", visit.viewer.account),
        )
        .field(Field::text("UserName", "Name"))
        .field(Field::new("password", "First password (optional)", Input::Password).optional())
        .field(Field::ticked("must_change", "Must be changed at the first sign-in"))
        .command(
            command("CreateLoginProfile")
                .words("--password \"$PASSWORD\"")
                .field("", "must_change", "--password-reset-required")
                .only_with("password"),
        );
    for (field, policy, label) in FIRST_POLICIES {
        let attach = command("AttachUserPolicy").value("--policy-arn ", &policy_arn(visit, policy));
        form = form.field(Field::ticked(field, label)).command(attach.only_with(field));
    }
    let document: String = super::people::OWN_SIGN_IN.split_whitespace().collect();
    let put = command("PutUserPolicy")
        .words("--policy-name OwnSignIn")
        .value("--policy-document ", &document);
    form.field(Field::ticked("may_keep_factors", "May change own password and second factors"))
        .command(put.only_with("may_keep_factors"))
}
