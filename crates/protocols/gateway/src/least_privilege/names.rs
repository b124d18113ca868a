//! Recognizes the parts of an ARN that differ each time its resource is created.
//!
//! A name keeps its prefix, and only its generated suffix becomes `*`. An ID has no prefix, so each
//! of its characters becomes `?`.

use tidegate_base::ArnRef;

/// The length of the timestamp and counter that Terraform appends to a `name_prefix`.
const TERRAFORM_SUFFIX: usize = 26;
/// Matches the characters that Secrets Manager appends to a secret's name.
const SECRET_SUFFIX: &str = "-??????";
/// The form of a UUID.
const UUID: &str = "????????-????-????-????-????????????";
/// The EC2 resource types whose ARNs have a chosen name instead of an ID.
const EC2_NAMED_TYPES: [&str; 2] = ["key-pair", "placement-group"];
/// The collections of API Gateway whose members have generated IDs.
const API_COLLECTIONS: [&str; 11] = [
    "apikeys",
    "apis",
    "authorizers",
    "deployments",
    "integrations",
    "keys",
    "requestvalidators",
    "resources",
    "restapis",
    "routes",
    "usageplans",
];

/// Escapes the characters that are special in a policy.
pub(super) fn escape(text: &str) -> String {
    text.replace('$', "${$}").replace('*', "${*}").replace('?', "${?}")
}

/// Splits off a part that the service itself adds to a name, and returns the pattern for it.
pub(super) fn split_service_suffix(arn: &str) -> Option<(&str, &'static str)> {
    let ArnRef { service, resource, .. } = ArnRef::parse(arn)?;
    let (suffix, pattern) = match (service, &*resource.split(['/', ':']).collect::<Vec<_>>()) {
        ("secretsmanager", ["secret", ..]) => {
            let suffix = resource.get(resource.rfind('-')?..)?;
            (Some(suffix).filter(|suffix| suffix.len() == SECRET_SUFFIX.len())?, SECRET_SUFFIX)
        }
        ("cloudformation", ["stack" | "stackset" | "changeSet", _, id]) => (*id, "*"),
        // A resource that the request creates has no ID yet.
        ("ec2", [kind, id]) if !EC2_NAMED_TYPES.contains(kind) && (*id == "*" || is_ec2_id(id)) => {
            (*id, "*")
        }
        ("logs", ["log-group", _, .., "*"]) if resource.ends_with(":*") => ("*", "*"),
        _ => return None,
    };
    Some((arn.strip_suffix(suffix)?, pattern))
}

/// Returns the pattern for `arn` with wildcards for its generated parts, if it has any.
pub(super) fn generalize(arn: &str) -> Option<String> {
    let ArnRef { service, account, resource, .. } = ArnRef::parse(arn)?;
    if account == "aws" {
        return None;
    }
    let mut pattern = arn.strip_suffix(resource)?.to_owned();
    let mut previous = "";
    for part in resource.split_inclusive(['/', ':']) {
        let name = part.strip_suffix(['/', ':']).unwrap_or(part);
        // A stream's label is the time of its creation.
        if service == "dynamodb" && previous == "stream" && name.contains('T') {
            return Some(pattern + "*");
        }
        let is_api_id = service == "apigateway" && API_COLLECTIONS.contains(&previous);
        let replaced = if is_api_id { Some(mask(name)) } else { generalize_name(name) };
        pattern += &replaced.unwrap_or_else(|| escape(name));
        pattern += part.strip_prefix(name)?;
        previous = name;
    }
    (pattern != escape(arn)).then_some(pattern)
}

fn mask(id: &str) -> String {
    id.chars().map(|c| if c == '-' { c } else { '?' }).collect()
}

fn generalize_name(name: &str) -> Option<String> {
    let is_extension = |text: &str| text.len() <= 5 && text.bytes().all(|b| b.is_ascii_lowercase());
    let base = name.rsplit_once('.').filter(|(_, end)| is_extension(end)).map_or(name, |(b, _)| b);
    let extension = name.strip_prefix(base)?;
    if is_uuid(base) || (base.len() >= TERRAFORM_SUFFIX && is_hex(base)) {
        return Some(mask(base) + extension);
    }
    let prefix = prefix(base).filter(|prefix| prefix.contains(char::is_alphanumeric))?;
    Some(format!("{}*{extension}", escape(prefix)))
}

/// Returns the part of a name that precedes its generated suffix.
fn prefix(name: &str) -> Option<&str> {
    let before = |length: usize, is_generated: fn(&str) -> bool| {
        let (prefix, suffix) = name.split_at_checked(name.len().checked_sub(length)?)?;
        is_generated(suffix).then_some(prefix)
    };
    let before_last_word = || {
        let (rest, word) = name.rsplit_once(['-', '_', '.'])?;
        name.strip_suffix(word).filter(|_| is_random(word, rest.contains('-')))
    };
    let is_terraform =
        |suffix: &str| is_hex(suffix) && suffix.bytes().take(18).all(|b| b.is_ascii_digit());
    before(UUID.len(), is_uuid)
        .or_else(|| before(TERRAFORM_SUFFIX, is_terraform))
        .or_else(before_last_word)
}

/// Returns true if a word looks generated. `follows_two_words` is true in the names that
/// `CloudFormation` generates: the stack, the logical ID, and 12 or 13 letters and digits.
fn is_random(word: &str, follows_two_words: bool) -> bool {
    let count = |class: fn(&u8) -> bool| word.bytes().filter(class).count();
    let (length, digits) = (word.len(), count(u8::is_ascii_digit));
    let is_account_id = length == 12 && digits == length;
    if count(u8::is_ascii_alphanumeric) < length || is_account_id {
        return false;
    }
    // Words such as `s3bucket` and `oauth2proxy` change between letters and digits only twice.
    let pairs = word.bytes().zip(word.bytes().skip(1));
    let changes = pairs.filter(|(a, b)| a.is_ascii_digit() != b.is_ascii_digit()).count();
    let is_mixed = digits > 0 || count(u8::is_ascii_uppercase) >= 5;
    (length >= 8 && is_hex(word))
        || (length >= 6 && changes >= 3)
        || (follows_two_words && matches!(length, 12 | 13) && is_mixed)
}

fn is_ec2_id(text: &str) -> bool {
    text.rsplit_once('-').is_some_and(|(_, digits)| digits.len() >= 8 && is_hex(digits))
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn is_uuid(text: &str) -> bool {
    text.len() == UUID.len() && text.split('-').all(is_hex) && mask(text) == UUID
}

#[cfg(test)]
mod tests;
