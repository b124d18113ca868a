//! Rejects parameters with which moto would act on more than the authorized resources.
//!
//! These checks need only the request. Those that need a look-up are in `side_effects.rs`.

use tidegate_base::ArnRef;
use tidegate_gateway_protocol::Error;

use super::{
    aws_owned, ec2, invalid,
    kms::AWS_ALIAS,
    names,
    request::{Encoding, Request},
    unmapped,
};

/// The types of Lambda resources that can have tags.
const TAGGED_LAMBDA_TYPES: [&str; 4] =
    ["capacity-provider", "code-signing-config", "event-source-mapping", "function"];
/// The subset that moto implements. It reads any other type as the name of a function.
const MOTO_TAGGED_LAMBDA_TYPES: [&str; 2] = ["event-source-mapping", "function"];

/// Fails if a request has such a parameter.
pub(super) fn check(request: &Request) -> Result<(), Error> {
    check_tags(request)?;
    match request.service() {
        "ec2" => ec2::check(request),
        "kms" => check_kms(request),
        "lambda" => check_lambda(request),
        "route53" => check_route53(request),
        "secretsmanager" => check_secrets_manager(request),
        "sns" => check_sns(request),
        "sqs" => check_sqs(request),
        "ssm" => check_ssm(request),
        _ => Ok(()),
    }
}

/// Returns the text of a member, which is empty if it is absent.
fn text<'a>(request: &'a Request, member: &str) -> Result<&'a str, Error> {
    Ok(request.text(member)?.unwrap_or_default())
}

fn check_kms(request: &Request) -> Result<(), Error> {
    match request.operation() {
        "CreateKey" => {
            let has_spec = request.member("KeySpec")?.is_some();
            let has_legacy_spec = request.member("CustomerMasterKeySpec")?.is_some();
            if has_spec && has_legacy_spec {
                return Err(invalid("Specify either KeySpec or CustomerMasterKeySpec"));
            }
            Ok(())
        }
        // moto reserves only some of these. The key would count as AWS managed.
        "CreateAlias" | "UpdateAlias" if text(request, "AliasName")?.starts_with(AWS_ALIAS) => {
            let message = "Aliases that begin with alias/aws/ are reserved for AWS managed keys";
            Err(Error::service(400, "InvalidAliasNameException", message))
        }
        // moto retires the token's grant, whichever key it belongs to.
        "RetireGrant" if request.member("GrantToken")?.is_some() => {
            Err(unmapped("the key of a GrantToken is not known; use KeyId and GrantId"))
        }
        _ => Ok(()),
    }
}

fn check_lambda(request: &Request) -> Result<(), Error> {
    match request.operation() {
        // With such an alias, `DeleteFunction` would delete a version other than the one named.
        "CreateAlias" => {
            let name = names::check(text(request, "Name")?, "-_")?;
            if name.bytes().all(|byte| byte.is_ascii_digit()) {
                return Err(invalid("The name of an alias cannot be a number"));
            }
        }
        // moto stores such a configuration, and then fails to list any function.
        "CreateFunction" | "UpdateFunctionConfiguration" if request.is_for_moto => {
            if let Some(config) = request.member("VpcConfig")?
                && !config.map()?.is_empty()
                && !config.map()?.contains_key("SecurityGroupIds")
            {
                return Err(invalid("VpcConfig must have SecurityGroupIds"));
            }
        }
        "ListTags" | "TagResource" | "UntagResource" => {
            let types: &[&str] =
                if request.is_for_moto { &MOTO_TAGGED_LAMBDA_TYPES } else { &TAGGED_LAMBDA_TYPES };
            check_lambda_type(text(request, "Resource")?, types)?;
        }
        _ => {}
    }
    if request.operation.locations.contains_key("VersionNumber") {
        check_layer_version(text(request, "VersionNumber")?)?;
    }
    Ok(())
}

fn check_route53(request: &Request) -> Result<(), Error> {
    // moto ignores the type, so a zone could be tagged as a health check, whose ID is a UUID.
    if matches!(request.operation(), "ChangeTagsForResource" | "ListTagsForResource") {
        let id = text(request, "ResourceId")?;
        let kind = if id.contains('-') { "healthcheck" } else { "hostedzone" };
        if text(request, "ResourceType")? != kind {
            return Err(names::ambiguous(id));
        }
    }
    Ok(())
}

fn check_secrets_manager(request: &Request) -> Result<(), Error> {
    match request.operation() {
        "RotateSecret" => check_lambda_type(text(request, "RotationLambdaARN")?, &["function"]),
        "CreateSecret" | "ReplicateSecretToRegions" => check_new_secret(request),
        _ => Ok(()),
    }
}

fn check_sns(request: &Request) -> Result<(), Error> {
    // moto delivers to the resource of the protocol's service that has the same name.
    if request.operation() == "Subscribe" {
        let protocol = text(request, "Protocol")?;
        let endpoint = text(request, "Endpoint")?;
        if matches!(protocol, "lambda" | "sqs")
            && endpoint.starts_with("arn:")
            && ArnRef::parse(endpoint).is_none_or(|arn| arn.service != protocol)
        {
            return Err(invalid("The endpoint does not match the protocol"));
        }
    }
    Ok(())
}

fn check_sqs(request: &Request) -> Result<(), Error> {
    match request.operation() {
        // In moto, a missing receipt handle matches every message in the queue.
        "ChangeMessageVisibility" | "DeleteMessage" => {
            request.body.required("ReceiptHandle")?.text()?;
        }
        // moto compiles the prefix as a regular expression, which can block it for all clients.
        "ListQueues" => {
            let prefix = text(request, "QueueNamePrefix")?;
            if !prefix.is_empty() {
                names::check(prefix, "-_.")?;
            }
        }
        _ => {}
    }
    Ok(())
}

fn check_ssm(request: &Request) -> Result<(), Error> {
    match request.operation() {
        // moto accepts some of these names. The document would be authorized as one of AWS's.
        "CreateDocument" if aws_owned::is_document(text(request, "Name")?) => {
            Err(invalid("Document names that start with AWS or Amazon are reserved"))
        }
        // moto stores such a name as it is, and then fails to list any parameter.
        "PutParameter" if text(request, "Name")?.contains(':') => {
            Err(names::ambiguous(text(request, "Name")?))
        }
        _ => Ok(()),
    }
}

/// Requires a plain decimal integer. moto also accepts `01` and `0_1`, which would evade a `Deny`.
fn check_layer_version(version: &str) -> Result<(), Error> {
    let is_plain = version.parse::<u64>().is_ok_and(|number| number.to_string() == version);
    if is_plain { Ok(()) } else { Err(names::ambiguous(version)) }
}

/// Requires the service's own form of a tag list. Another form would satisfy a condition on
/// `aws:RequestTag`, although moto does not apply it.
fn check_tags(request: &Request) -> Result<(), Error> {
    let (key, value) = match request.service() {
        "kms" => ("TagKey", "TagValue"),
        "cloudwatch" | "dynamodb" | "events" | "secretsmanager" | "sns" | "ssm" => ("Key", "Value"),
        "lambda" | "sqs" => return check_tag_map(request),
        _ => return Ok(()),
    };
    let malformed = || invalid(format!("Tags must be a list of {key} and {value} pairs"));
    if let Encoding::Form(pairs) = &request.encoding
        && pairs
            .iter()
            .any(|(name, _)| name.starts_with("Tags.") && !name.starts_with("Tags.member."))
    {
        return Err(malformed());
    }
    for tag in request.items("Tags")? {
        // moto ends the listing of a table's tags at an empty key, which would hide the rest.
        let has_key = tag.optional_text(key)?.is_some_and(|text| !text.is_empty());
        if !has_key || tag.map()?.keys().any(|name| name != key && name != value) {
            return Err(malformed());
        }
    }
    Ok(())
}

/// Requires a map of tags. moto would store the names of a list element's members as a tag.
fn check_tag_map(request: &Request) -> Result<(), Error> {
    let is_valid = if let Encoding::Form(pairs) = &request.encoding {
        // The only valid names are `Tag.N.Key` and `Tag.N.Value`.
        pairs.iter().filter_map(|(name, _)| name.strip_prefix("Tag.")).all(|name| {
            matches!(name.trim_start_matches(|c: char| c.is_ascii_digit()), ".Key" | ".Value")
        })
    } else {
        let member = if request.operation() == "CreateQueue" { "tags" } else { "Tags" };
        request.member(member)?.is_none_or(|tags| tags.map().is_ok())
    };
    if is_valid { Ok(()) } else { Err(invalid("Tags must be a map of keys to values")) }
}

/// Requires a Lambda ARN, if there is one, to have one of these resource `types`.
/// moto reads the end of any other Lambda ARN as a function's name and qualifier.
fn check_lambda_type(arn: &str, types: &[&str]) -> Result<(), Error> {
    let kind = ArnRef::parse(arn).and_then(|arn| arn.resource.split(':').next());
    let is_known = arn.is_empty() || kind.is_some_and(|kind| types.contains(&kind));
    if is_known { Ok(()) } else { Err(names::ambiguous(arn)) }
}

fn check_new_secret(request: &Request) -> Result<(), Error> {
    if request.is_true("ForceOverwriteReplicaSecret")? {
        return Err(unmapped("ForceOverwriteReplicaSecret deletes secrets in other regions"));
    }
    // moto uses this tag as the ARN's suffix, so the ARN could be that of another secret.
    let tags = request.entries("Tags")?;
    if tags.iter().any(|(key, _)| *key == "_custom_id_") {
        return Err(invalid("A secret cannot be created with the tag _custom_id_"));
    }
    Ok(())
}
