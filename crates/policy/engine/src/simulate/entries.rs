//! Converts typed context entries to a request context.

use core::net::IpAddr;

use tidegate_base::parse_date;

use super::{ContextEntry, SimulationError};
use crate::{
    Context, Value, base64,
    condition::{boolean, number},
};

/// Valid lengths of a condition key name.
const KEY_NAME_LENGTHS: core::ops::RangeInclusive<usize> = 5..=256;

/// A context key type's name and validator.
type ContextKeyType = (&'static str, fn(&str) -> bool);

const TYPES: [ContextKeyType; 6] = [
    ("string", |_| true),
    ("numeric", |text| number(text).is_some()),
    ("boolean", |text| boolean(text).is_some()),
    ("ip", |text| text.parse::<IpAddr>().is_ok()),
    ("binary", |text| base64::decode(text).is_some()),
    ("date", |text| parse_date(text).is_some()),
];

/// Validates the entries and builds a context from them.
pub(super) fn context(entries: &[ContextEntry]) -> Result<Context, SimulationError> {
    let mut context = Context::default().into_overriding();
    for entry in entries {
        let key = &entry.context_key_name;
        let named = key.split_once(':').is_some_and(|(s, n)| !s.is_empty() && !n.is_empty());
        if !named || !KEY_NAME_LENGTHS.contains(&key.chars().count()) || context.get(key).is_some()
        {
            return Err(SimulationError::ContextKey(key.clone()));
        }
        context.insert(key, value(entry)?);
    }
    Ok(context)
}

fn value(entry: &ContextEntry) -> Result<Value, SimulationError> {
    let (key, values) = (&entry.context_key_name, &entry.context_key_values);
    let default = if values.len() == 1 { "string" } else { "stringList" };
    let found = entry.context_key_type.as_deref().unwrap_or(default);
    let (type_name, is_list) = match found.strip_suffix("List") {
        Some(type_name) => (type_name, true),
        None => (found, false),
    };
    let Some((expected, is_valid)) = TYPES.iter().find(|(name, _)| *name == type_name) else {
        return Err(SimulationError::ContextType { key: key.clone(), found: found.to_owned() });
    };
    if let Some(value) = values.iter().find(|value| !is_valid(value)) {
        let value = value.clone();
        return Err(SimulationError::ContextValue { key: key.clone(), value, expected });
    }
    match (is_list, values.as_slice()) {
        (true, values) => Ok(Value::Many(values.to_vec())),
        (false, [value]) => Ok(Value::One(value.clone())),
        (false, values) => {
            Err(SimulationError::ContextValues { key: key.clone(), found: values.len() })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_entry(
        key: &str,
        values: &[&str],
        type_name: Option<&str>,
    ) -> Result<Value, SimulationError> {
        let entry = ContextEntry {
            context_key_name: key.to_owned(),
            context_key_values: values.iter().map(|value| (*value).to_owned()).collect(),
            context_key_type: type_name.map(str::to_owned),
        };
        context(&[entry]).map(|context| context.get(key).unwrap().clone())
    }

    #[test]
    fn validates_value_type_and_count() {
        let good = [
            ("string", "", ""),
            ("numeric", "-1.5e3", "one"),
            ("boolean", "True", "yes"),
            ("ip", "2001:db8::1", "10.0.0.0/8"),
            ("binary", "QUJD", "Q"),
            ("date", "2026-01-01T00:00:00Z", "tomorrow"),
        ];
        for (type_name, value, invalid) in good {
            assert_eq!(
                parse_entry("aws:Key", &[value], Some(type_name)),
                Ok(value.into()),
                "{type_name}"
            );
            let list = format!("{type_name}List");
            let both = Value::Many(vec![value.to_owned(), value.to_owned()]);
            assert_eq!(
                parse_entry("aws:Key", &[value, value], Some(&list)),
                Ok(both),
                "{type_name}"
            );
            assert_eq!(
                parse_entry("aws:Key", &[], Some(&list)),
                Ok(Value::Many(Vec::new())),
                "{type_name}"
            );
            for (values, found) in [(&[][..], 0), (&[value, value][..], 2)] {
                let error = SimulationError::ContextValues { key: "aws:Key".to_owned(), found };
                assert_eq!(
                    parse_entry("aws:Key", values, Some(type_name)),
                    Err(error),
                    "{type_name}"
                );
            }
            if !invalid.is_empty() {
                let error = parse_entry("aws:Key", &[invalid], Some(type_name)).unwrap_err();
                assert_eq!(
                    error.to_string(),
                    format!(
                        "value `{invalid}` for context key `aws:Key` is not a valid {type_name}"
                    )
                );
                assert!(
                    parse_entry("aws:Key", &[value, invalid], Some(&list)).is_err(),
                    "{type_name}"
                );
            }
        }
    }

    #[test]
    fn infers_type_from_value_count() {
        assert_eq!(parse_entry("aws:Key", &["a"], None), Ok("a".into()));
        assert_eq!(
            parse_entry("aws:Key", &["a", "b"], None),
            Ok(Value::Many(vec!["a".into(), "b".into()]))
        );
    }

    #[test]
    fn rejects_invalid_names_and_types() {
        for name in ["", "a:b", "aws:", ":name", "username", &format!("aws:{}", "x".repeat(253))] {
            let error = parse_entry(name, &["a"], None).unwrap_err();
            assert_eq!(
                (error, "InvalidInput"),
                (SimulationError::ContextKey(name.to_owned()), "InvalidInput")
            );
        }
        for type_name in ["", "List", "String", "stringlist", "number", "dateListList"] {
            assert!(
                matches!(
                    parse_entry("aws:Key", &["a"], Some(type_name)),
                    Err(SimulationError::ContextType { .. })
                ),
                "{type_name}"
            );
        }
        let entry = |name: &str| ContextEntry {
            context_key_name: name.to_owned(),
            context_key_values: vec!["a".to_owned()],
            context_key_type: None,
        };
        let duplicate = context(&[entry("aws:username"), entry("AWS:UserName")]);
        assert_eq!(duplicate, Err(SimulationError::ContextKey("AWS:UserName".to_owned())));
    }
}
