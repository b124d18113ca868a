//! Deletes a user, group, role or policy with everything that belongs to it.
//!
//! IAM has no cascading delete, so the page shows a [`Plan`] of API calls and the form runs it. No
//! progress is stored: after a failure, the page plans again from what is left.

mod checks;
mod inventory;
mod plan;

use askama::Template;
use tidegate_policy::PrincipalKind;
use tidegate_proto::compliance::v1 as pb;

use self::{
    checks::Obstacles,
    plan::{DISABLE_REASON, DISABLE_USER, Plan, Step, Subject},
};
use crate::{
    command::Command,
    context::PageContext,
    form::Form,
    html::Html,
    humanize,
    kind::Kind,
    layout::Page,
    node::ConsoleError,
    outcome::{Outcome, write_token},
    request::link,
    section::{Row, Section},
};

/// How long one submission keeps starting steps. It must end before a proxy's timeout.
const RUN_MILLIS_MAX: u64 = 20_000;
/// Maximum number of equivalent commands shown.
const COMMANDS_MAX: usize = 200;

#[derive(Default, Template)]
#[template(path = "deletion.html")]
struct DeletionPage {
    heading: String,
    lead: String,
    failure: Option<String>,
    obstacles: Vec<String>,
    warnings: Vec<String>,
    sections: Vec<Html>,
    form: Html,
    /// Pairs of URL and label, shown as buttons.
    links: Vec<(String, &'static str)>,
    commands: Vec<Command>,
    commands_omitted: usize,
}

async fn prepare(
    ctx: &PageContext<'_>,
    subject: Subject,
) -> Result<(Plan, Obstacles), ConsoleError> {
    let plan = inventory::plan(ctx, subject).await?;
    let obstacles = checks::find_obstacles(ctx, &plan).await?;
    Ok((plan, obstacles))
}

/// Shows the confirmation page.
pub(crate) async fn page(ctx: &PageContext<'_>, kind: Kind) -> Result<Page, ConsoleError> {
    let subject = inventory::subject(ctx, kind, ctx.query("name")).await?;
    let (plan, obstacles) = prepare(ctx, subject).await?;
    let (subject, noun) = (&plan.subject, kind.as_str());
    let mut page = DeletionPage {
        heading: format!("Delete {noun} {}?", subject.name),
        lead: lead(&plan),
        warnings: plan.warnings.clone(),
        sections: sections(&plan),
        commands: plan.steps.iter().take(COMMANDS_MAX).map(Step::command).collect(),
        commands_omitted: plan.steps.len().saturating_sub(COMMANDS_MAX),
        ..DeletionPage::default()
    };
    if obstacles.messages.is_empty() {
        page.form = Form::new("DeleteEntity", "", &format!("Delete {noun}"))
            .hidden("kind", noun)
            .hidden("name", subject.identifier())
            .hidden("id", &subject.id)
            .hidden("plan", &plan.digest())
            .into_html(ctx);
    } else {
        page.heading = format!("You can’t delete {noun} {} now", subject.name);
    }
    if obstacles.needs_sign_in {
        // A new sign-in may be to another account, where the name is a different entity's.
        let returns_here = ctx.viewer.principal.kind != PrincipalKind::AssumedRole;
        let next = if returns_here { kind.deletion_url(&subject.name) } else { "/".to_owned() };
        page.links.push((link("/signin", &[("why", "fresh"), ("next", &next)]), "Sign in again"));
    }
    page.obstacles = obstacles.messages;
    page.links.push((kind.page_url(subject.identifier()), "Cancel"));
    Ok(Page::new(&page.heading, &page))
}

fn lead(plan: &Plan) -> String {
    let scope = match plan.subject.kind {
        _ if plan.removals().is_empty() && plan.included.is_empty() => "",
        Kind::User => " Everything below goes with the user. Groups and managed policies are kept.",
        Kind::Group => {
            " Everything below goes with the group. Users and managed policies are kept."
        }
        Kind::Role => {
            " Everything below goes with the role. Managed policies and instance profiles are kept."
        }
        Kind::Policy => " Everything below goes with the policy. Users, groups and roles are kept.",
    };
    format!("Deletion can’t be undone.{scope}")
}

fn row(step: &Step) -> Row {
    Row::new(&step.label, step.effect).linked(step.url.clone())
}

fn sections(plan: &Plan) -> Vec<Html> {
    let mut sections = Vec::new();
    for steps in plan.removals().chunk_by(|a, b| a.section == b.section) {
        let mut section = Section::new(steps.first().map_or("", |step| step.section));
        section.rows = steps.iter().map(row).collect();
        sections.push(section.into_html());
    }
    let subject = &plan.subject;
    let mut last = Section::new(subject.kind.title());
    last.rows.push(Row::new(&subject.name, "Delete"));
    last.rows.extend(plan.included.iter().map(|(label, text)| Row::new(label, *text)));
    last.notes = vec![subject.arn.clone()];
    sections.push(last.into_html());
    sections
}

/// Runs the plan that the user confirmed, if it is still current.
pub(crate) async fn submit(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let kind = Kind::parse(ctx.posted("kind"))
        .ok_or_else(|| ConsoleError::invalid("Unknown entity type."))?;
    let subject = current_subject(ctx, kind).await?;
    let (plan, obstacles) = prepare(ctx, subject).await?;
    if !obstacles.messages.is_empty() {
        let reasons = obstacles.messages.join(" ");
        return Err(ConsoleError::invalid(format!("Nothing was removed. {reasons}")));
    }
    if plan.digest() != ctx.posted("plan") {
        return Err(ConsoleError::invalid(format!(
            "Nothing was removed, because {} has changed since you opened this page. Review the \
             list and confirm again.",
            plan.subject.name
        )));
    }
    let deadline = ctx.node.system_time().0.saturating_add(RUN_MILLIS_MAX);
    let mut token = String::new();
    for (done, step) in plan.steps.iter().enumerate() {
        if ctx.node.system_time().0 > deadline {
            return Ok(Outcome::Show(incomplete(&plan, done, None)));
        }
        match run(ctx, &plan.subject, step).await {
            Ok(new_token) => token = new_token,
            Err(error) => {
                return Ok(Outcome::Show(incomplete(&plan, done, Some(error.into_user_facing()))));
            }
        }
    }
    Ok(Outcome::redirect(kind.list_path(), &token))
}

/// Reads the entity that the form names, and checks that it is the one that the page showed.
async fn current_subject(ctx: &PageContext<'_>, kind: Kind) -> Result<Subject, ConsoleError> {
    let subject = inventory::subject(ctx, kind, ctx.posted("name")).await?;
    if subject.id == ctx.posted("id") {
        return Ok(subject);
    }
    Err(ConsoleError::invalid(format!(
        "The name {} now belongs to a different {}, which was not changed.",
        subject.name,
        kind.as_str()
    )))
}

/// Performs a step and returns its consistency token.
async fn run(
    ctx: &PageContext<'_>,
    subject: &Subject,
    step: &Step,
) -> Result<String, ConsoleError> {
    // IAM addresses entities by name, and a name can be reused at any time.
    current_subject(ctx, subject.kind).await?;
    if step.operation == DISABLE_USER {
        let request = pb::DisableUserRequest {
            user_name: subject.name.clone(),
            reason: DISABLE_REASON.to_owned(),
            ..Default::default()
        };
        let path = "/tidegate.compliance.v1.UserStatusService/DisableUser";
        let response: pb::DisableUserResponse = ctx.grpc(path, &request).await?;
        return Ok(write_token(response.metadata));
    }
    Ok(ctx.iam_write(&step.operation, &step.input).await?.1)
}

/// Reports a run that ended after `done` steps, with an error or at the time limit.
fn incomplete(plan: &Plan, done: usize, error: Option<ConsoleError>) -> Page {
    let (subject, mut steps) = (&plan.subject, plan.steps.iter());
    let mut completed = Section::new("Completed");
    completed.rows = steps.by_ref().take(done).map(|step| row(step).success("Done:")).collect();
    let mut remaining = Section::new("Remaining");
    if error.is_some() {
        remaining.rows.extend(steps.next().map(|step| row(step).error("Failed:")));
    }
    remaining.rows.extend(steps.map(|step| row(step).warning("Not started:")));
    // Once the boundary is replaced, no page shows the previous one.
    let replaces_boundary = plan.steps.first().is_some_and(Step::sets_boundary);
    let warning = (replaces_boundary && !subject.boundary.is_empty()).then(|| {
        format!("To keep {}, restore its permissions boundary {}.", subject.name, subject.boundary)
    });
    let page = DeletionPage {
        warnings: warning.into_iter().collect(),
        heading: format!("Deletion of {} is incomplete", subject.name),
        lead: format!(
            "Completed {done} of {}. {}",
            humanize::count(plan.steps.len(), "step"),
            if error.is_some() {
                "Resolve the error, then continue with what is left."
            } else {
                "There are too many for one request, so continue with what is left."
            }
        ),
        failure: error.map(|error| error.message),
        sections: vec![completed.into_html_or("Nothing."), remaining.into_html()],
        links: vec![(subject.kind.deletion_url(subject.identifier()), "Review and continue")],
        ..DeletionPage::default()
    };
    Page::new(&page.heading, &page)
}
