//! Determines the caller of a simulation.

use tidegate_base::path_and_name;

use super::{SimulationError, SimulationRequest};
use crate::{Arn, Principal, PrincipalKind};

/// Returns the request's `CallerArn`, or else the simulated principal, or else an unspecified
/// caller.
pub(super) fn resolve(
    request: &SimulationRequest,
    source: Option<&Principal>,
) -> Result<Principal, SimulationError> {
    let is_user = |principal: &&Principal| principal.kind == PrincipalKind::User;
    match (&request.caller_arn, source) {
        (Some(arn), source) => from_arn(arn, source),
        (None, source) if request.resource_policy.is_some() => {
            source.filter(is_user).cloned().ok_or(SimulationError::CallerRequired)
        }
        (None, Some(source)) => Ok(source.clone()),
        (None, None) => Ok(unspecified()),
    }
}

/// Returns the user, role or group with this ARN, preferring `source`, which has more attributes.
fn from_arn(text: &str, source: Option<&Principal>) -> Result<Principal, SimulationError> {
    if let Some(source) = source.filter(|source| *source.entity_arn == *text) {
        return Ok(source.clone());
    }
    let invalid = || SimulationError::Caller(text.to_owned());
    let arn = Arn::parse(text).ok().filter(|arn| arn.service() == "iam").ok_or_else(invalid)?;
    let account = arn.account_id().ok_or_else(invalid)?;
    let slash = arn.resource().find('/').ok_or_else(invalid)?;
    let (kind, qualified_name) = arn.resource().split_at(slash);
    let (path, name) = path_and_name(qualified_name).ok_or_else(invalid)?;
    match kind {
        "user" => Ok(Principal::user(account, path, name, "")),
        "role" => Ok(Principal {
            arn: text.into(),
            user_id: "".into(),
            ..Principal::role_session(account, path, name, "", "")
        }),
        "group" => Ok(Principal {
            arn: text.into(),
            principal_arn: text.into(),
            entity_arn: text.into(),
            username: None,
            ..Principal::user(account, path, name, "")
        }),
        _ => Err(invalid()),
    }
}

/// Returns a caller from which no condition keys are derived.
fn unspecified() -> Principal {
    Principal { kind: PrincipalKind::User, arn: "".into(), ..Principal::anonymous() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller(arn: &str) -> Result<Principal, SimulationError> {
        let request =
            SimulationRequest { caller_arn: Some(arn.to_owned()), ..SimulationRequest::default() };
        resolve(&request, None)
    }

    #[test]
    fn caller_must_be_user_role_or_group() {
        let ada = caller("arn:aws:iam::123456789012:user/team/ada").unwrap();
        assert_eq!((ada.kind, ada.username.as_deref()), (PrincipalKind::User, Some("ada")));
        for arn in
            ["arn:aws:iam::123456789012:role/ci/deploy", "arn:aws:iam::123456789012:group/ops"]
        {
            let found = caller(arn).unwrap();
            assert_eq!((&*found.arn, &*found.principal_arn, &*found.entity_arn), (arn, arn, arn));
            assert_eq!((found.username, &*found.user_id), (None, ""));
        }
        for invalid_arn in [
            "",
            "ada",
            "arn:aws:iam:::user/ada",
            "arn:aws:iam::123456789012:root",
            "arn:aws:iam::123456789012:user",
            "arn:aws:iam::123456789012:user/",
            "arn:aws:iam::123456789012:policy/p",
            "arn:aws:sts::123456789012:assumed-role/deploy/run",
            "arn:aws:sts::123456789012:federated-user/ada",
            "arn:aws:s3:::user/ada",
            "ec2.amazonaws.com",
        ] {
            assert_eq!(caller(invalid_arn), Err(SimulationError::Caller(invalid_arn.to_owned())));
        }
    }

    #[test]
    fn resource_policy_requires_caller_arn_unless_user() {
        let account = || "123456789012".parse().unwrap();
        let ada = Principal::user(account(), "/", "ada", "AIDAADA");
        let deploy = Principal::role_session(account(), "/", "deploy", "AROADEPLOY", "run");
        let policy = SimulationRequest {
            resource_policy: Some(String::new()),
            ..SimulationRequest::default()
        };
        assert_eq!(resolve(&policy, None), Err(SimulationError::CallerRequired));
        assert_eq!(resolve(&policy, Some(&deploy)), Err(SimulationError::CallerRequired));
        assert_eq!(resolve(&policy, Some(&ada)), Ok(ada.clone()));
        let from_arn =
            SimulationRequest { caller_arn: Some(deploy.entity_arn.to_string()), ..policy };
        assert_eq!(
            resolve(&from_arn, Some(&deploy)),
            Ok(deploy),
            "should keep the source's attributes"
        );
        assert_eq!(resolve(&from_arn, Some(&ada)).unwrap().kind, PrincipalKind::AssumedRole);
    }
}
