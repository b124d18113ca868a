//! The ways for an operator to get into another account.

use tidegate_policy::PrincipalKind;
use tidegate_proto::iam::v1::Account;

use crate::{
    context::PageContext,
    pages::create::usage::caller_policy,
    request::link,
    section::{Link, Section},
};

pub(super) const SERVICE: &str = "/tidegate.iam.v1.AccountService";
/// The role that an organization creates in its new accounts by default.
pub(super) const ACCESS_ROLE: &str = "OrganizationAccountAccessRole";

pub(super) fn page_url(id: &str) -> String {
    link("/account", &[("name", id)])
}

/// Adds a link for switching to `role` in `account`, or the reason why the user cannot switch,
/// and the policy that allows other users to.
pub(super) fn offer_switch(
    ctx: &PageContext<'_>,
    section: &mut Section,
    account: &Account,
    role: &str,
) {
    let query = [("account", &*account.id), ("roleName", role), ("displayName", &*account.name)];
    if ctx.viewer.principal.kind == PrincipalKind::Root {
        section.notes.push(format!(
            "The root user cannot switch roles. Sign in as an IAM user who is allowed \
             sts:AssumeRole, choose “Switch role”, and enter the account {} and the role {role}.",
            account.id
        ));
    } else {
        let label = format!("Switch to {}", account.name);
        section.actions.push(Link::new(&label, link("/switchrole", &query)).into_html());
    }
    let arn = format!("arn:{}:iam::{}:role/{role}", account.partition, account.id);
    section.body = caller_policy("Policy for the users of your account who may switch", &arn);
}
