//! The account's organization: its tree, and the policies in effect for a member.

mod policies;
mod tree;

use askama::Template;
use tidegate_model::OrganizationState;

use self::{
    policies::{AccountPolicies, Document},
    tree::TreePage,
};
use crate::{
    command::Command,
    context::PageContext,
    html::Html,
    humanize::count,
    layout::{DetailPage, Page},
    node::{ConsoleError, OrganizationRead},
    request::link,
    section::{Row, Section},
};

const TITLE: &str = "Organization";

#[derive(Template)]
#[template(path = "organization.html")]
struct OrganizationPage<'a> {
    ctx: &'a PageContext<'a>,
    lead: String,
    tree: TreePage,
    /// `None` unless the query names a member.
    selected: Option<AccountPolicies>,
    /// The policy that the query names.
    document: Option<Result<Document, ConsoleError>>,
}

impl OrganizationPage<'_> {
    /// Returns the URL that selects an account and a policy, and keeps the tree as it is.
    fn selection_url(&self, account: &str, policy: &str) -> String {
        let [text, from] = ["q", "from"].map(|name| (name, self.ctx.query(name)));
        link("/organization", &[text, from, ("account", account), ("policy", policy)])
    }

    /// Returns the URL of the tree's page that starts with the entry `from`.
    fn page_url(&self, from: &str) -> String {
        let [text, account] = ["q", "account"].map(|name| (name, self.ctx.query(name)));
        link("/organization", &[text, ("from", from), account])
    }
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let Some(summary) = ctx.node.organization(OrganizationRead::Summary).await? else {
        return Ok(without_organization());
    };
    if !summary.state.is_readable_by(ctx.viewer.account) {
        let reason = "The organization’s policies can limit this account. Only the management \
             account and delegated administrators can view them or the tree. To see whether one \
             denies a request, use the simulator.";
        return Ok(without_tree(ctx, &summary.state, reason.to_owned()));
    }
    for operation in OrganizationRead::TREE_OPERATIONS {
        if let Err(error) = ctx.require(&format!("organizations:{operation}"), "*") {
            return Ok(without_tree(ctx, &summary.state, error.message));
        }
    }
    let Some(snapshot) = ctx.node.organization(OrganizationRead::Tree).await? else {
        return Ok(without_organization());
    };
    let selected = policies::of_selected_account(ctx, &snapshot);
    let document = match ctx.query("policy") {
        "" => None,
        policy => Some(policies::document(ctx, &snapshot, policy).await),
    };
    let organization = &snapshot.state;
    let lead = format!(
        "{} has {}, and is managed by account {}.",
        organization.id(),
        count(organization.members().count(), "account"),
        organization.management_account(),
    );
    let (text, from) = (ctx.query("q").to_owned(), ctx.query("from").to_owned());
    let tree = ctx.compute(move || TreePage::new(&snapshot, &text, &from)).await?;
    Ok(Page::new(TITLE, &OrganizationPage { ctx, lead, tree, selected, document }))
}

fn without_organization() -> Page {
    let mut section = Section::new("Get started");
    section.notes.push(
        "An organization groups accounts into units, and limits them with service control policies \
         and resource control policies. Create one to make this account its management account. To \
         join an existing one, ask the cluster’s operator."
            .to_owned(),
    );
    section.body = Html::render(&Command::new("aws organizations create-organization"));
    DetailPage::new(TITLE, "This account is not in an organization.", vec![section.into_html()])
        .into()
}

/// Shows only what `DescribeOrganization` returns, and the `reason` why there is no more.
fn without_tree(ctx: &PageContext<'_>, organization: &OrganizationState, reason: String) -> Page {
    let management_account = organization.management_account();
    let mut summary = Section::new("Summary");
    summary.rows = vec![
        Row::new("Organization ID", organization.id()),
        Row::new("Management account", management_account.to_string()),
    ];
    summary.body = Html::render(&Command::new("aws organizations describe-organization"));
    let tree = Section::new("Tree and policies").with_note(reason);
    let lead = if management_account == ctx.viewer.account {
        "This account manages an organization."
    } else {
        "This account is a member of an organization."
    };
    DetailPage::new(TITLE, lead, vec![summary.into_html(), tree.into_html()]).into()
}
