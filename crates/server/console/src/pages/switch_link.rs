//! The section of a role's page with the link that switches to the role.

use crate::{
    context::PageContext,
    html::Html,
    role_link::RoleLink,
    section::{Row, Section},
};

pub(crate) fn section(ctx: &PageContext<'_>, role_arn: &str) -> Html {
    let Some(link) = RoleLink::from_arn(role_arn) else { return Html::default() };
    let mut section = Section::new("Console access");
    let row = Row::new("Switch role link", format!("{}{}", ctx.viewer.console_url, link.url()));
    section.rows.push(if ctx.can_switch_role() { row.linked(link.url()) } else { row });
    section.notes.push("Share the link with the users that the trust policy allows.".to_owned());
    section.into_html()
}
