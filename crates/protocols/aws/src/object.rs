//! The input and output of IAM operations as JSON objects, in the form that the AWS CLI uses.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Map, Value as Json};
use tidegate_base::UnixMillis;

use crate::{
    AwsError, Code, Fields, OperationRef, Value,
    api::{Api, Kind, Member},
};

impl OperationRef {
    /// Converts the operation's input and validates it against the service model. A policy document
    /// can be a string or an object.
    ///
    /// # Errors
    /// `ValidationError`, also for an unknown member. Ignoring a misspelled one could drop a
    /// permissions boundary.
    pub fn input_object(self, object: &Map<String, Json>) -> Result<Fields, AwsError> {
        let api = self.service.api();
        let mut input = structure(api, api.input_members(self.operation), object, "")?;
        self.validate(&mut input)?;
        Ok(input)
    }
}

/// Converts an object. `prefix` precedes the names of its members in an error.
fn structure(
    api: &Api,
    members: &[Member],
    object: &Map<String, Json>,
    prefix: &str,
) -> Result<Fields, AwsError> {
    let mut fields = Fields::new();
    for (name, json) in object {
        let member = members.iter().find(|member| member.name == *name).ok_or_else(|| {
            let message = format!("The parameter {prefix}{name:.64} is unknown.");
            AwsError::new(Code::ValidationError, message)
        })?;
        if !json.is_null() {
            fields.set(name, input_value(api, member.shape, json, &format!("{prefix}{name}"))?);
        }
    }
    Ok(fields)
}

fn type_name(kind: &Kind) -> &'static str {
    match kind {
        Kind::Structure(_) | Kind::Map(..) => "an object",
        Kind::List(_) => "a list",
        Kind::Text => "a string",
        Kind::Integer => "a 32-bit integer",
        Kind::Boolean => "true or false",
        Kind::Timestamp => "a time in ISO 8601",
        Kind::Blob => "a string in Base64",
    }
}

/// Converts the value at `path`, such as `Tags[0].Value`.
fn input_value(api: &Api, shape: usize, json: &Json, path: &str) -> Result<Value, AwsError> {
    let kind = api.shape(shape).map(|shape| &shape.kind);
    let mistyped = || {
        let expected = kind.map_or("omitted", type_name);
        AwsError::new(Code::ValidationError, format!("The value of {path} must be {expected}."))
    };
    Ok(match (kind.ok_or_else(mistyped)?, json) {
        (Kind::Structure(members), Json::Object(object)) => {
            Value::Structure(structure(api, members, object, &format!("{path}."))?)
        }
        (Kind::List(item), Json::Array(items)) => {
            let convert = |(index, json): (usize, &Json)| {
                input_value(api, *item, json, &format!("{path}[{index}]"))
            };
            Value::List(items.iter().enumerate().map(convert).collect::<Result<_, _>>()?)
        }
        (Kind::Map(_, item), Json::Object(entries)) => {
            let entry = |(key, json): (&String, &Json)| {
                let value = input_value(api, *item, json, &format!("{path}[{key:.64}]"));
                value.map(|value| (key.clone(), value))
            };
            Value::Map(entries.iter().map(entry).collect::<Result<_, _>>()?)
        }
        (Kind::Text, Json::String(text)) => Value::Text(text.clone()),
        (Kind::Text, Json::Object(_)) if path.ends_with("PolicyDocument") => {
            Value::Text(json.to_string())
        }
        (Kind::Integer, Json::Number(number)) => {
            let number = number.as_i64().filter(|number| i32::try_from(*number).is_ok());
            Value::Integer(number.ok_or_else(mistyped)?)
        }
        (Kind::Boolean, Json::Bool(flag)) => Value::Boolean(*flag),
        (Kind::Timestamp, Json::String(text)) => {
            Value::Time(UnixMillis::parse(text).ok_or_else(mistyped)?)
        }
        (Kind::Blob, Json::String(text)) => {
            Value::Blob(STANDARD.decode(text).map_err(|_| mistyped())?)
        }
        _ => return Err(mistyped()),
    })
}

/// Converts an operation's output. Times are in ISO 8601, and binary data is in Base64.
pub fn output_object(output: &Fields) -> Json {
    output.iter().map(|(name, value)| (name, output_value(value))).collect()
}

fn output_value(value: &Value) -> Json {
    match value {
        Value::Text(text) => text.as_str().into(),
        Value::Integer(number) => (*number).into(),
        Value::Boolean(flag) => (*flag).into(),
        Value::Time(time) => time.to_string().into(),
        Value::Blob(bytes) => STANDARD.encode(bytes).into(),
        Value::List(items) => items.iter().map(output_value).collect(),
        Value::Map(entries) => {
            entries.iter().map(|(key, item)| (key.as_str(), output_value(item))).collect()
        }
        Value::Structure(fields) => output_object(fields),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Service;

    fn input(name: &str, object: &Json) -> Result<Fields, AwsError> {
        let operation = Service::Iam.api().operation(name).unwrap();
        OperationRef { service: Service::Iam, operation }.input_object(object.as_object().unwrap())
    }

    #[test]
    fn input_round_trips_and_a_policy_can_be_an_object() {
        let mut role = json!({
            "RoleName": "app",
            "AssumeRolePolicyDocument": {"Statement": []},
            "MaxSessionDuration": 7_200,
            "Tags": [{"Key": "team", "Value": ""}],
        });
        let fields = input("CreateRole", &role).unwrap();
        role["AssumeRolePolicyDocument"] = json!(r#"{"Statement":[]}"#);
        assert_eq!(output_object(&fields), role);
    }

    #[test]
    fn a_type_error_names_the_path_and_the_type() {
        let user = json!({"UserName": "ada", "Tags": [{"Key": "cost", "Value": 1_234}]});
        let error = input("CreateUser", &user).unwrap_err();
        assert_eq!(error.message, "The value of Tags[0].Value must be a string.");
    }

    #[test]
    fn rejects_unknown_mistyped_missing_and_invalid_members() {
        for object in [
            json!({"UserName": "ada", "PermissionBoundary": "arn:aws:iam::aws:policy/X"}),
            json!({"UserName": "ada", "Tags": [{"Key": "a", "Value": "b", "Other": "c"}]}),
            json!({"UserName": {}}),
            json!({"UserName": null}),
            json!({"UserName": "a b"}),
        ] {
            assert_eq!(input("CreateUser", &object).unwrap_err().code, Code::ValidationError);
        }
    }
}
