//! The status section of a user's page, and its forms.

use tidegate_base::UnixMillis;
use tidegate_proto::compliance::v1 as pb;

use crate::{
    command::Command,
    context::PageContext,
    form::{Field, Form},
    html::Html,
    humanize::{self, from_proto_timestamp, short_name},
    node::ConsoleError,
    outcome::{Outcome, write_token},
    section::{Row, Section},
};

const SERVICE: &str = "/tidegate.compliance.v1.UserStatusService";
/// The permission to change a user's MFA requirement.
pub(crate) const MFA_ACTION: &str = "tidegate:SetUserMfaRequirement";

/// Shows whether a user is disabled, and the other settings of their status.
pub(crate) async fn section(ctx: &PageContext<'_>, user: &str, arn: &str) -> Html {
    let mut section = Section::new("Status");
    let read = async {
        ctx.require("tidegate:GetUserStatus", arn)?;
        let request = pb::GetUserStatusRequest { user_name: user.to_owned(), consistency: None };
        ctx.grpc(&format!("{SERVICE}/GetUserStatus"), &request).await
    };
    let response: pb::GetUserStatusResponse = section.or_note(read.await);
    if let Some(status) = response.status {
        let rows = [access_row, end_date_row, type_row, third_party_row, mfa_row];
        section.rows = rows.iter().map(|row| row(ctx, &status, arn)).collect();
    } else {
        let forms = [disable_form(user, arn), require_mfa_form(user, arn)];
        section.actions.extend(forms.map(|form| form.into_html(ctx)));
    }
    section.into_html()
}

fn form(operation: &str, label: &str, user: &str, arn: &str) -> Form {
    Form::tidegate(operation, label).resource(arn).hidden("user", user)
}

fn command(verb: &str, user: &str) -> Command {
    Command::new("tidegate user").literal(verb).value("", user)
}

fn disable_form(user: &str, arn: &str) -> Form {
    form("DisableUser", "Disable user", user, arn)
        .dialog(
            format!("Disable {user}?"),
            "The user’s access keys and password stop working until you enable the user again. \
             Their sessions end permanently, including those of roles that they assumed.",
        )
        .field(Field::text("reason", "Reason"))
        .command(command("disable", user).field("--reason ", "reason", ""))
}

fn access_row(ctx: &PageContext<'_>, status: &pb::UserStatus, arn: &str) -> Row {
    let user = &status.user_name;
    if status.state != "disabled" {
        let is_active = status.state == "active";
        let row = if is_active {
            Row::new("Access", "").success("Active")
        } else {
            Row::new("Access", "Extend or remove the end date to restore access.").error("Ended.")
        };
        return row.action(disable_form(user, arn).into_html(ctx));
    }
    let by =
        if status.disabled_by.is_empty() { "Tidegate" } else { short_name(&status.disabled_by) };
    let when = ctx.ago(status.disable_date.map(from_proto_timestamp));
    let enable = form("EnableUser", "Enable user", user, arn)
        .dialog(
            format!("Enable {user}?"),
            "The user’s access keys and password will work again. Earlier sessions will not.",
        )
        .command(command("enable", user));
    Row::new("Access", format!("By {by}, {when}: “{}”", status.reason))
        .error("Disabled.")
        .action(enable.into_html(ctx))
}

fn end_date_row(ctx: &PageContext<'_>, status: &pb::UserStatus, arn: &str) -> Row {
    let (user, end) = (&status.user_name, status.end_date.map(from_proto_timestamp));
    let current = end.map_or_default(|end| end.to_string());
    let set = form("UpdateUserStatus", "Set end date", user, arn)
        .hidden("setting", "end_date")
        .dialog(
            format!("Set the end date of {user}"),
            "Access ends at the start of this day in UTC. For another time, use the format \
             2030-03-31T17:00Z.",
        )
        .field(Field::text("end_date", "End date (YYYY-MM-DD)").value(&current))
        .command(command("set", user).field("--end-date ", "end_date", &current));
    let row = Row::new("End date", end.map_or_else(|| "None".to_owned(), humanize::date))
        .action(set.into_html(ctx));
    if end.is_none() {
        return row;
    }
    let remove = form("UpdateUserStatus", "Remove end date", user, arn)
        .destructive()
        .hidden("setting", "no_end_date")
        .dialog(format!("Remove the end date of {user}?"), "The user’s access will not expire.")
        .command(command("set", user).literal("--no-end-date"));
    row.action(remove.into_html(ctx))
}

fn type_row(ctx: &PageContext<'_>, status: &pb::UserStatus, arn: &str) -> Row {
    let user = &status.user_name;
    let (text, other, effect) = if status.user_type == "service" {
        ("Service user", "human", "The user will be able to get a password and sign in.")
    } else {
        (
            "Human user",
            "service",
            "Without an exception, a service user cannot sign in or get a password, and their \
             current sign-ins end. Access keys keep working.",
        )
    };
    let change = form("UpdateUserStatus", &format!("Change to {other} user"), user, arn)
        .hidden("type", other)
        .dialog(format!("Change {user} to a {other} user?"), effect)
        .command(command("set", user).value("--type ", other));
    Row::new("Type", text).action(change.into_html(ctx))
}

fn third_party_row(ctx: &PageContext<'_>, status: &pb::UserStatus, arn: &str) -> Row {
    let user = &status.user_name;
    let (text, label, other) = if status.third_party {
        ("Yes", "Unmark as third party", "false")
    } else {
        ("No", "Mark as third party", "true")
    };
    let change = form("UpdateUserStatus", label, user, arn)
        .hidden("third_party", other)
        .dialog(
            format!("{label}: {user}?"),
            "The evidence report checks that every vendor and contractor has an end date.",
        )
        .command(command("set", user).value("--third-party ", other));
    Row::new("Third party", text).action(change.into_html(ctx))
}

fn require_mfa_form(user: &str, arn: &str) -> Form {
    form("SetUserMfaRequirement", "Require MFA", user, arn)
        .dialog(
            format!("Require MFA for {user}?"),
            "Sessions that used only a password stop working. A user without a device must add \
             one at the next sign-in. Access keys are not affected.",
        )
        .command(command("require-mfa", user))
}

fn mfa_row(ctx: &PageContext<'_>, status: &pb::UserStatus, arn: &str) -> Row {
    let user = &status.user_name;
    if !status.require_mfa {
        let require = require_mfa_form(user, arn);
        return Row::new("MFA", "The account’s controls apply.").action(require.into_html(ctx));
    }
    let stop = form("SetUserMfaRequirement", "Stop requiring MFA", user, arn)
        .hidden("clear", "true")
        .dialog(
            format!("Stop requiring MFA for {user}?"),
            "This raises an alarm. Existing MFA devices stay in use, and the account’s controls \
             still apply.",
        )
        .command(command("require-mfa", user).literal("--clear"));
    Row::new("MFA", "Without a device, the user must add one at the next sign-in.")
        .success("MFA is required.")
        .action(stop.into_html(ctx))
}

/// Sets or removes a user's MFA requirement, and returns the consistency token of the write.
pub(crate) async fn set_mfa_requirement(
    ctx: &PageContext<'_>,
    user: &str,
    is_required: bool,
) -> Result<String, ConsoleError> {
    let request = pb::SetUserMfaRequirementRequest {
        user_name: user.to_owned(),
        clear: !is_required,
        ..Default::default()
    };
    let response: pb::SetUserMfaRequirementResponse =
        ctx.grpc(&format!("{SERVICE}/SetUserMfaRequirement"), &request).await?;
    Ok(write_token(response.metadata))
}

fn update_request(ctx: &PageContext<'_>) -> Result<pb::UpdateUserStatusRequest, ConsoleError> {
    let parse = |text: &str| {
        let time = UnixMillis::parse(text.trim())
            .ok_or_else(|| ConsoleError::invalid("Enter a date such as 2030-03-31."))?;
        let seconds = i64::try_from(time.0 / 1000).unwrap_or(i64::MAX);
        Ok::<_, ConsoleError>(prost_types::Timestamp { seconds, nanos: 0 })
    };
    let setting = ctx.posted("setting");
    Ok(pb::UpdateUserStatusRequest {
        user_name: ctx.posted("user").to_owned(),
        end_date: (setting == "end_date").then(|| parse(ctx.posted("end_date"))).transpose()?,
        clear_end_date: setting == "no_end_date",
        user_type: ctx.posted("type").to_owned(),
        third_party: ctx.posted("third_party").parse().ok(),
        ..Default::default()
    })
}

pub(crate) async fn handle_form(
    ctx: &PageContext<'_>,
    operation: &str,
) -> Result<Outcome, ConsoleError> {
    let (path, user_name) = (format!("{SERVICE}/{operation}"), ctx.posted("user").to_owned());
    let metadata = match operation {
        "DisableUser" => {
            let reason = ctx.posted("reason").to_owned();
            let request = pb::DisableUserRequest { user_name, reason, ..Default::default() };
            ctx.grpc::<pb::DisableUserResponse>(&path, &request).await?.metadata
        }
        "EnableUser" => {
            let request = pb::EnableUserRequest { user_name, ..Default::default() };
            ctx.grpc::<pb::EnableUserResponse>(&path, &request).await?.metadata
        }
        "SetUserMfaRequirement" => {
            let token = set_mfa_requirement(ctx, &user_name, ctx.posted("clear") != "true").await?;
            return Ok(Outcome::back(ctx, &token));
        }
        _ => ctx.grpc::<pb::UpdateUserStatusResponse>(&path, &update_request(ctx)?).await?.metadata,
    };
    Ok(Outcome::saved(ctx, metadata))
}
