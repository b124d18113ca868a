//! Parses JSON, rejecting duplicate member names as I-JSON does (RFC 7493). Otherwise a proxy and
//! this parser could read different requests from the same text.

use core::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};
use tidegate_service::ServiceError;

use crate::{invalid, quote};

pub(crate) type Object = Map<String, Value>;

/// Parses a request's body.
pub(crate) fn parse_object(body: &[u8]) -> Result<Object, ServiceError> {
    match serde_json::from_slice(body) {
        Ok(Strict(Value::Object(object))) => Ok(object),
        Ok(_) => Err(invalid("the request body is not a JSON object")),
        Err(error) => Err(invalid(format!("the request body is not valid JSON: {error}"))),
    }
}

/// Returns a member, treating `null` as absent.
pub(crate) fn member<'v>(object: &'v Object, name: &str) -> Option<&'v Value> {
    object.get(name).filter(|value| !value.is_null())
}

/// Checks that an optional member, which errors call `label`, is an object.
pub(crate) fn as_object<'v>(
    value: Option<&'v Value>,
    label: &str,
) -> Result<Option<&'v Object>, ServiceError> {
    let error = || invalid(format!("`{label}` must be an object"));
    value.map(|value| value.as_object().ok_or_else(error)).transpose()
}

struct Strict(Value);

impl<'de> Deserialize<'de> for Strict {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(StrictVisitor).map(Self)
    }
}

struct StrictVisitor;

impl<'de> Visitor<'de> for StrictVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let mut items = Vec::new();
        while let Some(Strict(item)) = access.next_element()? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let mut object = Object::new();
        while let Some((name, Strict(value))) = access.next_entry::<String, Strict>()? {
            if object.contains_key(&name) {
                return Err(A::Error::custom(format!("duplicate member {}", quote(&name))));
            }
            object.insert(name, value);
        }
        Ok(Value::Object(object))
    }
}
