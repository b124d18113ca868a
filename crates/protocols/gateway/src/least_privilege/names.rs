//! Recognizes the parts of an ARN that differ each time its resource is created.
//!
//! A name keeps its chosen words, and a generated part after one of them becomes `*`. An ID or a
//! generated prefix follows no such word, so each of its characters becomes `?`.

use tidegate_base::ArnRef;

/// The length of the timestamp and counter that Terraform appends to a `name_prefix`.
const TERRAFORM_SUFFIX: usize = 26;
/// Matches the characters that Secrets Manager appends to a secret's name.
const SECRET_SUFFIX: &str = "-??????";
/// The form of a UUID.
const UUID: &str = "????????-????-????-????-????????????";
/// The length of a UUID without its hyphens.
const UUID_DIGITS: usize = 32;
/// The characters between the words of a name.
const SEPARATORS: [char; 3] = ['-', '_', '.'];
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
    let is_one_word = !base.contains(SEPARATORS);
    if generated_length(base) == Some(base.len()) {
        return Some(mask(base) + extension);
    }
    match prefix(base).filter(|prefix| prefix.contains(char::is_alphanumeric)) {
        Some(prefix) => Some(format!("{}*{extension}", generalize_words(prefix))),
        // A short word with digits is more likely to be chosen, as `ec2s3sync` is.
        None if is_one_word && base.len() >= 12 && is_random(base, false) => {
            Some(mask(base) + extension)
        }
        None => Some(generalize_words(base) + extension),
    }
}

/// Returns the pattern for a name with wildcards for its UUIDs, times and hexadecimal words.
fn generalize_words(name: &str) -> String {
    let mut pattern = String::new();
    let mut has_chosen_word = false;
    let mut rest = name;
    while !rest.is_empty() {
        let generated = generated_length(rest);
        let length = generated.unwrap_or_else(|| first_word(rest).len());
        let (word, tail) = rest.split_at(length);
        match generated {
            Some(_) if has_chosen_word => pattern.push('*'),
            Some(_) => pattern += &mask(word),
            None => {
                has_chosen_word |= !word.is_empty();
                pattern += &escape(word);
            }
        }
        rest = tail.trim_start_matches(SEPARATORS);
        pattern += tail.strip_suffix(rest).unwrap_or_default();
    }
    pattern
}

fn first_word(text: &str) -> &str {
    text.split(SEPARATORS).next().unwrap_or(text)
}

/// Returns the length of the UUID, time or hexadecimal word that `text` starts with.
fn generated_length(text: &str) -> Option<usize> {
    let word = first_word(text);
    let has_digit = word.bytes().any(|byte| byte.is_ascii_digit());
    let is_hex_id = is_hex(word) && (word.len() >= 8 || (word.len() >= 6 && has_digit));
    let is_uuid_first = text
        .split_at_checked(UUID.len())
        .is_some_and(|(start, rest)| is_uuid(start) && first_word(rest).is_empty());
    if is_uuid_first {
        return Some(UUID.len());
    }
    if is_account_id(word) {
        return None;
    }
    time_length(text).or(is_hex_id.then_some(word.len()))
}

/// Returns the length of a leading date or time, such as `2026-01-31` or `20260131T120000Z`.
fn time_length(text: &str) -> Option<usize> {
    let is_numeric = |word: &&str| {
        word.starts_with(|c: char| c.is_ascii_digit())
            && word.bytes().all(|byte| byte.is_ascii_digit() || b"TZtz".contains(&byte))
    };
    let words = text.split(SEPARATORS).take_while(is_numeric);
    let length = words.map(|word| word.len() + 1).sum::<usize>().checked_sub(1)?;
    let digits = text.bytes().take(length).filter(u8::is_ascii_digit).count();
    (text.starts_with("20") && digits >= 8).then_some(length)
}

/// Returns the part of a name that precedes its generated suffix.
fn prefix(name: &str) -> Option<&str> {
    let before = |length: usize, is_generated: fn(&str) -> bool| {
        let (prefix, suffix) = name.split_at_checked(name.len().checked_sub(length)?)?;
        is_generated(suffix).then_some(prefix)
    };
    let before_last_word = || {
        let (rest, word) = name.rsplit_once(SEPARATORS)?;
        name.strip_suffix(word).filter(|_| is_random(word, rest.contains('-')))
    };
    let before_timestamp = || {
        let prefix = name.trim_end_matches(|c: char| c.is_ascii_digit());
        let digits = name.strip_prefix(prefix)?;
        (digits.len() >= 8 && !is_account_id(digits)).then_some(prefix)
    };
    let is_terraform =
        |suffix: &str| is_hex(suffix) && suffix.bytes().take(18).all(|b| b.is_ascii_digit());
    before(UUID.len(), is_uuid)
        .or_else(|| before(TERRAFORM_SUFFIX, is_terraform))
        .or_else(before_last_word)
        .or_else(|| before(UUID_DIGITS, is_hex))
        .or_else(before_timestamp)
}

/// Returns true if a word looks generated. `follows_two_words` is true in the names that
/// `CloudFormation` generates: the stack, the logical ID, and 12 or 13 letters and digits.
fn is_random(word: &str, follows_two_words: bool) -> bool {
    let count = |class: fn(&u8) -> bool| word.bytes().filter(class).count();
    let (length, digits) = (word.len(), count(u8::is_ascii_digit));
    if count(u8::is_ascii_alphanumeric) < length || is_account_id(word) {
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

fn is_account_id(word: &str) -> bool {
    word.len() == 12 && word.bytes().all(|byte| byte.is_ascii_digit())
}

fn is_ec2_id(text: &str) -> bool {
    text.rsplit_once('-').is_some_and(|(_, digits)| digits.len() >= 8 && is_hex(digits))
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn is_uuid(text: &str) -> bool {
    // Some services allow no hyphens in a name.
    let text = text.replace('_', "-");
    text.len() == UUID.len() && text.split('-').all(is_hex) && mask(&text) == UUID
}

#[cfg(test)]
mod tests;
