//! Home: who the person is, her keys, and the latest changes in her account.

use askama::Template;
use tidegate_policy::PrincipalKind;

use super::{credentials, people};
use crate::{
    command::Command,
    frame::{Page, Sheet},
    html::Html,
    kind::page_of,
    node::Refusal,
    section::{Row, Section},
    trail,
    visit::Visit,
};

/// The questions that bring people here, and the pages that answer them.
const STARTS: [(&str, &str, &str); 4] = [
    ("/users", "Make or stop a user", "Passwords, keys and policies, and the quarantine"),
    ("/why", "Why is it refused?", "The statement that decided, and what would change it"),
    ("/map", "Has a change arrived?", "Every region, with the time of arrival"),
    ("/audit", "Who did that?", "Every change and every refusal"),
];

#[derive(Template)]
#[template(path = "parts/lately.html")]
struct Lately {
    timeline: Html,
}

pub(crate) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (principal, account) = (&visit.viewer.principal, visit.viewer.account.as_str());
    let mut identity = Section::new("Who I am");
    identity.rows.push(
        Row::new(visit.name(), &*principal.arn).linked(page_of(&principal.principal_arn, account)),
    );
    identity.body = Html::of(&Command::new("aws sts get-caller-identity"));
    let mut starts = Section::new("Start here");
    starts.rows =
        STARTS.map(|(path, label, text)| Row::new(label, text).linked(path.to_owned())).into();
    let mut sections = vec![identity.draw()];
    sections.extend(people::own(visit).await);
    if principal.kind != PrincipalKind::AssumedRole {
        let user = principal.username.as_deref().unwrap_or_default();
        sections.push(credentials::keys(visit, user, &principal.arn).await);
    }
    sections.push(starts.draw());
    let lead = match principal.kind {
        PrincipalKind::Root => {
            "No policy limits the root user. For daily work, make a user.".to_owned()
        }
        PrincipalKind::AssumedRole => format!("You use a role of account {account}."),
        _ => format!("A user of account {account}."),
    };
    let timeline = trail::timeline(visit, "", &trail::changes(visit, "").await);
    Ok(Sheet {
        heading: format!("You are {}", visit.name()),
        lead,
        links: Vec::new(),
        sections,
        aside: Html::of(&Lately { timeline }),
    }
    .into())
}
