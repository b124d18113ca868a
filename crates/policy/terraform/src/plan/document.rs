//! Builds the JSON of an `aws_iam_policy_document` from its arguments, as the provider does.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use tidegate_policy_analysis::review::Placeholders;

use super::value::Json;

pub(super) const ARGUMENTS: [&str; 7] = [
    "version",
    "policy_id",
    "statement",
    "source_json",
    "source_policy_documents",
    "override_policy_documents",
    "override_json",
];
const LISTS: [(&str, &str); 4] = [
    ("actions", "Action"),
    ("not_actions", "NotAction"),
    ("resources", "Resource"),
    ("not_resources", "NotResource"),
];

/// Returns the document, or `None` if its structure is unknown.
pub(super) fn build(arguments: &Value) -> Option<String> {
    let documents = |names: [&str; 2]| -> Option<Vec<Value>> {
        let texts = names.iter().flat_map(|name| arguments.at(name).strings());
        texts.filter(|text| !text.is_empty()).map(|text| serde_json::from_str(text).ok()).collect()
    };
    let own: Option<Vec<_>> = blocks(arguments.at("statement"))?.iter().map(statement).collect();
    let mut layers = documents(["source_json", "source_policy_documents"])?;
    layers.push(json!({
        "Version": arguments.at("version").as_str().unwrap_or("2012-10-17"),
        "Id": arguments.at("policy_id"),
        "Statement": own?,
    }));
    layers.extend(documents(["override_policy_documents", "override_json"])?);

    let (mut document, mut version, mut statements) = (Map::new(), "", Vec::<&Value>::new());
    for layer in &layers {
        // The provider ignores the case of keys, so a key that is skipped here could be read there.
        let keys = ["Version", "Id", "Statement"];
        if layer.fields().any(|(key, _)| !keys.contains(&key.as_str())) {
            return None;
        }
        version = version.max(keyword(layer.at("Version"))?);
        if !layer.at("Id").text().is_empty() {
            document.insert("Id".into(), layer.at("Id").clone());
        }
        for new in blocks(layer.at("Statement"))? {
            let sid = if layers.len() > 1 { keyword(new.at("Sid"))? } else { "" };
            match statements.iter_mut().find(|old| !sid.is_empty() && old.at("Sid") == sid) {
                Some(old) => *old = new,
                None => statements.push(new),
            }
        }
    }
    document.insert("Version".into(), version.into());
    if !statements.is_empty() {
        document.insert("Statement".into(), json!(statements));
    }
    serde_json::to_string_pretty(&document).ok()
}

fn statement(block: &Value) -> Option<Value> {
    let effect = Some(keyword(block.at("effect"))?).filter(|effect| !effect.is_empty());
    let mut fields = BTreeMap::from([("Effect", json!(effect.unwrap_or("Allow")))]);
    if !block.at("sid").text().is_empty() {
        fields.insert("Sid", block.at("sid").clone());
    }
    for (argument, element) in LISTS {
        let mut values = block.at(argument).strings();
        values.sort_unstable_by(|a, b| b.cmp(a));
        if !values.is_empty() {
            fields.insert(element, list(&values));
        }
    }
    for (argument, element) in [("principals", "Principal"), ("not_principals", "NotPrincipal")] {
        let principals = group(blocks(block.at(argument))?.iter(), "type", "identifiers")?;
        if principals == json!({"*": "*"}) {
            fields.insert(element, "*".into());
        } else if principals != json!({}) {
            fields.insert(element, principals);
        }
    }
    let (conditions, mut operators) = (blocks(block.at("condition"))?, Map::new());
    for condition in conditions {
        let test = keyword(condition.at("test"))?;
        let same = conditions.iter().filter(|other| other.at("test") == test);
        operators.insert(test.into(), group(same, "variable", "values")?);
    }
    if !operators.is_empty() {
        fields.insert("Condition", operators.into());
    }
    Some(json!(fields))
}

/// Concatenates the `values` of the blocks that have the same `key`.
fn group<'a>(blocks: impl Iterator<Item = &'a Value>, key: &str, values: &str) -> Option<Value> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for block in blocks {
        let key = block.at(key).as_str().filter(|key| !Placeholders::is_arbitrary(key))?;
        groups.entry(key).or_default().extend(block.at(values).strings());
    }
    Some(groups.into_iter().map(|(key, values)| (key, list(&values))).collect())
}

fn list(values: &[&str]) -> Value {
    let convert = |value: &&str| Value::from(value.replace("&{", "${"));
    if let [value] = values { convert(value) } else { values.iter().map(convert).collect() }
}

fn blocks(value: &Value) -> Option<&[Value]> {
    let is_list = value.is_null() || value.is_array();
    (is_list && value.items().iter().all(Value::is_object)).then(|| value.items())
}

fn keyword(value: &Value) -> Option<&str> {
    Some(value.text()).filter(|text| Placeholders::is_known(text))
}
