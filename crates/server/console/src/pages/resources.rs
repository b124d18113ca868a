//! The resources behind gateways: a list, and one resource's owner, policy and public status.

use tidegate_base::ArnRef;
use tidegate_policy::{PolicyKind, PrincipalKind};
use tidegate_proto::resource::v1::{
    GetResourceRequest, GetResourceResponse, ListResourcesRequest, ListResourcesResponse,
    PublicAccessBlock, Resource,
};
use tidegate_service::ANONYMOUS;

use super::storage;
use crate::{
    access,
    command::Command,
    context::{PageContext, decode_error},
    html::Html,
    humanize::from_proto_timestamp,
    layout::{DetailPage, Page},
    node::ConsoleError,
    policy_view,
    request::link,
    section::{Row, Section, next_page_link},
};

/// Rows per page.
const ROWS_MAX: u32 = 50;
const ACTIVE: &str = "ACTIVE";

pub(super) fn page_url(arn: &str) -> String {
    link("/resource", &[("name", arn)])
}

/// Reads a resource with its policy.
pub(super) async fn get(ctx: &PageContext<'_>, arn: &str) -> Result<Resource, ConsoleError> {
    let request = GetResourceRequest { arn: arn.to_owned(), consistency: None };
    let response: GetResourceResponse =
        ctx.grpc("/tidegate.resource.v1.ResourceService/GetResource", &request).await?;
    response.resource.ok_or_else(decode_error)
}

/// Returns the type and the name of a resource.
pub(super) fn describe(arn: &str) -> (&'static str, &str) {
    let (service, name) = ArnRef::parse(arn).map_or(("", arn), |arn| (arn.service, arn.resource));
    let (kind, prefix) = match service {
        "s3" => ("S3 bucket", ""),
        "sqs" => ("SQS queue", ""),
        "sns" => ("SNS topic", ""),
        "dynamodb" => ("DynamoDB table", "table/"),
        "lambda" => ("Lambda function", "function:"),
        "kms" => ("KMS key", "key/"),
        "secretsmanager" => ("Secret", "secret:"),
        "ssm" => ("SSM parameter", "parameter/"),
        _ => ("Resource", ""),
    };
    (kind, name.strip_prefix(prefix).unwrap_or(name))
}

pub(super) fn is_restricted(resource: &Resource) -> bool {
    resource.public_access_block.is_some_and(|block| block.restrict_public_buckets)
}

/// Returns the reason that a resource is not active.
fn inactive_label(resource: &Resource) -> &'static str {
    match resource.state.as_str() {
        "ORPHANED" => "Account closed",
        "DELETED" => "Deleted",
        _ => "Creation unfinished",
    }
}

/// Lists up to `page_size` resources. An empty `token` selects the first page.
pub(super) async fn read_page(
    ctx: &PageContext<'_>,
    page_size: u32,
    token: &str,
) -> Result<ListResourcesResponse, ConsoleError> {
    let request = ListResourcesRequest {
        page_size,
        page_token: token.to_owned(),
        ..ListResourcesRequest::default()
    };
    ctx.grpc("/tidegate.resource.v1.ResourceService/ListResources", &request).await
}

/// Returns a list row with the resource's type, owner and status.
pub(super) fn row(ctx: &PageContext<'_>, resource: &Resource) -> Row {
    let (kind, name) = describe(&resource.arn);
    let region =
        ArnRef::parse(&resource.arn).map(|arn| arn.region).filter(|region| !region.is_empty());
    let region = region.map_or_default(|region| format!(" in {region}"));
    Row::new(name, format!("{kind}{region}, owned by {}", resource.account_id))
        .linked_if_open(ctx, page_url(&resource.arn))
        .error_if(resource.is_public, "Public")
        .warning_if(resource.is_public && is_restricted(resource), "Public access blocked")
        .warning_if(resource.state != ACTIVE, inactive_label(resource))
}

pub(crate) async fn list(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let response = read_page(ctx, ROWS_MAX, ctx.query("after")).await?;
    let mut section =
        Section::new(if ctx.viewer.is_operator { "All accounts" } else { "This account" });
    section.rows.extend(response.resources.iter().map(|resource| row(ctx, resource)));
    section.actions.extend(next_page_link(ctx, "after", &response.next_page_token));
    let rows = section.into_html_or("No resources. Create a bucket through a gateway to add one.");
    let page = DetailPage {
        heading: "Resources".to_owned(),
        lead: "The buckets and other resources whose owners and policies a gateway enforces."
            .to_owned(),
        links: access::can_open(ctx, "/services")
            .then(|| ("/services".to_owned(), "Service definitions".to_owned()))
            .into_iter()
            .collect(),
        sections: vec![rows, Html::render(&Command::new("tidegate resource list"))],
        ..DetailPage::default()
    };
    Ok(page.into())
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let resource = get(ctx, ctx.query("name")).await?;
    let (kind, name) = describe(&resource.arn);
    let mut policy = Section::new("Resource policy");
    if resource.policy.is_empty() {
        policy.notes.push("No policy. Other accounts and anonymous clients have no access.".into());
    } else {
        policy.body = policy_view::document(ctx, &resource.policy, PolicyKind::Resource);
    }
    let mut sections = vec![summary(ctx, &resource), policy.into_html()];
    let mut links = Vec::new();
    if ctx.is_allowed("iam:GetAccountAuthorizationDetails", "*") {
        let url = link("/who-can", &[("resource", &resource.arn)]);
        links.push((url, "Who has access?".to_owned()));
    }
    let is_own_bucket = resource.account_id == ctx.viewer.account.as_str()
        && resource.state == ACTIVE
        && ArnRef::parse(&resource.arn).is_some_and(|arn| arn.service == "s3");
    // The root user can repair a policy that hides the bucket from the Storage page.
    let is_root = ctx.viewer.principal.kind == PrincipalKind::Root;
    if is_own_bucket && (is_root || ctx.may("s3:GetBucketPolicy", &resource.arn)) {
        links.push((storage::policy_url(name), "Edit policy".to_owned()));
    }
    if let Some(block) = resource.public_access_block {
        sections.push(public_access_block(block));
        let object = format!("{}/some-file", resource.arn);
        let query = [("principal", ANONYMOUS), ("action", "s3:GetObject"), ("resource", &object)];
        links.push((link("/simulator", &query), "Simulate an anonymous request".to_owned()));
    }
    links.retain(|(url, _)| access::can_open(ctx, url));
    sections.push(Html::render(&Command::new("tidegate resource get").value("", &resource.arn)));
    let (heading, lead) = (name.to_owned(), format!("{kind} {}", resource.arn));
    Ok(DetailPage { heading, lead, links, sections, ..DetailPage::default() }.into())
}

fn summary(ctx: &PageContext<'_>, resource: &Resource) -> Html {
    let access = |text| Row::new("Public access", text);
    let access = match (resource.is_public, is_restricted(resource)) {
        (false, _) => access("").success("Not public"),
        (true, true) => {
            access("The policy is public, so RestrictPublicBuckets denies all other accounts.")
                .warning("Blocked")
        }
        (true, false) => access("The policy allows public access, or could not be proved not to.")
            .error("Public"),
    };
    let registered = ctx.ago(resource.create_date.map(from_proto_timestamp));
    let mut section = Section::new("Summary");
    section.rows = vec![
        Row::new("Owner", format!("Account {}", resource.account_id)),
        access,
        Row::new("Registered", registered)
            .warning_if(resource.state != ACTIVE, inactive_label(resource)),
    ];
    section.into_html()
}

fn public_access_block(block: PublicAccessBlock) -> Html {
    let no_acls = "No effect, because ACLs are not supported.";
    let settings = [
        ("BlockPublicPolicy", block.block_public_policy, "If on, a public policy is rejected."),
        (
            "RestrictPublicBuckets",
            block.restrict_public_buckets,
            "If on, other accounts are denied while the policy is public.",
        ),
        ("BlockPublicAcls", block.block_public_acls, no_acls),
        ("IgnorePublicAcls", block.ignore_public_acls, no_acls),
    ];
    let mut section = Section::new("Block Public Access");
    section.rows.extend(settings.map(|(name, is_on, text)| {
        Row::new(name, text).success_if(is_on, "On").warning_if(!is_on, "Off")
    }));
    section.into_html()
}
