//! Creates a user with a password, MFA, groups and policies.

use super::{
    controls::{self, Control, FormPage, Input, section, section_requiring},
    password::Password,
    permissions, steps,
};
use crate::{
    command::Command,
    context::PageContext,
    html::Html,
    kind::Kind,
    layout::{DetailPage, Page},
    managed_policies::policy_arn,
    node::ConsoleError,
    outcome::Outcome,
    pages::user_status::{MFA_ACTION, set_mfa_requirement},
    request::link,
};

/// The managed policies that are selected by default: form field, name, label and description.
const STARTER_POLICIES: [(&str, &str, &str, &str); 2] = [
    (
        "self_service",
        "TidegateConsoleUser",
        "Allow managing own credentials",
        "Own password, MFA devices and, after signing in with MFA, access keys. Also explains the \
         user’s own access.",
    ),
    (
        "cli_login",
        "SignInLocalDevelopmentAccess",
        "Allow aws login",
        "Use the command line without an access key.",
    ),
];

pub(crate) fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    ctx.require_offered("iam:CreateUser")?;
    let name = Control::text("UserName", "Name").required().into_html(ctx);
    let starters = STARTER_POLICIES.map(|(field, policy, label, text)| {
        Control::checkbox(field, label, true).hint(&format!("{policy}: {text}")).into_html(ctx)
    });
    let policies = starters.into_iter().chain([controls::list(ctx, "policy", "Additional policy")]);
    let groups = [controls::list(ctx, "group", "Group")];
    let form = FormPage {
        heading: "Create user".to_owned(),
        lead: "Add a person or an application to this account.",
        variants: Vec::new(),
        hidden: Vec::new(),
        sections: vec![
            section("User", [name, controls::more_options(ctx)]),
            section_requiring(ctx, "iam:CreateLoginProfile", "Sign-in", sign_in_controls(ctx)),
            section_requiring(ctx, "iam:AddUserToGroup", "Groups", groups),
            section_requiring(ctx, "iam:AttachUserPolicy", "Policies", policies),
        ],
        submit: ("Create user", "SetUpUser"),
        can_go_back: false,
        cancel_url: if ctx.is_offered("iam:ListUsers") { "/users" } else { "/" },
        commands: commands(ctx),
    };
    Ok(Page::new("Create user", &form))
}

fn sign_in_controls(ctx: &PageContext<'_>) -> Vec<Html> {
    let mut all = vec![
        Control::checkbox("console", "Allow signing in with a password", true)
            .hint("Clear this for an application that only needs an access key."),
        Control::new("Password", "Initial password (optional)", Input::Password)
            .hint("Leave this empty to generate one."),
        Control::checkbox("PasswordResetRequired", "Require a new password at first sign-in", true),
    ];
    all.extend(ctx.is_offered(MFA_ACTION).then(|| {
        Control::checkbox("require_mfa", "Require MFA", false)
            .hint("The user sets up an MFA device at first sign-in, and needs it from then on.")
    }));
    all.into_iter().map(|control| control.into_html(ctx)).collect()
}

fn commands(ctx: &PageContext<'_>) -> Html {
    let field = |command: Command, prefix, name| command.field(prefix, name, ctx.posted(name));
    let command = |operation| field(Command::iam(operation), "--user-name ", "UserName");
    let create = field(command("CreateUser"), "--path ", "Path");
    let mut all = vec![
        field(create, "--permissions-boundary ", "PermissionsBoundary"),
        field(Command::new("tidegate user require-mfa"), "", "UserName").only_with("require_mfa"),
    ];
    for name in controls::GROUP_FIELDS.into_iter().take(controls::list_len(ctx, "group")) {
        all.push(field(command("AddUserToGroup"), "--group-name ", name).only_with(name));
    }
    for (name, policy, ..) in STARTER_POLICIES {
        let attach = command("AttachUserPolicy").value("--policy-arn ", &policy_arn(ctx, policy));
        all.push(attach.only_with(name));
    }
    for name in controls::POLICY_FIELDS.into_iter().take(controls::list_len(ctx, "policy")) {
        all.push(field(command("AttachUserPolicy"), "--policy-arn ", name).only_with(name));
    }
    all.push(
        command("CreateLoginProfile")
            .literal("--password \"$PASSWORD\"")
            .flag("PasswordResetRequired", "--password-reset-required", true)
            .only_with("console"),
    );
    all.iter().map(Html::render).collect()
}

pub(crate) async fn submit(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let form = &ctx.request.form;
    let (name, arn) = permissions::name_and_arn(ctx, Kind::User)?;
    let creation = permissions::creation(ctx, Kind::User).await?;
    creation.check(ctx)?;
    if form.has("require_mfa") {
        steps::require(ctx, "Require MFA", MFA_ACTION, Some(&arn))?;
    }
    let starters = STARTER_POLICIES.iter().filter(|(field, ..)| form.has(field));
    let starters = starters.map(|(_, policy, ..)| policy_arn(ctx, policy)).collect();
    let mut rest = permissions::memberships(ctx, name).await?;
    rest.extend(permissions::attachments(ctx, Kind::User, starters).await?);
    rest.iter().try_for_each(|step| step.check(ctx))?;
    let mut password = None;
    if form.has("console") {
        steps::require(ctx, "Set the password", "iam:CreateLoginProfile", Some(&arn))?;
        // This comes last, so that the user cannot sign in while a Deny policy is still missing.
        let new = password.insert(Password::from_form(ctx, name)?);
        rest.push(new.step("CreateLoginProfile", name));
    } else if form.has("Password") {
        return Err(ConsoleError::invalid(
            "Select “Allow signing in with a password”, or leave the password empty.",
        ));
    }
    let mut token = String::new();
    creation.run(ctx, &mut token).await?;
    let mut failures = Vec::new();
    // The password must never work without the MFA that was asked for.
    if form.has("require_mfa") {
        match set_mfa_requirement(ctx, name, true).await {
            Ok(new_token) => token = new_token,
            Err(error) => failures.push(steps::failure_row("Require MFA", error)),
        }
    }
    let failures = steps::run_all(ctx, &rest, failures, &mut token).await;
    let url = link(&Kind::User.page_url(name), &[("saved", &token)]);
    let can_view = ctx.may("iam:GetUser", &arn);
    let mut page = DetailPage { heading: format!("{name} was created"), ..DetailPage::default() };
    if !failures.is_empty() {
        page.heading = format!("{name} was created, but is not fully set up");
        "Complete the remaining steps on the user’s page.".clone_into(&mut page.lead);
        page.sections.push(steps::failure_section(failures));
    } else if let Some(password) = password {
        password.lead().clone_into(&mut page.lead);
        page.sections.push(password.instructions(ctx, name));
    } else if can_view {
        return Ok(Outcome::Redirect(url));
    }
    page.links.extend(can_view.then(|| (url, format!("View {name}"))));
    page.links.push(("/users/new".to_owned(), "Create another user".to_owned()));
    Ok(Outcome::Show(page.into()))
}
