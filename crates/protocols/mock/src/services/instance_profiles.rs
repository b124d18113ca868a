//! Instance profiles in requests. Passing a profile needs `iam:PassRole` on its role.
//!
//! The mapping does not know that role, so it first returns `iam:PassRole` on the profile's ARN.
//! [`Step::resolve_profiles`] then replaces the profile with its role.

use tidegate_gateway_protocol::{Error, Permission};

use super::{
    convert::Evaluator,
    form::{self, Pairs},
    names,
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
fn passed_profile(permission: &Permission) -> Option<&str> {
    if permission.action != "iam:PassRole" {
        return None;
    }
    names::parse_arn(&permission.resource).ok()?.resource.strip_prefix("instance-profile/")
}

fn passes_profile(permission: &Permission) -> bool {
    passed_profile(permission).is_some()
}

/// Returns the name of a profile without its path.
fn without_path(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

/// The parameter by which a request for EC2 identifies a profile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NamedBy {
    Arn,
    Name,
}

impl NamedBy {
    fn of(parameters: &Pairs) -> Self {
        let has_arn =
            parameters.iter().any(|(name, value)| name == ARN_PARAMETER && !value.is_empty());
        if has_arn { Self::Arn } else { Self::Name }
    }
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
        let (arn, name) = match value {
            Value::Map(_) => (value.optional_text("Arn")?, value.optional_text("Name")?),
            _ => (Some(value.text()?), None),
        };
        let arn = arn.filter(|arn| !arn.is_empty());
        let name = name.filter(|name| !name.is_empty());
        let text = arn.or(name).unwrap_or_default();

        let prefix = format!("arn:{}:iam::{}:instance-profile/", self.scope.partition, self.caller);
        let path_and_name = match text.strip_prefix(&prefix) {
            Some(path_and_name) => path_and_name,
            None if text.contains('/') => return Err(invalid_profile(text)),
            None => text,
        };
        names::check(path_and_name, "-_./+=@,").map_err(|_| invalid_profile(text))?;
        // If the request has both, the name must be that in the ARN.
        if let Some(name) = name
            && name != without_path(path_and_name)
        {
            return Err(invalid_profile(name));
        }
        Ok(format!("{prefix}{path_and_name}"))
    }
}

/// The instance profiles that a request passes.
#[derive(Debug)]
pub struct PassedProfiles {
    permissions: Vec<Permission>,
    named_by: NamedBy,
}

impl PassedProfiles {
    /// Returns the ARNs as the request gives them.
    pub fn arns(&self) -> Vec<String> {
        self.permissions.iter().map(|permission| permission.resource.clone()).collect()
    }

    /// Fails with EC2's error unless each profile exists and has a role. `find` takes a name.
    pub fn check(&self, find: impl Fn(&str) -> Option<InstanceProfile>) -> Result<(), Error> {
        replace_profiles(&mut self.permissions.clone(), self.named_by, |name| Ok(find(name)))?;
        Ok(())
    }
}

impl Step<'_> {
    /// Returns the profiles that [`Self::resolve_profiles`] must replace before the step can be
    /// decided, if there are any.
    pub fn passed_profiles(&self) -> Result<Option<PassedProfiles>, Error> {
        let permissions = match self {
            Self::Lookup(_) => return Ok(None),
            Self::Ready(plan) => &plan.permissions,
            Self::Failed(failure) => &failure.permissions,
        };
        let permissions: Vec<_> =
            permissions.iter().filter(|permission| passes_profile(permission)).cloned().collect();
        if permissions.is_empty() {
            return Ok(None);
        }
        Ok(Some(PassedProfiles { permissions, named_by: NamedBy::of(&self.form_parameters()?) }))
    }

    /// Returns the parameters of a request for EC2; none for any other.
    fn form_parameters(&self) -> Result<Pairs, Error> {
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
        let arns = match replace_profiles(permissions, NamedBy::of(&pairs), find) {
            Ok(arns) => arns,
            Err(error) => {
                let permissions = std::mem::take(permissions);
                *self = Self::Failed(Box::new(Failure { permissions, error }));
                return Ok(Vec::new());
            }
        };

        // Names are case-sensitive in moto, and it fails if it gets both a name and an ARN.
        let is_profile_parameter = |name: &str| name.starts_with("IamInstanceProfile.");
        if let Self::Ready(plan) = self
            && let [arn] = arns.as_slice()
            && pairs.iter().any(|(name, _)| is_profile_parameter(name))
        {
            pairs.retain(|(name, _)| !is_profile_parameter(name));
            pairs.push((ARN_PARAMETER.to_owned(), arn.clone()));
            plan.request = form_request(&pairs)?;
        }
        Ok(arns)
    }
}

/// Replaces each permission to pass a profile with one to pass its role. Returns the stored ARNs of
/// the profiles.
fn replace_profiles(
    permissions: &mut Vec<Permission>,
    named_by: NamedBy,
    find: impl Fn(&str) -> Result<Option<InstanceProfile>, Error>,
) -> Result<Vec<String>, Error> {
    let passes: Vec<_> =
        permissions.extract_if(.., |permission| passes_profile(permission)).collect();
    let mut arns = Vec::new();
    for pass in passes {
        let requested_arn = pass.resource.as_str();
        let path_and_name = passed_profile(&pass).unwrap_or_default();
        // An ARN must also have the profile's path, whereas a name is enough by itself.
        let is_arn = named_by == NamedBy::Arn || path_and_name.contains('/');
        let InstanceProfile { arn, role, .. } = match find(without_path(path_and_name))? {
            Some(profile) if !is_arn || profile.arn.eq_ignore_ascii_case(requested_arn) => profile,
            _ => return Err(invalid_profile(if is_arn { requested_arn } else { path_and_name })),
        };
        replace_in_keys(permissions, requested_arn, &arn);

        let Some(role) = role else {
            let message = format!("IAM Instance Profile \"{arn}\" has no associated IAM Roles");
            return Err(Error::service(400, "InvalidParameterValue", message));
        };
        // A denial names the first permission that fails, so only a caller who has all the others
        // learns the role.
        permissions.push(Permission { resource: role, ..pass });
        arns.push(arn);
    }
    Ok(arns)
}

/// Makes the condition keys that name a profile have its stored ARN, which includes its path.
fn replace_in_keys(permissions: &mut [Permission], requested_arn: &str, stored_arn: &str) {
    for permission in permissions {
        for key in ["ec2:InstanceProfile", "ec2:NewInstanceProfile"] {
            if let Some(values) = permission.context.get_mut(key)
                && *values == [requested_arn]
            {
                *values = vec![stored_arn.to_owned()];
            }
        }
    }
}
