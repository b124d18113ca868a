//! The managed policy page and the side-by-side version comparison.

use askama::Template;
use tidegate_policy::PolicyKind;

use super::entity::Entity;
use crate::{
    code,
    command::Command,
    context::PageContext,
    html::Html,
    humanize,
    kind::Kind,
    layout::Page,
    node::ConsoleError,
    policy_view,
    request::link,
    section::{Link, Row, Section, next_page_link},
};

pub(crate) async fn document(
    ctx: &PageContext<'_>,
    arn: &str,
    version: &str,
) -> Result<String, ConsoleError> {
    let response = ctx
        .iam_if_permitted("GetPolicyVersion", arn, &[("PolicyArn", arn), ("VersionId", version)])
        .await?;
    response.child("PolicyVersion").document("Document")
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let policy = Entity::get(ctx, Kind::Policy).await?;
    let (arn, default_version) = (policy.arn(), policy.details().get("DefaultVersionId"));
    let mut text = Section::new("Policy document");
    let policy_text = text.or_note(document(ctx, arn, default_version).await);
    text.body = policy_view::document(ctx, &policy_text, PolicyKind::Identity);
    if !policy.is_aws_managed() {
        let edit = Link::new("Edit policy", link("/edit", &[("kind", "policy"), ("name", arn)]));
        text.actions.push(edit.requiring(ctx, "iam:CreatePolicyVersion", Some(arn)).into_html());
    }
    let sections = vec![
        attached_entities(&policy).await,
        text.into_html(),
        version_list(&policy, default_version).await,
    ];
    Ok(policy.page(sections).await)
}

async fn attached_entities(policy: &Entity<'_>) -> Html {
    let mut section = Section::new("Attached to");
    let input =
        [("PolicyArn", policy.arn()), ("Marker", policy.ctx.query("after")), ("MaxItems", "20")];
    let found = section
        .or_note(policy.ctx.iam_if_permitted("ListEntitiesForPolicy", policy.arn(), &input).await);
    for kind in [Kind::Group, Kind::Role, Kind::User] {
        for entity in found.list(&format!("Policy{}s", kind.title())) {
            let name = entity.get(kind.parameter());
            section
                .rows
                .push(Row::new(name, kind.title()).linked_if_open(policy.ctx, kind.page_url(name)));
        }
    }
    section.actions.extend(next_page_link(policy.ctx, "after", found.get("Marker")));
    section.into_html_or("Not attached. You can attach it from the page of a user, group or role.")
}

async fn version_list(policy: &Entity<'_>, default_version: &str) -> Html {
    let (ctx, mut section) = (policy.ctx, Section::new("Versions"));
    for version in section.or_note(policy.list("ListPolicyVersions").await).list("Versions") {
        let (id, saved) = (version.get("VersionId"), ctx.ago(version.time("CreateDate")));
        if id == default_version {
            section.rows.push(Row::new(id, format!("Default version. Created {saved}.")));
            continue;
        }
        let compare = Link::new(
            "Compare",
            link("/versions", &[("name", policy.arn()), ("left", id), ("right", default_version)]),
        );
        let restore = policy.form("SetDefaultPolicyVersion", "Set as default").dialog(
            format!("Set {id} as the default version?"),
            "It will apply to every user, group and role that uses this policy.",
        );
        let delete = policy
            .form("DeletePolicyVersion", "Delete")
            .dialog(format!("Delete {id}?"), "Permissions will not change. This can’t be undone.");
        let [restore, delete] =
            [restore, delete].map(|form| form.hidden("VersionId", id).into_html(ctx));
        section.rows.push(
            Row::new(id, format!("Created {saved}."))
                .action(compare.into_html_if_open(ctx))
                .action(restore)
                .action(delete),
        );
    }
    section.into_html()
}

#[derive(Template)]
#[template(path = "versions.html")]
struct VersionsPage<'a> {
    arn: &'a str,
    lead: String,
    sides: [(&'a str, Html); 2],
}

pub(crate) async fn versions(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let (arn, left, right) = (ctx.query("name"), ctx.query("left"), ctx.query("right"));
    let before = code::indent_json(&document(ctx, arn, left).await?);
    let after = code::indent_json(&document(ctx, arn, right).await?);
    let diff = code::diff_lines(&before, &after);
    let lead = match &diff {
        Some([removed, added]) => format!(
            "From {left} to {right}: {} removed, {} added.",
            humanize::count(removed.len(), "line"),
            added.len()
        ),
        None => "These versions are too long to highlight their differences.".to_owned(),
    };
    let [removed, added] = diff.unwrap_or_default();
    let side = |text: &str, marked: &[usize]| -> Html {
        let listing = code::listing(text, |line| marked.contains(&line));
        [listing, policy_view::summary(ctx, text, PolicyKind::Identity)].into_iter().collect()
    };
    let sides = [(left, side(&before, &removed)), (right, side(&after, &added))];
    Ok(Page::new("Versions", &VersionsPage { arn, lead, sides }))
}
