//! Parses an AWS service model, preserving the order of members.

use std::{collections::BTreeMap, fmt, marker::PhantomData};

use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor},
};

use super::{Api, DocumentedError, Kind, Member, Operation, Shape};
use crate::pattern::Pattern;

/// A JSON object that preserves key order.
#[derive(Debug)]
struct Ordered<V>(Vec<(String, V)>);

impl<V> Default for Ordered<V> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<'de, V: Deserialize<'de>> Deserialize<'de> for Ordered<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct OrderedVisitor<V>(PhantomData<V>);
        impl<'de, V: Deserialize<'de>> Visitor<'de> for OrderedVisitor<V> {
            type Value = Ordered<V>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Ordered<V>, A::Error> {
                let mut entries = Vec::new();
                while let Some(entry) = map.next_entry()? {
                    entries.push(entry);
                }
                Ok(Ordered(entries))
            }
        }
        deserializer.deserialize_map(OrderedVisitor(PhantomData))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawModel {
    metadata: Metadata,
    operations: Ordered<RawOperation>,
    shapes: Ordered<RawShape>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    api_version: String,
    #[serde(default)]
    xml_namespace: String,
}

#[derive(Deserialize)]
struct Reference {
    shape: String,
    location: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawHttp {
    method: String,
    request_uri: String,
}

#[derive(Deserialize)]
struct RawOperation {
    http: RawHttp,
    input: Option<Reference>,
    output: Option<Reference>,
    #[serde(default)]
    errors: Vec<Reference>,
    #[serde(default)]
    auth: Vec<String>,
}

#[derive(Deserialize)]
struct RawShape {
    r#type: String,
    #[serde(default)]
    required: Vec<String>,
    #[serde(default)]
    members: Ordered<Reference>,
    member: Option<Reference>,
    key: Option<Reference>,
    value: Option<Reference>,
    min: Option<i64>,
    max: Option<i64>,
    pattern: Option<String>,
    #[serde(default, rename = "enum")]
    allowed: Vec<String>,
    #[serde(default)]
    sensitive: bool,
    error: Option<RawError>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RawError {
    code: String,
    http_status_code: u16,
    #[serde(default)]
    sender_fault: bool,
}

/// An invalid service model.
#[derive(Debug, thiserror::Error)]
pub(super) enum ModelError {
    #[error("the service model is not JSON of the expected structure")]
    Json(#[from] serde_json::Error),
    #[error("the service model refers to undefined shape `{0}`")]
    Shape(String),
    #[error("the shape `{0}` has the unknown type `{1}`")]
    Type(String, String),
}

/// Parses a service model.
pub(super) fn api(text: &str) -> Result<Api, ModelError> {
    let model: RawModel = serde_json::from_str(text)?;
    let names: BTreeMap<&str, usize> =
        model.shapes.0.iter().enumerate().map(|(n, (name, _))| (name.as_str(), n)).collect();
    let index = |r: &Reference| {
        names.get(r.shape.as_str()).copied().ok_or_else(|| ModelError::Shape(r.shape.clone()))
    };
    let error = |r: &Reference| {
        let shape = model.shapes.0.get(index(r)?).and_then(|(_, s)| s.error.as_ref());
        Ok(shape.map(|e| DocumentedError {
            code: e.code.clone(),
            status: e.http_status_code,
            is_sender_fault: e.sender_fault,
        }))
    };
    let operation = |(name, o): &(String, RawOperation)| {
        let errors: Result<Vec<_>, ModelError> = o.errors.iter().map(error).collect();
        let operation = Operation {
            name: name.clone(),
            method: o.http.method.clone(),
            path: o.http.request_uri.clone(),
            input: o.input.as_ref().map(index).transpose()?,
            output: o.output.as_ref().map(index).transpose()?,
            errors: errors?.into_iter().flatten().collect(),
            is_unsigned: o.auth.iter().any(|a| a == "smithy.api#noAuth"),
        };
        Ok((name.clone(), operation))
    };
    let operations: Result<_, ModelError> = model.operations.0.iter().map(operation).collect();
    let shapes: Result<_, ModelError> =
        model.shapes.0.iter().map(|(name, s)| shape(name, s, &index)).collect();
    Ok(Api {
        version: model.metadata.api_version,
        namespace: model.metadata.xml_namespace,
        operations: operations?,
        shapes: shapes?,
    })
}

fn shape(
    name: &str,
    s: &RawShape,
    index: &impl Fn(&Reference) -> Result<usize, ModelError>,
) -> Result<Shape, ModelError> {
    let resolve =
        |r: Option<&Reference>| r.map_or_else(|| Err(ModelError::Shape(name.into())), index);
    let kind = match s.r#type.as_str() {
        "structure" => {
            let member = |(member, r): &(String, Reference)| {
                Ok(Member {
                    name: member.clone(),
                    shape: index(r)?,
                    required: s.required.contains(member),
                    is_in_query: r.location.as_deref() == Some("querystring"),
                })
            };
            let members: Result<_, ModelError> = s.members.0.iter().map(member).collect();
            Kind::Structure(members?)
        }
        "list" => Kind::List(resolve(s.member.as_ref())?),
        "map" => Kind::Map(resolve(s.key.as_ref())?, resolve(s.value.as_ref())?),
        "string" => Kind::Text,
        "integer" => Kind::Integer,
        "boolean" => Kind::Boolean,
        "timestamp" => Kind::Timestamp,
        "blob" => Kind::Blob,
        other => return Err(ModelError::Type(name.to_owned(), other.to_owned())),
    };
    let (min, pattern) = match name {
        // Imported keys have IDs that AWS would not issue, such as `app-1`.
        "accessKeyIdType" => (Some(3), Some(r"[\w+.@-]+")),
        _ => (s.min, s.pattern.as_deref()),
    };
    Ok(Shape {
        name: name.to_owned(),
        kind,
        min,
        max: s.max,
        pattern: pattern.map(Pattern::new),
        allowed: s.allowed.clone(),
        is_sensitive: s.sensitive,
    })
}
