//! Converts the policies that moto returns for a stack's resources to those that AWS would have.

use std::{fmt::Write as _, str::Chars};

use serde_json::{Value, json};
use tidegate_base::percent_decode;

/// Returns a policy as JSON. moto returns JSON, percent-encoded JSON or Python's `repr` of a
/// dictionary. Any other text is returned unchanged, for a node to reject.
pub fn policy_document(text: &str) -> String {
    let decoded = text.starts_with('%').then(|| percent_decode(text)).flatten();
    let text = decoded.as_deref().unwrap_or(text);
    let parse = |text: &str| serde_json::from_str::<Value>(text).ok();
    let value = parse(text).or_else(|| parse(&python_to_json(text)?));
    value.map_or_else(|| text.to_owned(), |value| normalize(value).to_string())
}

/// Removes the nulls that `AWS::NoValue` leaves in lists, and turns numbers into strings.
fn normalize(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().filter(|v| !v.is_null()).map(normalize).collect(),
        Value::Object(map) => map.into_iter().map(|(key, value)| (key, normalize(value))).collect(),
        Value::Number(number) => number.to_string().into(),
        other => other,
    }
}

fn python_to_json(text: &str) -> Option<String> {
    const WORDS: [(&str, &str); 4] = [
        ("True", "true"),
        ("False", "false"),
        ("None", "null"),
        // YAML reads a version without quotes as a date.
        ("datetime.date(2012, 10, 17)", "\"2012-10-17\""),
    ];
    let (mut json, mut rest) = (String::new(), text);
    loop {
        let end = rest.find(['\'', '"']).unwrap_or(rest.len());
        let (code, literal) = rest.split_at(end);
        json += &WORDS.iter().fold(code.to_owned(), |code, (from, to)| code.replace(from, to));
        let mut chars = literal.chars();
        let Some(quote) = chars.next() else { return Some(json) };
        write!(json, "{}", Value::String(python_string(&mut chars, quote)?)).ok()?;
        rest = chars.as_str();
    }
}

/// Reads the rest of a string literal.
fn python_string(chars: &mut Chars<'_>, quote: char) -> Option<String> {
    let mut text = String::new();
    loop {
        text.push(match chars.next()? {
            c if c == quote => return Some(text),
            '\\' => match chars.next()? {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'x' => code_point(chars, 2)?,
                'u' => code_point(chars, 4)?,
                'U' => code_point(chars, 8)?,
                c => c,
            },
            c => c,
        });
    }
}

fn code_point(chars: &mut Chars<'_>, digits: usize) -> Option<char> {
    char::from_u32(u32::from_str_radix(&chars.take(digits).collect::<String>(), 16).ok()?)
}

fn statements(policy: &str) -> Vec<Value> {
    let policy = serde_json::from_str::<Value>(policy).unwrap_or_default();
    policy.get("Statement").and_then(Value::as_array).cloned().unwrap_or_default()
}

/// Returns the ID and JSON of each statement in moto's policy of a function. moto leaves the
/// properties of an `AWS::Lambda::Permission` that it does not know in the statement.
pub fn function_statements(policy: &str) -> Vec<(String, String)> {
    let convert = |statement: Value| {
        let Value::Object(mut members) = statement else { return None };
        members.remove("FunctionName");
        if let Some(principal) = members.get_mut("Principal").filter(|p| !p.is_object())
            && principal.as_str() != Some("*")
        {
            *principal = json!({"AWS": principal.clone()});
        }
        for (name, operator) in
            [("FunctionUrlAuthType", "StringEquals"), ("InvokedViaFunctionUrl", "Bool")]
        {
            let Some(value) = members.remove(name) else { continue };
            let conditions = members.entry("Condition").or_insert(json!({})).as_object_mut()?;
            let keys = conditions.entry(operator).or_insert(json!({})).as_object_mut()?;
            keys.insert(format!("lambda:{name}"), value);
        }
        let id = members.get("Sid")?.as_str()?.to_owned();
        Some((id, normalize(Value::Object(members)).to_string()))
    };
    statements(policy).into_iter().filter_map(convert).collect()
}

/// Adds, replaces or removes a statement of a function's policy. Returns `None` if none is left.
pub fn with_statement(policy: &str, id: &str, statement: Option<&str>) -> Option<String> {
    let mut all = statements(policy);
    all.retain(|statement| statement.get("Sid").and_then(Value::as_str) != Some(id));
    all.extend(statement.and_then(|text| serde_json::from_str::<Value>(text).ok()));
    let policy = || json!({"Version": "2012-10-17", "Id": "default", "Statement": all}).to_string();
    (!all.is_empty()).then(policy)
}
