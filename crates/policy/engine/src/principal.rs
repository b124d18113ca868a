//! Principals and the condition keys derived from them.

use std::sync::Arc;

use crate::{AccountId, Arn, Organization, SessionContext};

/// The type of a principal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PrincipalKind {
    /// The root user of an account.
    Root,
    /// An IAM user.
    User,
    /// An assumed-role session.
    AssumedRole,
    /// A federated user session from `GetFederationToken`.
    FederatedUser,
    /// An AWS service principal.
    Service,
    /// A user authenticated by an identity provider who has not assumed a role yet.
    Federated,
    /// An unauthenticated caller.
    Anonymous,
}

impl PrincipalKind {
    /// Returns the value of `aws:PrincipalType`.
    pub fn type_name(self) -> &'static str {
        match self {
            Self::Root => "Account",
            Self::User => "User",
            Self::AssumedRole => "AssumedRole",
            Self::FederatedUser => "FederatedUser",
            Self::Service => "Service",
            Self::Federated => "Federated",
            Self::Anonymous => "Anonymous",
        }
    }

    /// Returns `true` if the principal has no account, so only resource-based policies can grant it
    /// access.
    pub fn is_accountless(self) -> bool {
        matches!(self, Self::Service | Self::Federated | Self::Anonymous)
    }

    /// Returns `true` for sessions that have an ARN distinct from that of their user or role.
    pub fn is_session(self) -> bool {
        matches!(self, Self::AssumedRole | Self::FederatedUser)
    }
}

/// The identity that makes a request. Condition keys derived from it, such as `aws:PrincipalArn`,
/// `aws:userid` and `aws:PrincipalTag/*`, cannot be overridden by the request context.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    pub kind: PrincipalKind,
    /// The account. `None` for services, identity provider users and anonymous callers.
    pub account: Option<AccountId>,
    /// The principal's own ARN (the session ARN for a session), a service name, or an identity
    /// provider's ARN or domain.
    pub arn: Arc<str>,
    /// The value of `aws:PrincipalArn`: the role ARN for a role session, and `arn` otherwise.
    pub principal_arn: Arc<str>,
    /// The ARN of the underlying user or role. For a federated user, the IAM user that created the
    /// session.
    pub entity_arn: Arc<str>,
    /// The unique ID (`AIDA...` or `AROA...`) of the underlying user or role. Empty if there is
    /// none.
    pub entity_id: Arc<str>,
    /// The value of `aws:userid`: `AIDA...`, `AROA...:session`, or the account ID for the root
    /// user.
    pub user_id: Arc<str>,
    /// The name of an IAM user.
    pub username: Option<Arc<str>>,
    /// The principal's tags, with keys in their original case. For a session, both role and session
    /// tags.
    pub tags: Arc<[(Arc<str>, Arc<str>)]>,
    /// The account's position in its organization.
    pub organization: Option<Arc<Organization>>,
    /// Session attributes. `None` for long-term credentials.
    pub session: Option<Arc<SessionContext>>,
    /// All names of a service principal, including the one in `arn`.
    pub service_names: Arc<[String]>,
    /// Whether this is a service-linked role, which organization policies do not affect.
    pub service_linked: bool,
    /// The account's canonical user ID, used by older S3 policies.
    pub canonical_user_id: Option<Arc<str>>,
}

impl Principal {
    /// Creates a principal with only a name.
    fn bare(kind: PrincipalKind, account: Option<AccountId>, arn: Arc<str>) -> Self {
        Self {
            kind,
            account,
            principal_arn: Arc::clone(&arn),
            entity_arn: Arc::clone(&arn),
            entity_id: Arc::default(),
            user_id: Arc::clone(&arn),
            arn,
            username: None,
            tags: Arc::default(),
            organization: None,
            session: None,
            service_names: Arc::default(),
            service_linked: false,
            canonical_user_id: None,
        }
    }

    /// Creates the root user of `account`.
    pub fn root(account: AccountId) -> Self {
        let arn = format!("arn:aws:iam::{account}:root").into();
        Self {
            user_id: account.as_str().into(),
            ..Self::bare(PrincipalKind::Root, Some(account), arn)
        }
    }

    /// Creates an IAM user. `path` has the form `/` or `/team/`. Add [`Principal::with_session`]
    /// for a `GetSessionToken` session, which acts as the user.
    pub fn user(account: AccountId, path: &str, name: &str, unique_id: &str) -> Self {
        let arn = format!("arn:aws:iam::{account}:user{path}{name}").into();
        let id: Arc<str> = unique_id.into();
        Self {
            user_id: Arc::clone(&id),
            entity_id: id,
            username: Some(name.into()),
            ..Self::bare(PrincipalKind::User, Some(account), arn)
        }
    }

    /// Creates a role session. The session ARN omits the role's path. Roles under
    /// `/aws-service-role/` are service-linked.
    pub fn role_session(
        account: AccountId,
        path: &str,
        role: &str,
        role_id: &str,
        session: &str,
    ) -> Self {
        let arn = format!("arn:aws:sts::{account}:assumed-role/{role}/{session}").into();
        let role_arn: Arc<str> = format!("arn:aws:iam::{account}:role{path}{role}").into();
        Self {
            principal_arn: Arc::clone(&role_arn),
            entity_arn: role_arn,
            entity_id: role_id.into(),
            user_id: format!("{role_id}:{session}").into(),
            service_linked: path.starts_with("/aws-service-role/"),
            ..Self::bare(PrincipalKind::AssumedRole, Some(account), arn)
        }
    }

    /// Creates the federated user `session`, issued to the IAM user with the given path, name and
    /// unique ID.
    pub fn federated_user(
        account: AccountId,
        path: &str,
        user: &str,
        unique_id: &str,
        session: &str,
    ) -> Self {
        let arn = format!("arn:aws:sts::{account}:federated-user/{session}").into();
        Self {
            entity_arn: format!("arn:aws:iam::{account}:user{path}{user}").into(),
            entity_id: unique_id.into(),
            user_id: format!("{account}:{session}").into(),
            ..Self::bare(PrincipalKind::FederatedUser, Some(account), arn)
        }
    }

    /// Creates an anonymous caller.
    pub fn anonymous() -> Self {
        Self {
            user_id: "anonymous".into(),
            ..Self::bare(PrincipalKind::Anonymous, None, "*".into())
        }
    }

    /// Creates a service principal, such as `ec2.amazonaws.com`.
    pub fn service(name: &str) -> Self {
        Self {
            service_names: [name.to_owned()].into(),
            ..Self::bare(PrincipalKind::Service, None, name.into())
        }
    }

    /// Creates an identity provider's user who has not assumed a role yet. `provider` is a SAML or
    /// OIDC provider ARN, or a domain such as `accounts.google.com`.
    pub fn federated(provider: &str) -> Self {
        Self::bare(PrincipalKind::Federated, None, provider.into())
    }

    /// Moves the principal's ARNs from the `aws` partition to `partition`.
    #[must_use]
    pub fn in_partition(mut self, partition: &str) -> Self {
        if partition != "aws" {
            for arn in [&mut self.arn, &mut self.principal_arn, &mut self.entity_arn] {
                if let Some(rest) = arn.strip_prefix("arn:aws:") {
                    *arn = format!("arn:{partition}:{rest}").into();
                }
            }
        }
        self
    }

    /// Sets the principal's tags.
    #[must_use]
    pub fn with_tags<'t>(mut self, tags: impl IntoIterator<Item = (&'t str, &'t str)>) -> Self {
        self.tags = tags.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
        self
    }

    /// Sets the attributes of the principal's temporary credentials.
    #[must_use]
    pub fn with_session(mut self, session: SessionContext) -> Self {
        self.session = Some(Arc::new(session));
        self
    }

    /// Sets all names of a service, including regional ones, for `aws:PrincipalServiceNamesList`.
    #[must_use]
    pub fn with_service_names(mut self, names: impl IntoIterator<Item = String>) -> Self {
        self.service_names = names.into_iter().collect();
        self
    }

    /// Returns the parsed ARN, if the principal has one.
    pub fn parsed_arn(&self) -> Option<Arn> {
        Arn::parse(&self.arn).ok()
    }

    /// Returns the value of the tag `key`, ignoring the key's case.
    pub fn tag(&self, key: &str) -> Option<&str> {
        let found = self.tags.iter().find(|(k, _)| k.eq_ignore_ascii_case(key));
        found.map(|(_, value)| &**value)
    }
}
