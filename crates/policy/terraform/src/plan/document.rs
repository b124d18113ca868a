//! Builds the JSON of an `aws_iam_policy_document` from its arguments, as the provider does.
//!
//! The provider merges several documents in order: the sources, the data source's own statements,
//! and the overrides. A statement replaces an earlier one with the same `Sid`.
//!
//! The functions here return `None` if an unknown value could change the structure of the result.

use std::collections::BTreeMap;

use super::json::Json;
use crate::value::{Text, Value};

/// The arguments of the data source.
pub(super) const ARGUMENTS: [&str; 7] = [
    "version",
    "policy_id",
    "statement",
    "source_json",
    "source_policy_documents",
    "override_policy_documents",
    "override_json",
];

/// An argument of a `statement` block, and the element of a policy that it becomes.
struct Element {
    argument: &'static str,
    name: &'static str,
}

const LIST_ELEMENTS: [Element; 4] = [
    Element { argument: "actions", name: "Action" },
    Element { argument: "not_actions", name: "NotAction" },
    Element { argument: "resources", name: "Resource" },
    Element { argument: "not_resources", name: "NotResource" },
];
const PRINCIPAL_ELEMENTS: [Element; 2] = [
    Element { argument: "principals", name: "Principal" },
    Element { argument: "not_principals", name: "NotPrincipal" },
];

type Members = BTreeMap<Text, Json>;

/// Returns the document for an object of the [`ARGUMENTS`].
pub(super) fn build(arguments: &Value) -> Option<Json> {
    let mut documents = parse_documents(arguments.get("source_json"))?;
    documents.extend(parse_documents(arguments.get("source_policy_documents"))?);
    documents.push(own_document(arguments)?);
    documents.extend(parse_documents(arguments.get("override_policy_documents"))?);
    documents.extend(parse_documents(arguments.get("override_json"))?);
    merge(&documents)
}

fn parse_documents(argument: &Value) -> Option<Vec<Json>> {
    texts(argument).iter().filter(|text| !text.is_empty()).map(Json::parse).collect()
}

/// Returns the document of the data source's own `statement` blocks.
fn own_document(arguments: &Value) -> Option<Json> {
    let version = arguments.get("version").text().unwrap_or_else(|| "2012-10-17".into());
    let id = arguments.get("policy_id").text().unwrap_or_default();
    let statements: Option<_> = blocks(arguments.get("statement"))?.iter().map(statement).collect();
    Some(Json::Object(Members::from([
        ("Version".into(), Json::String(version)),
        ("Id".into(), Json::String(id)),
        ("Statement".into(), Json::Array(statements?)),
    ])))
}

fn merge(documents: &[Json]) -> Option<Json> {
    let mut merged = Members::new();
    let mut version = "";
    let mut statements = Vec::<Json>::new();
    for document in documents {
        // The provider ignores the case of keys, so a key that is skipped here could be read there.
        if let Json::Object(members) = document
            && members
                .keys()
                .any(|key| !matches!(key.known(), Some("Version" | "Id" | "Statement")))
        {
            return None;
        }

        version = version.max(known_member(document, "Version")?);
        if let Some(Json::String(id)) = document.get("Id")
            && !id.is_empty()
        {
            merged.insert("Id".into(), Json::String(id.clone()));
        }

        for new in statements_of(document)? {
            // In a single document, nothing is replaced, so the `Sid` can be unknown.
            let sid = if documents.len() > 1 { known_member(new, "Sid")? } else { "" };
            let is_replaced = |old: &Json| !sid.is_empty() && known_member(old, "Sid") == Some(sid);
            match statements.iter_mut().find(|old| is_replaced(old)) {
                Some(old) => *old = new.clone(),
                None => statements.push(new.clone()),
            }
        }
    }

    merged.insert("Version".into(), version.into());
    if !statements.is_empty() {
        merged.insert("Statement".into(), Json::Array(statements));
    }
    Some(Json::Object(merged))
}

/// Returns the statements of a document, which the provider accepts only as a list of objects.
fn statements_of(document: &Json) -> Option<&[Json]> {
    match document.get("Statement") {
        None => Some(&[]),
        Some(Json::Array(items)) if items.iter().all(|item| matches!(item, Json::Object(_))) => {
            Some(items)
        }
        Some(_) => None,
    }
}

/// Returns a string member that is known. It is empty if the object has no such string.
fn known_member<'a>(object: &'a Json, key: &str) -> Option<&'a str> {
    match object.get(key) {
        Some(Json::String(text)) => text.known(),
        _ => Some(""),
    }
}

/// Converts a `statement` block.
fn statement(block: &Value) -> Option<Json> {
    let mut members = Members::new();
    let effect = match keyword(block.get("effect"))? {
        "" => "Allow",
        effect => effect,
    };
    members.insert("Effect".into(), effect.into());

    let sid = block.get("sid").text().unwrap_or_default();
    if !sid.is_empty() {
        members.insert("Sid".into(), Json::String(sid));
    }

    for element in &LIST_ELEMENTS {
        let mut values = texts(block.get(element.argument));
        // The provider sorts in descending order.
        values.sort_by_cached_key(|value| std::cmp::Reverse(value.render()));
        if !values.is_empty() {
            members.insert(element.name.into(), one_or_many(&values));
        }
    }

    let everyone = Members::from([("*".into(), "*".into())]);
    for element in &PRINCIPAL_ELEMENTS {
        let principals = group(blocks(block.get(element.argument))?, "type", "identifiers")?;
        if principals == everyone {
            members.insert(element.name.into(), "*".into());
        } else if !principals.is_empty() {
            members.insert(element.name.into(), Json::Object(principals));
        }
    }

    let operators = condition(blocks(block.get("condition"))?)?;
    if !operators.is_empty() {
        members.insert("Condition".into(), Json::Object(operators));
    }
    Some(Json::Object(members))
}

/// Converts the `condition` blocks of a statement.
fn condition(blocks: &[Value]) -> Option<Members> {
    let mut by_operator = BTreeMap::<_, Vec<_>>::new();
    for block in blocks {
        by_operator.entry(keyword(block.get("test"))?).or_default().push(block.clone());
    }

    let mut operators = Members::new();
    for (operator, blocks) in by_operator {
        operators.insert(operator.into(), Json::Object(group(&blocks, "variable", "values")?));
    }
    Some(operators)
}

/// Concatenates the values of the blocks that have the same key.
fn group(blocks: &[Value], key_argument: &str, values_argument: &str) -> Option<Members> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for block in blocks {
        let key = block.get(key_argument).text().filter(|key| !key.is_arbitrary())?;
        groups.entry(key).or_default().extend(texts(block.get(values_argument)));
    }
    Some(groups.into_iter().map(|(key, values)| (key, one_or_many(&values))).collect())
}

/// Returns one value as a string, and any other number as an array.
fn one_or_many(values: &[Text]) -> Json {
    // `&{` is the provider's notation for a policy variable.
    let convert = |value: &Text| Json::String(value.replace("&{", "${"));
    match values {
        [value] => convert(value),
        _ => Json::Array(values.iter().map(convert).collect()),
    }
}

/// Returns the strings of an argument. An unknown list is one unknown string.
fn texts(argument: &Value) -> Vec<Text> {
    argument.items().iter().filter_map(Value::text).collect()
}

/// Returns the nested blocks of one type, if their number is known.
fn blocks(value: &Value) -> Option<&[Value]> {
    let blocks = value.items();
    blocks.iter().all(|block| block.as_object().is_some()).then_some(blocks)
}

/// Returns a string that is known. It is empty if the argument is not set.
fn keyword(value: &Value) -> Option<&str> {
    if value.is_null() { Some("") } else { value.known_str() }
}
