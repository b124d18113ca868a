//! Resolves the service and operation that a form requests.

use crate::{
    AwsError, Code, Fields, Form, FormError, Service,
    api::{Api, Operation},
    input,
};

/// The operation that a request names. Its input is parsed later, after authentication.
#[derive(Clone, Copy, Debug)]
pub struct OperationRef {
    /// The service that defines the operation.
    pub service: Service,
    /// The operation's model.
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

fn infer_service(action: &str, version: Option<&str>) -> Option<Service> {
    let has_action = |s: &Service| s.api().operation(action).is_some();
    let has_version = |s: &Service| version.is_some_and(|v| s.api().version == v);
    Service::ALL.into_iter().find(has_version).or_else(|| Service::ALL.into_iter().find(has_action))
}

impl OperationRef {
    /// Resolves the operation that a form requests. `scope` is the service in the signature's
    /// credential scope; for unsigned requests, the service is inferred from the version or action.
    ///
    /// # Errors
    ///
    /// `MissingAction`, `InvalidAction` or `NoSuchVersion`, with AWS's messages.
    pub fn from_form(form: &Form, scope: Option<Service>) -> Result<Self, AwsError> {
        let Some(action) = form.text("Action").filter(|action| !action.is_empty()) else {
            return Err(AwsError::new(Code::MissingAction, "The request is missing an action."));
        };
        let version = form.text("Version");
        let service = scope.or_else(|| infer_service(action, version)).unwrap_or(Service::Iam);
        let api: &Api = service.api();
        if version != Some(api.version.as_str()) {
            let name = service.scope().to_uppercase();
            let truncated: String = version.unwrap_or_default().chars().take(64).collect();
            let message =
                format!("The requested version ({truncated}) of service {name} does not exist");
            return Err(AwsError::new(Code::NoSuchVersion, message));
        }
        let operation = api.operation(action).ok_or_else(|| {
            let truncated: String = action.chars().take(128).collect();
            let message =
                format!("Could not find operation {truncated} for version {}", api.version);
            AwsError::new(Code::InvalidAction, message)
        })?;
        Ok(Self { service, operation })
    }

    /// Parses the operation's input and validates it against the service model.
    pub fn input(self, form: &Form) -> Result<Fields, AwsError> {
        input::parse(self.service.api(), self.operation, form)
    }

    /// Validates input that came from another protocol. Its values must have the model's types.
    /// Afterwards, its accessors check member names as they do for parsed input.
    ///
    /// # Errors
    /// `ValidationError`, with the same message as [`Self::input`].
    pub fn validate(self, input: &mut Fields) -> Result<(), AwsError> {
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

    /// Encodes a response body as XML.
    ///
    /// # Errors
    ///
    /// [`crate::ResponseShapeError`] if `output` does not match the operation's output shape, which
    /// indicates a server bug.
    pub fn encode_xml(
        self,
        output: &Fields,
        request_id: &str,
    ) -> Result<String, crate::ResponseShapeError> {
        crate::response::write(self.service.api(), self.operation, output, request_id)
    }

    /// Encodes a response body as JSON.
    ///
    /// # Errors
    ///
    /// Same as [`Self::encode_xml`].
    pub fn encode_json(
        self,
        output: &Fields,
        request_id: &str,
    ) -> Result<String, crate::ResponseShapeError> {
        // Only the XML encoder validates the shape.
        let _xml = self.encode_xml(output, request_id)?;
        Ok(crate::response::json::write(self.operation, output, request_id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(form: &str, scope: Option<Service>) -> Result<(Service, &'static str), Code> {
        let form = Form::parse(&[form]).map_err(|e| AwsError::from(e).code)?;
        let operation_ref = OperationRef::from_form(&form, scope).map_err(|r| r.code)?;
        Ok((operation_ref.service, operation_ref.operation.name.as_str()))
    }

    #[test]
    fn infers_service_from_scope_version_or_action() {
        let iam = "Action=GetUser&Version=2010-05-08";
        assert_eq!(resolve(iam, Some(Service::Iam)), Ok((Service::Iam, "GetUser")));
        assert_eq!(resolve(iam, None), Ok((Service::Iam, "GetUser")));
        assert_eq!(resolve(iam, Some(Service::Sts)), Err(Code::NoSuchVersion));
        let sts = "Action=AssumeRoleWithSAML&Version=2011-06-15";
        assert_eq!(resolve(sts, None), Ok((Service::Sts, "AssumeRoleWithSAML")));
        let check = |form: &str, code| assert_eq!(resolve(form, None), Err(code), "{form}");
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
        let form = Form::parse(&[form]).unwrap();
        let operation_ref = OperationRef::from_form(&form, None).unwrap();
        let tags: crate::Value = [Fields::new().with("Key", "")].into_iter().collect();
        let mut input = Fields::new().with("Path", "x").with("Tags", tags);
        let expected = operation_ref.input(&form).unwrap_err().message;
        assert_eq!(operation_ref.validate(&mut input).unwrap_err().message, expected);
        assert!(operation_ref.validate(&mut Fields::new().with("UserName", "ada")).is_ok());
    }

    #[test]
    fn responses_omit_extensions() {
        let form = Form::parse(&["Action=DeleteUser&Version=2010-05-08"]).unwrap();
        let operation_ref = OperationRef::from_form(&form, None).unwrap();
        let output = Fields::new().with_extension("Etag", "7");
        assert_eq!(
            operation_ref.encode_xml(&output, "id"),
            operation_ref.encode_xml(&Fields::new(), "id")
        );
        assert_eq!(output.to_json(), Fields::new().to_json());
    }
}
