//! A managed policy, and two of its versions side by side.

use askama::Template;

use super::entity::Entity;
use crate::{
    code,
    command::Command,
    frame::Page,
    html::Html,
    kind::Kind,
    node::Refusal,
    request::link,
    section::{Link, Row, Section},
    visit::Visit,
    words,
};

pub(crate) async fn document(
    visit: &Visit<'_>,
    arn: &str,
    version: &str,
) -> Result<String, Refusal> {
    let answer =
        visit.read("GetPolicyVersion", arn, &[("PolicyArn", arn), ("VersionId", version)]).await?;
    Ok(answer.child("PolicyVersion").document("Document"))
}

pub(crate) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let policy = Entity::get(visit, Kind::Policy).await?;
    let (arn, in_force) = (policy.arn(), policy.facts().get("DefaultVersionId"));
    let mut text = Section::new("What it says");
    let written = text.noting(document(visit, arn, in_force).await);
    text.body = code::listing(&code::readable(&written), |_| false);
    if !policy.is_of_aws() {
        let edit =
            Link::new("Edit the policy", link("/edit", &[("kind", "policy"), ("name", arn)]));
        text.actions.push(edit.needing(visit, "iam:CreatePolicyVersion", Some(arn)).draw());
    }
    let sections = vec![holders(&policy).await, text.draw(), version_list(&policy, in_force).await];
    Ok(policy.page(sections).await)
}

async fn holders(policy: &Entity<'_>) -> Html {
    let mut section = Section::new("Who has it");
    let input =
        [("PolicyArn", policy.arn()), ("Marker", policy.visit.query("after")), ("MaxItems", "20")];
    let found =
        section.noting(policy.visit.read("ListEntitiesForPolicy", policy.arn(), &input).await);
    for kind in [Kind::Group, Kind::Role, Kind::User] {
        for holder in found.list(&format!("Policy{}s", kind.title())) {
            let name = holder.get(kind.parameter());
            section.rows.push(Row::new(name, kind.title()).linked(kind.page(name)));
        }
    }
    section.actions.push(policy.more(&found));
    section.draw_or("Nobody. Attach it on the page of a user, a group or a role.")
}

async fn version_list(policy: &Entity<'_>, in_force: &str) -> Html {
    let (visit, mut section) = (policy.visit, Section::new("Versions"));
    for version in section.noting(policy.list("ListPolicyVersions").await).list("Versions") {
        let (id, saved) = (version.get("VersionId"), visit.ago(version.time("CreateDate")));
        if id == in_force {
            section.rows.push(Row::new(id, format!("In force. Saved {saved}.")));
            continue;
        }
        let compare = Link::new(
            "Compare",
            link("/versions", &[("name", policy.arn()), ("left", id), ("right", in_force)]),
        );
        let restore = policy.form("SetDefaultPolicyVersion", "Put in force").asking(
            format!("Put {id} in force?"),
            "It then decides for everybody who has this policy.",
        );
        let delete = policy
            .form("DeletePolicyVersion", "Delete")
            .asking(format!("Delete {id}?"), "No decision changes. This can’t be undone.");
        let [restore, delete] =
            [restore, delete].map(|form| form.with("VersionId", id).draw(visit));
        section.rows.push(
            Row::new(id, format!("Saved {saved}."))
                .action(compare.draw())
                .action(restore)
                .action(delete),
        );
    }
    section.draw()
}

#[derive(Template)]
#[template(path = "versions.html")]
struct Versions<'a> {
    arn: &'a str,
    lead: String,
    sides: [(&'a str, Html); 2],
}

pub(crate) async fn versions(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let (arn, left, right) = (visit.query("name"), visit.query("left"), visit.query("right"));
    let before = code::indented(&document(visit, arn, left).await?);
    let after = code::indented(&document(visit, arn, right).await?);
    let differing = code::differing(&before, &after);
    let lead = match &differing {
        Some([removed, added]) => format!(
            "From {left} to {right}: {} removed, {} added.",
            words::count(removed.len(), "line"),
            added.len()
        ),
        None => "These versions are too long to mark their differences.".to_owned(),
    };
    let [removed, added] = differing.unwrap_or_default();
    let sides = [
        (left, code::listing(&before, |line| removed.contains(&line))),
        (right, code::listing(&after, |line| added.contains(&line))),
    ];
    Ok(Page::new("Versions", &Versions { arn, lead, sides }))
}
