//! Carries out a posted form, and chooses the page that follows.

use tidegate_policy::aws_managed;

use crate::{
    form::is_parameter,
    kind::Kind,
    managed_policies::{FIRST_POLICIES, policy_arn},
    node::Refusal,
    outcome::Outcome,
    pages::{credentials, development, editor, people, quarantine},
    request::link,
    visit::Visit,
    xml::Xml,
};

/// The operations of IAM that forms may name; `*` stands for a kind of entity. The door checks
/// permissions for all operations. This list keeps a cookie from being a key to the rest of the API.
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
];

pub(crate) async fn carry_out(visit: &Visit<'_>) -> Result<Outcome, Refusal> {
    match visit.posted("Action") {
        "Quarantine" => quarantine::begin(visit).await,
        "LiftQuarantine" => quarantine::lift(visit).await,
        "VoidSessions" => quarantine::void_sessions(visit).await,
        own @ ("RevokeSessions" | "UnlockUser" | "CancelRootRecovery") => {
            people::carry_out(visit, own).await
        }
        order if visit.request.path == "/development" && visit.viewer.is_development => {
            development::carry_out(visit, order).await
        }
        operation => of_iam(visit, operation).await,
    }
}

async fn of_iam(visit: &Visit<'_>, operation: &str) -> Result<Outcome, Refusal> {
    let mut known = OPERATIONS.iter().flat_map(|name| Kind::ALL.map(|kind| (*name, kind)));
    let Some((pattern, kind)) =
        known.find(|(name, kind)| name.replace('*', kind.title()) == operation)
    else {
        return Err(Refusal::invalid("The console has no such form."));
    };
    editor::check_base(visit).await?;
    let input = parameters(visit)?;
    let input: Vec<(&str, &str)> =
        input.iter().map(|(name, value)| (*name, value.as_str())).collect();
    let (result, mut token) = visit.change(operation, &input).await?;
    match operation {
        "CreateAccessKey" => {
            return Ok(Outcome::Show(credentials::new_key(visit, &result, &token)));
        }
        "CreateUser" => token = equip_user(visit, token).await?,
        _ => {}
    }
    Ok(match next_page(visit, pattern, kind, &result) {
        Some(page) => Outcome::Redirect(link(&page, &[("saved", &token)])),
        None => Outcome::back(visit, &token),
    })
}

fn parameters<'a>(visit: &Visit<'a>) -> Result<Vec<(&'a str, String)>, Refusal> {
    let form = &visit.request.form;
    let mut input = Vec::new();
    for (name, value) in form.iter().filter(|(name, _)| is_parameter(name)) {
        let is_policy = matches!(name, "PolicyArn" | "PermissionsBoundary");
        // The account may have a narrow policy with the name of a broad one of AWS.
        if is_policy && aws_managed::all().iter().any(|policy| *policy.name == *value) {
            return Err(Refusal::invalid(format!(
                "Choose the policy from the list, or give its ARN. AWS’s is {}.",
                policy_arn(visit, value)
            )));
        }
        input.push((name, if is_policy { policy_arn(visit, value) } else { value.to_owned() }));
    }
    // Browsers leave out a box that is not ticked, and IAM would then keep the old value.
    if form.has("Password") && !form.has("PasswordResetRequired") {
        input.push(("PasswordResetRequired", "false".to_owned()));
    }
    Ok(input)
}

/// Gives a new user the password and the policies that the form asks for. Returns the last token.
async fn equip_user(visit: &Visit<'_>, mut token: String) -> Result<String, Refusal> {
    let (form, name) = (&visit.request.form, visit.posted("UserName"));
    let mut steps = Vec::new();
    if form.has("password") {
        let must_change = if form.has("must_change") { "true" } else { "false" };
        let input = [
            ("UserName", name),
            ("Password", form.get("password")),
            ("PasswordResetRequired", must_change),
        ];
        steps.push(("a password", visit.change("CreateLoginProfile", &input).await));
    }
    for (field, policy, _) in FIRST_POLICIES {
        if form.has(field) {
            let arn = policy_arn(visit, policy);
            steps.push((
                policy,
                visit.change("AttachUserPolicy", &[("UserName", name), ("PolicyArn", &arn)]).await,
            ));
        }
    }
    if form.has("may_keep_factors") {
        let input = [
            ("UserName", name),
            ("PolicyName", "OwnSignIn"),
            ("PolicyDocument", people::OWN_SIGN_IN),
        ];
        steps.push(("OwnSignIn", visit.change("PutUserPolicy", &input).await));
    }
    let mut lacks = Vec::new();
    for (thing, step) in steps {
        match step {
            Ok((_, newer)) => token = newer,
            Err(refusal) => lacks.push(format!("{thing} ({})", refusal.message)),
        }
    }
    if lacks.is_empty() {
        return Ok(token);
    }
    Err(Refusal::invalid(format!(
        "{name} was made, but without {}. Add the rest on the page of {name}.",
        lacks.join(" and ")
    )))
}

/// The page that follows a change, where it is not the form's own.
fn next_page(visit: &Visit<'_>, pattern: &str, kind: Kind, result: &Xml) -> Option<String> {
    let named = |kind: Kind| kind.page(visit.posted(kind.parameter()));
    Some(match (pattern, kind) {
        ("Create*", Kind::Policy) => kind.page(result.child("Policy").get("Arn")),
        ("Create*" | "Put*Policy", _) => named(kind),
        ("Update*", Kind::User | Kind::Group) => {
            kind.page(visit.posted(&format!("New{}", kind.parameter())))
        }
        ("Delete*", _) => kind.list_path().to_owned(),
        ("CreatePolicyVersion", _) => named(Kind::Policy),
        ("UpdateAssumeRolePolicy", _) => named(Kind::Role),
        _ => return None,
    })
}
