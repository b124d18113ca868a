//! The file that `tidegate changes apply` reads.

use serde::{Deserialize, de::IgnoredAny};
use tidegate_client::{CHANGE_SET_STEPS_MAX, ChangeSet};

use crate::redact::without_value;

/// A change set in JSON or YAML.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ChangeFile {
    steps: Vec<Step>,
    #[serde(default)]
    preconditions: Vec<Precondition>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Step {
    operation: String,
    /// This type rejects duplicate keys, one of which could otherwise hide a Deny.
    #[serde(default)]
    parameters: tidegate_yaml::Value,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Precondition {
    arn: String,
    /// A number, or a string as in an `etag`.
    revision: tidegate_yaml::Value,
}

impl Precondition {
    fn revision(&self) -> Option<u64> {
        match &self.revision {
            tidegate_yaml::Value::Number(number) => number.as_u64(),
            other => other.as_str()?.parse().ok(),
        }
    }
}

impl ChangeFile {
    /// Parses a file. An error quotes no value, which could be a password.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let is_json = serde_json::from_str::<IgnoredAny>(text).is_ok();
        let file: Self = if is_json {
            serde_json::from_str(text).map_err(|error| without_value(&error.to_string()))?
        } else {
            tidegate_yaml::from_str(text).map_err(|error| without_value(&error.to_string()))?
        };
        let count = file.steps.len();
        if !(1..=CHANGE_SET_STEPS_MAX).contains(&count) {
            return Err(format!("expected 1 to {CHANGE_SET_STEPS_MAX} steps, but found {count}"));
        }
        Ok(file)
    }

    /// Returns the operation of each step.
    pub(super) fn operations(&self) -> impl Iterator<Item = &str> {
        self.steps.iter().map(|step| step.operation.as_str())
    }

    /// Converts the file, or describes its first invalid step or precondition.
    pub(super) fn to_change_set(&self) -> Result<ChangeSet, String> {
        let mut set = ChangeSet::new();
        for (index, Step { operation, parameters }) in self.steps.iter().enumerate() {
            let parameters = match serde_json::to_value(parameters) {
                Ok(serde_json::Value::Null) => serde_json::json!({}),
                Ok(object @ serde_json::Value::Object(_)) => object,
                _ => {
                    let number = index + 1;
                    return Err(format!(
                        "step {number} ({operation}): `parameters` must map names to values"
                    ));
                }
            };
            set.step(operation, parameters);
        }
        for (index, precondition) in self.preconditions.iter().enumerate() {
            let revision = precondition.revision().ok_or_else(|| {
                format!("precondition {}: `revision` must be a whole number", index + 1)
            })?;
            set.require(&precondition.arn, revision);
        }
        Ok(set)
    }

    /// Names the step or precondition with an index from a rejection, counting from 1.
    pub(super) fn describe_cause(
        &self,
        step: Option<usize>,
        precondition: Option<usize>,
    ) -> Option<String> {
        if let Some(index) = step {
            let operation = &self.steps.get(index)?.operation;
            return Some(format!("rejected at step {} ({operation})", index + 1));
        }
        let index = precondition?;
        let arn = &self.preconditions.get(index)?.arn;
        Some(format!("rejected at precondition {} ({arn})", index + 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const YAML: &str = "
steps:
  - operation: CreateUser
    parameters: {UserName: ada}
  - operation: DeleteAccountPasswordPolicy
preconditions:
  - {arn: bob, revision: '7'}
";
    const JSON: &str = r#"{"steps": [
        {"operation": "CreateUser", "parameters": {"UserName": "ada"}},
        {"operation": "DeleteAccountPasswordPolicy", "parameters": {}}
    ], "preconditions": [{"arn": "bob", "revision": 7}]}"#;

    fn read(text: &str) -> Result<ChangeSet, String> {
        ChangeFile::parse(text)?.to_change_set()
    }

    #[test]
    fn json_and_yaml_give_the_same_request() {
        let request = read(YAML).unwrap().into_request();
        assert_eq!(request, read(JSON).unwrap().into_request());
        assert_eq!(request.steps[0].parameters, r#"{"UserName":"ada"}"#);
        assert_eq!(request.preconditions[0].revision, 7);
    }

    #[test]
    fn rejects_what_it_would_have_to_guess() {
        for (text, expected) in [
            (JSON.replace("preconditions", "precondition"), "unknown field"),
            (YAML.replace("parameters", "params"), "unknown field"),
            (JSON.replace(r#""ada""#, r#""ada", "UserName": "bob""#), "duplicate"),
            (YAML.replace("{UserName: ada}", "[ada]"), "step 1 (CreateUser)"),
            (YAML.replace("'7'", "-1"), "precondition 1"),
            (YAML.replace(", revision: '7'", ""), "revision"),
            ("steps: []".to_owned(), "found 0"),
        ] {
            let error = read(&text).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn counts_the_cause_of_a_rejection_from_one() {
        let file = ChangeFile::parse(YAML).unwrap();
        assert_eq!(file.describe_cause(Some(0), None).unwrap(), "rejected at step 1 (CreateUser)");
        assert_eq!(file.describe_cause(None, Some(0)).unwrap(), "rejected at precondition 1 (bob)");
        assert_eq!(file.describe_cause(None, None), None);
    }
}
