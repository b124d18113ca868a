//! Validation of names, paths, tags and policy documents, following the AWS IAM API reference.

use std::sync::Arc;

use tidegate_policy::{CompiledPolicy, PolicyDocument, PolicyKind, PolicySource, TagKeyCase};

use crate::{DOCUMENT_BYTES_MAX, Rejection, RejectionKind, TAGS_MAX, record::Tag};

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '+' | '=' | ',' | '.' | '@' | '-')
}

/// Validates a user, group, role or policy name and returns it in lowercase.
pub(crate) fn name(parameter: &str, text: &str, max: usize) -> Result<String, Rejection> {
    let well_formed = (1..=max).contains(&text.len()) && text.chars().all(is_name_char);
    if well_formed {
        Ok(text.to_ascii_lowercase())
    } else {
        let message = format!(
            "The specified value for {parameter} is invalid. It must contain only alphanumeric \
             characters and/or the following: +=,.@_-"
        );
        let hint = format!("(expected 1 to {max} such characters, found `{text:.140}`)");
        Err(Rejection::invalid(message).with_hint(hint))
    }
}

/// Validates an inline policy name and returns it in lowercase.
pub(crate) fn inline_name(text: &str) -> Result<String, Rejection> {
    name("policyName", text, 128)
}

/// Validates a path. An empty path becomes `/`.
pub(crate) fn path(text: &str) -> Result<String, Rejection> {
    if text.contains("//") {
        return Err(invalid_path(text));
    }
    device_path(text)
}

/// Like [`path`], for an MFA device, whose path can have empty segments.
pub(crate) fn device_path(text: &str) -> Result<String, Rejection> {
    if text.is_empty() {
        return Ok("/".to_owned());
    }
    let well_formed = text.len() <= 512
        && text.starts_with('/')
        && text.ends_with('/')
        && text.bytes().all(|b| (0x21..=0x7e).contains(&b));
    if well_formed { Ok(text.to_owned()) } else { Err(invalid_path(text)) }
}

fn invalid_path(text: &str) -> Rejection {
    Rejection::invalid(
        "The specified value for path is invalid. It must begin and end with / and contain only \
         alphanumeric characters and/or / characters.",
    )
    .with_hint(format!("The path is `{text:.140}`."))
}

/// Validates an account alias: lowercase letters, digits and single hyphens, and not in the form of
/// an account ID.
pub(crate) fn alias(text: &str) -> Result<(), Rejection> {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let is_account_id = text.len() == 12 && text.chars().all(|c| c.is_ascii_digit());
    let has_bad_hyphens = text.starts_with('-') || text.ends_with('-') || text.contains("--");
    let is_length_valid = (3..=63).contains(&text.len());
    if is_length_valid && text.chars().all(allowed) && !has_bad_hyphens && !is_account_id {
        return Ok(());
    }
    Err(Rejection::invalid_input(format!(
        "The account alias `{text:.140}` is invalid. It must be 3 to 63 lowercase letters, \
         digits and non-consecutive hyphens, must not begin or end with a hyphen, and must \
         not be a 12-digit number."
    )))
}

/// AWS's error message for tag keys that are equal when case is ignored.
pub const DUPLICATE_TAG_KEYS: &str =
    "Duplicate tag keys found. Please note that Tag keys are case insensitive.";

/// Returns `true` if two keys name the same tag.
pub(crate) fn is_same_tag_key(case: TagKeyCase, a: &str, b: &str) -> bool {
    match case {
        TagKeyCase::Ignored => a.eq_ignore_ascii_case(b),
        TagKeyCase::Distinct => a == b,
    }
}

/// Rejects a tag key that looks like one of Tidegate's settings. It would have no effect.
fn check_not_a_setting(key: &str) -> Result<(), Rejection> {
    if !key.split_once(':').is_some_and(|(prefix, _)| prefix.eq_ignore_ascii_case("tidegate")) {
        return Ok(());
    }
    let message = "Tag keys that begin with `tidegate:` are reserved, because security controls \
                   are not tags. To require MFA for a user, run `tidegate user require-mfa USER`, \
                   or set `require_mfa = true` in a seed file.";
    Err(Rejection::invalid_input(message))
}

/// Validates tags against AWS's limits, and checks that their keys are unique and not reserved.
pub(crate) fn tags(tags: &[Tag], case: TagKeyCase) -> Result<(), Rejection> {
    if tags.len() > TAGS_MAX {
        let message = "The number of tags has reached the maximum limit.";
        let hint = format!("The limit is {TAGS_MAX}.");
        return Err(Rejection::new(RejectionKind::LimitExceeded, message).with_hint(hint));
    }
    for (n, tag) in tags.iter().enumerate() {
        check_not_a_setting(&tag.key)?;
        let is_length_valid =
            (1..=128).contains(&tag.key.chars().count()) && tag.value.chars().count() <= 256;
        let is_duplicate = tags.iter().take(n).any(|t| is_same_tag_key(case, &t.key, &tag.key));
        if is_duplicate {
            let message = match case {
                TagKeyCase::Ignored => DUPLICATE_TAG_KEYS,
                TagKeyCase::Distinct => "Duplicate tag keys found.",
            };
            return Err(Rejection::invalid_input(message));
        }
        if !is_length_valid {
            let message = format!(
                "The tag with key `{}` is invalid. Keys must have 1 to 128 characters, and \
                 values at most 256.",
                tag.key
            );
            return Err(Rejection::invalid_input(message));
        }
    }
    Ok(())
}

/// Validates the length of a description.
pub(crate) fn description(text: &str) -> Result<(), Rejection> {
    if text.chars().count() <= 1_000 {
        Ok(())
    } else {
        Err(Rejection::invalid("The description is longer than 1000 characters."))
    }
}

/// Parses a policy document of at most `max` characters, excluding whitespace.
pub(crate) fn document(
    text: &str,
    kind: PolicyKind,
    max: usize,
    too_long: impl FnOnce() -> Rejection,
) -> Result<PolicyDocument, Rejection> {
    if text.len() > DOCUMENT_BYTES_MAX {
        return Err(too_long());
    }
    let document = PolicyDocument::parse(text, kind).map_err(|e| Rejection::malformed(&e))?;
    if document.counted_size() > max { Err(too_long()) } else { Ok(document) }
}

/// Compiles a stored document. Documents are validated before they are stored.
pub(crate) fn compile_policy(
    text: &str,
    kind: PolicyKind,
    source: PolicySource,
) -> Option<Arc<CompiledPolicy>> {
    let document = PolicyDocument::parse(text, kind).ok()?;
    Some(Arc::new(CompiledPolicy::compile(source, &document)))
}
