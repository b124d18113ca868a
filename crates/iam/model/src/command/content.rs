//! Checks on a command's tags, description and policy document.

use tidegate_policy::{PolicyKind, aws};

use crate::{Command, DOCUMENT_BYTES_MAX, MANAGED_POLICY_MAX, Rejection, record::Tag};

/// The parts of a command that the checks in this module apply to.
#[derive(Default)]
pub(crate) struct Content<'a> {
    pub(crate) tags: &'a [Tag],
    pub(crate) removed_tags: &'a [String],
    pub(crate) description: &'a str,
    /// A policy document, or empty for none.
    pub(crate) document: &'a str,
    /// The kind of `document`, or `None` for a managed policy.
    pub(crate) kind: Option<PolicyKind>,
}

impl Content<'_> {
    /// See [`check_control_characters`].
    pub(crate) fn check_control_characters(&self) -> Result<(), Rejection> {
        let Self { tags, description, .. } = *self;
        let tags = tags.iter().flat_map(|tag| [tag.key.as_str(), tag.value.as_str()]);
        let is_forbidden = |c: char| c.is_control() && !matches!(c, '\t' | '\n' | '\r');
        if tags.chain([description]).any(|text| text.contains(is_forbidden)) {
            return Err(Rejection::invalid(
                "Tags and descriptions cannot contain control characters.",
            ));
        }
        Ok(())
    }

    /// See [`check_reserved_tags`].
    pub(crate) fn check_reserved_tags(&self) -> Result<(), Rejection> {
        let Self { tags, removed_tags, .. } = *self;
        let mut keys = tags.iter().map(|tag| &tag.key).chain(removed_tags);
        let is_reserved =
            |key: &str| key.get(..4).is_some_and(|start| start.eq_ignore_ascii_case("aws:"));
        if keys.any(|key| is_reserved(key)) {
            let message = "Tag keys that begin with `aws:` are reserved for system use.";
            return Err(Rejection::invalid_input(message));
        }
        Ok(())
    }
}

/// Rejects control characters in descriptions and tags, because a terminal could interpret them. As
/// in AWS, tabs and line breaks are allowed.
pub fn check_control_characters(command: &Command) -> Result<(), Rejection> {
    command.content().check_control_characters()
}

/// Rejects a command that sets or removes a tag with the reserved `aws:` prefix, in any case.
/// Policies rely on such tags being trustworthy.
pub fn check_reserved_tags(command: &Command) -> Result<(), Rejection> {
    command.content().check_reserved_tags()
}

/// Rejects a command whose policy document AWS would reject.
///
/// The serving node calls this and `apply` does not, so these checks can change without a new apply
/// version.
pub fn check_documents(command: &Command) -> Result<(), Rejection> {
    let Content { document: text, kind, .. } = command.content();
    // An empty document means "delete" or "no change". `apply` reports the limit for oversized
    // ones.
    if text.is_empty() || text.len() > DOCUMENT_BYTES_MAX {
        return Ok(());
    }
    // AWS checks the size of a managed policy before parsing it.
    if kind.is_none() && text.chars().filter(|c| !c.is_whitespace()).count() > MANAGED_POLICY_MAX {
        return Err(Rejection::limit("PolicySize", MANAGED_POLICY_MAX));
    }
    kind.map_or_else(|| aws::check_managed(text), |kind| aws::check(text, kind))
        .map_err(|e| Rejection::malformed(&e))
}
