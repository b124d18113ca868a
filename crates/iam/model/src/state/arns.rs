//! Principals in trust policies.
//!
//! Trust policies are bound to unique IDs, not names. A principal that is deleted and recreated
//! with the same name has a new ID and is no longer trusted.

use std::sync::{Arc, OnceLock};

use tidegate_base::{AccountId, Arn};
use tidegate_policy::{CompiledPolicy, PolicyDocument, PolicyKind, PolicySource};

use crate::{
    AccountState, EntityKind,
    record::{Role, TrustedPrincipal},
    state::CacheKey,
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
        "iam" => arn.resource() != "root",
        _ => arn.resource().starts_with("assumed-role/"),
    }
}

/// Returns the account in a principal's ARN, or `None` if `name` is a unique ID.
pub fn account_of(name: &str) -> Option<AccountId> {
    Arn::parse(name).ok()?.account_id()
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
        if let Some(name) = self.user_ids.get(id) {
            let user = &self.users.get(name)?.value;
            return Some(self.arn(EntityKind::User, &user.path, &user.name));
        }
        let (id, session) = id.split_once(':').map_or((id, None), |(id, s)| (id, Some(s)));
        let role = &self.roles.get(self.role_ids.get(id)?)?.value;
        Some(match session {
            None => self.arn(EntityKind::Role, &role.path, &role.name),
            Some(session) => {
                let (partition, account) = (self.partition(), self.id());
                format!("arn:{partition}:sts::{account}:assumed-role/{}/{session}", role.name)
            }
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
}

impl Role {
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
    pub(crate) fn compiled(&self, role: &Role) -> Option<Arc<CompiledPolicy>> {
        self.cache_key.get_or_compile(|| {
            let document = PolicyDocument::parse(&role.trust_policy, PolicyKind::Trust).ok()?;
            let by_id =
                document.with_renamed_principals(|name| Some(&*role.trusted_principal(name)?.id));
            let source = PolicySource::Trust(role.name.as_str().into());
            Some(Arc::new(CompiledPolicy::compile(source, &by_id)))
        })
    }

    /// Returns `true` if any user, role or session is trusted by name instead of by unique ID.
    fn trusts_names(&self, role: &Role) -> bool {
        *self.trusts_names.get_or_init(|| {
            let is_name = |name: &str| is_entity(name) && role.trusted_principal(name).is_none();
            PolicyDocument::parse(&role.trust_policy, PolicyKind::Trust)
                .is_ok_and(|document| document.aws_principals().any(is_name))
        })
    }
}
