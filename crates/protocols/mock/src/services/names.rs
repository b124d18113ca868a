//! Checks that a name, ARN or URL can refer to only one resource.
//!
//! Upstreams parse identifiers leniently. If one could take an identifier for another resource than
//! the gateway does, a client could act on a resource that it was not authorized for.

use tidegate_base::ArnRef;
use tidegate_gateway_protocol::{Error, Scope};

use super::{invalid, quote, unmapped};
use crate::references::service_of;

const IDENTIFIER_BYTES_MAX: usize = 2048;
/// The types of RDS resources that moto finds by an identifier in any case.
const LOWERCASE_RDS_TYPES: &[&str] = &[
    "cluster",
    "cluster-pg",
    "cluster-snapshot",
    "db",
    "deployment",
    "global-cluster",
    "og",
    "pg",
    "snapshot",
    "subgrp",
];
/// The types of RDS resources whose names can contain a colon, as in `rds:automatic-snapshot`.
const RDS_TYPES_WITH_COLONS: &[&str] = &["cluster-snapshot", "og", "snapshot"];

/// Returns the error for an identifier that could refer to more than one resource.
pub(super) fn ambiguous(text: &str) -> Error {
    invalid(format!("The resource identifier {} is malformed or ambiguous", quote(text)))
}

/// Returns the error for an identifier of a resource that the request cannot act on.
pub(super) fn out_of_scope(text: &str) -> Error {
    let text = quote(text);
    unmapped(format!("{text} is of another type, or outside the request's account or region"))
}

/// Returns an ARN in the request's partition, region and account.
pub(super) fn arn(scope: Scope<'_>, service: &str, resource: &str) -> String {
    format!("arn:{}:{service}:{}:{}:{resource}", scope.partition, scope.region, scope.account)
}

/// Splits an ARN into its fields. Fails if it is malformed.
pub(super) fn parse_arn(text: &str) -> Result<ArnRef<'_>, Error> {
    ArnRef::parse(text).ok_or_else(|| ambiguous(text))
}

/// Returns the table and the index in a DynamoDB ARN. The index is empty in a table's ARN.
pub(super) fn table(arn: &str) -> Result<(&str, &str), Error> {
    let name = parse_arn(arn)?.resource.strip_prefix("table/").ok_or_else(|| ambiguous(arn))?;
    Ok(name.split_once("/index/").unwrap_or((name, "")))
}

/// Returns whether `text` is an ARN in `account`.
pub(super) fn is_in_account(text: &str, account: &str) -> bool {
    ArnRef::parse(text).is_some_and(|arn| arn.account == account)
}

/// Returns the part of an ARN after `prefix`, or the text itself if it is not an ARN.
pub(super) fn strip_arn<'a>(text: &'a str, prefix: &str) -> Result<&'a str, Error> {
    if !text.starts_with("arn:") {
        return Ok(text);
    }
    text.strip_prefix(prefix).ok_or_else(|| out_of_scope(text))
}

/// Requires ASCII letters, digits and `punctuation`, and no segments that a path would collapse.
pub(super) fn check<'a>(name: &'a str, punctuation: &str) -> Result<&'a str, Error> {
    let mut segments = name.strip_prefix('/').unwrap_or(name).split('/');
    let is_valid = name.len() <= IDENTIFIER_BYTES_MAX
        && name.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
        && segments.all(|segment| !["", ".", ".."].contains(&segment))
        && !name.contains("arn:");
    if is_valid { Ok(name) } else { Err(ambiguous(name)) }
}

/// Returns the punctuation that a name may contain if it follows `prefix` in an ARN.
pub(super) fn punctuation(prefix: &str) -> &'static str {
    match service_of(prefix).unwrap_or_default() {
        "dynamodb" | "lambda" | "sns" | "sqs" => "-_.",
        "s3" if prefix.ends_with(':') => "-.",
        // moto ignores everything up to the last slash.
        "ecs" => "-_.:",
        "kms" => "-_/",
        "apigateway" => "-_./+@$*()",
        // moto ignores everything up to the last slash in the name of an event bus.
        "events" if !prefix.ends_with(":event-source/") => "-_.",
        "secretsmanager" | "ssm" | "iam" | "s3" => "-_./+=@,",
        _ => "-_./+=@,:#$",
    }
}

/// Checks an ARN that a request supplies in full, as a resource of an action of `service`.
pub(super) fn check_arn(scope: Scope<'_>, service: &str, text: &str) -> Result<(), Error> {
    let prefix = match service {
        "iam" => arn(Scope { region: "", ..scope }, service, "role/"),
        "cloudfront" => arn(Scope { region: "", ..scope }, service, ""),
        _ => arn(scope, service, ""),
    };
    let resource = text.strip_prefix(&prefix).ok_or_else(|| out_of_scope(text))?;
    check(resource, "-_./+=@,:#$")?;

    // Upstreams often take the last field as the name, so no fields may be appended.
    let fields: Vec<&str> = resource.split([':', '/']).collect();
    let is_valid = match service {
        "sqs" => fields.len() == 1,
        "sns" => {
            !resource.contains(':')
                && matches!(fields.as_slice(), [_] | ["app", _, _] | ["endpoint", _, _, _])
        }
        "lambda" => matches!(fields.as_slice(), [_, _] | ["layer", _, _]),
        "iam" | "ssm" => !resource.contains(':'),
        _ => true,
    };
    if is_valid { Ok(()) } else { Err(ambiguous(text)) }
}

/// Converts an RDS ARN to lowercase if its type's identifiers are not case-sensitive.
pub(super) fn fold_rds_case(arn: &mut String) -> Result<(), Error> {
    let lower = arn.to_ascii_lowercase();
    let resource = ArnRef::parse(&lower).and_then(|parsed| parsed.resource.split_once(':'));
    let Some((kind, name)) = resource else { return Ok(()) };
    // moto also finds a resource by its ARN in capitals, or by the last field of any ARN.
    let has_fields = name.contains(':') && !RDS_TYPES_WITH_COLONS.contains(&kind);
    if has_fields || name.contains("arn:") {
        return Err(ambiguous(arn));
    }
    if LOWERCASE_RDS_TYPES.contains(&kind) {
        *arn = lower;
    }
    Ok(())
}

/// Returns the name in a queue URL of the form `SCHEME://HOST/ACCOUNT/NAME`.
pub(super) fn queue<'a>(scope: Scope<'_>, url: &'a str) -> Result<&'a str, Error> {
    let Some(rest) = url.strip_prefix("https://").or(url.strip_prefix("http://")) else {
        return check(url, "-_.");
    };
    let parts: Vec<&str> = rest.splitn(4, '/').collect();
    let &[host, account, name] = parts.as_slice() else { return Err(ambiguous(url)) };
    let host = check(host, "-_.:[]")?.to_ascii_lowercase();
    if account != scope.account || names_other_region(&host, scope.region) {
        return Err(out_of_scope(url));
    }
    check(name, "-_.")
}

/// Returns whether a host has the form `sqs.REGION` or `REGION.queue` with another region.
fn names_other_region(host: &str, own_region: &str) -> bool {
    let labels: Vec<&str> = host.split(['.', ':']).collect();
    labels.windows(2).any(|pair| match pair {
        ["sqs", label] | [label, "queue"] => {
            let is_region = label.matches('-').count() >= 2;
            is_region && *label != own_region
        }
        _ => false,
    })
}

/// Returns the ARN of a function that is given by name, partial ARN or ARN.
pub(super) fn function(
    scope: Scope<'_>,
    text: &str,
    qualifier: Option<&str>,
) -> Result<String, Error> {
    let prefix = arn(scope, "lambda", "function:");
    let name = match text.strip_prefix(&format!("{}:function:", scope.account)) {
        Some(name) => name,
        None => strip_arn(text, &prefix)?,
    };
    // The name can have a qualifier of its own, which must agree with the parameter.
    let (name, qualifier) = match (name.split_once(':'), qualifier) {
        (Some((_, inner)), Some(outer)) if inner != outer => return Err(ambiguous(text)),
        (Some((name, inner)), _) => (name, Some(inner)),
        (None, outer) => (name, outer),
    };

    let name = check(name, "-_.")?;
    match qualifier {
        None => Ok(format!("{prefix}{name}")),
        // moto ignores the case of `$LATEST`.
        Some(latest @ ("$LATEST" | "$LATEST.PUBLISHED")) => Ok(format!("{prefix}{name}:{latest}")),
        Some(qualifier) => Ok(format!("{prefix}{name}:{}", check(qualifier, "-_")?)),
    }
}

/// Returns the name of an SSM parameter as in its ARN: without a leading slash, version or label.
pub(super) fn parameter<'a>(scope: Scope<'_>, text: &'a str) -> Result<&'a str, Error> {
    let mut name = strip_arn(text, &arn(scope, "ssm", "parameter/"))?;
    if let Some((unqualified, version_or_label)) = name.split_once(':') {
        check(version_or_label, "-_.")?;
        name = unqualified;
    }

    let name = check(name, "-_./")?.trim_start_matches('/');
    if name.to_ascii_lowercase().starts_with("aws/reference") {
        return Err(unmapped("references to secrets are not supported; call Secrets Manager"));
    }
    Ok(name)
}
