//! The sections for a console user's sessions, MFA devices and lockout.

use tidegate_policy::PrincipalKind;
use tidegate_proto::iam::v1 as pb;

use crate::{
    command::Command,
    form::Form,
    html::Html,
    kind::Kind,
    node::ConsoleError,
    outcome::Outcome,
    request::link,
    section::{Link, Row, Section},
    visit::PageContext,
    words::{self, from_proto_timestamp},
};

const SERVICE: &str = "/tidegate.iam.v1.SignInService";

/// The inline policy that lets a new user manage their own password and MFA devices. Its condition
/// excludes access keys, so that a stolen key cannot be used to enroll a device.
pub(crate) const SELF_SERVICE_POLICY: &str = r#"{
  "Version": "2012-10-17",
  "Statement": {
    "Effect": "Allow",
    "Action": ["iam:ChangePassword", "iam:CreateVirtualMFADevice", "iam:EnableMFADevice", "iam:DeactivateMFADevice"],
    "Resource": [
      "arn:*:iam::*:user/${aws:username}",
      "arn:*:iam::*:mfa/${aws:username}",
      "arn:*:iam::*:mfa/${aws:username}-?"
    ],
    "Condition": {"Null": {"aws:MultiFactorAuthPresent": "false"}}
  }
}"#;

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
        Form::new("RevokeSessions", if name.is_empty() { "" } else { "tidegate:RevokeSessions" }, label)
            .on(arn).with("user", user).with("role", role).with("session", id)
            .dialog(title, "Its credentials stop working, with every role that was assumed from them. Access keys and a new sign-in still work: a quarantine stops those too.")
            .command(parts.fold(Command::new("tidegate sign-in revoke"), |command, (prefix, value)| command.value(prefix, value)))
            .into_html(ctx)
    };
    for session in &listed.sessions {
        let label = if session.client == "cli" { "Command line" } else { &session.device };
        let subject = if session.is_current { "This one." } else { &session.subject };
        let mfa_note = if session.factor.is_empty() { "" } else { " with a second factor" };
        let text = format!(
            "{subject} Signed in {}{mfa_note}, from {}.",
            ctx.ago(session.signed_in.map(from_proto_timestamp)),
            session.address
        );
        let row = Row::new(label, text);
        section.rows.push(if session.is_current {
            row
        } else {
            row.action(revoke_form("End", "End this session?", &session.session_id))
        });
    }
    if !listed.next_page_token.is_empty() {
        section
            .notes
            .push("There are more. The command tidegate sign-in sessions lists all.".to_owned());
    }
    if listed.sessions.len() > 1 {
        section.actions.push(revoke_form("End all sessions", "End each of these sessions?", ""));
    }
    section.into_html_or("Nobody is signed in.")
}

async fn profile(
    ctx: &PageContext<'_>,
    user: &str,
) -> Result<pb::GetSignInProfileResponse, ConsoleError> {
    let request = pb::GetSignInProfileRequest { user_name: user.to_owned(), ..Default::default() };
    ctx.grpc(&format!("{SERVICE}/GetSignInProfile"), &request).await
}

fn mfa_device_row(ctx: &PageContext<'_>, device: &pb::SecondFactor) -> Row {
    let kind = if device.kind == "passkey" { "Passkey" } else { "Codes of" };
    Row::new(
        format!("{kind} “{}”", device.label),
        format!("Added {}.", ctx.ago(device.created.map(from_proto_timestamp))),
    )
}

fn lockout_row(profile: &pb::GetSignInProfileResponse) -> Option<Row> {
    let until = profile.locked_until.map(|until| {
        format!(" New browsers are locked out until {}.", words::date(from_proto_timestamp(until)))
    });
    let text = format!("{} of 10 are spent.{}", profile.wrong_tries, until.unwrap_or_default());
    (profile.wrong_tries > 0).then(|| {
        Row::new("Wrong tries", text).warning_if(profile.locked_until.is_some(), "Locked.")
    })
}

/// Shows a user's MFA devices and lockout status to an administrator.
pub(crate) async fn mfa_devices(ctx: &PageContext<'_>, user: &str, arn: &str) -> Html {
    let mut section = Section::new("Second factors");
    let read = async {
        ctx.require("iam:ListMFADevices", arn)?;
        profile(ctx, user).await
    };
    let profile = section.or_note(read.await);
    for device in &profile.factors {
        let remove = Form::iam("DeactivateMFADevice", "Remove")
            .on(arn)
            .with("UserName", user)
            .with("SerialNumber", &device.serial_number)
            .dialog(
                format!("Remove this factor of {user}?"),
                "Make sure that it is really this person who asks.",
            );
        section.rows.push(mfa_device_row(ctx, device).action(remove.into_html(ctx)));
    }
    let unlock = Form::new("UnlockUser", "tidegate:UnlockUser", "Unlock")
        .on(arn)
        .with("user", user)
        .dialog(
            format!("Unlock {user}?"),
            "The wrong tries are forgotten, also those of a stranger.",
        )
        .command(Command::new("tidegate sign-in unlock").value("", user));
    section.rows.extend(lockout_row(&profile).map(|row| row.action(unlock.into_html(ctx))));
    section.into_html_or("No second factor.")
}

fn root_recovery(ctx: &PageContext<'_>, due: prost_types::Timestamp) -> Html {
    let mut section = Section::new("Root user");
    let text = format!(
        "It takes effect from {} on. Only the root user can cancel it.",
        words::date(from_proto_timestamp(due))
    );
    section.rows.push(
        Row::new("Recovery", text)
            .warning_if(true, "The operator has signed an order to recover the root user."),
    );
    if ctx.viewer.principal.kind == PrincipalKind::Root {
        let cancel = Form::new("CancelRootRecovery", "", "Cancel the order")
            .dialog("Cancel the order?", "Its code stops working.");
        section
            .actions
            .push(cancel.command(Command::new("tidegate sign-in cancel-recovery")).into_html(ctx));
    }
    section.into_html()
}

/// Returns the signed-in user's sections for the home page. The sign-in endpoint serves the pages
/// that change MFA devices.
pub(crate) async fn own_sections(ctx: &PageContext<'_>) -> Vec<Html> {
    let (mut section, arn) = (Section::new("Signing in"), &*ctx.viewer.principal.arn);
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
    let password = Row::new("Password", "").warning_if(
        profile.has_password && profile.factors.is_empty(),
        "No second factor guards it.",
    );
    section.rows.push(password.action(action_link(
        "Change password",
        "/me/password",
        "iam:ChangePassword",
    )));
    for device in &profile.factors {
        let url = link("/me/remove", &[("serial", &device.serial_number)]);
        section.rows.push(mfa_device_row(ctx, device).action(action_link(
            "Remove",
            &url,
            "iam:DeactivateMFADevice",
        )));
    }
    if !profile.factors.is_empty() {
        let codes = Row::new(
            "Recovery codes",
            format!("You have {}.", words::count(profile.recovery_codes, "unused code")),
        );
        section.rows.push(codes.action(action_link(
            "Make recovery codes",
            "/me/recovery-codes",
            "iam:EnableMFADevice",
        )));
    }
    section.rows.extend(lockout_row(&profile));
    section.actions = vec![
        action_link("Add a passkey", "/me/passkey", "iam:EnableMFADevice"),
        action_link("Add codes from an app", "/me/app", "iam:EnableMFADevice"),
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
            ctx.grpc::<pb::UnlockUserResponse>(
                &path,
                &pb::UnlockUserRequest { user_name, ..Default::default() },
            )
            .await?
            .metadata
        }
        _ => {
            ctx.grpc::<pb::CancelRootRecoveryResponse>(
                &path,
                &pb::CancelRootRecoveryRequest::default(),
            )
            .await?
            .metadata
        }
    };
    Ok(Outcome::back(ctx, &metadata.unwrap_or_default().token))
}
