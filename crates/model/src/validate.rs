//! What names, paths and documents must look like (AWS IAM API reference).

use std::sync::Arc;

use tidegate_policy::{CompiledPolicy, PolicyDocument, PolicyError, PolicyKind, PolicySource, aws};

use crate::{
    Command, DOCUMENT_BYTES_MAX, MANAGED_POLICY_MAX, TAGS_MAX,
    record::Tag,
    rejection::{Rejection, RejectionKind},
    resource::{Change, ChangeResource},
};

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '+' | '=' | ',' | '.' | '@' | '-')
}

/// A user, group, role or policy name; gives it in lower case.
pub(crate) fn name(what: &str, text: &str, max: usize) -> Result<String, Rejection> {
    let well_formed = (1..=max).contains(&text.len()) && text.chars().all(is_name_char);
    if well_formed {
        Ok(text.to_ascii_lowercase())
    } else {
        let shown: String = text.chars().take(140).collect();
        Err(Rejection::invalid(format!(
            "The specified value for {what} is invalid: `{shown}`. It must contain only alphanumeric characters and/or the following: +=,.@_- and have 1 to {max} of them."
        )))
    }
}

/// The name of an inline policy.
pub(crate) fn inline_name(text: &str) -> Result<String, Rejection> {
    name("policyName", text, 128)
}

/// A path; empty means `/`.
pub(crate) fn path(text: &str) -> Result<String, Rejection> {
    if text.is_empty() {
        return Ok("/".to_owned());
    }
    let well_formed = text.len() <= 512
        && text.starts_with('/')
        && text.ends_with('/')
        && !text.contains("//")
        && text.bytes().all(|b| (0x21..=0x7e).contains(&b));
    if well_formed {
        Ok(text.to_owned())
    } else {
        let shown: String = text.chars().take(140).collect();
        Err(Rejection::invalid(format!(
            "The specified value for path is invalid: `{shown}`. It must begin and end with / and contain only alphanumeric characters and/or / characters."
        )))
    }
}

/// An account alias: lower case letters, digits and single hyphens, and no account's number.
pub(crate) fn alias(text: &str) -> Result<(), Rejection> {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let number = text.len() == 12 && text.chars().all(|c| c.is_ascii_digit());
    let hyphens = text.starts_with('-') || text.ends_with('-') || text.contains("--");
    let sized = (3..=63).contains(&text.len());
    if sized && text.chars().all(allowed) && !hyphens && !number {
        return Ok(());
    }
    let shown: String = text.chars().take(140).collect();
    Err(Rejection::new(
        RejectionKind::InvalidInput,
        format!(
            "The account alias `{shown}` is not 3 to 63 of lower case letters, digits and single hyphens between them, or is twelve digits."
        ),
    ))
}

/// AWS's sentence where two keys differ in case alone, or not at all.
pub const DUPLICATE_TAG_KEYS: &str =
    "Duplicate tag keys found. Please note that Tag keys are case insensitive.";

/// Tags: keys unique without regard to case, sizes as AWS has them.
pub(crate) fn tags(tags: &[Tag]) -> Result<(), Rejection> {
    if tags.len() > TAGS_MAX {
        return Err(Rejection::limit("TagsPerEntity", TAGS_MAX));
    }
    for (n, tag) in tags.iter().enumerate() {
        let sized =
            (1..=128).contains(&tag.key.chars().count()) && tag.value.chars().count() <= 256;
        let again = tags.iter().take(n).any(|t| t.key.eq_ignore_ascii_case(&tag.key));
        if again {
            return Err(Rejection::new(RejectionKind::InvalidInput, DUPLICATE_TAG_KEYS));
        }
        if !sized {
            let message = format!("The tag with key `{}` is too long, or has no key.", tag.key);
            return Err(Rejection::new(RejectionKind::InvalidInput, message));
        }
    }
    Ok(())
}

/// Refuses a command with descriptions or tags that a terminal would obey: AWS takes no control characters
/// there but those of lines.
pub fn check_texts(command: &Command) -> Result<(), Rejection> {
    let (tags, description) = match command {
        Command::CreateUser(c) => (c.tags.as_slice(), ""),
        Command::CreateRole(c) => (c.tags.as_slice(), c.description.as_str()),
        Command::CreatePolicy(c) => (c.tags.as_slice(), c.description.as_str()),
        Command::UpdateRole(c) => (&[][..], c.description.as_deref().unwrap_or_default()),
        Command::ChangeTags(c) => (c.put.as_slice(), ""),
        _ => return Ok(()),
    };
    let tags = tags.iter().flat_map(|tag| [tag.key.as_str(), tag.value.as_str()]);
    let is_obeyed = |c: char| c.is_control() && !matches!(c, '\t' | '\n' | '\r');
    if tags.chain([description]).any(|text| text.contains(is_obeyed)) {
        return Err(Rejection::invalid("Tags and descriptions have no control characters."));
    }
    Ok(())
}

/// Refuses a command that sets or removes tags that AWS reserves for itself: keys that begin with
/// `aws:`, whatever their case. Policies trust such tags.
pub fn check_reserved_tags(command: &Command) -> Result<(), Rejection> {
    let mut keys: Vec<&str> = Vec::new();
    let tags = match command {
        Command::CreateUser(c) => c.tags.as_slice(),
        Command::CreateRole(c) => &c.tags,
        Command::CreatePolicy(c) => &c.tags,
        Command::ChangeTags(c) => {
            keys.extend(c.remove.iter().map(String::as_str));
            &c.put
        }
        Command::ChangeResource(ChangeResource { change: Some(Change::Create(new)), .. }) => {
            &new.tags
        }
        _ => return Ok(()),
    };
    keys.extend(tags.iter().map(|t| t.key.as_str()));
    let is_reserved =
        |key: &str| key.get(..4).is_some_and(|start| start.eq_ignore_ascii_case("aws:"));
    if keys.into_iter().any(is_reserved) {
        let message = "Tag keys that begin with `aws:` are reserved for system use.";
        return Err(Rejection::new(RejectionKind::InvalidInput, message));
    }
    Ok(())
}

/// A description.
pub(crate) fn description(text: &str) -> Result<(), Rejection> {
    if text.chars().count() <= 1_000 {
        Ok(())
    } else {
        Err(Rejection::invalid("The description is longer than 1000 characters."))
    }
}

fn malformed(error: &PolicyError) -> Rejection {
    Rejection::new(RejectionKind::MalformedPolicyDocument, error.to_string())
}

/// Refuses a command with a policy that AWS refuses. The serving node asks; `apply` does not, so
/// that these checks can change without a new apply version.
pub fn check_documents(command: &Command) -> Result<(), Rejection> {
    let (text, kind) = match command {
        Command::CreatePolicy(c) => (c.document.as_str(), None),
        Command::CreatePolicyVersion(c) => (c.document.as_str(), None),
        Command::PutInline(c) => (c.document.as_str(), Some(PolicyKind::Identity)),
        Command::CreateRole(c) => (c.trust_policy.as_str(), Some(PolicyKind::Trust)),
        Command::UpdateRole(c) => (c.trust_policy.as_str(), Some(PolicyKind::Trust)),
        _ => return Ok(()),
    };
    // An empty one is none: it deletes, or leaves things as they are. Of one that is too long
    // `apply` tells the limit.
    if text.is_empty() || text.len() > DOCUMENT_BYTES_MAX {
        return Ok(());
    }
    // AWS measures a managed policy before it reads it.
    if kind.is_none() && text.chars().filter(|c| !c.is_whitespace()).count() > MANAGED_POLICY_MAX {
        return Err(Rejection::limit("PolicySize", MANAGED_POLICY_MAX));
    }
    kind.map_or_else(|| aws::check_managed(text), |kind| aws::check(text, kind))
        .map_err(|e| malformed(&e))
}

/// A policy document of at most `max` counted characters.
pub(crate) fn document(
    text: &str,
    kind: PolicyKind,
    max: usize,
    too_long: impl FnOnce() -> Rejection,
) -> Result<PolicyDocument, Rejection> {
    if text.len() > DOCUMENT_BYTES_MAX {
        return Err(too_long());
    }
    let document = PolicyDocument::parse(text, kind).map_err(|e| malformed(&e))?;
    if document.counted_size() > max { Err(too_long()) } else { Ok(document) }
}

/// A stored document, ready to decide. Documents were parsed before they were stored.
pub(crate) fn compiled(
    text: &str,
    kind: PolicyKind,
    source: PolicySource,
) -> Option<Arc<CompiledPolicy>> {
    let document = PolicyDocument::parse(text, kind).ok()?;
    Some(Arc::new(CompiledPolicy::compile(source, &document)))
}
