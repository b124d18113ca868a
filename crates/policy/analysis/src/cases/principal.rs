//! Principals as specified in a test case or on the command line.

use serde::Deserialize;
use tidegate_yaml::Value as Yaml;

use super::schema::{OneOrMany, OrderedMap, OrgSpec};
use tidegate_base::{AccountId, Arn, path_and_name};
use tidegate_policy::{Principal, iam_arn};

/// A principal (an ARN, a service name or `anonymous`) with its tags and session context.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PrincipalSpec {
    /// An ARN (`…:root`, `…:user/…`, `…:assumed-role/ROLE/SESSION`, `…:federated-user/NAME`), a
    /// service such as `ec2.amazonaws.com`, or `anonymous`.
    pub(crate) arn: Option<String>,
    /// An identity provider, for a federated caller without an AWS identity. Mutually exclusive
    /// with `arn`.
    provider: Option<String>,
    /// Unique ID of the user or role (`AIDA…` or `AROA…`).
    id: Option<String>,
    /// ARN of the session's role. Needed only if the role has a path, which session ARNs omit.
    role: Option<String>,
    /// ARN of the user that created a federated user session.
    user: Option<String>,
    /// All names of a service principal, including regional ones.
    #[serde(default)]
    service_names: OneOrMany<String>,
    /// The account's canonical user ID, used by older bucket policies.
    canonical_user: Option<String>,
    /// Principal and session tags.
    #[serde(default)]
    pub(super) tags: OrderedMap<String>,
    /// Condition keys that come from the session and cannot be set by a request, such as
    /// `aws:MultiFactorAuthPresent`.
    #[serde(default)]
    pub(crate) session: OrderedMap<Yaml>,
    /// The account's organization.
    pub(crate) org: Option<OrgSpec>,
}

/// Error for a specification that is not a valid principal.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid principal `{text}`: {expected}")]
pub struct PrincipalSpecError {
    text: String,
    expected: &'static str,
}

const EXPECTED: &str = "expected the ARN of a root user, a user, a role session or a federated \
     user, a service such as `ec2.amazonaws.com`, or `anonymous`";
/// The unique IDs of principals whose specification has none.
const USER_ID: &str = "AIDA1234567890EXAMPLE";
const ROLE_ID: &str = "AROA1234567890EXAMPLE";

impl PrincipalSpec {
    /// Creates a specification from an ARN, a service name or `anonymous`.
    pub fn new(text: &str) -> Self {
        Self { arn: Some(text.to_owned()), ..Self::default() }
    }

    /// Adds a tag.
    #[must_use]
    pub fn with_tag(mut self, key: &str, value: &str) -> Self {
        self.tags.0.push((key.to_owned(), value.to_owned()));
        self
    }

    /// Adds a session condition key.
    #[must_use]
    pub fn with_session_key(mut self, key: &str, value: &str) -> Self {
        self.session.0.push((key.to_owned(), Yaml::String(value.to_owned())));
        self
    }

    /// Sets the organization ID and the account's path in the organization.
    #[must_use]
    pub fn in_organization(mut self, id: &str, path: &str) -> Self {
        self.org = Some(OrgSpec { id: id.to_owned(), path: path.to_owned() });
        self
    }

    /// Sets the unique ID of the user or role.
    #[must_use]
    pub fn with_id(mut self, id: Option<String>) -> Self {
        self.id = id;
        self
    }

    /// Sets the session's issuer: its role, or the user that created a federated user session.
    #[must_use]
    pub fn with_issuer_arn(mut self, arn: Option<String>) -> Self {
        let is_role = arn.as_deref().is_some_and(|arn| iam_arn::has_type(arn, "role"));
        if is_role {
            self.role = arn;
        } else {
            self.user = arn;
        }
        self
    }

    /// Builds the principal.
    ///
    /// # Errors
    ///
    /// Fails for a malformed ARN or an entity that cannot make requests, such as a group or a role
    /// (use one of its sessions).
    pub fn principal(&self) -> Result<Principal, PrincipalSpecError> {
        let principal = match (&self.arn, &self.provider) {
            (Some(text), None) => self.parse_name(text)?,
            (None, Some(provider)) => Principal::federated(provider),
            _ => return invalid("", "exactly one of `arn` and `provider` is required"),
        };
        let mut principal =
            principal.with_tags(self.tags.0.iter().map(|(key, value)| (&**key, &**value)));
        principal.organization = self.org.as_ref().map(OrgSpec::organization);
        principal.canonical_user_id = self.canonical_user.as_deref().map(Into::into);
        if !self.service_names.0.is_empty() {
            principal = principal.with_service_names(self.service_names.0.iter().cloned());
        }
        Ok(principal)
    }

    /// Builds a principal from an ARN, a service name or `anonymous`.
    fn parse_name(&self, text: &str) -> Result<Principal, PrincipalSpecError> {
        if matches!(text, "anonymous" | "*") {
            return Ok(Principal::anonymous());
        }
        if !text.starts_with("arn:") {
            let is_service = text.contains('.') && !text.contains(['/', ':', ' ']);
            return if is_service { Ok(Principal::service(text)) } else { invalid(text, EXPECTED) };
        }

        let (account, resource) = split_arn(text)?;
        let (kind, rest) = resource.split_at(resource.find('/').unwrap_or(resource.len()));
        let id = |default: &str| self.id.clone().unwrap_or_else(|| default.to_owned());
        match (kind, path_and_name(rest)) {
            ("root", None) if rest.is_empty() => Ok(Principal::root(account)),
            ("user", Some((path, name))) => Ok(Principal::user(account, path, name, &id(USER_ID))),
            // In a session's ARN, the role's name takes the place of the path.
            ("assumed-role", Some((role, session))) if is_role_name(role) => {
                let role = role.trim_matches('/');
                let path = match &self.role {
                    Some(arn) => role_path(arn, role)?,
                    None => "/".to_owned(),
                };
                Ok(Principal::role_session(account, &path, role, &id(ROLE_ID), session))
            }
            ("federated-user", Some(("/", name))) => {
                let (path, user) = match &self.user {
                    Some(arn) => parse_source_user(arn, account)?,
                    None => ("/".to_owned(), "federator".to_owned()),
                };
                Ok(Principal::federated_user(account, &path, &user, &id(USER_ID), name))
            }
            _ => invalid(text, EXPECTED),
        }
    }
}

/// Returns `true` for a single name between slashes, such as `/deploy/`.
fn is_role_name(text: &str) -> bool {
    text.len() > 2 && text.matches('/').count() == 2
}

/// Returns the path of a session's role, which the session ARN omits.
fn role_path(arn: &str, name: &str) -> Result<String, PrincipalSpecError> {
    let (_, resource) = split_arn(arn)?;
    match resource.strip_prefix("role").and_then(path_and_name) {
        Some((path, found)) if found == name => Ok(path.to_owned()),
        _ => invalid(arn, "expected the role named in the session ARN"),
    }
}

/// Returns the path and name of the user that created a federated user session.
fn parse_source_user(
    arn: &str,
    account: AccountId,
) -> Result<(String, String), PrincipalSpecError> {
    let (owner, resource) = split_arn(arn)?;
    match resource.strip_prefix("user").and_then(path_and_name) {
        Some((path, name)) if owner == account => Ok((path.to_owned(), name.to_owned())),
        _ => invalid(arn, "expected a user in the session's account"),
    }
}

fn invalid<T>(text: &str, expected: &'static str) -> Result<T, PrincipalSpecError> {
    Err(PrincipalSpecError { text: text.to_owned(), expected })
}

/// Returns the account and the resource field of a principal's ARN.
fn split_arn(text: &str) -> Result<(AccountId, String), PrincipalSpecError> {
    if let Ok(arn) = Arn::parse(text)
        && let Some(account) = arn.account_id()
    {
        return Ok((account, arn.resource().to_owned()));
    }
    invalid(text, EXPECTED)
}
