//! Handles form submissions and picks the page to show next.

use tidegate_policy::aws_managed;

use crate::{
    context::PageContext,
    form::is_parameter,
    kind::Kind,
    managed_policies::{STARTER_POLICIES, policy_arn},
    node::ConsoleError,
    outcome::Outcome,
    pages::{
        accounts, controls, credentials, deletion, development, editor, exceptions,
        instance_profiles, password_policy, providers, quarantine, reviews, sign_in_settings,
        user_security, user_status,
    },
    request::link,
    xml::Xml,
};

/// The IAM operations that forms may invoke, where `*` is an entity kind. The API still authorizes
/// each one; this allowlist keeps a session cookie from unlocking the rest of the API.
const OPERATIONS: &[&str] = &[
    "Create*",
    "Update*",
    "Delete*",
    "Tag*",
    "Untag*",
    "Attach*Policy",
    "Detach*Policy",
    "Put*Policy",
    "Delete*Policy",
    "Put*PermissionsBoundary",
    "Delete*PermissionsBoundary",
    "AddUserToGroup",
    "RemoveUserFromGroup",
    "CreateAccessKey",
    "UpdateAccessKey",
    "DeleteAccessKey",
    "CreateLoginProfile",
    "UpdateLoginProfile",
    "DeleteLoginProfile",
    "DeactivateMFADevice",
    "CreatePolicyVersion",
    "SetDefaultPolicyVersion",
    "DeletePolicyVersion",
    "UpdateAssumeRolePolicy",
    "CreateInstanceProfile",
    "DeleteInstanceProfile",
    "AddRoleToInstanceProfile",
    "RemoveRoleFromInstanceProfile",
    "CreateOpenIDConnectProvider",
    "DeleteOpenIDConnectProvider",
    "AddClientIDToOpenIDConnectProvider",
    "RemoveClientIDFromOpenIDConnectProvider",
    "UpdateOpenIDConnectProviderThumbprint",
    "CreateSAMLProvider",
    "UpdateSAMLProvider",
    "DeleteSAMLProvider",
    "UpdateAccountPasswordPolicy",
    "DeleteAccountPasswordPolicy",
];

/// Optional parameters for which IAM rejects an empty value.
const OMITTED_IF_EMPTY: [&str; 3] =
    ["MaxPasswordAge", "PasswordReusePrevention", "ThumbprintList.member.1"];

pub(crate) async fn handle_form(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    match ctx.posted("Action") {
        "StartAccessReview" => reviews::list::start(ctx).await,
        "PutAccessReviewSchedule" => reviews::list::schedule(ctx).await,
        "DecideAccessReviewItems" | "AssignAccessReviewItems" => {
            reviews::confirm::submit(ctx).await
        }
        "SignOffAccessReview" => reviews::campaign::sign_off(ctx).await,
        "CancelAccessReview" => reviews::campaign::cancel(ctx).await,
        "DeleteEntity" => deletion::submit(ctx).await,
        "Quarantine" => quarantine::create(ctx).await,
        "LiftQuarantine" => quarantine::lift(ctx).await,
        operation @ ("DisableUser" | "EnableUser" | "UpdateUserStatus") => {
            user_status::handle_form(ctx, operation).await
        }
        "CreateAccount" => accounts::create::submit(ctx).await,
        "SetQuota" => accounts::detail::set_quota(ctx).await,
        "DeleteAccount" => accounts::detail::delete(ctx).await,
        "SetSignInRules" => password_policy::set_rules(ctx).await,
        "PutSignInProvider" => sign_in_settings::put_provider(ctx).await,
        "DeleteSignInProvider" => sign_in_settings::delete_provider(ctx).await,
        "PreviewControls" => controls::preview(ctx).await,
        "SetControls" => controls::set(ctx).await,
        "CreateControlException" => exceptions::create(ctx).await,
        "DeleteControlException" => exceptions::delete(ctx).await,
        "RevokeSessionsBefore" => quarantine::revoke_sessions(ctx).await,
        operation @ ("RevokeSessions" | "UnlockUser" | "CancelRootRecovery") => {
            user_security::handle_form(ctx, operation).await
        }
        operation if ctx.request.path == "/development" && ctx.viewer.is_development => {
            development::handle_form(ctx, operation).await
        }
        operation => handle_iam_form(ctx, operation).await,
    }
}

async fn handle_iam_form(ctx: &PageContext<'_>, operation: &str) -> Result<Outcome, ConsoleError> {
    let mut allowed = OPERATIONS.iter().flat_map(|name| Kind::ALL.map(|kind| (*name, kind)));
    let Some((pattern, kind)) =
        allowed.find(|(name, kind)| name.replace('*', kind.title()) == operation)
    else {
        return Err(ConsoleError::invalid("Unknown form action."));
    };
    editor::check_base(ctx).await?;
    let input = parameters(ctx)?;
    let input: Vec<(&str, &str)> =
        input.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let (result, mut token) = ctx.iam_write(operation, &input).await?;
    match operation {
        "CreateAccessKey" => {
            return Ok(Outcome::Show(credentials::new_key_page(ctx, &result, &token)));
        }
        "CreateUser" => token = set_up_new_user(ctx, token).await?,
        _ => {}
    }
    Ok(match next_page(ctx, pattern, kind, &result) {
        Some(page) => Outcome::Redirect(link(&page, &[("saved", &token)])),
        None => Outcome::back(ctx, &token),
    })
}

fn parameters<'a>(ctx: &PageContext<'a>) -> Result<Vec<(&'a str, String)>, ConsoleError> {
    let form = &ctx.request.form;
    let mut input = Vec::new();
    for (name, value) in form.iter().filter(|(name, _)| is_parameter(name)) {
        if value.is_empty() && OMITTED_IF_EMPTY.contains(&name) {
            continue;
        }
        let is_policy = matches!(name, "PolicyArn" | "PermissionsBoundary");
        // Require an ARN: the account may have a narrow policy with the same name as a broad AWS
        // managed policy.
        if is_policy && aws_managed::all().iter().any(|policy| *policy.name == *value) {
            return Err(ConsoleError::invalid(format!(
                "Choose the policy from the list or enter its ARN. The AWS managed policy is {}.",
                policy_arn(ctx, value)
            )));
        }
        input.push((name, if is_policy { policy_arn(ctx, value) } else { value.to_owned() }));
    }
    // Browsers omit unchecked checkboxes, and IAM would then keep the old value.
    if form.has("Password") && !form.has("PasswordResetRequired") {
        input.push(("PasswordResetRequired", "false".to_owned()));
    }
    Ok(input)
}

/// Sets a new user's password and policies as selected in the form. Returns the last consistency
/// token.
async fn set_up_new_user(ctx: &PageContext<'_>, mut token: String) -> Result<String, ConsoleError> {
    let (form, name) = (&ctx.request.form, ctx.posted("UserName"));
    let mut steps = Vec::new();
    if form.has("password") {
        let must_change = if form.has("must_change") { "true" } else { "false" };
        let input = [
            ("UserName", name),
            ("Password", form.get("password")),
            ("PasswordResetRequired", must_change),
        ];
        steps.push(("a password", ctx.iam_write("CreateLoginProfile", &input).await));
    }
    for (field, policy, _) in STARTER_POLICIES {
        if form.has(field) {
            let arn = policy_arn(ctx, policy);
            steps.push((
                policy,
                ctx.iam_write("AttachUserPolicy", &[("UserName", name), ("PolicyArn", &arn)]).await,
            ));
        }
    }
    if form.has("allow_own_mfa") {
        let input = [
            ("UserName", name),
            ("PolicyName", "OwnSignIn"),
            ("PolicyDocument", user_security::SELF_SERVICE_POLICY),
        ];
        steps.push(("OwnSignIn", ctx.iam_write("PutUserPolicy", &input).await));
    }
    let mut failures = Vec::new();
    for (label, step) in steps {
        match step {
            Ok((_, new_token)) => token = new_token,
            Err(error) => failures.push(format!("{label} ({})", error.message)),
        }
    }
    if failures.is_empty() {
        return Ok(token);
    }
    Err(ConsoleError::invalid(format!(
        "User {name} was created without {}. Complete the setup on the page for {name}.",
        failures.join(" and ")
    )))
}

/// Returns the page to show after a change, or `None` to return to the form's page.
fn next_page(ctx: &PageContext<'_>, pattern: &str, kind: Kind, result: &Xml) -> Option<String> {
    let entity_page = |kind: Kind| kind.page_url(ctx.posted(kind.parameter()));
    Some(match (pattern, kind) {
        ("Create*", Kind::Policy) => kind.page_url(result.child("Policy").get("Arn")),
        ("Create*" | "Put*Policy", _) => entity_page(kind),
        ("Update*", Kind::User | Kind::Group) => {
            kind.page_url(ctx.posted(&format!("New{}", kind.parameter())))
        }
        ("Delete*", _) => kind.list_path().to_owned(),
        ("CreatePolicyVersion", _) => entity_page(Kind::Policy),
        ("UpdateAssumeRolePolicy", _) => entity_page(Kind::Role),
        ("CreateInstanceProfile", _) => {
            instance_profiles::page_url(ctx.posted("InstanceProfileName"))
        }
        ("DeleteInstanceProfile", _) => "/instance-profiles".to_owned(),
        ("CreateOpenIDConnectProvider", _) => {
            providers::page_url(result.get("OpenIDConnectProviderArn"))
        }
        ("CreateSAMLProvider", _) => providers::page_url(result.get("SAMLProviderArn")),
        ("DeleteOpenIDConnectProvider" | "DeleteSAMLProvider", _) => "/providers".to_owned(),
        _ => return None,
    })
}
