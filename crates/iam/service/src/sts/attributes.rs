//! Computes a new session's tags and source identity from the request and the calling session.

use std::collections::BTreeSet;

use tidegate_authn::{SessionAttributes, SessionTag};
use tidegate_model::{CallerRef, DUPLICATE_TAG_KEYS, Rejection, RejectionKind, record::Tag};
use tidegate_policy::{Context, Value, global_keys};

use super::invalid;
use crate::ServiceError;

/// Maximum number of tags per session.
const TAGS_MAX: usize = 50;
/// Maximum lengths of a tag's key and value.
const KEY_CHARS_MAX: usize = 128;
const VALUE_CHARS_MAX: usize = 256;

fn invalid_parameter(message: &str) -> ServiceError {
    Rejection::new(RejectionKind::InvalidParameterValue, message).into()
}

fn is_same_key(a: &str, b: &str) -> bool {
    a.eq_ignore_ascii_case(b)
}

/// Rejects session tags that are too long, reserved or duplicated.
pub fn check_tags(tags: &[Tag]) -> Result<(), ServiceError> {
    let mut keys = BTreeSet::new();
    for tag in tags {
        let has_valid_length = (1..=KEY_CHARS_MAX).contains(&tag.key.chars().count())
            && tag.value.chars().count() <= VALUE_CHARS_MAX;
        if !has_valid_length {
            return Err(invalid(format!(
                "The tag with key `{}` is too long, or has no key.",
                tag.key
            )));
        }
        if tag.key.get(..4).is_some_and(|start| is_same_key(start, "aws:")) {
            return Err(invalid("Tag keys that begin with `aws:` are reserved for system use."));
        }
        if !keys.insert(tag.key.to_ascii_lowercase()) {
            return Err(invalid_parameter(DUPLICATE_TAG_KEYS));
        }
    }
    Ok(())
}

/// Merges the requested tags with the calling session's transitive tags.
fn tags(
    caller: &CallerRef,
    requested: &[Tag],
    transitive: &[String],
) -> Result<Vec<SessionTag>, ServiceError> {
    check_tags(requested)?;
    let is_transitive =
        |tag: &&Tag| caller.transitive_tag_keys.iter().any(|key| is_same_key(key, &tag.key));
    let inherited: Vec<&Tag> = caller.session_tags.iter().filter(is_transitive).collect();
    if requested.iter().any(|tag| inherited.iter().any(|t| is_same_key(&t.key, &tag.key))) {
        return Err(invalid_parameter(
            "One of the specified transitive tag keys can't be set because it conflicts with a \
             transitive tag key from the calling session.",
        ));
    }
    let is_known = |key: &&String| {
        requested.iter().any(|t| is_same_key(&t.key, key))
            || inherited.iter().any(|t| is_same_key(&t.key, key))
    };
    if !transitive.iter().all(|key| is_known(&key)) {
        return Err(invalid_parameter(
            "The specified transitive tag key must be included in the requested tags.",
        ));
    }
    if requested.len() + inherited.len() > TAGS_MAX {
        return Err(invalid(format!("A session has at most {TAGS_MAX} tags.")));
    }
    let session_tag = |tag: &Tag, transitive: bool| SessionTag {
        key: tag.key.clone(),
        value: tag.value.clone(),
        transitive,
    };
    let inherited = inherited.iter().map(|tag| session_tag(tag, true));
    let requested = requested
        .iter()
        .map(|tag| session_tag(tag, transitive.iter().any(|key| is_same_key(key, &tag.key))));
    Ok(inherited.chain(requested).collect())
}

/// Returns the new session's source identity. Once set, it cannot change along a role chain.
fn source_identity(caller: &CallerRef, requested: &str) -> Result<String, ServiceError> {
    let current = &caller.source_identity;
    if !current.is_empty() && !requested.is_empty() && current != requested {
        let message = format!(
            "The source identity `{current}` of the calling session can't be changed to \
             `{requested}`."
        );
        return Err(ServiceError::denied(message));
    }
    let chosen = if current.is_empty() { requested } else { current };
    if !(chosen.is_empty() || tidegate_authn::is_session_name(chosen)) {
        return Err(invalid(format!(
            "the source identity `{chosen}` must be 2 to 64 letters, digits or +=,.@_-"
        )));
    }
    Ok(chosen.to_owned())
}

/// Returns the attributes of a new role session.
pub(crate) fn attributes(
    caller: &CallerRef,
    requested: &[Tag],
    transitive: &[String],
    identity: &str,
) -> Result<SessionAttributes, ServiceError> {
    Ok(SessionAttributes {
        tags: tags(caller, requested, transitive)?,
        source_identity: source_identity(caller, identity)?,
        // As in AWS, `AssumeRole` credentials do not record MFA authentication.
        mfa_at: None,
        ..SessionAttributes::default()
    })
}

/// Adds the condition keys for the requested tags and source identity. Inherited tags already
/// appear as the caller's principal tags.
pub fn add_session_context_keys(
    context: &mut Context,
    requested: &[Tag],
    transitive: &[String],
    identity: &str,
) {
    context.mark_iam_tag_keys(tidegate_policy::TagKeyCase::Ignored);
    for tag in requested {
        context
            .insert(&global_keys::tag_key(global_keys::REQUEST_TAG, &tag.key), tag.value.as_str());
    }
    if !requested.is_empty() {
        let keys: Vec<String> = requested.iter().map(|tag| tag.key.clone()).collect();
        context.insert(global_keys::TAG_KEYS, Value::Many(keys));
    }
    if !transitive.is_empty() {
        context.insert("sts:TransitiveTagKeys", Value::Many(transitive.to_vec()));
    }
    if !identity.is_empty() {
        context.insert("sts:SourceIdentity", identity);
    }
}
