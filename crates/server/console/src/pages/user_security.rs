//! The sections for a console user's sessions, MFA devices and lockout.

use tidegate_policy::{PrincipalKind, global_keys};
use tidegate_proto::iam::v1 as pb;

use super::sign_in_settings::SERVICE;
use crate::{
    command::Command,
    context::PageContext,
    form::Form,
    html::Html,
    humanize::{self, from_proto_timestamp},
    kind::Kind,
    node::ConsoleError,
    outcome::Outcome,
    request::link,
    section::{Link, Row, Section},
};

/// Lists the sessions of a user or role. An empty `name` means the signed-in user.
pub(crate) async fn sessions(ctx: &PageContext<'_>, kind: Kind, name: &str, arn: &str) -> Html {
    let mut section = Section::new("Sessions");
    let (user, role) = if kind == Kind::Role { ("", name) } else { (name, "") };
    let listed = async {
        if !name.is_empty() {
            ctx.require("tidegate:ListSessions", arn)?;
        }
        let request = pb::ListSessionsRequest {
            user_name: user.to_owned(),
            role_name: role.to_owned(),
            ..Default::default()
        };
        ctx.grpc(&format!("{SERVICE}/ListSessions"), &request).await
    };
    let mut listed: pb::ListSessionsResponse = section.or_note(listed.await);
    listed.sessions.sort_by_key(|s| {
        (!s.is_current, core::cmp::Reverse(s.signed_in.map(from_proto_timestamp)))
    });
    let revoke_form = |label, title: &str, id: &str| {
        let parts = [("", user), ("--role ", role), ("--session ", id)]
            .into_iter()
            .filter(|(_, value)| !value.is_empty());
        Form::new(
            "RevokeSessions",
            if name.is_empty() { "" } else { "tidegate:RevokeSessions" },
            label,
        )
        .resource(arn)
        .hidden("user", user)
        .hidden("role", role)
        .hidden("session", id)
        .dialog(
            title,
            "The session’s credentials stop working, as do any roles assumed with \
                 them. Access keys and new sign-ins still work; use a quarantine to block those \
                 too.",
        )
        .command(parts.fold(Command::new("tidegate sign-in revoke"), |command, (prefix, value)| {
            command.value(prefix, value)
        }))
        .into_html(ctx)
    };
    for session in &listed.sessions {
        let label = if session.client == "cli" { "Command line" } else { &session.device };
        let owner = tidegate_audit::with_display_name(&session.subject, &session.display_name);
        let subject = if session.is_current { "Current session." } else { &owner };
        let mfa_note = if session.factor.is_empty() { "" } else { " with MFA" };
        let text = format!(
            "{subject} Signed in {}{mfa_note}, from {}.",
            ctx.ago(session.signed_in.map(from_proto_timestamp)),
            session.address
        );
        let row = Row::new(label, text);
        section.rows.push(if session.is_current {
            row
        } else {
            row.action(revoke_form("Revoke", "Revoke this session?", &session.session_id))
        });
    }
    if !listed.next_page_token.is_empty() {
        section.notes.push(
            "More sessions exist. Run tidegate sign-in sessions to list all of them.".to_owned(),
        );
    }
    if listed.sessions.len() > 1 {
        section.actions.push(revoke_form("Revoke all sessions", "Revoke all sessions?", ""));
    }
    section.into_html_or("No active sessions.")
}

async fn profile(
    ctx: &PageContext<'_>,
    user: &str,
) -> Result<pb::GetSignInProfileResponse, ConsoleError> {
    let request = pb::GetSignInProfileRequest { user_name: user.to_owned(), ..Default::default() };
    ctx.grpc(&format!("{SERVICE}/GetSignInProfile"), &request).await
}

fn mfa_device_row(ctx: &PageContext<'_>, device: &pb::MfaDevice, suffix: &str) -> Row {
    let kind = if device.kind == "passkey" { "Passkey" } else { "MFA device" };
    Row::new(
        format!("{kind} “{}”", device.label),
        format!("Added {}.{suffix}", ctx.ago(device.created.map(from_proto_timestamp))),
    )
}

fn lockout_row(profile: &pb::GetSignInProfileResponse) -> Option<Row> {
    let mut text = format!("{} of 10.", profile.failed_attempts);
    let is_locked = profile.locked_until.is_some();
    if is_locked {
        let until = humanize::proto_date(profile.locked_until);
        text = format!("{text} Unrecognized browsers are locked out until {until}.");
    }
    let row = Row::new("Failed attempts", text).warning_if(is_locked, "Locked.");
    (profile.failed_attempts > 0).then_some(row)
}

/// Shows a user's MFA devices and lockout status to an administrator.
pub(crate) async fn mfa_devices(ctx: &PageContext<'_>, user: &str, arn: &str) -> Html {
    let mut section = Section::new("MFA devices");
    let read = async {
        ctx.require("iam:ListMFADevices", arn)?;
        profile(ctx, user).await
    };
    let profile = section.or_note(read.await);
    for device in &profile.mfa_devices {
        let remove = Form::iam("DeactivateMFADevice", "Remove")
            .resource(arn)
            .hidden("UserName", user)
            .hidden("SerialNumber", &device.serial_number)
            .dialog(
                format!("Remove this MFA device from {user}?"),
                "Verify the identity of the requester before you continue.",
            );
        section.rows.push(mfa_device_row(ctx, device, "").action(remove.into_html(ctx)));
    }
    let unlock = Form::tidegate("UnlockUser", "Unlock")
        .resource(arn)
        .hidden("user", user)
        .dialog(
            format!("Unlock {user}?"),
            "This resets the count of failed sign-in attempts, including any made by an attacker.",
        )
        .command(Command::new("tidegate sign-in unlock").value("", user));
    section.rows.extend(lockout_row(&profile).map(|row| row.action(unlock.into_html(ctx))));
    section.into_html_or("No MFA devices.")
}

fn root_recovery(ctx: &PageContext<'_>, due: prost_types::Timestamp) -> Html {
    let mut section = Section::new("Root user");
    let text = format!(
        "The recovery can be completed after {}. Only the root user can cancel it.",
        humanize::date(from_proto_timestamp(due))
    );
    section
        .rows
        .push(Row::new("Recovery", text).warning("The operator has started a root user recovery."));
    if ctx.viewer.principal.kind == PrincipalKind::Root {
        let cancel = Form::new("CancelRootRecovery", "", "Cancel recovery")
            .dialog("Cancel the root user recovery?", "Its recovery code will stop working.");
        section
            .actions
            .push(cancel.command(Command::new("tidegate sign-in cancel-recovery")).into_html(ctx));
    }
    section.into_html()
}

/// Returns a row if the session did not use MFA. Adding a device does not change that.
fn sign_in_again_row(ctx: &PageContext<'_>) -> Option<Row> {
    let principal = &ctx.viewer.principal;
    if principal.session.as_ref()?.get(global_keys::MULTI_FACTOR_AUTH_AGE).is_some() {
        return None;
    }
    let url = match principal.username.as_deref() {
        Some(user) => link("/signin", &[("account", ctx.viewer.account.as_str()), ("user", user)]),
        None => link("/signin", &[("as", "root")]),
    };
    let row =
        Row::new("This session", "Policies that require MFA deny it until you sign in again.");
    let again = Link::new("Sign in with MFA", url).into_html();
    Some(row.warning("Started without MFA.").action(again))
}

/// Returns the signed-in user's sections for the home page. The sign-in endpoint serves the pages
/// that change MFA devices.
pub(crate) async fn own_sections(ctx: &PageContext<'_>) -> Vec<Html> {
    if ctx.viewer.switched_role.as_ref().is_some_and(|role| role.is_active) {
        let note = "Switch back to manage your own password, MFA devices and sessions.";
        return vec![Section::new("Sign-in credentials").into_html_or(note)];
    }
    if !ctx.viewer.has_own_sign_in {
        return Vec::new();
    }
    let (mut section, arn) = (Section::new("Sign-in credentials"), &*ctx.viewer.principal.arn);
    let profile = section.or_note(profile(ctx, "").await);
    let mut all: Vec<Html> =
        profile.root_recovery_due.map(|due| root_recovery(ctx, due)).into_iter().collect();
    all.push(sessions(ctx, Kind::User, "", arn).await);
    if ctx.viewer.principal.kind == PrincipalKind::AssumedRole {
        return all;
    }
    let action_link = |label, url: &str, action| {
        Link::new(label, url.to_owned()).requiring(ctx, action, Some(arn)).into_html()
    };
    let password = Row::new("Password", "")
        .warning_if(profile.has_password && profile.mfa_devices.is_empty(), "MFA is not enabled.");
    section.rows.push(password.action(action_link(
        "Change password",
        "/me/password",
        "iam:ChangePassword",
    )));
    for device in &profile.mfa_devices {
        let url = link("/me/remove", &[("serial", &device.serial_number)]);
        section.rows.push(if profile.mfa_devices.len() > ctx.viewer.mfa_devices_min {
            let remove = action_link("Remove", &url, "iam:DeactivateMFADevice");
            mfa_device_row(ctx, device, "").action(remove)
        } else {
            mfa_device_row(ctx, device, " To replace it, add another device first.")
        });
    }
    if !profile.mfa_devices.is_empty() {
        let codes = Row::new(
            "Recovery codes",
            format!("You have {}.", humanize::count(profile.recovery_codes, "unused code")),
        )
        .warning_if(
            profile.recovery_codes == 0 && profile.mfa_devices.len() == 1,
            "You cannot sign in if you lose your MFA device.",
        );
        section.rows.push(codes.action(action_link(
            "Generate recovery codes",
            "/me/recovery-codes",
            "iam:EnableMFADevice",
        )));
        section.rows.extend(sign_in_again_row(ctx));
    }
    section.rows.extend(lockout_row(&profile));
    section.actions = vec![
        action_link("Add passkey", "/me/passkey", "iam:EnableMFADevice"),
        action_link("Add authenticator app", "/me/app", "iam:EnableMFADevice"),
    ];
    all.push(section.into_html());
    all
}

pub(crate) async fn handle_form(
    ctx: &PageContext<'_>,
    operation: &str,
) -> Result<Outcome, ConsoleError> {
    let path = format!("{SERVICE}/{operation}");
    let [user_name, role_name, session_id] =
        ["user", "role", "session"].map(|field| ctx.posted(field).to_owned());
    let metadata = match operation {
        "RevokeSessions" => {
            let request = pb::RevokeSessionsRequest {
                user_name,
                role_name,
                session_id,
                ..Default::default()
            };
            ctx.grpc::<pb::RevokeSessionsResponse>(&path, &request).await?.metadata
        }
        "UnlockUser" => {
            let request = pb::UnlockUserRequest { user_name, ..Default::default() };
            ctx.grpc::<pb::UnlockUserResponse>(&path, &request).await?.metadata
        }
        _ => {
            let request = pb::CancelRootRecoveryRequest::default();
            ctx.grpc::<pb::CancelRootRecoveryResponse>(&path, &request).await?.metadata
        }
    };
    Ok(Outcome::saved(ctx, metadata))
}
