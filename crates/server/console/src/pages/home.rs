//! The home page: findings, common tasks, the user's identity and credentials, and recent changes.

use askama::Template;
use tidegate_policy::PrincipalKind;

use super::{attention, credentials, machine, user_security};
use crate::{
    access, audit_log,
    command::Command,
    context::PageContext,
    html::Html,
    kind::page_url_for_arn,
    layout::{DetailPage, Page},
    node::ConsoleError,
    section::{Row, Section},
};

/// A task's path, label and description.
type Task = (&'static str, &'static str, &'static str);

const TASKS: [Task; 7] = [
    ("/storage", "Connect to storage", "Your buckets, and settings for the AWS CLI and rclone"),
    ("/users/new", "Add a user", "With a generated password, a sign-in link and MFA"),
    ("/roles/new", "Create a role", "For another account, a GitHub workflow or an instance"),
    ("/users", "Manage users", "Passwords, access keys, policies and quarantines"),
    (
        "/simulator",
        "Troubleshoot access",
        "See which statement allows or denies a request, and how to fix it",
    ),
    ("/who-can", "Find out who has access", "See who can read a bucket or assume a role"),
    ("/audit", "Search the audit log", "All changes and denied requests"),
];

#[derive(Template)]
#[template(path = "parts/common_tasks.html")]
struct CommonTasks {
    tasks: Vec<Task>,
}

#[derive(Template)]
#[template(path = "parts/recent_changes.html")]
struct RecentChanges {
    timeline: Html,
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let (principal, account) = (&ctx.viewer.principal, ctx.viewer.account.as_str());
    let mut identity = Section::new("Identity");
    identity.rows.push(
        Row::new(ctx.name(), &*principal.arn)
            .linked_if_open(ctx, page_url_for_arn(&principal.principal_arn, account)),
    );
    identity.body = Html::render(&Command::new("aws sts get-caller-identity"));
    let tasks: Vec<_> = TASKS.into_iter().filter(|task| access::can_open(ctx, task.0)).collect();
    let mut sections = Vec::from_iter(machine::section(ctx).await);
    sections.push(attention::section(ctx).await);
    if !tasks.is_empty() {
        sections.push(Html::render(&CommonTasks { tasks }));
    }
    sections.push(identity.into_html());
    sections.extend(user_security::own_sections(ctx).await);
    if matches!(principal.kind, PrincipalKind::Root | PrincipalKind::User) {
        let user = principal.username.as_deref().unwrap_or_default();
        sections.push(credentials::keys(ctx, user, &principal.arn).await);
    }
    let lead = match principal.kind {
        PrincipalKind::Root => {
            "Policies do not restrict the root user. Create an IAM user for everyday work."
                .to_owned()
        }
        PrincipalKind::AssumedRole => format!("Role session in account {account}."),
        PrincipalKind::FederatedUser => format!(
            "Federated user in account {account}. Credentials from GetFederationToken cannot call \
             IAM. To manage users, roles or policies, sign in with a role."
        ),
        _ => format!("IAM user in account {account}."),
    };
    let mut aside = Html::default();
    if access::can_open(ctx, "/audit") {
        let timeline = audit_log::timeline(ctx, "", &audit_log::changes(ctx, "").await);
        aside = Html::render(&RecentChanges { timeline });
    }
    // The Identity section and the status line have the session's real name.
    let heading = match ctx.viewer.display_name.as_str() {
        "" => format!("Signed in as {}", ctx.name()),
        display_name => format!("Signed in as “{display_name}”"),
    };
    Ok(DetailPage { heading, lead, links: Vec::new(), sections, aside }.into())
}
