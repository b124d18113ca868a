//! Converts values to and from JSON with AWS's member names, for use with serde types that have the
//! same names.

use serde_json::{Map, Number, Value as Json};

use super::{Fields, Value};

impl Value {
    fn to_json(&self) -> Json {
        match self {
            Self::Text(text) => Json::String(text.clone()),
            Self::Integer(number) => Json::Number(Number::from(*number)),
            Self::Boolean(flag) => Json::Bool(*flag),
            Self::Time(time) => Json::String(time.to_string()),
            Self::Blob(bytes) => Json::Array(bytes.iter().map(|b| Json::from(*b)).collect()),
            Self::List(items) => Json::Array(items.iter().map(Self::to_json).collect()),
            Self::Map(entries) => {
                Json::Object(entries.iter().map(|(k, v)| (k.clone(), v.to_json())).collect())
            }
            Self::Structure(fields) => fields.to_json(),
        }
    }

    fn from_json(json: &Json) -> Option<Self> {
        Some(match json {
            Json::Null => return None,
            Json::Bool(flag) => Self::Boolean(*flag),
            Json::Number(number) => Self::Integer(number.as_i64()?),
            Json::String(text) => Self::Text(text.clone()),
            Json::Array(items) => Self::List(items.iter().filter_map(Self::from_json).collect()),
            Json::Object(members) => Self::Structure(Fields::from_object(members)),
        })
    }
}

impl Fields {
    /// Converts the structure to a JSON object.
    pub fn to_json(&self) -> Json {
        Json::Object(self.iter().map(|(name, value)| (name.to_owned(), value.to_json())).collect())
    }

    /// Converts a JSON object to a structure, omitting `null` members. Any other JSON value yields
    /// an empty structure.
    pub fn from_json(json: &Json) -> Self {
        json.as_object().map_or_default(Self::from_object)
    }

    fn from_object(members: &Map<String, Json>) -> Self {
        let member = |(name, json): (&String, &Json)| Some((name.clone(), Value::from_json(json)?));
        Self { members: members.iter().filter_map(member).collect(), ..Self::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_through_json() {
        let inner = Fields::new().with("Line", 3_i64).with("Last", false);
        let list: Value = ["a", "b"].into_iter().collect();
        let fields = Fields::new().with("Names", list).with("Position", inner);
        let json = fields.to_json();
        assert_eq!(json.to_string(), r#"{"Names":["a","b"],"Position":{"Last":false,"Line":3}}"#);
        assert_eq!(Fields::from_json(&json), fields);
        let absent = serde_json::json!({"A": null, "B": "x"});
        assert_eq!(Fields::from_json(&absent), Fields::new().with("B", "x"));
        assert_eq!(Fields::from_json(&Json::Null), Fields::new());
    }
}
