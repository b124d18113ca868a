//! Which operation of which service a form asks for.

use crate::{
    AwsError, Code, Fields, Form, FormError, Service,
    api::{Api, Operation},
    input,
};

/// A call that names an operation. Its input is still to be read: who calls is proven first.
#[derive(Clone, Copy, Debug)]
pub struct Asked {
    /// Whose operation.
    pub service: Service,
    /// The operation.
    pub operation: &'static Operation,
}

impl From<FormError> for AwsError {
    fn from(e: FormError) -> Self {
        let code = match e {
            FormError::TooLong => Code::RequestEntityTooLarge,
            _ => Code::MalformedQueryString,
        };
        Self::new(code, e.to_string())
    }
}

fn find(action: &str, version: Option<&str>) -> Option<Service> {
    let has = |s: &Service| s.api().operation(action).is_some();
    let versioned = |s: &Service| version.is_some_and(|v| s.api().version == v);
    Service::ALL.into_iter().find(versioned).or_else(|| Service::ALL.into_iter().find(has))
}

impl Asked {
    /// The operation that a form asks for. `scope` is the service that its signature names; unsigned, the version or the action tells.
    ///
    /// # Errors
    /// `MissingAction`, `InvalidAction` and `NoSuchVersion`, in AWS's words.
    pub fn read(form: &Form, scope: Option<Service>) -> Result<Self, AwsError> {
        let action = form.text("Action").unwrap_or_default();
        if action.is_empty() {
            return Err(AwsError::new(Code::MissingAction, "The request is missing an action."));
        }
        let version = form.text("Version");
        let service = scope.or_else(|| find(action, version)).unwrap_or(Service::Iam);
        let api: &Api = service.api();
        if version != Some(api.version.as_str()) {
            let name = service.scope().to_uppercase();
            let shown: String = version.unwrap_or_default().chars().take(64).collect();
            let message =
                format!("The requested version ({shown}) of service {name} does not exist");
            return Err(AwsError::new(Code::NoSuchVersion, message));
        }
        let operation = api.operation(action).ok_or_else(|| {
            let shown: String = action.chars().take(128).collect();
            let message = format!("Could not find operation {shown} for version {}", api.version);
            AwsError::new(Code::InvalidAction, message)
        })?;
        Ok(Self { service, operation })
    }

    /// The input, of the operation's types and within its constraints.
    pub fn input(self, form: &Form) -> Result<Fields, AwsError> {
        input::read(self.service.api(), self.operation, form)
    }

    /// Validates input that came from another protocol. Its values must have the model's types.
    ///
    /// # Errors
    /// `ValidationError`, with the same message as [`Self::input`].
    pub fn validate(self, input: &Fields) -> Result<(), AwsError> {
        input::validate(self.service.api(), self.operation, input)
    }

    /// Returns true if the input has a member at `path`, such as `["Tags", "Key"]`.
    pub fn has_input_member(self, path: &[&str]) -> bool {
        self.operation.input.is_some_and(|shape| self.service.api().has_member(shape, path))
    }

    /// Returns true if the output has a member at `path`, such as `["User", "Arn"]`.
    pub fn has_output_member(self, path: &[&str]) -> bool {
        self.operation.output.is_some_and(|shape| self.service.api().has_member(shape, path))
    }

    /// The body of an answer.
    ///
    /// # Errors
    /// [`crate::AnswerError`] where the answer is not of the operation's output type: a fault of ours.
    pub fn answer(self, output: &Fields, request_id: &str) -> Result<String, crate::AnswerError> {
        crate::answer::write(self.service.api(), self.operation, output, request_id)
    }

    /// The same as JSON.
    ///
    /// # Errors
    /// As above.
    pub fn answer_json(
        self,
        output: &Fields,
        request_id: &str,
    ) -> Result<String, crate::AnswerError> {
        // The form in XML knows what belongs into it.
        let _same = self.answer(output, request_id)?;
        Ok(crate::answer::json::write(self.operation, output, request_id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(form: &str, scope: Option<Service>) -> Result<(Service, &'static str), Code> {
        let form = Form::read(&[form]).map_err(|e| AwsError::from(e).code)?;
        let asked = Asked::read(&form, scope).map_err(|r| r.code)?;
        Ok((asked.service, asked.operation.name.as_str()))
    }

    #[test]
    fn the_scope_or_else_version_and_action_tell_the_service() {
        let iam = "Action=GetUser&Version=2010-05-08";
        assert_eq!(asked(iam, Some(Service::Iam)), Ok((Service::Iam, "GetUser")));
        assert_eq!(asked(iam, None), Ok((Service::Iam, "GetUser")));
        assert_eq!(asked(iam, Some(Service::Sts)), Err(Code::NoSuchVersion));
        let sts = "Action=AssumeRoleWithSAML&Version=2011-06-15";
        assert_eq!(asked(sts, None), Ok((Service::Sts, "AssumeRoleWithSAML")));
        let check = |form: &str, code| assert_eq!(asked(form, None), Err(code), "{form}");
        check("Version=2010-05-08", Code::MissingAction);
        check("Action=GetUser", Code::NoSuchVersion);
        check("Action=GetUser&Version=2010-05-07", Code::NoSuchVersion);
        check("Action=GetFoo&Version=2010-05-08", Code::InvalidAction);
        check("Action=GetUser&Version=2011-06-15", Code::InvalidAction);
        check("Action=%zz", Code::MalformedQueryString);
    }

    #[test]
    fn validate_reports_the_same_violations_as_a_form() {
        let form = "Action=CreateUser&Version=2010-05-08&Path=x&Tags.member.1.Key=";
        let form = Form::read(&[form]).unwrap();
        let asked = Asked::read(&form, None).unwrap();
        let tags: crate::Value = [Fields::new().with("Key", "")].into_iter().collect();
        let input = Fields::new().with("Path", "x").with("Tags", tags);
        let expected = asked.input(&form).unwrap_err().message;
        assert_eq!(asked.validate(&input).unwrap_err().message, expected);
        assert!(asked.validate(&Fields::new().with("UserName", "ada")).is_ok());
    }

    #[test]
    fn responses_omit_extensions() {
        let form = Form::read(&["Action=DeleteUser&Version=2010-05-08"]).unwrap();
        let asked = Asked::read(&form, None).unwrap();
        let output = Fields::new().with_extension("Etag", "7");
        assert_eq!(asked.answer(&output, "id"), asked.answer(&Fields::new(), "id"));
        assert_eq!(output.to_json(), Fields::new().to_json());
    }
}
