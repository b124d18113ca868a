//! The exceptions on the controls page.

use std::time::Duration;

use tidegate_proto::compliance::v1 as pb;

use crate::{
    command::Command,
    context::PageContext,
    form::{Field, Form},
    html::Html,
    humanize::{self, short_name},
    node::ConsoleError,
    outcome::Outcome,
    section::{Row, Section},
};

pub(super) const SERVICE: &str = "/tidegate.compliance.v1.ControlService";
const CONTROLS: [&str; 5] = ["inactivity", "key-age", "mfa", "root-reason", "service-sign-in"];
/// Duration choices, in CLI syntax and in days.
const DURATIONS: [(&str, u64); 6] =
    [("1day", 1), ("7days", 7), ("30days", 30), ("90days", 90), ("180days", 180), ("365days", 365)];

async fn list(ctx: &PageContext<'_>) -> Result<Vec<pb::ControlException>, ConsoleError> {
    ctx.require("tidegate:ListControlExceptions", "*")?;
    let request = pb::ListControlExceptionsRequest::default();
    let response: pb::ListControlExceptionsResponse =
        ctx.grpc(&format!("{SERVICE}/ListControlExceptions"), &request).await?;
    Ok(response.exceptions)
}

fn row(ctx: &PageContext<'_>, exception: &pb::ControlException) -> Row {
    let (id, subject) = (&exception.exception_id, short_name(&exception.subject));
    let approver = humanize::resource_part(&exception.approver).unwrap_or("the cluster");
    let end = humanize::proto_date(exception.revoke_date.or(exception.expire_date));
    let text = format!("{end}. “{}” Approved by {approver}.", exception.reason);
    let row = Row::new(format!("{subject}: {}", exception.control), text);
    match exception.state.as_str() {
        "ACTIVE" => {
            let revoke = Form::tidegate("DeleteControlException", "Revoke")
                .hidden("id", id)
                .dialog(
                    format!("Revoke the exception for {subject}?"),
                    "The control will apply to them again. The exception stays listed as evidence.",
                )
                .command(Command::new("tidegate compliance exception delete").value("", id));
            row.warning("Active until").action(revoke.into_html(ctx))
        }
        "REVOKED" => row.success("Revoked"),
        _ => row.success("Expired"),
    }
}

pub(super) async fn section(ctx: &PageContext<'_>) -> Html {
    let mut section = Section::new("Exceptions");
    let exceptions = section.or_note(list(ctx).await);
    section.rows.extend(exceptions.iter().map(|exception| row(ctx, exception)));
    let create = Form::tidegate("CreateControlException", "Create exception")
        .dialog(
            "Create an exception",
            "You are recorded as the approver. You cannot approve an exception for yourself, or \
             for the creator of your user or your credentials.",
        )
        .field(Field::choice("control", "Control", &CONTROLS))
        .field(Field::text("user", "User name, or <root> for the root user"))
        .field(Field::text("reason", "Reason"))
        .field(Field::choice("duration", "Duration", &DURATIONS.map(|(l, _)| l)).value("30days"))
        .command(
            Command::new("tidegate compliance exception create")
                .field("", "control", "inactivity")
                .field("--user ", "user", "")
                .field("--reason ", "reason", "")
                .field("--for ", "duration", "30days"),
        );
    section.actions.push(create.into_html(ctx));
    section.into_html_or("No exceptions.")
}

pub(crate) async fn create(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let duration = DURATIONS.iter().find(|(label, _)| *label == ctx.posted("duration"));
    let user = ctx.posted("user").trim();
    let root = user == "<root>";
    let request = pb::CreateControlExceptionRequest {
        control: ctx.posted("control").to_owned(),
        user_name: if root { "" } else { user }.to_owned(),
        root,
        reason: ctx.posted("reason").to_owned(),
        duration: duration.and_then(|(_, days)| Duration::from_hours(days * 24).try_into().ok()),
        ..Default::default()
    };
    let response: pb::CreateControlExceptionResponse =
        ctx.grpc(&format!("{SERVICE}/CreateControlException"), &request).await?;
    Ok(Outcome::saved(ctx, response.metadata))
}

pub(crate) async fn delete(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let exception_id = ctx.posted("id").to_owned();
    let request = pb::DeleteControlExceptionRequest { exception_id, ..Default::default() };
    let response: pb::DeleteControlExceptionResponse =
        ctx.grpc(&format!("{SERVICE}/DeleteControlException"), &request).await?;
    Ok(Outcome::saved(ctx, response.metadata))
}
