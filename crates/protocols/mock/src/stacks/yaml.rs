//! Parses a template within limits, and writes it in a form that has only one interpretation.

use std::{cell::Cell, fmt};

use percent_encoding::percent_decode_str;
use serde::de::{self, DeserializeSeed, EnumAccess, MapAccess, SeqAccess, VariantAccess, Visitor};
use serde_yaml_ng::{Mapping, Value};

/// The largest size of a template after its aliases are expanded.
const EXPANDED_BYTES_MAX: usize = 4 << 20;
/// The size that each value counts as, in addition to its text.
const VALUE_BYTES: usize = 16;
/// The most opening brackets in YAML. The parser's time is quadratic in their nesting.
const BRACKETS_MAX: usize = 10_000;

/// Parses JSON or YAML. The result has no tags or merge keys: functions have their long form.
pub(super) fn parse(text: &str) -> Result<Value, String> {
    // With these tags, moto would call any Python function.
    let decoded = percent_decode_str(text).decode_utf8_lossy();
    if text.contains("%TAG") || ["!!python/", "2002:python/"].iter().any(|t| decoded.contains(t)) {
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

#[derive(Clone, Copy)]
struct Builder<'a> {
    text: &'a str,
    budget: &'a Cell<usize>,
}

impl Builder<'_> {
    fn spend<E: de::Error>(self, bytes: usize) -> Result<(), E> {
        let too_large =
            || E::custom(format!("it expands to over {} MiB", EXPANDED_BYTES_MAX >> 20));
        self.budget.set(self.budget.get().checked_sub(bytes).ok_or_else(too_large)?);
        Ok(())
    }

    /// Returns whether a slice of the template follows a quotation mark.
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
        self.spend(text.len()).map(|()| text.into())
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
            let merged = value.as_sequence().map_or(std::slice::from_ref(&value), Vec::as_slice);
            for (key, value) in merged.iter().filter_map(Value::as_mapping).flatten() {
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
