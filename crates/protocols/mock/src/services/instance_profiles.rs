//! Instance profiles in requests. Passing a profile needs `iam:PassRole` on its role.

use tidegate_gateway_protocol::Error;

use super::{convert::Evaluator, names, value::Value};

/// Returns EC2's error for a profile that cannot be used. Terraform retries on its text.
fn invalid_profile(text: &str) -> Error {
    let (member, noun) = if text.starts_with("arn:") { ("arn", "ARN") } else { ("name", "name") };
    let message = format!(
        "Value ({text:.700}) for parameter iamInstanceProfile.{member} is invalid. Invalid IAM \
         Instance Profile {noun}"
    );
    Error::service(400, "InvalidParameterValue", message)
}

impl Evaluator<'_> {
    /// Returns the ARN of a profile that is given by a string, or by `Arn` and `Name`. It has no
    /// path if only the name is given.
    pub(super) fn instance_profile(&self, value: &Value) -> Result<String, Error> {
        let [arn, name] = match value {
            Value::Map(_) => [value.optional_text("Arn")?, value.optional_text("Name")?],
            _ => [Some(value.text()?), None],
        }
        .map(|text| text.filter(|text| !text.is_empty()));
        let prefix = format!("arn:{}:iam::{}:instance-profile/", self.scope.partition, self.caller);
        let text = arn.or(name).unwrap_or_default();
        let path = text.strip_prefix(&prefix).or((!text.contains('/')).then_some(text));
        let path = path.filter(|path| names::check(path, "-_./+=@,").is_ok());
        let path = path.ok_or_else(|| invalid_profile(text))?;
        match name.filter(|name| path.rsplit('/').next() != Some(name)) {
            Some(other) => Err(invalid_profile(other)),
            None => Ok(format!("{prefix}{path}")),
        }
    }
}
