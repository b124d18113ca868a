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
        let mut input = structure(api, api.input_members(self.operation), object)?;
        self.validate(&mut input)?;
        Ok(input)
    }
}

fn structure(
    api: &Api,
    members: &[Member],
    object: &Map<String, Json>,
) -> Result<Fields, AwsError> {
    let mut fields = Fields::new();
    for (name, json) in object {
        let member = members.iter().find(|member| member.name == *name).ok_or_else(|| {
            AwsError::new(Code::ValidationError, format!("The parameter {name:.64} is unknown."))
        })?;
        if !json.is_null() {
            fields.set(name, input_value(api, member.shape, json, name)?);
        }
    }
    Ok(fields)
}

/// Converts the value of the member `name`.
fn input_value(api: &Api, shape: usize, json: &Json, name: &str) -> Result<Value, AwsError> {
    let mistyped =
        || AwsError::new(Code::ValidationError, format!("The value of {name} has the wrong type."));
    Ok(match (&api.shape(shape).ok_or_else(mistyped)?.kind, json) {
        (Kind::Structure(members), Json::Object(object)) => {
            Value::Structure(structure(api, members, object)?)
        }
        (Kind::List(item), Json::Array(items)) => {
            let items = items.iter().map(|json| input_value(api, *item, json, name));
            Value::List(items.collect::<Result<_, _>>()?)
        }
        (Kind::Map(_, item), Json::Object(entries)) => {
            let entry = |(key, json): (&String, &Json)| {
                input_value(api, *item, json, name).map(|value| (key.clone(), value))
            };
            Value::Map(entries.iter().map(entry).collect::<Result<_, _>>()?)
        }
        (Kind::Text, Json::String(text)) => Value::Text(text.clone()),
        (Kind::Text, Json::Object(_)) if name.ends_with("PolicyDocument") => {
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
