//! Resolves the policies in a test case: JSON strings, inline YAML and references.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_yaml::Value as Yaml;

use super::{cache::PolicyCache, schema::KindSpec};
use crate::service_control::{FULL_ACCESS, FULL_ACCESS_NAME};
use tidegate_base::Arn;
use tidegate_policy::{
    CompiledPolicy, PolicyDocument, PolicyKind, PolicySource, Principal, aws_managed, iam_arn,
    internals::json_string,
};

/// Returns the contents of a file that a test refers to, or a human-readable error.
pub type Loader<'a> = &'a dyn Fn(&str) -> Result<String, String>;

/// ARN prefix of AWS managed policies.
const AWS_MANAGED: &str = "arn:aws:iam::aws:policy/";
/// Maximum nesting when converting YAML to JSON. The policy parser rejects anything deeper.
const DEPTH_MAX: usize = 32;

impl KindSpec {
    pub(crate) fn kind(self) -> PolicyKind {
        match self {
            Self::Identity => PolicyKind::Identity,
            Self::Boundary => PolicyKind::Boundary,
            Self::Session => PolicyKind::Session,
            Self::Resource => PolicyKind::Resource,
            Self::Trust => PolicyKind::Trust,
            Self::Scp => PolicyKind::ServiceControl,
            Self::Rcp => PolicyKind::ResourceControl,
        }
    }
}

/// A resolved policy's name and JSON text.
pub(crate) struct PolicyText {
    pub(crate) name: String,
    pub(crate) text: String,
}

/// Resolves the value of a policy field. Inline policies are called `default_name`.
pub(crate) fn resolve(
    policies: &BTreeMap<String, Yaml>,
    value: &Yaml,
    default_name: &str,
    loader: Loader<'_>,
) -> Result<PolicyText, String> {
    let Yaml::String(text) = value else {
        let file = value.get("file").and_then(Yaml::as_str);
        return resolve_inline(value, file.unwrap_or(default_name), loader);
    };

    // A string is a document, the ARN of an AWS managed policy, or a name.
    if text.trim_start().starts_with('{') {
        return Ok(PolicyText { name: default_name.to_owned(), text: text.clone() });
    }
    if text.starts_with(AWS_MANAGED) {
        let found = aws_managed::find(text)
            .ok_or_else(|| format!("unknown AWS managed policy `{text}`"))?;
        return Ok(PolicyText { name: text.clone(), text: found.document.to_string() });
    }
    match policies.get(text) {
        Some(named) => resolve_inline(named, text, loader),
        None if text == FULL_ACCESS_NAME => {
            Ok(PolicyText { name: text.clone(), text: FULL_ACCESS.to_owned() })
        }
        None => Err(format!("unknown policy `{text}`")),
    }
}

/// Resolves a JSON string, a YAML mapping or `{file: ...}`.
fn resolve_inline(value: &Yaml, name: &str, loader: Loader<'_>) -> Result<PolicyText, String> {
    let text = match value {
        Yaml::String(text) => text.clone(),
        Yaml::Mapping(members) if members.len() == 1 && members.contains_key("file") => {
            let Some(Yaml::String(file)) = members.get("file") else {
                return Err("`file` must be a file name".to_owned());
            };
            policy_text(&loader(file)?)?
        }
        Yaml::Mapping(_) => to_json(value)?,
        _ => return Err("a policy must be a name, a mapping or a JSON string".to_owned()),
    };
    Ok(PolicyText { name: name.to_owned(), text })
}

/// Converts the contents of a JSON or YAML policy file to JSON.
///
/// JSON is returned unchanged and unvalidated, so that policy errors refer to the original lines.
///
/// # Errors
///
/// Fails if the text is neither JSON nor a YAML mapping.
pub fn policy_text(file: &str) -> Result<String, String> {
    if file.trim_start().starts_with(['{', '[', '"']) {
        return Ok(file.to_owned());
    }
    let value: Yaml = tidegate_yaml::from_str(file).map_err(|error| error.to_string())?;
    match value {
        Yaml::Mapping(_) => to_json(&value),
        _ => Err("expected a policy in JSON or YAML".to_owned()),
    }
}

/// Parses and compiles a policy. Errors include its name.
pub(crate) fn compile(
    policy: PolicyText,
    kind: PolicyKind,
    source: PolicySource,
    cache: &PolicyCache,
) -> Result<Arc<CompiledPolicy>, String> {
    let PolicyText { name, text } = policy;
    cache.get_or_compute((kind, source, text), |(_, source, text)| {
        let document = PolicyDocument::parse(text, kind)
            .map_err(|error| format!("invalid policy `{name}`: {error}"))?;
        Ok(Arc::new(CompiledPolicy::compile(source.clone(), &document)))
    })
}

/// Returns the source of an identity policy: managed if `name` is an ARN, otherwise inline in the
/// principal.
pub(crate) fn identity_source(name: &str, principal: &Principal) -> PolicySource {
    if let Ok(arn) = Arn::parse(name) {
        return PolicySource::Managed(arn);
    }
    let owner: Arc<str> = iam_arn::name(&principal.principal_arn).into();
    let name: Arc<str> = name.into();
    if iam_arn::has_type(&principal.principal_arn, "role") {
        PolicySource::RoleInline { role: owner, name }
    } else {
        PolicySource::UserInline { user: owner, name }
    }
}

/// Returns the source of a permissions boundary, synthesizing an ARN if `name` is not one.
pub(crate) fn boundary_source(name: &str, principal: &Principal) -> Result<PolicySource, String> {
    let account = principal.account.map_or_default(|account| account.to_string());
    let text = if name.starts_with("arn:") {
        name.to_owned()
    } else {
        format!("arn:aws:iam::{account}:policy/{name}")
    };
    Arn::parse(&text).map(PolicySource::Boundary).map_err(|error| error.to_string())
}

/// Converts YAML to single-line JSON, preserving key order.
pub(crate) fn to_json(value: &Yaml) -> Result<String, String> {
    let mut out = String::new();
    write_json(&mut out, value, 0)?;
    Ok(out)
}

fn write_json(out: &mut String, value: &Yaml, depth: usize) -> Result<(), String> {
    if depth > DEPTH_MAX {
        return Err("the policy is nested too deeply".to_owned());
    }
    match value {
        Yaml::Null => out.push_str("null"),
        Yaml::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        Yaml::Number(number) => out.push_str(&number.to_string()),
        Yaml::String(text) => out.push_str(&json_string(text)),
        Yaml::Sequence(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    out.push_str(", ");
                }
                write_json(out, item, depth + 1)?;
            }
            out.push(']');
        }
        Yaml::Mapping(members) => {
            out.push('{');
            for (index, (key, item)) in members.iter().enumerate() {
                if index > 0 {
                    out.push_str(", ");
                }
                let Yaml::String(key) = key else {
                    return Err("policy keys must be strings".to_owned());
                };
                out.push_str(&json_string(key));
                out.push_str(": ");
                write_json(out, item, depth + 1)?;
            }
            out.push('}');
        }
    }
    Ok(())
}

/// Converts a scalar condition value to a string.
pub(crate) fn scalar(value: &Yaml) -> Option<String> {
    match value {
        Yaml::Bool(value) => Some(value.to_string()),
        Yaml::Number(number) => Some(number.to_string()),
        Yaml::String(text) => Some(text.clone()),
        _ => None,
    }
}
