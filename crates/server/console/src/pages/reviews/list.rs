//! The list of campaigns and schedules, with the forms that create them.

use tidegate_proto::compliance::v1::{self as pb, ReviewScope, ReviewState};

use super::api;
use crate::{
    command::Command,
    context::{PageContext, decode_error},
    form::{Field, Form},
    html::Html,
    humanize::{count, with_separators},
    layout::{DetailPage, Page},
    node::ConsoleError,
    outcome::{Outcome, write_token},
    request::link,
    section::{Row, Section},
};

/// Each scope, under its name on the command line.
const SCOPES: [(&str, ReviewScope); 3] =
    [("all", ReviewScope::All), ("users", ReviewScope::Users), ("services", ReviewScope::Services)];
const SCOPE_HELP: &str = "The scope “users” leaves out service users and roles, and “services” \
    covers only those. Identities are divided among the reviewers, and nobody reviews their own \
    access.";
const SCHEDULE_COMMAND: &str = "tidegate compliance review schedule";
const SCHEDULE: &str = "PutAccessReviewSchedule";

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let request = pb::ListAccessReviewsRequest::default();
    let listed: pb::ListAccessReviewsResponse =
        api::call(ctx, "ListAccessReviews", &request).await?;
    let (mut open, mut closed) = (Section::new("Open"), Section::new("Closed"));
    for review in &listed.reviews {
        let section = if review.state() == ReviewState::Open { &mut open } else { &mut closed };
        section.rows.push(review_row(ctx, review));
    }
    open.actions.push(start_form(ctx));
    let mut schedules = Section::new("Schedules");
    schedules.rows.extend(listed.schedules.iter().map(|schedule| schedule_row(ctx, schedule)));
    let default = pb::ReviewSchedule { interval_days: 180, due_days: 30, ..Default::default() };
    schedules.actions.push(schedule_form(ctx, "Set schedule", &default));
    let lead = "Reviewers keep or revoke each identity’s access. Revocations take effect when the \
        review is signed off.";
    let sections = vec![
        open.into_html_or("No open reviews."),
        schedules.into_html_or("No schedules. PCI DSS requires a review every six months."),
        closed.into_html_or("No closed reviews."),
        Html::render(&Command::new("tidegate compliance review list")),
    ];
    Ok(DetailPage::new("Access reviews", lead, sections).into())
}

fn review_row(ctx: &PageContext<'_>, review: &pb::AccessReview) -> Row {
    let is_signed_off = review.state() == ReviewState::SignedOff;
    let counts = review.counts.filter(|_| is_signed_off);
    let result = counts.map(|counts| {
        let [kept, revoked] = [counts.keep, counts.revoke].map(|n| with_separators(n.into()));
        format!(" {kept} kept, {revoked} revoked.")
    });
    Row::new(api::title(review), api::describe(review) + &result.unwrap_or_default())
        .linked(link(api::CAMPAIGN_PATH, &[("id", &review.review_id)]))
        .success_if(is_signed_off, "Complete.")
        .warning_if(api::is_overdue(ctx, review), "Overdue.")
}

fn schedule_row(ctx: &PageContext<'_>, schedule: &pb::ReviewSchedule) -> Row {
    let scope = scope_name(schedule.scope());
    let text = format!(
        "Every {}, next on {}. {}",
        count(schedule.interval_days, "day"),
        api::day(schedule.next_start_time),
        api::describe_reviewers(&schedule.reviewer_arns)
    );
    let remove = Form::tidegate(SCHEDULE, "Remove")
        .destructive()
        .hidden("scope", scope)
        .hidden("interval_days", "0")
        .dialog("Remove this schedule?", "Reviews that have already started stay open.")
        .command(Command::new(SCHEDULE_COMMAND).value("--scope ", scope).literal("--every-days 0"));
    Row::new(api::describe_scope(schedule.scope()), text)
        .action(schedule_form(ctx, "Edit", schedule))
        .action(remove.into_html(ctx))
}

fn scope_name(scope: ReviewScope) -> &'static str {
    SCOPES.iter().find(|(_, known)| *known == scope).map_or("all", |(name, _)| name)
}

fn scope_field() -> Field {
    Field::choice("scope", "Scope", &SCOPES.map(|(name, _)| name))
}

/// Adds the fields that starting and scheduling have in common.
fn with_assignment(form: Form, command: Command, due_days: &str, reviewers: &str) -> Form {
    let label = "Reviewers (optional): user/NAME or role/NAME, separated by spaces";
    let command = command.field("--due-days ", "due_days", due_days);
    form.field(Field::text("due_days", "Days until due").value(due_days))
        .field(Field::text("reviewers", label).value(reviewers).optional())
        .command(command.field("--reviewer ", "reviewers", reviewers))
}

fn start_form(ctx: &PageContext<'_>) -> Html {
    let form = Form::tidegate("StartAccessReview", "Start review")
        .dialog("Start an access review", SCOPE_HELP)
        .field(Field::text("name", "Name"))
        .field(scope_field());
    let command = Command::new("tidegate compliance review start")
        .field("--name ", "name", "")
        .field("--scope ", "scope", "all");
    with_assignment(form, command, "30", "").into_html(ctx)
}

/// Renders the form for a schedule. If its scope is unspecified, the form asks for one.
fn schedule_form(ctx: &PageContext<'_>, label: &str, schedule: &pb::ReviewSchedule) -> Html {
    let (scope, interval) = (scope_name(schedule.scope()), schedule.interval_days.to_string());
    let form = Form::tidegate(SCHEDULE, label)
        .dialog("Schedule access reviews", SCOPE_HELP)
        .hidden("form", label);
    let form = match schedule.scope() {
        ReviewScope::Unspecified => form.field(scope_field()),
        _ => form.hidden("scope", scope),
    };
    let form = form.field(Field::text("interval_days", "Days between reviews").value(&interval));
    let command = Command::new(SCHEDULE_COMMAND).field("--scope ", "scope", scope).field(
        "--every-days ",
        "interval_days",
        &interval,
    );
    let reviewers: Vec<_> = schedule.reviewer_arns.iter().map(|arn| api::short_form(arn)).collect();
    let reviewers = reviewers.join(" ");
    with_assignment(form, command, &schedule.due_days.to_string(), &reviewers).into_html(ctx)
}

fn posted_scope(ctx: &PageContext<'_>) -> Result<i32, ConsoleError> {
    let name = ctx.posted("scope");
    let scope = SCOPES.iter().find(|(known, _)| *known == name).map(|(_, scope)| (*scope).into());
    scope.ok_or_else(|| ConsoleError::invalid(format!("Unknown scope “{name}”.")))
}

fn parse_days(text: &str) -> Result<u32, ConsoleError> {
    let days = text.trim().parse();
    days.map_err(|_| ConsoleError::invalid(format!("“{text}” is not a whole number of days.")))
}

/// Returns zero, which selects the API's default, if the field is empty.
fn posted_due_days(ctx: &PageContext<'_>) -> Result<u32, ConsoleError> {
    if ctx.request.form.has("due_days") { parse_days(ctx.posted("due_days")) } else { Ok(0) }
}

fn posted_reviewers(ctx: &PageContext<'_>) -> Vec<String> {
    // A name can contain commas, but cannot contain spaces.
    let names = ctx.posted("reviewers").split_whitespace();
    names.map(|name| api::reviewer(name.strip_suffix(',').unwrap_or(name))).collect()
}

pub(crate) async fn start(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let request = pb::StartAccessReviewRequest {
        name: ctx.posted("name").trim().to_owned(),
        scope: posted_scope(ctx)?,
        due_days: posted_due_days(ctx)?,
        reviewer_arns: posted_reviewers(ctx),
        ..Default::default()
    };
    let response: pb::StartAccessReviewResponse =
        api::call(ctx, "StartAccessReview", &request).await?;
    let id = response.review.ok_or_else(decode_error)?.review_id;
    let token = write_token(response.metadata);
    Ok(Outcome::Redirect(link(api::CAMPAIGN_PATH, &[("id", &id), ("saved", &token)])))
}

pub(crate) async fn schedule(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let request = pb::PutAccessReviewScheduleRequest {
        scope: posted_scope(ctx)?,
        interval_days: parse_days(ctx.posted("interval_days"))?,
        due_days: posted_due_days(ctx)?,
        reviewer_arns: posted_reviewers(ctx),
        ..Default::default()
    };
    let response: pb::PutAccessReviewScheduleResponse = api::call(ctx, SCHEDULE, &request).await?;
    Ok(Outcome::redirect(api::LIST_PATH, &write_token(response.metadata)))
}
