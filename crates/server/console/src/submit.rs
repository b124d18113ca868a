//! Handles form submissions and picks the page to show next.

use tidegate_policy::aws_managed;

use crate::{
    context::PageContext,
    form::is_parameter,
    kind::Kind,
    managed_policies::policy_arn,
    node::ConsoleError,
    outcome::Outcome,
    pages::{
        accounts, controls, create, credentials, deletion, development, editor, exceptions,
        instance_profiles, password_policy, providers, quarantine, reviews, sign_in_settings,
        storage, user_security, user_status,
    },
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
        "SetUpUser" => create::user::submit(ctx).await,
        "CreateLoginProfile" | "UpdateLoginProfile" if ctx.request.form.has("shows_link") => {
            create::password::submit(ctx).await
        }
        "PreviewRole" => create::role::preview(ctx).await,
        "SetUpRole" => create::role::submit(ctx).await,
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
        operation @ ("DisableUser"
        | "EnableUser"
        | "UpdateUserStatus"
        | "SetUserMfaRequirement") => user_status::handle_form(ctx, operation).await,
        "CreateAccount" => accounts::create::submit(ctx).await,
        "SetQuota" => accounts::detail::set_quota(ctx).await,
        "DeleteAccount" => accounts::detail::delete(ctx).await,
        "SetSignInRules" => password_policy::set_rules(ctx).await,
        "PutSignInProvider" => sign_in_settings::put_provider(ctx).await,
        "DeleteSignInProvider" => sign_in_settings::delete_provider(ctx).await,
        "PutBucketPolicy" => storage::put_policy(ctx).await,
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
    let Some((pattern, kind)) = allowed.find(|(name, kind)| kind.operation(name) == operation)
    else {
        return Err(ConsoleError::invalid("Unknown form action."));
    };
    editor::check_base(ctx).await?;
    let input = parameters(ctx)?;
    let (result, token) = ctx.iam_write(operation, &input).await?;
    if operation == "CreateAccessKey" {
        return Ok(Outcome::Show(credentials::new_key_page(ctx, &result, &token)));
    }
    Ok(match next_page(ctx, pattern, kind, &result) {
        Some(page) => Outcome::redirect(&page, &token),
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
