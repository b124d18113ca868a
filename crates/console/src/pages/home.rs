//! The home page: the user's identity and credentials, and recent changes in the account.

use askama::Template;
use tidegate_policy::PrincipalKind;

use super::{credentials, user_security};
use crate::{
    audit_log,
    command::Command,
    frame::{DetailPage, Page},
    html::Html,
    kind::page_url_for_arn,
    node::ConsoleError,
    section::{Row, Section},
    visit::PageContext,
};

/// Links to common tasks: path, label and description.
const SHORTCUTS: [(&str, &str, &str); 4] = [
    ("/users", "Make or stop a user", "Passwords, keys and policies, and the quarantine"),
    ("/why", "Why is it refused?", "The statement that decided, and what would change it"),
    ("/map", "Has a change arrived?", "Every region, with the time of arrival"),
    ("/audit", "Who did that?", "Every change and every refusal"),
];

#[derive(Template)]
#[template(path = "parts/lately.html")]
struct RecentChanges {
    timeline: Html,
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let (principal, account) = (&ctx.viewer.principal, ctx.viewer.account.as_str());
    let mut identity = Section::new("Who I am");
    identity.rows.push(
        Row::new(ctx.name(), &*principal.arn)
            .linked(page_url_for_arn(&principal.principal_arn, account)),
    );
    identity.body = Html::render(&Command::new("aws sts get-caller-identity"));
    let mut shortcuts = Section::new("Start here");
    shortcuts.rows =
        SHORTCUTS.map(|(path, label, text)| Row::new(label, text).linked(path.to_owned())).into();
    let mut sections = vec![identity.into_html()];
    sections.extend(user_security::own_sections(ctx).await);
    if principal.kind != PrincipalKind::AssumedRole {
        let user = principal.username.as_deref().unwrap_or_default();
        sections.push(credentials::keys(ctx, user, &principal.arn).await);
    }
    sections.push(shortcuts.into_html());
    let lead = match principal.kind {
        PrincipalKind::Root => {
            "No policy limits the root user. For daily work, make a user.".to_owned()
        }
        PrincipalKind::AssumedRole => format!("You use a role of account {account}."),
        _ => format!("A user of account {account}."),
    };
    let timeline = audit_log::timeline(ctx, "", &audit_log::changes(ctx, "").await);
    Ok(DetailPage {
        heading: format!("You are {}", ctx.name()),
        lead,
        links: Vec::new(),
        sections,
        aside: Html::render(&RecentChanges { timeline }),
    }
    .into())
}
