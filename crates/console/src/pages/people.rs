//! The sessions, second factors and lockout of a person.

use tidegate_policy::PrincipalKind;
use tidegate_proto::iam::v1 as pb;

use crate::{
    command::Command,
    form::Form,
    html::Html,
    kind::Kind,
    node::Refusal,
    outcome::Outcome,
    request::link,
    section::{Link, Row, Section},
    visit::Visit,
    words::{self, read_timestamp},
};

const SERVICE: &str = "/tidegate.iam.v1.SignInService";

/// The inline policy that lets a new user keep her own password and factors. Its condition leaves
/// out access keys: a thief of one would add a factor of his own.
pub(crate) const OWN_SIGN_IN: &str = r#"{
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

/// Lists the sessions of a user or role. An empty name means the person's own.
pub(crate) async fn sessions(visit: &Visit<'_>, kind: Kind, name: &str, arn: &str) -> Html {
    let mut section = Section::new("Sessions");
    let (user, role) = if kind == Kind::Role { ("", name) } else { (name, "") };
    let listed = async {
        if !name.is_empty() {
            visit.require("tidegate:ListSessions", arn)?;
        }
        let request = pb::ListSessionsRequest {
            user_name: user.to_owned(),
            role_name: role.to_owned(),
            ..Default::default()
        };
        visit.grpc(&format!("{SERVICE}/ListSessions"), &request).await
    };
    let mut listed: pb::ListSessionsResponse = section.noting(listed.await);
    listed
        .sessions
        .sort_by_key(|s| (!s.is_current, core::cmp::Reverse(s.signed_in.map(read_timestamp))));
    let end = |label, question: &str, id: &str| {
        let parts = [("", user), ("--role ", role), ("--session ", id)]
            .into_iter()
            .filter(|(_, value)| !value.is_empty());
        Form::new("RevokeSessions", if name.is_empty() { "" } else { "tidegate:RevokeSessions" }, label)
            .on(arn).with("user", user).with("role", role).with("session", id)
            .asking(question, "Its credentials stop working, with every role that was assumed from them. Access keys and a new sign-in still work: a quarantine stops those too.")
            .command(parts.fold(Command::new("tidegate sign-in revoke"), |command, (prefix, value)| command.value(prefix, value)))
            .draw(visit)
    };
    for session in &listed.sessions {
        let label = if session.client == "cli" { "Command line" } else { &session.device };
        let who = if session.is_current { "This one." } else { &session.subject };
        let how = if session.factor.is_empty() { "" } else { " with a second factor" };
        let text = format!(
            "{who} Signed in {}{how}, from {}.",
            visit.ago(session.signed_in.map(read_timestamp)),
            session.address
        );
        let row = Row::new(label, text);
        section.rows.push(if session.is_current {
            row
        } else {
            row.action(end("End", "End this session?", &session.session_id))
        });
    }
    if !listed.next_page_token.is_empty() {
        section
            .notes
            .push("There are more. The command tidegate sign-in sessions lists all.".to_owned());
    }
    if listed.sessions.len() > 1 {
        section.actions.push(end("End all sessions", "End each of these sessions?", ""));
    }
    section.draw_or("Nobody is signed in.")
}

async fn profile(visit: &Visit<'_>, user: &str) -> Result<pb::GetSignInProfileResponse, Refusal> {
    let request = pb::GetSignInProfileRequest { user_name: user.to_owned(), ..Default::default() };
    visit.grpc(&format!("{SERVICE}/GetSignInProfile"), &request).await
}

fn factor_row(visit: &Visit<'_>, factor: &pb::SecondFactor) -> Row {
    let kind = if factor.kind == "passkey" { "Passkey" } else { "Codes of" };
    Row::new(
        format!("{kind} “{}”", factor.label),
        format!("Added {}.", visit.ago(factor.created.map(read_timestamp))),
    )
}

fn lockout_row(profile: &pb::GetSignInProfileResponse) -> Option<Row> {
    let until = profile.locked_until.map(|until| {
        format!(" New browsers are locked out until {}.", words::date(read_timestamp(until)))
    });
    let text = format!("{} of 10 are spent.{}", profile.wrong_tries, until.unwrap_or_default());
    (profile.wrong_tries > 0).then(|| {
        Row::new("Wrong tries", text).warning_if(profile.locked_until.is_some(), "Locked.")
    })
}

/// The factors and the lockout of a user, for an administrator.
pub(crate) async fn factors(visit: &Visit<'_>, user: &str, arn: &str) -> Html {
    let mut section = Section::new("Second factors");
    let read = async {
        visit.require("iam:ListMFADevices", arn)?;
        profile(visit, user).await
    };
    let profile = section.noting(read.await);
    for factor in &profile.factors {
        let remove = Form::iam("DeactivateMFADevice", "Remove")
            .on(arn)
            .with("UserName", user)
            .with("SerialNumber", &factor.serial_number)
            .asking(
                format!("Remove this factor of {user}?"),
                "Make sure that it is really this person who asks.",
            );
        section.rows.push(factor_row(visit, factor).action(remove.draw(visit)));
    }
    let unlock = Form::new("UnlockUser", "tidegate:UnlockUser", "Unlock")
        .on(arn)
        .with("user", user)
        .asking(
            format!("Unlock {user}?"),
            "The wrong tries are forgotten, also those of a stranger.",
        )
        .command(Command::new("tidegate sign-in unlock").value("", user));
    section.rows.extend(lockout_row(&profile).map(|row| row.action(unlock.draw(visit))));
    section.draw_or("No second factor.")
}

fn recovery(visit: &Visit<'_>, due: prost_types::Timestamp) -> Html {
    let mut section = Section::new("Root user");
    let text = format!(
        "It takes effect from {} on. Only the root user can cancel it.",
        words::date(read_timestamp(due))
    );
    section.rows.push(
        Row::new("Recovery", text)
            .warning_if(true, "The operator has signed an order to recover the root user."),
    );
    if visit.viewer.principal.kind == PrincipalKind::Root {
        let cancel = Form::new("CancelRootRecovery", "", "Cancel the order")
            .asking("Cancel the order?", "Its code stops working.");
        section
            .actions
            .push(cancel.command(Command::new("tidegate sign-in cancel-recovery")).draw(visit));
    }
    section.draw()
}

/// The sections of Home. Changes of factors have pages at the sign-in door.
pub(crate) async fn own(visit: &Visit<'_>) -> Vec<Html> {
    let (mut section, arn) = (Section::new("Signing in"), &*visit.viewer.principal.arn);
    let profile = section.noting(profile(visit, "").await);
    let mut all: Vec<Html> =
        profile.root_recovery_due.map(|due| recovery(visit, due)).into_iter().collect();
    all.push(sessions(visit, Kind::User, "", arn).await);
    if visit.viewer.principal.kind == PrincipalKind::AssumedRole {
        return all;
    }
    let to = |label, address: &str, action| {
        Link::new(label, address.to_owned()).needing(visit, action, Some(arn)).draw()
    };
    let password = Row::new("Password", "").warning_if(
        profile.has_password && profile.factors.is_empty(),
        "No second factor guards it.",
    );
    section.rows.push(password.action(to("Change password", "/me/password", "iam:ChangePassword")));
    for factor in &profile.factors {
        let address = link("/me/remove", &[("serial", &factor.serial_number)]);
        section.rows.push(factor_row(visit, factor).action(to(
            "Remove",
            &address,
            "iam:DeactivateMFADevice",
        )));
    }
    if !profile.factors.is_empty() {
        let codes = Row::new(
            "Recovery codes",
            format!("You have {}.", words::count(profile.recovery_codes, "unused code")),
        );
        section.rows.push(codes.action(to(
            "Make recovery codes",
            "/me/recovery-codes",
            "iam:EnableMFADevice",
        )));
    }
    section.rows.extend(lockout_row(&profile));
    section.actions = vec![
        to("Add a passkey", "/me/passkey", "iam:EnableMFADevice"),
        to("Add codes from an app", "/me/app", "iam:EnableMFADevice"),
    ];
    all.push(section.draw());
    all
}

pub(crate) async fn carry_out(visit: &Visit<'_>, operation: &str) -> Result<Outcome, Refusal> {
    let path = format!("{SERVICE}/{operation}");
    let [user_name, role_name, session_id] =
        ["user", "role", "session"].map(|field| visit.posted(field).to_owned());
    let metadata = match operation {
        "RevokeSessions" => {
            let request = pb::RevokeSessionsRequest {
                user_name,
                role_name,
                session_id,
                ..Default::default()
            };
            visit.grpc::<pb::RevokeSessionsResponse>(&path, &request).await?.metadata
        }
        "UnlockUser" => {
            visit
                .grpc::<pb::UnlockUserResponse>(
                    &path,
                    &pb::UnlockUserRequest { user_name, ..Default::default() },
                )
                .await?
                .metadata
        }
        _ => {
            visit
                .grpc::<pb::CancelRootRecoveryResponse>(
                    &path,
                    &pb::CancelRootRecoveryRequest::default(),
                )
                .await?
                .metadata
        }
    };
    Ok(Outcome::back(visit, &metadata.unwrap_or_default().token))
}
