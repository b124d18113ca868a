//! Reads the attributes that share a resource without a policy, such as the ACL of a bucket.

use super::rules::RULES;
use crate::{
    accounts::attributes::{first_string, json, string, strings, text},
    value::{Text, Value},
};

/// Returns the entries for other accounts or the public in the attribute `name`. Unknown entries
/// are included.
pub(super) fn outside_grantees(kind: &str, attributes: &Value, name: &str) -> Vec<Text> {
    let is_s3 = kind.starts_with("aws_s3_") || kind.starts_with("awscc_s3_");
    let blocks = attributes.get(name).items();
    let nested = |key| blocks.iter().flat_map(|block| strings(block, key)).collect();
    let values_except = |is_private: fn(&str) -> bool| {
        let mut values = strings(attributes, name);
        values.retain(|value| !value.known().is_some_and(is_private));
        values
    };

    match name {
        "acl" if is_s3 => values_except(|acl| RULES.private_acls.matches(acl)),
        "access_control" if is_s3 => values_except(|acl| acl == "Private"),
        "grant" if is_s3 => s3_grants(attributes),
        "access_control_policy" if is_s3 => blocks.iter().flat_map(s3_grants).collect(),
        "permissions" if kind == "aws_ssm_document" => nested("account_ids"),
        "roles" if kind.contains("cognito_identity_pool_role") => nested("unauthenticated"),
        "auth_type" if kind == "awscc_lambda_url" => values_except(|auth| auth == "AWS_IAM"),
        "project_visibility" => values_except(|visibility| visibility == "PRIVATE"),
        "shared_accounts" => strings(attributes, name),
        _ => Vec::new(),
    }
}

/// Returns the `grant` blocks of an S3 ACL, except those for the owner and for log delivery.
fn s3_grants(acl: &Value) -> Vec<Text> {
    let owner_id = acl.get("owner").items().first().and_then(|owner| first_string(owner, &["id"]));

    let mut grants = Vec::new();
    for grant in acl.get("grant").items() {
        let grantee = grant.get("grantee").items().first().unwrap_or(grant);
        let is_by_id = first_string(grantee, &["uri", "email_address"]).is_none();
        let is_owner = is_by_id && owner_id == Some(string(grantee, "id"));
        let is_log_delivery = text::ends_with(&string(grantee, "uri"), "/s3/LogDelivery");
        if !is_owner && !is_log_delivery {
            grants.push(json::to_text(grant));
        }
    }
    grants
}
