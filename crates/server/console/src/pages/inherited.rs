//! The policies that a user inherits from groups.

use crate::{
    context::PageContext,
    kind::Kind,
    node::ConsoleError,
    section::{Row, Section},
    xml::Xml,
};

/// Adds a row for each policy of each group in `groups`, the response of `ListGroupsForUser`, and a
/// note for each list that cannot be read.
pub(super) async fn add_rows(
    ctx: &PageContext<'_>,
    groups: &Result<Xml, ConsoleError>,
    section: &mut Section,
) {
    let groups = match groups {
        Ok(response) => response.list("Groups"),
        Err(error) => {
            section.notes.push(format!("Inherited policies are not shown. {}", error.message));
            return;
        }
    };
    for group in groups {
        let (name, arn) = (group.get("GroupName"), group.get("Arn"));
        let input = [("GroupName", name), ("MaxItems", "1000")];
        let attached = ctx.iam_if_permitted("ListAttachedGroupPolicies", arn, &input).await;
        let inline = ctx.iam_if_permitted("ListGroupPolicies", arn, &input).await;
        for policy in attached.iter().flat_map(|response| response.list("AttachedPolicies")) {
            let row = Row::new(policy.get("PolicyName"), format!("Inherited from group {name}"));
            section
                .rows
                .push(row.linked_if_open(ctx, Kind::Policy.page_url(policy.get("PolicyArn"))));
        }
        for policy in inline.iter().flat_map(|response| response.list("PolicyNames")) {
            let url = Kind::Group.inline_policy_url(name, &policy.text);
            let row = Row::new(&policy.text, format!("Inherited from group {name} (inline)"));
            section.rows.push(row.linked_if_open(ctx, url));
        }
        if let Some(error) = attached.err().or(inline.err()) {
            let reason = error.message;
            section.notes.push(format!("Policies of group {name} may be missing. {reason}"));
        }
    }
}
