//! Validates resource ARNs.

use std::borrow::Cow;

use tidegate_base::PARTITIONS;

use super::{CheckResult, LEGACY, reject};
use crate::{LintCode, json::Located, template::without_variables, wildcard::wildcard_matches};

/// Valid prefixes of the resource field of an IAM ARN.
const IAM_RESOURCE_PREFIXES: [&str; 13] = [
    "user/",
    "federated-user/",
    "role/",
    "group/",
    "instance-profile/",
    "mfa/",
    "server-certificate/",
    "policy/",
    "sms-mfa/",
    "saml-provider/",
    "oidc-provider/",
    "report/",
    "access-report/",
];

/// Maximum number of characters of a resource quoted in an error message.
const MAX_QUOTED_CHARS: usize = 1_000;

/// Returns `true` if the pattern matches any partition. AWS accepts only the account's own
/// partition, but the account is unknown here.
fn is_partition(text: &str) -> bool {
    text == "aws" || PARTITIONS.iter().any(|known| wildcard_matches(text, known))
}

/// Replaces each variable with `*`, because variables may contain colons.
fn mask_variables(resource: &str) -> Cow<'_, str> {
    if resource.contains('$') { without_variables(resource).into() } else { resource.into() }
}

/// Fast path that returns `true` for most valid resources, so that the full checks can be skipped.
fn is_common_form(resource: &str) -> bool {
    let Some(rest) = resource.strip_prefix("arn:aws:") else { return resource == "*" };
    let is_word = |b: &u8| matches!(b, b'a'..=b'z' | b'0'..=b'9' | b'-');
    let service_end = rest.bytes().position(|b| !is_word(&b)).unwrap_or(rest.len());
    let Some((service, fields)) = rest.split_at_checked(service_end) else { return false };
    let is_complete = fields.starts_with(':') && fields.bytes().filter(|b| *b == b':').count() >= 3;
    let has_no_region = fields.starts_with("::");
    let is_region_valid = match service {
        "" | "iam" => false,
        "s3" => has_no_region,
        _ => true,
    };
    is_complete && is_region_valid && !resource.contains('$')
}

/// Rejects an ARN with an empty service, or a truncated ARN with an empty field.
pub(super) fn check_parts(resource: &str, node: Located<'_, '_>) -> CheckResult {
    if is_common_form(resource) {
        return Ok(());
    }
    let masked = mask_variables(resource);
    let mut parts = masked.split(':').skip(1);
    let (partition, service) = (parts.next(), parts.next());
    let is_truncated = || masked.matches(':').count() < 5 && masked.contains("::");
    if service.is_some_and(|s| s.is_empty() || is_truncated())
        && partition.is_some_and(is_partition)
    {
        let expected = "an ARN with six fields and a service";
        return reject(LEGACY, LintCode::MissingArnField, node.span(), expected, resource);
    }
    Ok(())
}

/// Rejects a resource that is not a valid ARN or that has a region for a global service.
pub(super) fn check(resource: &str, node: Located<'_, '_>) -> CheckResult {
    let Err((code, message)) = validate(resource) else { return Ok(()) };
    reject(message, code, node.span(), "a resource as an ARN, or `*`", resource)
}

fn validate(resource: &str) -> Result<(), (LintCode, String)> {
    if is_common_form(resource) {
        return Ok(());
    }
    let quoted = || resource.chars().take(MAX_QUOTED_CHARS).collect::<String>();
    let masked = mask_variables(resource);
    let mut parts = masked.splitn(6, ':');
    let (arn, partition) = (parts.next(), parts.next());
    let rest = [parts.next(), parts.next(), parts.next(), parts.next()];
    let invalid_arn = || {
        let message = format!("Resource {} must be in ARN format or \"*\".", quoted());
        Err((LintCode::InvalidArnPrefix, message))
    };
    let Some(partition) = partition else { return invalid_arn() };
    if !is_partition(partition) {
        let filled = rest.map(|part| part.unwrap_or("*")).join(":");
        let filled: String = filled.chars().take(MAX_QUOTED_CHARS).collect();
        let message = format!(
            "Partition \"{partition}\" is not valid for resource \"arn:{partition}:{filled}\"."
        );
        return Err((LintCode::InvalidPartition, message));
    }
    if arn != Some("arn") {
        return invalid_arn();
    }
    let [service, region, account, path] = rest;
    let Some(service) = service.filter(|service| !service.contains(['*', '?'])) else {
        let message = "Resource vendor must be fully qualified and cannot contain regexes.";
        return Err((LintCode::InvalidService, message.to_owned()));
    };
    let has_region = region.is_some_and(|region| !region.is_empty());
    match service {
        "iam" if has_region => {
            let message = format!("IAM resource {} cannot contain region information.", quoted());
            Err((LintCode::ArnRegionNotAllowed, message))
        }
        "iam" if !path.is_none_or(is_iam_resource) => {
            let known = IAM_RESOURCE_PREFIXES.join(", ");
            let message =
                format!("IAM resource path must either be \"*\", root, or start with {known}.");
            Err((LintCode::InvalidArnResource, message))
        }
        // Access points have a region and an account.
        "s3" if has_region && account.is_none_or(str::is_empty) => {
            let message = format!("Resource {} can not contain region information.", quoted());
            Err((LintCode::ArnRegionNotAllowed, message))
        }
        _ => Ok(()),
    }
}

/// Returns `true` if `path` is a valid resource field of an IAM ARN. Accepts two prefixes that
/// AWS's message omits: role templates, used by AWS managed policies, and access keys, used by
/// quarantines.
fn is_iam_resource(path: &str) -> bool {
    let mut known = IAM_RESOURCE_PREFIXES.iter().chain(&["role-template/", "access-key/"]);
    matches!(path, "*" | "root") || known.any(|start| path.starts_with(start))
}
