//! Commands for managed policies and their versions.

use tidegate_policy::{PolicyKind, TagKeyCase};

use super::{Apply, ApplyContext, ApplyResult, creation_permissions, iam};
use crate::{
    AccountState, Key, MANAGED_POLICY_MAX, PolicyState, Quota, Rejection, RejectionKind, Reply,
    RequiredPermission, TargetResource, VERSIONS_MAX,
    command::content::Content,
    record::{self, Policy, Tag},
    state::arns::policy_name,
    validate,
};

fn check_managed(text: &str) -> Result<(), Rejection> {
    let max = MANAGED_POLICY_MAX;
    let too_long = || Rejection::limit("PolicySize", max);
    validate::document(text, PolicyKind::Identity, max, too_long).map(|_| ())
}

impl Apply for CreatePolicy {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let target = TargetResource::new_policy(account, &self.path, &self.name);
        creation_permissions("CreatePolicy", "TagPolicy", &target, &self.tags, "")
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let lower = validate::name("policyName", &self.name, 128)?;
        let path = validate::path(&self.path)?;
        validate::description(&self.description)?;
        validate::tags(&self.tags, TagKeyCase::Distinct)?;
        check_managed(&self.document)?;
        if cx.account.policies.contains_key(lower.as_str()) {
            let message = format!(
                "A policy called {} already exists. Duplicate names are not allowed.",
                self.name
            );
            return Err(Rejection::duplicate(message));
        }
        cx.account.check_quota(Quota::POLICIES, cx.account.policies.len())?;
        let policy = Policy {
            name: self.name.clone(),
            path,
            id: self.id.clone(),
            created: cx.time,
            description: self.description.clone(),
            default_version: 1,
            last_version: 1,
            updated: cx.time,
            tags: self.tags.clone(),
        };
        let version =
            record::PolicyVersion { number: 1, document: self.document.clone(), created: cx.time };
        cx.changes.put(Key::PolicyVersion(cx.account_id, lower.clone(), 1), &version);
        cx.changes.put(Key::Policy(cx.account_id, lower), &policy);
        Ok(Reply::Policy(policy))
    }

    fn clear_generated(&mut self) {
        self.id.clear();
    }

    fn content(&self) -> Content<'_> {
        let Self { tags, description, document, .. } = self;
        Content { tags, description, document, ..Content::default() }
    }
}

impl Apply for CreatePolicyVersion {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        vec![iam("CreatePolicyVersion", TargetResource::entity_by_arn(account, &self.arn))]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let policy = cx.policy(&self.arn, "create versions for")?;
        check_managed(&self.document)?;
        if policy.versions.len() >= VERSIONS_MAX {
            let message = format!(
                "A managed policy can have up to {VERSIONS_MAX} versions. Before you create a \
                 new version, you must delete an existing version."
            );
            return Err(Rejection::new(RejectionKind::LimitExceeded, message));
        }
        let mut meta = policy.meta.clone();
        meta.last_version += 1;
        meta.updated = cx.time;
        if self.set_default {
            meta.default_version = meta.last_version;
        }
        let version = record::PolicyVersion {
            number: meta.last_version,
            document: self.document.clone(),
            created: cx.time,
        };
        let lower = meta.name.to_ascii_lowercase();
        cx.changes.put(Key::PolicyVersion(cx.account_id, lower.clone(), version.number), &version);
        cx.changes.put(Key::Policy(cx.account_id, lower), &meta);
        Ok(Reply::PolicyVersion(version))
    }

    fn clear_generated(&mut self) {}

    fn content(&self) -> Content<'_> {
        Content { document: &self.document, ..Content::default() }
    }
}

impl Apply for PolicyVersion {
    fn permissions(&self, account: &AccountState) -> Vec<RequiredPermission> {
        let action = if self.delete { "DeletePolicyVersion" } else { "SetDefaultPolicyVersion" };
        vec![iam(action, TargetResource::entity_by_arn(account, &self.arn))]
    }

    fn apply(&self, cx: &mut ApplyContext<'_>) -> ApplyResult {
        let no_version = || {
            let message = format!(
                "Policy {} version v{} does not exist or is not attachable.",
                self.arn, self.version
            );
            Rejection::not_found(message)
        };
        let change = if self.delete { "delete policy versions for" } else { "update" };
        let policy = cx.policy(&self.arn, change).map_err(|error| match error.kind() {
            RejectionKind::NoSuchEntity => no_version(),
            _ => error,
        })?;
        if !policy.versions.contains_key(&self.version) {
            return Err(no_version());
        }
        let mut meta = policy.meta.clone();
        let lower = meta.name.to_ascii_lowercase();
        if self.delete {
            if meta.default_version == self.version {
                return Err(Rejection::new(
                    RejectionKind::DeleteConflict,
                    "Cannot delete the default version of a policy.",
                ));
            }
            cx.changes.delete(Key::PolicyVersion(cx.account_id, lower.clone(), self.version));
        } else {
            meta.default_version = self.version;
        }
        meta.updated = cx.time;
        cx.changes.put(Key::Policy(cx.account_id, lower), &meta);
        Ok(Reply::Done(true))
    }

    fn clear_generated(&mut self) {}
}

messages! {
    /// Creates a managed policy with its first version.
    CreatePolicy {
        name: String = (string, tag = "1");
        path: String = (string, tag = "2");
        /// Unique ID (`ANPA...`).
        id: String = (string, tag = "3");
        document: String = (string, tag = "4");
        description: String = (string, tag = "5");
        tags: Vec<Tag> = (message, repeated, tag = "6");
    }

    /// Adds a version to a managed policy.
    CreatePolicyVersion {
        arn: String = (string, tag = "1");
        document: String = (string, tag = "2");
        /// `true` to make this the default version.
        set_default: bool = (bool, tag = "3");
    }

    /// Sets the default version of a managed policy, or deletes a version.
    PolicyVersion {
        /// ARN of the policy.
        arn: String = (string, tag = "1");
        /// Version number, such as 3 for `v3`.
        version: u32 = (uint32, tag = "2");
        /// `true` to delete the version, `false` to make it the default.
        delete: bool = (bool, tag = "3");
    }
}

impl ApplyContext<'_> {
    /// Returns the customer managed policy that a command changes. `change` describes the change in
    /// the error for an AWS managed policy.
    pub(crate) fn policy(&self, arn: &str, change: &str) -> Result<&PolicyState, Rejection> {
        let aws_arn = self.account.aws_managed(arn);
        if aws_arn.is_some_and(|arn| arn.starts_with("arn:aws:iam::aws:policy/")) {
            let message = format!("Cannot {change} policies outside your own account.");
            return Err(Rejection::denied(message));
        }
        self.account.policy(arn).map(|p| &**p).ok_or_else(|| match policy_name(arn) {
            Some(_) => Rejection::not_found(format!("Policy {arn} was not found.")),
            None => Rejection::invalid_arn(arn),
        })
    }
}
