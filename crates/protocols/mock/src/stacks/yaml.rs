//! Parses a template within limits, and writes it in a form that has only one interpretation.

use std::fmt;

use percent_encoding::percent_decode_str;
use tidegate_yaml::Value;

/// Parses JSON or YAML. The result has no tags or merge keys: functions have their long form.
pub(super) fn parse(text: &str) -> Result<Value, String> {
    if may_have_python_tags(text) {
        return Err("YAML tags for Python are not allowed".into());
    }
    tidegate_yaml::parse_template(text).map_err(|error| error.to_string())
}

/// Returns whether a text could have a YAML tag with which moto would call a Python function. A tag
/// can be percent-encoded, and a `%TAG` directive can define another prefix for it.
fn may_have_python_tags(text: &str) -> bool {
    let decoded = percent_decode_str(text).decode_utf8_lossy();
    text.contains("%TAG") || decoded.contains("!!python/") || decoded.contains("2002:python/")
}

/// Writes a value on one line of printable ASCII, with every string in quotes.
pub(super) fn write(value: &Value, out: &mut impl fmt::Write) -> fmt::Result {
    match value {
        Value::Null => out.write_str("null"),
        Value::Bool(value) => write!(out, "{value}"),
        Value::Number(number) => write!(out, "{number}"),
        Value::String(text) => {
            out.write_char('"')?;
            text.chars().try_for_each(|c| match c {
                '"' | '\\' => write!(out, "\\{c}"),
                ' '..='~' => out.write_char(c),
                _ => write!(out, "\\U{:08x}", u32::from(c)),
            })?;
            out.write_char('"')
        }
        Value::Sequence(items) => {
            out.write_char('[')?;
            for item in items {
                write(item, out)?;
                out.write_str(", ")?;
            }
            out.write_char(']')
        }
        Value::Mapping(members) => {
            out.write_char('{')?;
            for (key, value) in members {
                write(key, out)?;
                out.write_str(": ")?;
                write(value, out)?;
                out.write_str(", ")?;
            }
            out.write_char('}')
        }
    }
}
