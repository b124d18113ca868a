//! Commands for managed policies, policy versions, attachments and inline policies.

use tidegate_policy::{PolicyKind, TagKeyCase};

use crate::{
    EntityKind, GROUP_INLINE_MAX, Key, MANAGED_POLICY_MAX, PolicyState, Quota, ROLE_INLINE_MAX,
    Reply, USER_INLINE_MAX, VERSIONS_MAX,
    apply::{ApplyContext, ApplyResult, check_etag, service_linked::check_unprotected},
    command::{
        Attach, CreatePolicy, CreatePolicyVersion, Delete, PolicyVersion as ChangeVersion,
        PutInline,
    },
    record::{Edge, InlinePolicy, Policy, PolicyVersion},
    rejection::{Rejection, RejectionKind},
    state::policy_name,
    validate,
};

/// Returns the error for attaching a policy that does not exist.
fn no_policy(arn: &str) -> Rejection {
    if policy_name(arn).is_none() {
        return Rejection::invalid_arn(arn);
    }
    Rejection::new(
        RejectionKind::NoSuchEntity,
        format!("Policy {arn} does not exist or is not attachable."),
    )
}

/// Rejects managed policies that are reserved for service-linked roles.
pub(super) fn check_attachable(arn: &str) -> Result<(), Rejection> {
    let reserved_prefix = format!("arn:aws:iam::aws:policy{}", crate::service_linked::PATH);
    if arn.starts_with(&reserved_prefix) {
        let message = "Cannot attach a Service Role Policy to a Customer Role.";
        return Err(Rejection::new(RejectionKind::PolicyNotAttachable, message));
    }
    Ok(())
}

impl ApplyContext<'_> {
    fn is_aws_managed(&self, arn: &str) -> bool {
        let aws_arn = self.account.aws_managed(arn);
        aws_arn.is_some_and(|arn| arn.starts_with("arn:aws:iam::aws:policy/"))
    }

    pub(crate) fn policy(&self, arn: &str) -> Result<&PolicyState, Rejection> {
        if self.is_aws_managed(arn) {
            return Err(Rejection::new(
                RejectionKind::AccessDenied,
                "AWS managed policies can't be changed.",
            ));
        }
        self.account.policy(arn).map(|p| &**p).ok_or_else(|| match policy_name(arn) {
            Some(_) => {
                let message = format!("Policy {arn} was not found.");
                Rejection::new(RejectionKind::NoSuchEntity, message)
            }
            None => Rejection::invalid_arn(arn),
        })
    }

    fn check_managed(text: &str) -> Result<(), Rejection> {
        let max = MANAGED_POLICY_MAX;
        let too_long = || Rejection::limit("PolicySize", max);
        validate::document(text, PolicyKind::Identity, max, too_long).map(|_| ())
    }

    pub(crate) fn create_policy(&mut self, c: &CreatePolicy) -> ApplyResult {
        let lower = validate::name("policyName", &c.name, 128)?;
        let path = validate::path(&c.path)?;
        validate::description(&c.description)?;
        validate::tags(&c.tags, TagKeyCase::Distinct)?;
        Self::check_managed(&c.document)?;
        if self.account.policies.contains_key(lower.as_str()) {
            let message = format!(
                "A policy called {} already exists. Duplicate names are not allowed.",
                c.name
            );
            return Err(Rejection::new(RejectionKind::EntityAlreadyExists, message));
        }
        self.account.check_quota(Quota::POLICIES, self.account.policies.len())?;
        let policy = Policy {
            name: c.name.clone(),
            path,
            id: c.id.clone(),
            created: self.time,
            description: c.description.clone(),
            default_version: 1,
            last_version: 1,
            updated: self.time,
            tags: c.tags.clone(),
        };
        let version = PolicyVersion { number: 1, document: c.document.clone(), created: self.time };
        self.changes.put(Key::PolicyVersion(self.account_id, lower.clone(), 1), &version);
        self.changes.put(Key::Policy(self.account_id, lower), &policy);
        Ok(Reply::Policy(policy))
    }

    pub(crate) fn create_policy_version(&mut self, c: &CreatePolicyVersion) -> ApplyResult {
        let policy = self.policy(&c.arn)?;
        Self::check_managed(&c.document)?;
        if policy.versions.len() >= VERSIONS_MAX {
            let message = format!(
                "A managed policy can have up to {VERSIONS_MAX} versions. Before you create a \
                 new version, you must delete an existing version."
            );
            return Err(Rejection::new(RejectionKind::LimitExceeded, message));
        }
        let mut meta = policy.meta.clone();
        meta.last_version += 1;
        meta.updated = self.time;
        if c.set_default {
            meta.default_version = meta.last_version;
        }
        let version = PolicyVersion {
            number: meta.last_version,
            document: c.document.clone(),
            created: self.time,
        };
        let lower = meta.name.to_ascii_lowercase();
        self.changes
            .put(Key::PolicyVersion(self.account_id, lower.clone(), version.number), &version);
        self.changes.put(Key::Policy(self.account_id, lower), &meta);
        Ok(Reply::PolicyVersion(version))
    }

    pub(crate) fn policy_version(&mut self, c: &ChangeVersion) -> ApplyResult {
        let no_version = || {
            let message = format!(
                "Policy {} version v{} does not exist or is not attachable.",
                c.arn, c.version
            );
            Rejection::new(RejectionKind::NoSuchEntity, message)
        };
        let policy = self.policy(&c.arn).map_err(|error| match error.kind() {
            RejectionKind::NoSuchEntity => no_version(),
            _ => error,
        })?;
        if !policy.versions.contains_key(&c.version) {
            return Err(no_version());
        }
        let mut meta = policy.meta.clone();
        let lower = meta.name.to_ascii_lowercase();
        if c.delete {
            if meta.default_version == c.version {
                return Err(Rejection::new(
                    RejectionKind::DeleteConflict,
                    "Cannot delete the default version of a policy.",
                ));
            }
            self.changes.delete(Key::PolicyVersion(self.account_id, lower.clone(), c.version));
        } else {
            meta.default_version = c.version;
        }
        meta.updated = self.time;
        self.changes.put(Key::Policy(self.account_id, lower), &meta);
        Ok(Reply::Done(true))
    }

    pub(crate) fn delete_policy(&mut self, c: &Delete) -> ApplyResult {
        if self.is_aws_managed(&c.name) {
            let message = "Cannot delete policies outside your own account.";
            return Err(Rejection::new(RejectionKind::AccessDenied, message));
        }
        let policy = self.policy(&c.name)?;
        check_etag(&c.etag, policy.revision)?;
        if self.account.entities_for(&c.name).next().is_some() {
            return Err(Rejection::new(
                RejectionKind::DeleteConflict,
                "Cannot delete a policy attached to entities.",
            ));
        }
        if policy.versions.len() > 1 {
            let message = "This policy has more than one version. Before you delete a policy, \
                 you must delete the policy's versions. The default version is deleted with the \
                 policy.";
            return Err(Rejection::new(RejectionKind::DeleteConflict, message));
        }
        let lower = policy.meta.name.to_ascii_lowercase();
        let versions: Vec<u32> = policy.versions.keys().copied().collect();
        for version in versions {
            self.changes.delete(Key::PolicyVersion(self.account_id, lower.clone(), version));
        }
        self.changes.delete(Key::Policy(self.account_id, lower));
        Ok(Reply::Done(true))
    }

    /// Checks that the entity exists and that its policies can be modified. Returns its kind and
    /// lowercase name.
    fn target(
        &self,
        kind: Option<EntityKind>,
        name: &str,
    ) -> Result<(EntityKind, String), Rejection> {
        let kind = kind.ok_or_else(|| Rejection::invalid("Unknown entity type."))?;
        let exists = match kind {
            EntityKind::User => self.account.user(name).is_some(),
            EntityKind::Group => self.account.group(name).is_some(),
            EntityKind::Role => self.account.role(name).is_some(),
        };
        if let (EntityKind::Role, Some(role)) = (kind, self.account.role(name)) {
            check_unprotected(&role.value)?;
        }
        if exists {
            Ok((kind, name.to_ascii_lowercase()))
        } else {
            Err(Rejection::no_such(kind.as_str(), name))
        }
    }

    pub(crate) fn attach(&mut self, c: &Attach) -> ApplyResult {
        let (kind, lower) = self.target(c.kind(), &c.name)?;
        let attached = self.account.attached(kind, &lower).any(|a| **a == *c.arn);
        let key = Key::Attachment(self.account_id, kind, lower.clone(), c.arn.clone());
        match (c.attached, attached) {
            (true, false) => {
                self.account.managed(&c.arn).ok_or_else(|| no_policy(&c.arn))?;
                check_attachable(&c.arn)?;
                let quota = match kind {
                    EntityKind::User => Quota::POLICIES_PER_USER,
                    EntityKind::Group => Quota::POLICIES_PER_GROUP,
                    EntityKind::Role => Quota::POLICIES_PER_ROLE,
                };
                self.account.check_quota(quota, self.account.attached(kind, &lower).count())?;
                self.changes.put(key, &Edge { created: self.time });
            }
            (false, true) => self.changes.delete(key),
            (true, true) => {}
            (false, false) if policy_name(&c.arn).is_none() => {
                return Err(Rejection::invalid_arn(&c.arn));
            }
            (false, false) => {
                let message = format!("Policy {} was not found.", c.arn);
                return Err(Rejection::new(RejectionKind::NoSuchEntity, message));
            }
        }
        Ok(Reply::Done(true))
    }

    pub(crate) fn put_inline(&mut self, c: &PutInline) -> ApplyResult {
        let (kind, lower) = self.target(c.kind(), &c.name)?;
        let policy = validate::inline_name(&c.policy)?;
        let key = Key::Inline(self.account_id, kind, lower.clone(), policy.clone());
        let others =
            || self.account.inline(kind, &lower).filter(|i| i.name.to_ascii_lowercase() != policy);
        if c.document.is_empty() {
            if self.account.inline(kind, &lower).all(|i| i.name.to_ascii_lowercase() != policy) {
                let message =
                    format!("The {} policy with name {} cannot be found.", kind.as_str(), c.policy);
                return Err(Rejection::new(RejectionKind::NoSuchEntity, message));
            }
            self.changes.delete(key);
            return Ok(Reply::Done(true));
        }
        let max = match kind {
            EntityKind::User => USER_INLINE_MAX,
            EntityKind::Group => GROUP_INLINE_MAX,
            EntityKind::Role => ROLE_INLINE_MAX,
        };
        let too_long = || {
            let (kind, name) = (kind.as_str(), &c.name);
            let message = format!("Maximum policy size of {max} bytes exceeded for {kind} {name}");
            Rejection::new(RejectionKind::LimitExceeded, message)
        };
        let document = validate::document(&c.document, PolicyKind::Identity, max, too_long)?;
        let used: usize =
            others().map(|i| i.document.chars().filter(|c| !c.is_whitespace()).count()).sum();
        if used + document.counted_size() > max {
            return Err(too_long());
        }
        self.changes
            .put(key, &InlinePolicy { name: c.policy.clone(), document: c.document.clone() });
        Ok(Reply::Done(true))
    }
}
