//! Parses a template within limits, and writes it in a form that has only one interpretation.

use std::{cell::Cell, fmt};

use percent_encoding::percent_decode_str;
use serde::de::{self, DeserializeSeed, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor};
use serde_yaml_ng::{Mapping, Value};

use super::tree::as_list;

/// The largest size of a template after its aliases are expanded.
const EXPANDED_BYTES_MAX: usize = 4 << 20;
/// The size that each value counts as, in addition to its text.
const VALUE_BYTES: usize = 16;
/// The most opening brackets in YAML. The parser's time is quadratic in their nesting.
const BRACKETS_MAX: usize = 10_000;

/// Parses JSON or YAML. The result has no tags or merge keys: functions have their long form.
pub(super) fn parse(text: &str) -> Result<Value, String> {
    if may_have_python_tags(text) {
        return Err("YAML tags for Python are not allowed".into());
    }
    let text = text.trim_start_matches('\u{feff}');
    let builder = Builder { text, budget: &Cell::new(EXPANDED_BYTES_MAX) };
    if serde_json::from_str::<de::IgnoredAny>(text).is_ok() {
        let json = &mut serde_json::Deserializer::from_str(text);
        return builder.deserialize(json).map_err(|error| error.to_string());
    }
    if text.matches(['[', '{']).count() > BRACKETS_MAX {
        return Err(format!("a template with over {BRACKETS_MAX} brackets must be valid JSON"));
    }
    let yaml = serde_yaml_ng::Deserializer::from_str(text);
    builder.deserialize(yaml).map_err(|error| error.to_string())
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
        Value::Null | Value::Tagged(_) => out.write_str("null"),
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

/// A serde visitor that builds the tree of a template, and fails if it grows too large.
#[derive(Clone, Copy)]
struct Builder<'a> {
    /// The whole template.
    text: &'a str,
    /// The bytes by which the tree can still grow.
    budget: &'a Cell<usize>,
}

impl Builder<'_> {
    fn spend<E: de::Error>(self, bytes: usize) -> Result<(), E> {
        let Some(left) = self.budget.get().checked_sub(bytes) else {
            return Err(E::custom(format!("it expands to over {} MiB", EXPANDED_BYTES_MAX >> 20)));
        };
        self.budget.set(left);
        Ok(())
    }

    /// Returns whether a slice of the template follows a quotation mark. serde does not report
    /// the style of a scalar, so its position is computed from the slice's address.
    fn is_quoted(self, slice: &str) -> bool {
        let offset = slice.as_ptr().addr().wrapping_sub(self.text.as_ptr().addr());
        self.text.get(..offset).is_none_or(|before| before.ends_with(['"', '\'']))
    }
}

impl<'de> DeserializeSeed<'de> for Builder<'_> {
    type Value = Value;

    fn deserialize<D: de::Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        self.spend::<D::Error>(VALUE_BYTES)?;
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Builder<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a template")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Value, E> {
        self.spend::<E>(text.len())?;
        Ok(text.into())
    }

    /// CloudFormation and moto read YAML 1.1, which has more names for booleans.
    fn visit_borrowed_str<E: de::Error>(self, text: &'de str) -> Result<Value, E> {
        match text {
            "yes" | "Yes" | "YES" | "on" | "On" | "ON" if !self.is_quoted(text) => Ok(true.into()),
            "no" | "No" | "NO" | "off" | "Off" | "OFF" if !self.is_quoted(text) => Ok(false.into()),
            _ => self.visit_str(text),
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        std::iter::from_fn(|| items.next_element_seed(self).transpose()).collect()
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut members = Mapping::new();
        while let Some((key, value)) = entries.next_entry_seed(self, self)? {
            if key != "<<" {
                members.insert(key, value);
                continue;
            }
            // A merge key adds the members of other mappings, but does not replace any.
            for (key, value) in as_list(&value).iter().filter_map(Value::as_mapping).flatten() {
                members.entry(key.clone()).or_insert_with(|| value.clone());
            }
        }
        Ok(members.into())
    }

    /// Converts the short form of a function, such as `!Ref Name`.
    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<Value, A::Error> {
        let (tag, content) = tagged.variant::<String>()?;
        self.spend::<A::Error>(VALUE_BYTES + tag.len())?;
        let argument = match content.newtype_variant_seed(self)? {
            Value::String(path) if tag == "GetAtt" => path.splitn(2, '.').collect(),
            Value::Null => "".into(),
            argument => argument,
        };
        let name = if tag == "Ref" || tag == "Condition" { tag } else { format!("Fn::{tag}") };
        Ok(Mapping::from_iter([(name.into(), argument)]).into())
    }
}
