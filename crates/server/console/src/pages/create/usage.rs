//! Instructions for assuming a role, derived from its trust policy.

use serde_json::Value;
use tidegate_policy::iam_arn;

use super::{
    controls::{json_snippet, snippet},
    trust::{DEFAULT_AUDIENCE, GITHUB_HOST, INSTANCE_SERVICE},
};
use crate::{
    code,
    command::Command,
    context::PageContext,
    html::Html,
    humanize::short_name,
    kind::Kind,
    layout::{DetailPage, Page},
    node::ConsoleError,
    request::link,
    role_link::RoleLink,
    section::Section,
};

/// The region that clients are configured with. STS accepts any.
const REGION: &str = "us-east-1";

pub(crate) fn page_url(role: &str) -> String {
    link("/roles/usage", &[("name", role)])
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    if ctx.query("name").is_empty() {
        return Err(ConsoleError::invalid("The URL does not specify a role."));
    }
    let response = ctx.iam("GetRole", &[("RoleName", ctx.query("name"))]).await?;
    let role = response.child("Role");
    let (name, arn) = (role.get("RoleName"), role.get("Arn"));
    let heading = format!("Use the role {name}");
    let lead = "Copy the settings for the principals that the role trusts.";
    let sections = sections(ctx, arn, &role.document("AssumeRolePolicyDocument")?);
    let page = DetailPage::new(heading, lead, sections)
        .link(Kind::Role.page_url(name), format!("View {name}"));
    Ok(page.into())
}

/// Returns the elements of a value that is either one element or a list.
fn elements(value: Option<&Value>) -> &[Value] {
    match value {
        Some(Value::Array(all)) => all,
        Some(one) => core::slice::from_ref(one),
        None => &[],
    }
}

/// Returns the first value that a statement's conditions require of `key`.
fn required<'a>(statement: &'a Value, key: &str) -> Option<&'a str> {
    let blocks = ["StringEquals", "StringLike"].into_iter();
    let blocks = blocks.filter_map(|name| statement.get("Condition")?.get(name)?.as_object());
    let (_, value) = blocks.flatten().find(|(name, _)| name.eq_ignore_ascii_case(key))?;
    elements(Some(value)).first()?.as_str()
}

/// Returns the role's ARN, and a section for each kind of principal that `policy` trusts.
pub(super) fn sections(ctx: &PageContext<'_>, arn: &str, policy: &str) -> Vec<Html> {
    let policy: Value = serde_json::from_str(policy).unwrap_or_default();
    let trusting = |kind: &str, matches: &dyn Fn(&str) -> bool| {
        elements(policy.get("Statement")).iter().find(|statement| {
            let principals = elements(statement.get("Principal").and_then(|all| all.get(kind)));
            statement.get("Effect").is_some_and(|effect| effect == "Allow")
                && principals.iter().filter_map(Value::as_str).any(matches)
        })
    };
    let is_github =
        |name: &str| iam_arn::qualified_name(name, "oidc-provider") == Some(GITHUB_HOST);
    let is_other_oidc = |name: &str| iam_arn::has_type(name, "oidc-provider") && !is_github(name);
    let all = [
        Some(section("Role", "", [snippet("ARN", arn)])),
        trusting("AWS", &|_| true).map(|statement| accounts(ctx, arn, statement)),
        trusting("Federated", &is_github).map(|statement| github_actions(ctx, arn, statement)),
        trusting("Federated", &is_other_oidc).map(|_| web_identity(ctx, arn)),
        trusting("Federated", &|name| iam_arn::has_type(name, "saml-provider"))
            .map(|statement| saml(arn, statement)),
        trusting("Service", &|name| name == INSTANCE_SERVICE).map(|_| instance(arn)),
    ];
    all.into_iter().flatten().map(Section::into_html).collect()
}

fn section(title: &str, note: &str, parts: impl IntoIterator<Item = Html>) -> Section {
    let mut section = Section::new(title);
    section.notes.extend((!note.is_empty()).then(|| note.to_owned()));
    section.body = parts.into_iter().collect();
    section
}

/// Shows the identity policy that allows assuming the role `arn`.
pub(crate) fn caller_policy(label: &str, arn: &str) -> Html {
    // A path can contain characters that have a meaning in a policy.
    let resource = arn.replace('$', "${$}").replace('*', "${*}").replace('?', "${?}");
    let allow = format!(
        r#"{{"Effect":"Allow","Action":"sts:AssumeRole","Resource":{}}}"#,
        Value::from(resource)
    );
    let policy = code::indent_json(&format!(r#"{{"Version":"2012-10-17","Statement":[{allow}]}}"#));
    json_snippet(label, &policy)
}

fn accounts(ctx: &PageContext<'_>, arn: &str, statement: &Value) -> Section {
    let mut parts = vec![caller_policy("Policy for the callers, in their own account", arn)];
    let external_id = required(statement, "sts:ExternalId");
    if let Some(switch) = RoleLink::from_arn(arn).filter(|_| external_id.is_none()) {
        let url = format!("{}{}", ctx.viewer.console_url, switch.url());
        parts.push(snippet("Link to switch to the role in the console", &url));
    }
    let command = Command::new("aws sts assume-role")
        .value("--role-arn ", arn)
        .literal("--role-session-name \"$USER\"")
        .value("--external-id ", external_id.unwrap_or_default());
    parts.push(Html::render(&command));
    let note = "Callers need permission to assume the role. The root user cannot assume roles.";
    section("Users and roles", note, parts)
}

/// Quotes a YAML scalar. GitHub evaluates expressions even in quoted text, so they are left out.
fn yaml(text: &str) -> String {
    Value::from(if text.contains("${{") { "TYPE IT YOURSELF" } else { text }).to_string()
}

fn workflow(endpoint: &str, arn: &str, subject: &str, audience: &str) -> String {
    let mut lines = vec!["on:".to_owned(), "  workflow_dispatch:".to_owned()];
    if let Some((_, branch)) = subject.split_once(":ref:refs/heads/") {
        // In a branch filter, one asterisk does not match a slash.
        lines.push(format!("  push:\n    branches: [{}]", yaml(&branch.replace('*', "**"))));
    }
    lines.push("permissions:\n  id-token: write\n  contents: read".to_owned());
    lines.push("jobs:\n  deploy:\n    runs-on: ubuntu-latest".to_owned());
    if let Some((_, environment)) = subject.split_once(":environment:") {
        lines.push(format!("    environment: {}", yaml(&environment.replace("%3A", ":"))));
    }
    lines.push(format!("    env:\n      AWS_ENDPOINT_URL: {}", yaml(endpoint)));
    lines.push("    steps:\n      - uses: aws-actions/configure-aws-credentials@v5".to_owned());
    lines.push(format!("        with:\n          role-to-assume: {}", yaml(arn)));
    lines.push(format!("          aws-region: {REGION}"));
    if audience != DEFAULT_AUDIENCE {
        lines.push(format!("          audience: {}", yaml(audience)));
    }
    lines.push("      - run: aws sts get-caller-identity".to_owned());
    lines.join("\n")
}

fn github_actions(ctx: &PageContext<'_>, arn: &str, statement: &Value) -> Section {
    let claim = |name: &str| required(statement, &format!("{GITHUB_HOST}:{name}"));
    let (subject, audience) =
        (claim("sub").unwrap_or(""), claim("aud").unwrap_or(DEFAULT_AUDIENCE));
    let text = workflow(&ctx.node.endpoints().aws, arn, subject, audience);
    let note = "The runner must be able to reach the endpoint. If its certificate is from a \
                private CA, also set NODE_EXTRA_CA_CERTS and AWS_CA_BUNDLE to the CA’s file.";
    section("GitHub Actions", note, [snippet(".github/workflows/deploy.yml", &text)])
}

fn web_identity(ctx: &PageContext<'_>, arn: &str) -> Section {
    let command = Command::new("export")
        .value("AWS_ENDPOINT_URL=", &ctx.node.endpoints().aws)
        .value("AWS_ROLE_ARN=", arn)
        .literal("AWS_WEB_IDENTITY_TOKEN_FILE=/path/to/token");
    let note = "With these variables, the AWS CLI and SDKs exchange the provider’s token for the \
                role’s credentials.";
    section("OIDC", note, [Html::render(&command)])
}

fn saml(arn: &str, statement: &Value) -> Section {
    let providers = elements(statement.pointer("/Principal/Federated")).iter();
    let providers =
        providers.filter_map(Value::as_str).filter(|p| iam_arn::has_type(p, "saml-provider"));
    let values: Vec<_> = providers.map(|provider| format!("{arn},{provider}")).collect();
    let parts = [
        snippet("Attribute name", "https://aws.amazon.com/SAML/Attributes/Role"),
        snippet("Attribute value", &values.join("\n")),
    ];
    let note = "Have the provider send this attribute, and RoleSessionName, for the role’s users. \
                For the console, also enable the provider for sign-in.";
    section("SAML", note, parts)
}

fn instance(arn: &str) -> Section {
    let register =
        Command::new("tidegate instance register").value("--role-name ", short_name(arn));
    let serve = Command::new("tidegate metadata serve --instance-secret-file secret");
    let note = "Register each instance, save its secret to a file, and run the metadata service on \
                it. To use an instance profile, pass --profile-name instead of --role-name.";
    section("Instances", note, [register, serve].iter().map(Html::render))
}
