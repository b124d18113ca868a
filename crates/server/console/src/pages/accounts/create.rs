//! Creates an account, and optionally a role through which operators administer it.

use std::time::Duration;

use askama::Template;
use serde_json::json;
use tidegate_proto::iam::v1::{Account, CreateAccountRequest, CreateAccountResponse};

use super::access::{SERVICE, offer_switch, page_url};
use crate::{
    command::Command,
    context::PageContext,
    form::{Field, Form},
    html::Html,
    kind::is_valid_name,
    layout::{DetailPage, Page},
    node::{AccessKey, ConsoleError},
    outcome::{Outcome, write_token},
    request::{encode_iam, link},
    section::{Row, Section},
    xml::Xml,
};

const PARTITIONS: [&str; 3] = ["aws", "aws-cn", "aws-us-gov"];
/// How often a request is repeated while the new key has not reached this node.
const RETRIES_MAX: usize = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(500);

#[derive(Template)]
#[template(path = "accounts/root_key.html")]
struct RootKey {
    content: Html,
}

pub(super) fn form(ctx: &PageContext<'_>) -> Html {
    let partition = &ctx.viewer.partition;
    let mut form = Form::tidegate("CreateAccount", "Create account")
        .resource("*")
        .dialog(
            "Create an account",
            "The account is in no organization, and the only way in is the root user’s access \
             key. If you name an administrator role, everyone in your account who is allowed to \
             assume it has full access.",
        )
        .field(Field::text("name", "Account name"))
        .field(Field::text("email", "Root user’s email address"))
        .field(Field::text("role", "Administrator role (optional)").optional())
        .field(Field::choice("partition", "Partition", &PARTITIONS).value(partition));
    if ctx.is_allowed("tidegate:ChooseAccountId", "*") {
        form = form.field(Field::text("id", "Account ID (optional, 12 digits)").optional());
    }
    let command = Command::new("tidegate account create")
        .field("", "name", "")
        .field("", "email", "")
        .field("--partition ", "partition", partition)
        .field("--account-id ", "id", "");
    form.command(command).into_html(ctx)
}

/// Rejects a role that could not be created or used, before the account exists.
fn check_role(ctx: &PageContext<'_>, role: &str) -> Result<(), ConsoleError> {
    if !role.is_empty() && !is_valid_name(role) {
        return Err(ConsoleError::invalid(
            "A role name has up to 64 letters, digits and characters from +=,.@_-",
        ));
    }
    let partition = Some(ctx.posted("partition")).filter(|p| !p.is_empty()).unwrap_or("aws");
    if !role.is_empty() && partition != ctx.viewer.partition {
        return Err(ConsoleError::invalid(
            "A role cannot be assumed from another partition. Leave the administrator role empty.",
        ));
    }
    Ok(())
}

pub(crate) async fn submit(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    let field = |name| ctx.posted(name).trim().to_owned();
    let role = field("role");
    check_role(ctx, &role)?;
    let request = CreateAccountRequest {
        name: field("name"),
        email: field("email"),
        account_id: field("id"),
        partition: field("partition"),
        ..CreateAccountRequest::default()
    };
    let response: CreateAccountResponse =
        ctx.grpc(&format!("{SERVICE}/CreateAccount"), &request).await?;
    // The secret cannot be retrieved again, so no error from here on may prevent the page.
    let (account, created) =
        (response.account.unwrap_or_default(), response.root_access_key.unwrap_or_default());
    let id = created.access_key.unwrap_or_default().access_key_id;
    let key = AccessKey { id: &id, secret: &created.secret_access_key };
    let mut token = write_token(response.metadata);
    let mut sections = vec![root_key(key)];
    if !role.is_empty() {
        let mut section = Section::new("Access");
        match create_role(ctx, key, &role).await {
            Ok(latest) => {
                token = latest;
                let text = format!("{role} has AdministratorAccess, and trusts your account.");
                section.rows.push(Row::new("Role", text).success("Created."));
                offer_switch(ctx, &mut section, &account, &role);
            }
            Err(error) => {
                let text = format!("{} Finish {role} with the root user’s key.", error.message);
                section.rows.push(Row::new("Role", text).error("Incomplete."));
            }
        }
        sections.push(section.into_html());
    }
    sections.push(root_sign_in(&account));
    let heading = format!("Account {} was created", account.name);
    let lead = format!(
        "Its ID is {}. Copy the root user’s secret access key now: it is shown only once.",
        account.id
    );
    let page = DetailPage::new(heading, lead, sections)
        .link(link(&page_url(&account.id), &[("saved", &token)]), "Done");
    Ok(Outcome::Show(Page::from(page)))
}

fn root_key(key: AccessKey<'_>) -> Html {
    let rows = vec![Row::new("Access key ID", key.id), Row::new("Secret access key", key.secret)];
    Html::render(&RootKey { content: Section::new("Root access key").with_rows(rows).into_html() })
}

fn root_sign_in(account: &Account) -> Html {
    let mut section = Section::new("Root user");
    section.notes.push(format!(
        "The root user has no password. To sign in as {}, first set one with the access key.",
        account.email
    ));
    section.body = Html::render(&Command::new("tidegate sign-in root-password password.txt"));
    section.into_html()
}

/// Creates the role with the new root user's key, as the operator could from the command line.
/// Returns the last consistency token.
async fn create_role(
    ctx: &PageContext<'_>,
    key: AccessKey<'_>,
    role: &str,
) -> Result<String, ConsoleError> {
    let trust = json!({
        "Version": "2012-10-17",
        "Statement": [{
            "Effect": "Allow",
            "Principal": {"AWS": ctx.arn("root")},
            "Action": ["sts:AssumeRole", "sts:SetSourceIdentity"],
        }],
    });
    let trust = format!("{trust:#}");
    call(ctx, key, "CreateRole", [("RoleName", role), ("AssumeRolePolicyDocument", &trust)])
        .await?;
    let policy = format!("arn:{}:iam::aws:policy/AdministratorAccess", ctx.viewer.partition);
    let token =
        call(ctx, key, "AttachRolePolicy", [("RoleName", role), ("PolicyArn", &policy)]).await?;
    // Waits for the role, so that switching to it works at once.
    ctx.node.replication_state(&token).await;
    Ok(token)
}

async fn call(
    ctx: &PageContext<'_>,
    key: AccessKey<'_>,
    operation: &str,
    input: [(&str, &str); 2],
) -> Result<String, ConsoleError> {
    let form = encode_iam(operation, &input);
    let mut retries = 0;
    loop {
        let response = ctx.node.iam_with_key(key, form.clone()).await?;
        match Xml::parse_response(&response.xml, &response.hint) {
            Ok(_) => return Ok(response.token),
            Err(error) if error.code == "InvalidClientTokenId" && retries < RETRIES_MAX => {
                retries += 1;
                ctx.node.sleep(RETRY_PAUSE).await;
            }
            Err(error) => return Err(error.into_user_facing()),
        }
    }
}
