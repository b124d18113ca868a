//! Instance profiles in requests. Passing a profile needs `iam:PassRole` on its role.

use tidegate_gateway_protocol::{Error, Permission};

use super::{
    convert::Evaluator,
    form, names,
    plan::{Failure, Step},
    request::form_request,
    value::Value,
};

const ARN_PARAMETER: &str = "IamInstanceProfile.Arn";

/// An instance profile in Tidegate.
#[derive(Clone, Debug)]
pub struct InstanceProfile {
    /// The ARN, with the path.
    pub arn: String,
    /// The unique ID.
    pub id: String,
    /// The ARN of its role.
    pub role: Option<String>,
}

/// Returns the name, with its path if that was given, of the profile that a permission passes.
fn passed(permission: &Permission) -> Option<&str> {
    let arn = names::parse_arn(&permission.resource).ok()?;
    arn.resource.strip_prefix("instance-profile/").filter(|_| permission.action == "iam:PassRole")
}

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

/// The instance profiles that a request passes.
#[derive(Debug)]
pub struct PassedProfiles {
    permissions: Vec<Permission>,
    /// True if the request names the profile by its ARN.
    has_arn: bool,
}

impl PassedProfiles {
    /// Returns the ARNs as the request gives them.
    pub fn arns(&self) -> Vec<String> {
        self.permissions.iter().map(|permission| permission.resource.clone()).collect()
    }

    /// Fails with EC2's error unless each profile exists and has a role. `find` takes a name.
    pub fn check(&self, find: impl Fn(&str) -> Option<InstanceProfile>) -> Result<(), Error> {
        replace_profiles(&mut self.permissions.clone(), self.has_arn, |name| Ok(find(name)))
            .map(drop)
    }
}

fn has_arn(parameters: &[(String, String)]) -> bool {
    parameters.iter().any(|(name, value)| name == ARN_PARAMETER && !value.is_empty())
}

impl Step<'_> {
    /// Returns the profiles that [`Self::resolve_profiles`] must replace before the step can be
    /// decided, if there are any.
    pub fn passed_profiles(&self) -> Result<Option<PassedProfiles>, Error> {
        let all = match self {
            Self::Lookup(_) => return Ok(None),
            Self::Ready(plan) => &plan.permissions,
            Self::Failed(failure) => &failure.permissions,
        };
        let permissions: Vec<_> = all.iter().filter(|p| passed(p).is_some()).cloned().collect();
        if permissions.is_empty() {
            return Ok(None);
        }
        Ok(Some(PassedProfiles { permissions, has_arn: has_arn(&self.form_parameters()?) }))
    }

    /// Returns the parameters of a request for EC2; none for any other.
    fn form_parameters(&self) -> Result<Vec<(String, String)>, Error> {
        match self {
            Self::Ready(plan) if plan.parsed.service() == "ec2" => {
                form::decode(str::from_utf8(plan.request.body()).unwrap_or_default())
            }
            _ => Ok(Vec::new()),
        }
    }

    /// Replaces each passed profile with its role, and returns the ARNs of the profiles. `find`
    /// takes a name. If a profile cannot be used, the step becomes a failure.
    pub fn resolve_profiles(
        &mut self,
        find: impl Fn(&str) -> Result<Option<InstanceProfile>, Error>,
    ) -> Result<Vec<String>, Error> {
        let mut pairs = self.form_parameters()?;
        let permissions = match self {
            Self::Lookup(_) => return Ok(Vec::new()),
            Self::Failed(failure) => &mut failure.permissions,
            Self::Ready(plan) => &mut plan.permissions,
        };
        let arns = match replace_profiles(permissions, has_arn(&pairs), find) {
            Ok(arns) => arns,
            Err(error) => {
                let permissions = std::mem::take(permissions);
                *self = Self::Failed(Box::new(Failure { permissions, error }));
                return Ok(Vec::new());
            }
        };
        // Names are case-sensitive in moto, and it fails if it gets both a name and an ARN.
        let count = pairs.len();
        pairs.retain(|(name, _)| !name.starts_with("IamInstanceProfile."));
        if let (Self::Ready(plan), [arn]) = (self, arns.as_slice())
            && pairs.len() < count
        {
            pairs.push((ARN_PARAMETER.to_owned(), arn.clone()));
            plan.request = form_request(&pairs)?;
        }
        Ok(arns)
    }
}

fn replace_profiles(
    permissions: &mut Vec<Permission>,
    has_arn: bool,
    find: impl Fn(&str) -> Result<Option<InstanceProfile>, Error>,
) -> Result<Vec<String>, Error> {
    let passes: Vec<_> = permissions.extract_if(.., |found| passed(found).is_some()).collect();
    let mut arns = Vec::new();
    for pass in passes {
        let (given, path) = (pass.resource.as_str(), passed(&pass).unwrap_or_default());
        let is_arn = has_arn || path.contains('/');
        let InstanceProfile { arn, role, .. } = find(path.rsplit('/').next().unwrap_or(path))?
            .filter(|found| !is_arn || found.arn.eq_ignore_ascii_case(given))
            .ok_or_else(|| invalid_profile(if is_arn { given } else { path }))?;
        for (key, values) in permissions.iter_mut().flat_map(|other| &mut other.context) {
            if ["ec2:InstanceProfile", "ec2:NewInstanceProfile"].contains(&key.as_str())
                && *values == [given]
            {
                *values = vec![arn.clone()];
            }
        }
        let resource = role.ok_or_else(|| {
            let message = format!("IAM Instance Profile \"{arn}\" has no associated IAM Roles");
            Error::service(400, "InvalidParameterValue", message)
        })?;
        // A denial names the first permission that fails, so only a caller who has all the others
        // learns the role.
        permissions.push(Permission { resource, ..pass });
        arns.push(arn);
    }
    Ok(arns)
}
