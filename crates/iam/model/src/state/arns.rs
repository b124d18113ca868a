//! The ARNs of an account's entities and resources, and the principals in policies.
//!
//! Trust and resource policies are bound to unique IDs, not names. A principal that is deleted and
//! recreated with the same name has a new ID, so their statements no longer apply to it.

use std::{
    borrow::Cow,
    sync::{Arc, OnceLock},
};

use tidegate_base::{AccountId, Arn, ArnRef};
use tidegate_policy::{CompiledPolicy, PolicyDocument, PolicyKind, PolicySource};

use super::policy_cache::CacheKey;
use crate::{
    AccountState, EntityKind, ResourceKind,
    record::{
        Policy, Role, TrustedPrincipal, registered_resource::ResourcePolicy,
        resource::credentials::split_owned_name,
    },
};

/// Unique ID prefixes of users and roles.
const UNIQUE_ID_PREFIXES: [&str; 2] = ["AIDA", "AROA"];

/// Returns `true` if a policy principal is a user, role or role session. Unlike account IDs, their
/// names can be reused.
pub fn is_entity(name: &str) -> bool {
    let Ok(arn) = Arn::parse(name) else {
        return UNIQUE_ID_PREFIXES.iter().any(|id| name.starts_with(id));
    };
    match arn.service() {
        // An origin access identity belongs to no account.
        "iam" => arn.resource() != "root" && !name.starts_with("arn:aws:iam::cloudfront:"),
        _ => arn.resource().starts_with("assumed-role/"),
    }
}

/// Returns the ARN of a user or role that `policy` names, and that its account does not have.
/// Principals of an account that is not found are skipped, because it can be outside the cluster.
pub fn find_missing_principal<'p>(
    policy: &'p PolicyDocument,
    find_account: &dyn Fn(AccountId) -> Option<Arc<AccountState>>,
) -> Option<&'p str> {
    policy.aws_principals().filter(|name| is_entity(name)).find(|name| {
        let Some(account) = account_of(name) else { return false };
        find_account(account).is_some_and(|state| state.id_of_principal(name).is_none())
    })
}

/// Returns the account in a principal's ARN, or `None` if `name` is a unique ID.
pub fn account_of(name: &str) -> Option<AccountId> {
    Arn::parse(name).ok()?.account_id()
}

/// Returns `true` if a principal's ARN stands in for its unique ID. A development cluster binds the
/// users and roles of an account that it does not have in this way.
pub fn is_bound_by_name(principal: &TrustedPrincipal) -> bool {
    principal.id == principal.name && account_of(&principal.name).is_some()
}

/// Parses a policy and replaces each principal in `bound` with its unique ID.
fn parse_bound(text: &str, kind: PolicyKind, bound: &[TrustedPrincipal]) -> Option<PolicyDocument> {
    let document = PolicyDocument::parse(text, kind).ok()?;
    Some(document.with_renamed_principals(|name| Some(&*bound.iter().find(|p| p.name == name)?.id)))
}

impl ResourcePolicy {
    /// Returns the document with unique IDs as its principals.
    pub(crate) fn bound_document(&self) -> Option<PolicyDocument> {
        parse_bound(&self.document, PolicyKind::Resource, &self.principals)
    }
}

impl Role {
    /// Returns the trust policy with unique IDs as its principals.
    pub(crate) fn bound_trust_policy(&self) -> Option<PolicyDocument> {
        parse_bound(&self.trust_policy, PolicyKind::Trust, &self.trusted)
    }

    /// Returns the unique ID binding of a principal in the trust policy.
    pub fn trusted_principal(&self, name: &str) -> Option<&TrustedPrincipal> {
        self.trusted.iter().find(|trusted| trusted.name == name)
    }
}

/// Values that are derived from a role's trust policy on first use.
#[derive(Debug)]
pub(crate) struct TrustState {
    cache_key: CacheKey,
    trusts_names: OnceLock<bool>,
}

impl Default for TrustState {
    fn default() -> Self {
        Self { cache_key: CacheKey::unique(), trusts_names: OnceLock::new() }
    }
}

impl TrustState {
    /// Returns `None` if this build cannot parse the policy, in which case it trusts no principal.
    pub(super) fn compiled(&self, role: &Role) -> Option<Arc<CompiledPolicy>> {
        self.cache_key.get_or_compile(|| {
            let by_id = role.bound_trust_policy()?;
            let source = PolicySource::Trust(role.name.as_str().into());
            Some(Arc::new(CompiledPolicy::compile(source, &by_id)))
        })
    }

    /// Returns `true` if any user, role or session is trusted by name instead of by unique ID.
    fn trusts_names(&self, role: &Role) -> bool {
        *self.trusts_names.get_or_init(|| {
            let is_name = |name: &str| {
                is_entity(name) && role.trusted_principal(name).is_none_or(is_bound_by_name)
            };
            PolicyDocument::parse(&role.trust_policy, PolicyKind::Trust)
                .is_ok_and(|document| document.aws_principals().any(is_name))
        })
    }
}

/// Returns the lowercase policy name from a managed policy ARN.
pub(crate) fn policy_name(arn: &str) -> Option<String> {
    let arn = Arn::parse(arn).ok()?;
    let name = arn.resource().strip_prefix("policy/")?.rsplit('/').next()?.to_ascii_lowercase();
    (arn.service() == "iam").then_some(name)
}

impl ResourceKind {
    /// Returns the ARN of a resource of this kind.
    ///
    /// Kinds without their own ARN use that of the owning user, or `*`. For an instance, `path` is
    /// its region.
    pub fn arn(self, account: &AccountState, path: &str, name: &str) -> String {
        let path = if path.is_empty() { "/" } else { path };
        match self {
            Self::AccountAlias
            | Self::PasswordPolicy
            | Self::DeletedUser
            | Self::RoleDeletion
            | Self::AccessReport
            | Self::ControlSettings
            | Self::ControlException
            | Self::AccountProperties
            | Self::TokenPreferences
            | Self::AuditSink
            | Self::SignInState
            | Self::SignInSession
            | Self::SignInRules
            | Self::SignInProvider
            | Self::UsedAssertion
            | Self::AccessReview
            | Self::ReviewItem
            | Self::ReviewSchedule
            | Self::CredentialReport => "*".to_owned(),
            Self::SigningCertificate | Self::SshPublicKey | Self::ServiceCredential => {
                owner_arn(account, name)
            }
            Self::LoginProfile => {
                let path = account.user(name).map_or("/", |u| u.value.path.as_str());
                account.arn(EntityKind::User, path, name)
            }
            Self::Instance => instance_arn(account, path, name),
            // Policies can name only AWS's own resource types in `iam` ARNs.
            Self::ServiceDefinition => {
                format!("arn:{}:tidegate::{}:service/{name}", account.partition(), account.id())
            }
            Self::InstanceProfile
            | Self::OidcProvider
            | Self::SamlProvider
            | Self::MfaDevice
            | Self::ServerCertificate => {
                let (partition, resource_type) = (account.partition(), self.arn_type());
                format!("arn:{partition}:iam::{}:{resource_type}{path}{name}", account.id())
            }
        }
    }
}

/// Returns the ARN of the user who owns the named resource.
fn owner_arn(account: &AccountState, name: &str) -> String {
    match split_owned_name(name).0 {
        "" => account.root_arn(),
        user => {
            let path = account.user(user).map_or("/", |u| u.value.path.as_str());
            account.arn(EntityKind::User, path, user)
        }
    }
}

/// Returns an instance's ARN. An empty `region` becomes a wildcard.
fn instance_arn(account: &AccountState, region: &str, id: &str) -> String {
    let region = if region.is_empty() || region == "/" { "*" } else { region };
    format!("arn:{}:ec2:{region}:{}:instance/{id}", account.partition(), account.id())
}

impl AccountState {
    /// Returns the current unique ID of a principal in this account, given its exact ARN or its
    /// unique ID. A session's ID has the form `ROLE_ID:name`.
    pub fn id_of_principal(&self, name: &str) -> Option<String> {
        let Ok(arn) = Arn::parse(name) else {
            return self.name_of_principal(name).map(|_| name.to_owned());
        };
        let id = match arn.resource().split('/').collect::<Vec<_>>().as_slice() {
            ["user", .., user] => self.user(user)?.value.id.clone(),
            ["role", .., role] => self.role(role)?.value.id.clone(),
            ["assumed-role", role, session] => format!("{}:{session}", self.role(role)?.value.id),
            _ => return None,
        };
        (self.name_of_principal(&id).as_deref() == Some(name)).then_some(id)
    }

    /// Returns the current ARN for a unique ID, or `None` if no principal in this account has it.
    pub fn name_of_principal(&self, id: &str) -> Option<String> {
        if let Some(user) = self.user_by_id(id) {
            return Some(self.arn(EntityKind::User, &user.path, &user.name));
        }
        let (id, session) = id.split_once(':').map_or((id, None), |(id, s)| (id, Some(s)));
        let role = &self.roles.get(self.role_ids.get(id)?)?.value;
        Some(match session {
            None => self.arn(EntityKind::Role, &role.path, &role.name),
            Some(session) => self.session_arn(&role.name, session),
        })
    }

    /// Returns the ARNs of roles whose trust policies have principals that are not bound to a
    /// unique ID.
    pub fn roles_trusting_names(&self) -> impl Iterator<Item = String> {
        let roles = self.roles.iter().filter_map(|(name, role)| {
            self.trusts.get(name)?.trusts_names(&role.value).then_some(&role.value)
        });
        roles.map(|role| self.arn(EntityKind::Role, &role.path, &role.name))
    }

    /// Returns the partition used in the account's ARNs.
    pub fn partition(&self) -> &str {
        match self.account.as_ref().map_or("", |a| a.partition.as_str()) {
            partition @ ("aws-cn" | "aws-us-gov") => partition,
            // An arbitrary string could be crafted to look like the start of another account's ARN.
            _ => "aws",
        }
    }

    /// Returns the ARN of a session of the role with this name.
    pub fn session_arn(&self, role: &str, session: &str) -> String {
        format!("arn:{}:sts::{}:assumed-role/{role}/{session}", self.partition(), self.id)
    }

    /// Returns the ARN of the root user.
    pub fn root_arn(&self) -> String {
        format!("arn:{}:iam::{}:root", self.partition(), self.id)
    }

    /// If `arn` names an AWS managed policy in this account's partition, returns its ARN in the
    /// `aws` partition.
    pub fn aws_managed<'a>(&self, arn: &'a str) -> Option<Cow<'a, str>> {
        let parsed = ArnRef::parse(arn).filter(|arn| arn.partition == self.partition())?;
        let is_managed =
            matches!(parsed, ArnRef { service: "iam", region: "", account: "aws", .. });
        is_managed.then(|| match parsed.partition {
            "aws" => Cow::Borrowed(arn),
            _ => Cow::Owned(ArnRef { partition: "aws", ..parsed }.to_string()),
        })
    }

    /// Converts the ARN of an AWS managed policy from the `aws` partition to this account's.
    pub fn aws_managed_arn(&self, arn: &str) -> String {
        match arn.strip_prefix("arn:aws:") {
            Some(rest) => format!("arn:{}:{rest}", self.partition()),
            None => arn.to_owned(),
        }
    }

    /// Returns the ARN of a user, group or role in this account.
    pub fn arn(&self, kind: EntityKind, path: &str, name: &str) -> String {
        format!("arn:{}:iam::{}:{}{path}{name}", self.partition(), self.id, kind.as_str())
    }

    /// Returns the ARN of a customer managed policy.
    pub fn policy_arn(&self, policy: &Policy) -> String {
        let (partition, account) = (self.partition(), self.id.as_str());
        ["arn:", partition, ":iam::", account, ":policy", &policy.path, &policy.name].concat()
    }

    /// Returns the kind and lowercase name of the user, group or role whose ARN is exactly `arn`.
    pub fn find_entity_by_arn(&self, arn: &str) -> Option<(EntityKind, &str)> {
        let parsed = Arn::parse(arn).ok()?;
        let (resource_type, path) = parsed.resource().split_once('/')?;
        let name = path.rsplit('/').next()?.to_ascii_lowercase();
        let (kind, found) = match resource_type {
            "user" => (EntityKind::User, self.users.get_key_value(name.as_str())?.0),
            "group" => (EntityKind::Group, self.groups.get_key_value(name.as_str())?.0),
            "role" => (EntityKind::Role, self.roles.get_key_value(name.as_str())?.0),
            _ => return None,
        };
        (self.entity_arn(kind, found) == arn).then_some((kind, &**found))
    }

    /// Returns the ARN of a user, group or role. One that does not exist has the path `/`.
    pub(crate) fn entity_arn(&self, kind: EntityKind, name: &str) -> String {
        let stored = match kind {
            EntityKind::User => self.user(name).map(|e| (&*e.value.path, &*e.value.name)),
            EntityKind::Group => self.group(name).map(|e| (&*e.value.path, &*e.value.name)),
            EntityKind::Role => self.role(name).map(|e| (&*e.value.path, &*e.value.name)),
        };
        let (path, name) = stored.unwrap_or(("/", name));
        self.arn(kind, path, name)
    }
}
