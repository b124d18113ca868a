//! Commands that create and update roles.

use tidegate_policy::{PolicyDocument, PolicyKind, TagKeyCase};

use super::{
    Apply, ApplyContext, ApplyResult, check_etag, creation_permissions, iam,
    service_linked::{check_path, check_unprotected},
};
use crate::{
    AccountState, EntityKind, Key, Quota, Rejection, Reply, RequiredPermission, TargetResource,
    command::content::Content,
    record::{Role, Tag, TrustedPrincipal, version::SAFE_DEFAULTS_VERSION},
    state::{
        arns::{account_of, is_entity},
        authors,
    },
    validate,
};

pub(crate) const SESSION_SECONDS_DEFAULT: u32 = 3_600;
const SESSION_SECONDS_MAX: u32 = 43_200;

messages! {
    /// Creates a role.
    CreateRole {
        name: String = (string, tag = "1");
        path: String = (string, tag = "2");
        /// Unique ID (`AROA...`).
        id: String = (string, tag = "3");
        /// Trust policy document, as JSON.
        trust_policy: String = (string, tag = "4");
        description: String = (string, tag = "5");
        /// Maximum session duration in seconds, or 0 for the default.
        session_seconds_max: u32 = (uint32, tag = "6");
        /// ARN of the permissions boundary, or empty for none.
        boundary: String = (string, tag = "7");
        tags: Vec<Tag> = (message, repeated, tag = "8");
        /// Principals in the trust policy that belong to other accounts, as resolved by the serving
        /// node.
        principals: Vec<TrustedPrincipal> = (message, repeated, tag = "190");
    }

    /// Updates a role's trust policy, description or maximum session duration.
    UpdateRole {
        name: String = (string, tag = "1");
        /// New trust policy, or empty to keep the current one.
        trust_policy: String = (string, tag = "2");
        /// New description, or `None` to keep the current one.
        description: Option<String> = (string, optional, tag = "3");
        /// New maximum session duration in seconds, or 0 to keep the current one.
        session_seconds_max: u32 = (uint32, tag = "4");
        /// Expected etag, or empty for an unconditional update.
        etag: String = (string, tag = "5");
        /// `true` for `UpdateRoleDescription`, which requires a different permission than
        /// `UpdateRole`.
        description_only: bool = (bool, tag = "6");
        /// See [`CreateRole::principals`].
        principals: Vec<TrustedPrincipal> = (message, repeated, tag = "190");
    }
}

impl Apply for CreateRole {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let target = TargetResource::absent(account, EntityKind::Role, &self.path, &self.name);
        creation_permissions("CreateRole", "TagRole", &target, &self.tags, &self.boundary)
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let lower = validate::name("roleName", &self.name, 64)?;
        validate::tags(&self.tags, TagKeyCase::Ignored)?;
        validate::description(&self.description)?;
        let path = validate::path(&self.path)?;
        check_path(&path)?;
        if let Some(role) = cx.account.role(&lower) {
            return Err(Rejection::exists("Role", &role.value.name));
        }
        cx.account.check_quota(Quota::ROLES, cx.account.roles.len())?;
        let trust = cx.trust_policy(&self.trust_policy)?;
        let trusted = cx.resolve_trusted_principals(&trust, &self.principals)?;
        cx.check_boundary(&self.boundary)?;
        let role = Role {
            name: self.name.clone(),
            path,
            id: self.id.clone(),
            created: cx.time,
            trust_policy: self.trust_policy.clone(),
            description: self.description.clone(),
            session_seconds_max: session_seconds(self.session_seconds_max)?,
            boundary: self.boundary.clone(),
            tags: self.tags.clone(),
            trusted,
            trust_authors: cx.account.trace_creators(cx.creators.clone()),
            epoch: 0,
        };
        cx.changes.put(Key::Role(cx.account_id, lower), &role);
        Ok(Reply::Role(role))
    }

    fn clear_generated(&mut self) {
        self.id.clear();
        self.principals.clear();
    }

    fn content(&self) -> Content<'_> {
        let (document, kind) = (&self.trust_policy, Some(PolicyKind::Trust));
        Content {
            tags: &self.tags,
            description: &self.description,
            document,
            kind,
            ..Content::default()
        }
    }
}

impl Apply for UpdateRole {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let permission = |action| iam(action, TargetResource::role(account, &self.name));
        if self.description_only {
            return vec![permission("UpdateRoleDescription")];
        }
        let changes_trust = !self.trust_policy.is_empty();
        let changes_role = self.description.is_some() || self.session_seconds_max != 0;
        let mut permissions = Vec::new();
        if changes_trust {
            permissions.push(permission("UpdateAssumeRolePolicy"));
        }
        if changes_role || !changes_trust {
            permissions.push(permission("UpdateRole"));
        }
        permissions
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let old = cx.account.require_role(&self.name)?;
        check_etag(&self.etag, old.revision)?;
        let mut role = old.value.clone();
        // AWS allows only the description of a service-linked role to be changed.
        if !self.trust_policy.is_empty() || self.session_seconds_max != 0 {
            check_unprotected(&role)?;
        }
        if !self.trust_policy.is_empty() {
            let trust = cx.trust_policy(&self.trust_policy)?;
            role.trusted = cx.resolve_trusted_principals(&trust, &self.principals)?;
            role.trust_policy.clone_from(&self.trust_policy);
            if old.value.is_revoked() && cx.version >= SAFE_DEFAULTS_VERSION {
                // Uses the time, so that an epoch that was lost in a recovery is not used again.
                role.epoch = cx.time.max(role.epoch + 1);
            }
            role.trust_authors = authors::after_replacement(
                cx.account.id(),
                (old.value.bound_trust_policy(), &old.value.trust_authors),
                (role.bound_trust_policy(), cx.account.trace_creators(cx.creators.clone())),
            );
        }
        if let Some(description) = &self.description {
            validate::description(description)?;
            role.description.clone_from(description);
        }
        if self.session_seconds_max != 0 {
            role.session_seconds_max = session_seconds(self.session_seconds_max)?;
        }
        cx.changes.put(Key::Role(cx.account_id, self.name.to_ascii_lowercase()), &role);
        Ok(Reply::Role(role))
    }

    fn clear_generated(&mut self) {
        self.principals.clear();
    }

    fn content(&self) -> Content<'_> {
        let (document, kind) = (&self.trust_policy, Some(PolicyKind::Trust));
        let description = self.description.as_deref().unwrap_or_default();
        Content { description, document, kind, ..Content::default() }
    }
}

fn session_seconds(seconds: u32) -> Result<u32, Rejection> {
    match seconds {
        0 => Ok(SESSION_SECONDS_DEFAULT),
        SESSION_SECONDS_DEFAULT..=SESSION_SECONDS_MAX => Ok(seconds),
        other => Err(Rejection::invalid(format!(
            "The maximum session duration of {other} seconds is not between 3600 and 43200."
        ))),
    }
}

impl ApplyContext<'_> {
    fn trust_policy(&self, text: &str) -> Result<PolicyDocument, Rejection> {
        let max = self.account.quota(Quota::TRUST_POLICY);
        let too_long = || Rejection::limit(Quota::TRUST_POLICY.name, max);
        validate::document(text, PolicyKind::Trust, max, too_long)
    }

    /// Resolves the principals named in a trust policy to unique IDs.
    ///
    /// Principals in this account are looked up here. `external` contains those in other accounts,
    /// as resolved by the serving node.
    ///
    /// # Errors
    ///
    /// Fails if a principal does not exist. Seeded policies are exempt: they can name a principal
    /// that is created later, which is then trusted by name.
    fn resolve_trusted_principals(
        &self,
        policy: &PolicyDocument,
        external: &[TrustedPrincipal],
    ) -> Result<Vec<TrustedPrincipal>, Rejection> {
        let mut trusted: Vec<TrustedPrincipal> = Vec::new();
        for name in policy.aws_principals().filter(|name| is_entity(name)) {
            if trusted.iter().any(|known| known.name == name) {
                continue;
            }
            let is_own_account = account_of(name) == Some(self.account.id());
            let external_id = external.iter().find(|other| !is_own_account && other.name == name);
            let external_id =
                || external_id.map(|other| other.id.clone()).filter(|id| is_entity(id));
            match self.account.id_of_principal(name).or_else(external_id) {
                Some(id) => {
                    trusted.push(TrustedPrincipal { name: name.to_owned(), id });
                }
                None if self.is_seeding => {}
                None => return Err(Rejection::invalid_principal("AWS", name)),
            }
        }
        Ok(trusted)
    }
}
