//! Builds the condition keys of a test case.
//!
//! A case must predict the real decision. For an action of AWS, a key that AWS defines as
//! multivalued follows AWS's rules. Any other list is an application's, as in the decision API.

use serde::Deserialize as _;
use tidegate_policy::{Action, Context, SessionContext, Value, catalog, global_keys};
use tidegate_yaml::Value as Yaml;

use super::{
    document::scalar,
    principal::PrincipalSpec,
    resolve::ResolveError,
    schema::{CaseSpec, FileSpec, OrderedMap},
};

/// Merges the case's contexts, of which later ones take precedence.
pub(super) fn request_context(
    file: &FileSpec,
    case: &CaseSpec,
    principal: &PrincipalSpec,
    targets: &[(Action, String)],
) -> Result<Context, ResolveError> {
    let is_aws = targets.iter().all(|(action, _)| catalog::service(action.service()).is_some());
    let follows_aws =
        |key: &str| is_aws && catalog::condition_key(key).is_some_and(|key| key.multivalued);
    let mut context = Context::default();
    for part in case.context.iter().flat_map(|many| &many.0) {
        let keys = match part {
            Yaml::String(name) => {
                file.contexts.get(name).ok_or_else(|| format!("unknown context `{name}`"))?.clone()
            }
            Yaml::Mapping(_) => OrderedMap::<Yaml>::deserialize(part)
                .map_err(|error| format!("invalid context: {error}"))?,
            _ => return Err("a context must be a name or a mapping".to_owned().into()),
        };
        for (key, value) in parse(&keys)?.iter() {
            let value = if follows_aws(key) { value.clone() } else { supplied_value(key, value) };
            context.insert(key, value);
        }
    }
    context.mark_supplied_lists(|key| !follows_aws(key));
    add_repeated_tags(&mut context, global_keys::PRINCIPAL_TAG, &principal.tags.0);
    if let Some(tags) = &case.resource_tags {
        add_repeated_tags(&mut context, global_keys::RESOURCE_TAG, &tags.0);
    }
    Ok(context)
}

/// Builds the session context. Rejects keys that are not session keys, since they would be ignored.
pub(super) fn session(spec: &PrincipalSpec) -> Result<Option<SessionContext>, ResolveError> {
    let mut keys = Context::default();
    for (key, value) in parse(&spec.session)?.iter() {
        let [value] = value.as_slice() else {
            return Err(format!("the session key `{key}` takes one value").into());
        };
        keys.insert(key, value.as_str());
    }
    let session = SessionContext::from_context(&keys);
    let is_session_key =
        |key: &str| session.as_ref().is_some_and(|session| session.get(key).is_some());
    match keys.iter().find(|(key, _)| !is_session_key(key)) {
        Some((key, _)) => Err(format!("`{key}` is not a session key; move it to `context`").into()),
        None => Ok(session),
    }
}

/// Parses condition keys from YAML. Keys that differ only in case share their values.
fn parse(keys: &OrderedMap<Yaml>) -> Result<Context, ResolveError> {
    let mut context = Context::default();
    for (key, value) in &keys.0 {
        let value = match value {
            Yaml::Sequence(items) => {
                items.iter().map(scalar).collect::<Option<Vec<_>>>().map(Value::Many)
            }
            one => scalar(one).map(Value::One),
        };
        let mut value = value.ok_or_else(|| {
            format!("the value of `{key}` must be a string, number, boolean or a list of those")
        })?;
        if let Some(earlier) = context.get(key) {
            value = Value::Many([earlier.as_slice(), value.as_slice()].concat());
        }
        context.insert(key, value);
    }
    Ok(context)
}

/// Returns the value as the decision API receives it, where a list of one is a single value.
fn supplied_value(key: &str, value: &Value) -> Value {
    Value::from_supplied(catalog::condition_key(key), value.as_slice())
}

/// Keeps a tag from hiding a later one with the same key.
fn add_repeated_tags(context: &mut Context, prefix: &str, tags: &[(String, String)]) {
    for (key, value) in tags {
        let first = tags.iter().find(|(other, _)| other.eq_ignore_ascii_case(key));
        if first.is_some_and(|(_, first)| first != value) {
            context.add_possible_tag_value(&global_keys::tag_key(prefix, key), value);
        }
    }
}
