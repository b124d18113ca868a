//! `cargo xtask catalog`: packs the service authorization reference into the file that the policy
//! crate embeds.
//!
//! The input has one JSON object per line and service, as `policy_sentry` 0.15.2 (MIT) extracts it
//! from AWS's documentation. The output is zlib-compressed, tab-separated text, in which repeated
//! names are replaced by indexes into the service's own lists:
//!
//! | line | fields |
//! |--|--|
//! | `S` | service prefix and name; the lines up to the next `S` belong to it |
//! | `K` | condition key, type |
//! | `R` | resource type, ARN pattern, condition keys (0-based indexes of `K` lines) |
//! | `A` | action, first letter of its access level, resource types, condition keys, dependent actions |
//!
//! An action's resource type is an index into the `R` lines, followed by `!` if it is required, and
//! by `.` and an index for each condition key that applies.

use std::{collections::BTreeMap, fs, path::Path};

use serde_json::{Map, Value};

/// The file that the policy crate embeds.
const OUTPUT_PATH: &str = "crates/policy/engine/data/service-authorization.txt.zlib";

/// The highest zlib compression level.
const COMPRESSION_LEVEL: u8 = 9;

/// The access levels and their one-letter codes.
const ACCESS_LEVELS: [(&str, &str); 5] = [
    ("List", "L"),
    ("Read", "R"),
    ("Write", "W"),
    ("Permissions management", "P"),
    ("Tagging", "T"),
];

/// Reads the reference and writes the packed file. Returns `true` on success.
pub(crate) fn pack(root: &Path, source: &Path) -> bool {
    let packed = fs::read_to_string(source).map_err(|e| e.to_string()).and_then(|text| {
        let lines = encode(&text)?;
        let bytes = miniz_oxide::deflate::compress_to_vec_zlib(lines.as_bytes(), COMPRESSION_LEVEL);
        fs::write(root.join(OUTPUT_PATH), &bytes).map_err(|e| e.to_string())?;
        Ok((lines.len(), bytes.len()))
    });
    match &packed {
        Ok((lines, bytes)) => println!("{OUTPUT_PATH}: compressed {lines} bytes to {bytes}"),
        Err(error) => println!("{}: {error}", source.display()),
    }
    packed.is_ok()
}

/// Encodes the reference. Services, keys, resource types and actions are sorted by name.
fn encode(text: &str) -> Result<String, String> {
    let mut services = BTreeMap::new();
    // Normalize the reference's three spellings of the tag key placeholder.
    let text = text.replace("/<key>\"", "/${TagKey}\"").replace("/tag-key\"", "/${TagKey}\"");
    for (number, line) in text.lines().enumerate() {
        let service: Value =
            serde_json::from_str(line).map_err(|e| format!("line {}: {e}", number + 1))?;
        let prefix = field(&service, "prefix")?.to_owned();
        let lines = encode_service(&service).map_err(|e| format!("{prefix}: {e}"))?;
        services.insert(prefix, lines);
    }
    Ok(services.into_values().flatten().collect::<Vec<_>>().join("\n"))
}

fn encode_service(service: &Value) -> Result<Vec<String>, String> {
    let mut lines =
        vec![format!("S\t{}\t{}", field(service, "prefix")?, field(service, "service")?)];
    let keys = keys(service)?;
    lines.extend(keys.iter().map(|(name, kind)| format!("K\t{name}\t{kind}")));
    let keys = NameIndex::new(keys.keys().copied());
    let resources = members(service, "resources")?;
    for (name, resource) in &resources {
        let resource_keys = keys.join(list(resource, "condition_keys")?, ",")?;
        lines.push(format!("R\t{name}\t{}\t{resource_keys}", field(resource, "arn")?));
    }
    let types = NameIndex::new(resources.keys().copied());
    for (name, action) in members(service, "actions")? {
        let level = field(action, "access_level")?;
        let known = ACCESS_LEVELS.iter().find(|(known, _)| *known == level);
        let (_, level) = known.ok_or_else(|| format!("unknown access level `{level}`"))?;
        let resources = action_resources(action, &types, &keys)?;
        let action_keys = keys.join(list(action, "condition_keys")?, ",")?;
        let dependent = list(action, "dependent_actions")?.join(",");
        lines.push(format!("A\t{name}\t{level}\t{resources}\t{action_keys}\t{dependent}"));
    }
    match lines.iter().find(|line| line.contains('\n')) {
        Some(line) => Err(format!("name contains a line break: {line:?}")),
        None => Ok(lines),
    }
}

/// Returns a service's condition keys and their types.
fn keys(service: &Value) -> Result<BTreeMap<&str, &str>, String> {
    let typed = members(service, "condition_keys")?.into_iter().map(|(name, kind)| {
        Ok((name, kind.as_str().ok_or_else(|| format!("`{name}` has no type"))?))
    });
    typed.collect()
}

/// Encodes an action's resource types and their condition keys.
fn action_resources(action: &Value, types: &NameIndex, keys: &NameIndex) -> Result<String, String> {
    let Some(resources) = action.get("resource_types").and_then(Value::as_object) else {
        return Ok(String::new());
    };
    let encoded = sorted(resources).into_iter().map(|(name, resource)| {
        let index = types.index_of(name)?;
        let required = resource.get("required").and_then(Value::as_bool).unwrap_or_default();
        let keys = keys.join(list(resource, "condition_keys")?, ".")?;
        let separator = if keys.is_empty() { "" } else { "." };
        Ok(format!("{index}{}{separator}{keys}", if required { "!" } else { "" }))
    });
    Ok(encoded.collect::<Result<Vec<_>, String>>()?.join(","))
}

/// Maps names to list indexes. Case-insensitive, because the reference's spelling is inconsistent.
struct NameIndex(BTreeMap<String, usize>);

impl NameIndex {
    fn new<'a>(names: impl Iterator<Item = &'a str>) -> Self {
        Self(names.enumerate().map(|(index, name)| (name.to_ascii_lowercase(), index)).collect())
    }

    fn index_of(&self, name: &str) -> Result<usize, String> {
        let index = self.0.get(&name.to_ascii_lowercase());
        index.copied().ok_or_else(|| format!("`{name}` is referenced but not defined"))
    }

    fn join(&self, names: Vec<&str>, separator: &str) -> Result<String, String> {
        let indexes = names.into_iter().map(|name| Ok(self.index_of(name)?.to_string()));
        Ok(indexes.collect::<Result<Vec<_>, String>>()?.join(separator))
    }
}

fn field<'a>(value: &'a Value, name: &str) -> Result<&'a str, String> {
    value.get(name).and_then(Value::as_str).ok_or_else(|| format!("missing string `{name}`"))
}

fn members<'a>(value: &'a Value, name: &str) -> Result<BTreeMap<&'a str, &'a Value>, String> {
    let members = value.get(name).and_then(Value::as_object);
    members.map(sorted).ok_or_else(|| format!("missing object `{name}`"))
}

fn sorted(members: &Map<String, Value>) -> BTreeMap<&str, &Value> {
    members.iter().map(|(name, value)| (name.as_str(), value)).collect()
}

/// Returns a list of strings, which is empty if the member is absent.
fn list<'a>(value: &'a Value, name: &str) -> Result<Vec<&'a str>, String> {
    let Some(items) = value.get(name) else { return Ok(Vec::new()) };
    let texts = items.as_array().map(|items| items.iter().map(Value::as_str).collect());
    texts.flatten().ok_or_else(|| format!("`{name}` is not a list of strings"))
}

#[cfg(test)]
mod tests;
