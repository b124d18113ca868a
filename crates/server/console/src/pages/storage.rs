//! The Storage page: the S3 endpoint, the user's buckets, and settings for S3 clients.

use tidegate_policy::PrincipalKind;
use tidegate_proto::resource::v1 as pb;

use super::{
    create::controls::{secret_snippet, snippet},
    credentials, editor,
};
use crate::{
    context::PageContext,
    html::Html,
    layout::{DetailPage, Page},
    node::{AccessKey, ConsoleError},
    outcome::{Outcome, write_token},
    request::link,
    section::{Link, Row, Section, next_page_link},
};

pub(crate) const PATH: &str = "/storage";
/// The path of the editor for a bucket's policy.
pub(super) const POLICY_PATH: &str = "/storage/policy";
const SERVICE: &str = "/tidegate.resource.v1.BucketService";
/// Rows per page.
const ROWS_MAX: u32 = 25;
/// A gateway accepts any region by default, and this is the one that S3 clients expect.
const REGION: &str = "us-east-1";
/// The actions that `aws login` requires.
const LOGIN_ACTIONS: [&str; 2] = ["signin:AuthorizeOAuth2Access", "signin:CreateOAuth2Token"];

pub(super) fn policy_url(bucket: &str) -> String {
    link(POLICY_PATH, &[("name", bucket)])
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let Some(url) = Some(&ctx.viewer.storage_url).filter(|url| !url.is_empty()) else {
        let lead = "No S3 endpoint is configured. An operator can set console.storage_url to the \
             address of a gateway.";
        return Ok(DetailPage::new("Storage", lead, Vec::new()).into());
    };
    let rows = vec![Row::new("URL", url), Row::new("Region", REGION)];
    let endpoint = Section::new("Endpoint").with_rows(rows);
    let mut sections = vec![endpoint.into_html(), buckets(ctx).await];
    let principal = &ctx.viewer.principal;
    if matches!(principal.kind, PrincipalKind::Root | PrincipalKind::User) {
        let user = principal.username.as_deref().unwrap_or_default();
        sections.push(credentials::keys(ctx, user, &principal.arn).await);
        sections.push(key_settings(ctx, None));
    } else {
        sections.push(login_settings(ctx));
    }
    Ok(DetailPage::new("Storage", "Connect an S3 client to your buckets.", sections).into())
}

async fn buckets(ctx: &PageContext<'_>) -> Html {
    let mut section = Section::new("Buckets");
    let request = pb::ListAccessibleBucketsRequest {
        page_size: ROWS_MAX,
        page_token: ctx.query("after").to_owned(),
        consistency: None,
    };
    let response: pb::ListAccessibleBucketsResponse =
        section.or_note(ctx.grpc(&format!("{SERVICE}/ListAccessibleBuckets"), &request).await);
    for bucket in &response.buckets {
        let row = Row::new(&*bucket.name, "");
        let policy = Link::new("Policy", policy_url(&bucket.name));
        section.rows.push(if bucket.can_get_policy { row.action(policy.into_html()) } else { row });
    }
    if response.incomplete {
        section.notes.push(
            "You may have access to buckets that are not listed here. The console could not \
             evaluate some policies, such as those that test a bucket’s tags."
                .to_owned(),
        );
    }
    section.actions.extend(next_page_link(ctx, "after", &response.next_page_token));
    section.into_html_or(
        "You don’t have s3:ListBucket on any whole bucket of this account. If you were given a \
         folder, open it by its path.",
    )
}

/// Returns the start of an AWS CLI profile.
fn aws_profile(ctx: &PageContext<'_>) -> String {
    format!("[profile tidegate]\nregion = {REGION}\nendpoint_url = {}", ctx.viewer.storage_url)
}

/// Returns the start of an rclone remote. Without `no_check_bucket`, rclone tries to create the
/// bucket before an upload.
fn rclone_remote(ctx: &PageContext<'_>) -> String {
    format!(
        "[tidegate]\ntype = s3\nprovider = Other\nregion = {REGION}\nendpoint = {}\n\
         no_check_bucket = true",
        ctx.viewer.storage_url
    )
}

/// Renders the settings for an access key. Without `key`, they have placeholders.
pub(super) fn key_settings(ctx: &PageContext<'_>, key: Option<AccessKey<'_>>) -> Html {
    let render = if key.is_some() { secret_snippet } else { snippet };
    let AccessKey { id, secret } =
        key.unwrap_or(AccessKey { id: "YOUR_ACCESS_KEY_ID", secret: "YOUR_SECRET_ACCESS_KEY" });
    let aws =
        format!("{}\naws_access_key_id = {id}\naws_secret_access_key = {secret}", aws_profile(ctx));
    let rclone =
        format!("{}\naccess_key_id = {id}\nsecret_access_key = {secret}", rclone_remote(ctx));
    let snippets = [
        render("AWS CLI: add to ~/.aws/config", &aws),
        render("rclone: add to rclone.conf", &rclone),
        snippet("List a bucket", LIST_COMMANDS),
    ];
    Section::new("Client settings").with_body(snippets.into_iter().collect()).into_html()
}

const LIST_COMMANDS: &str = "aws s3 ls s3://BUCKET --profile tidegate\nrclone ls tidegate:BUCKET";

/// Renders the settings for `aws login`, whose credentials are limited by the browser's sign-in.
fn login_settings(ctx: &PageContext<'_>) -> Html {
    let section = Section::new("Client settings");
    if ctx.viewer.switched_role.is_some() {
        let note = "Switch back to see your settings. A client can then assume this role.";
        return section.with_note(note).into_html();
    }
    if !ctx.viewer.has_own_sign_in {
        return section
            .with_note("Use the credentials that created your sign-in link.")
            .into_html();
    }
    let mut section = section.with_note(
        "You get temporary credentials with the permissions of this sign-in, and they expire with \
         it. Signing out does not end them; revoking the session does. You need version 2 of the \
         AWS CLI, also for rclone.",
    );
    if !LOGIN_ACTIONS.iter().all(|action| ctx.is_offered(action)) {
        section.notes.push(
            "Your role does not allow aws login yet. Ask an administrator to attach the policy \
             SignInLocalDevelopmentAccess to it."
                .to_owned(),
        );
    }
    let aws = format!(
        "{}\nservices = tidegate\n\n[services tidegate]\nsignin =\n  endpoint_url = {}\n\n\
         [profile tidegate-export]\n\
         credential_process = aws configure export-credentials --profile tidegate",
        aws_profile(ctx),
        ctx.viewer.console_url
    );
    let rclone = format!("{}\nenv_auth = true\nprofile = tidegate-export", rclone_remote(ctx));
    let snippets = [
        snippet("AWS CLI: add to ~/.aws/config", &aws),
        snippet("rclone: add to rclone.conf", &rclone),
        snippet("Sign in", "aws login --profile tidegate"),
        snippet("List a bucket", LIST_COMMANDS),
    ];
    section.with_body(snippets.into_iter().collect()).into_html()
}

/// Reads the policy of the bucket that the URL names.
pub(super) async fn get_policy(
    ctx: &PageContext<'_>,
) -> Result<pb::GetBucketPolicyResponse, ConsoleError> {
    let bucket_name = ctx.query("name").to_owned();
    let request = pb::GetBucketPolicyRequest { bucket_name, consistency: None };
    ctx.grpc(&format!("{SERVICE}/GetBucketPolicy"), &request).await
}

pub(crate) async fn put_policy(ctx: &PageContext<'_>) -> Result<Outcome, ConsoleError> {
    editor::check_base(ctx).await?;
    let request = pb::PutBucketPolicyRequest {
        bucket_name: ctx.query("name").to_owned(),
        policy: ctx.posted("PolicyDocument").to_owned(),
        ..Default::default()
    };
    let response: pb::PutBucketPolicyResponse =
        ctx.grpc(&format!("{SERVICE}/PutBucketPolicy"), &request).await?;
    Ok(Outcome::redirect(PATH, &write_token(response.metadata)))
}
