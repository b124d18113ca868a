//! An organization's policies, and those in effect for a member.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use parking_lot::RwLock;
use tidegate_base::AccountId;
use tidegate_policy::CompiledPolicy;

use super::tree::{OrganizationState, Target};
use crate::{
    Rejection,
    record::organization::{
        Attachments, ControlPolicy, ControlPolicyType, Organization, error::OrganizationError,
    },
    validate::compile_policy,
};

/// The data that decisions need about a member of an organization.
///
/// A level is empty, and so allows nothing, if one of its policies is missing or does not compile.
#[derive(Clone, Debug)]
pub struct Membership {
    /// The organization's ID and the path of the account's parent.
    pub organization: Arc<tidegate_policy::Organization>,
    /// The account that manages the organization.
    pub management_account: AccountId,
    /// The SCPs by level, from the root down to the account. Each policy's source is its ARN. There
    /// are no levels for the management account, or if the type is disabled.
    pub service_control: Vec<Vec<Arc<CompiledPolicy>>>,
    /// The RCPs, in the same form.
    pub resource_control: Vec<Vec<Arc<CompiledPolicy>>>,
}

/// The policies of one type that are attached to an account or to one of its ancestors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyLevel<'a> {
    /// The root, unit or account.
    pub target: Target<'a>,
    /// Empty if a record is missing. The level then allows nothing.
    pub policies: Vec<&'a ControlPolicy>,
}

/// The memberships that were computed from one version of an organization.
#[derive(Clone, Debug, Default)]
pub(super) struct MembershipCache(Arc<RwLock<BTreeMap<AccountId, Arc<Membership>>>>);

impl PartialEq for MembershipCache {
    /// The contents of a cache are not part of the state.
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// A policy that is compiled on first use.
#[derive(Debug)]
pub(super) struct StoredPolicy {
    record: ControlPolicy,
    compiled: OnceLock<Option<Arc<CompiledPolicy>>>,
}

impl PartialEq for StoredPolicy {
    fn eq(&self, other: &Self) -> bool {
        self.record == other.record
    }
}

impl StoredPolicy {
    fn compiled(&self) -> Option<Arc<CompiledPolicy>> {
        let (policy, policy_type) = (&self.record, self.record.policy_type());
        let compile = || {
            compile_policy(&policy.document, policy_type.kind(), policy_type.source(&policy.arn))
        };
        self.compiled.get_or_init(compile).clone()
    }
}

/// Returns `FullAWSAccess` or `RCPFullAWSAccess`.
pub(super) fn full_access(of: &Organization, policy_type: ControlPolicyType) -> ControlPolicy {
    let id = policy_type.full_access_id();
    let principal = if policy_type.kind().has_principals() { r#""Principal":"*","# } else { "" };
    let statement = format!(r#"{{"Effect":"Allow",{principal}"Action":"*","Resource":"*"}}"#);
    ControlPolicy {
        id: id.to_owned(),
        arn: of.policy_arn(policy_type, id),
        policy_type: policy_type.into(),
        name: id.trim_start_matches("p-").to_owned(),
        description: "Allows access to every operation".to_owned(),
        document: format!(r#"{{"Version":"2012-10-17","Statement":[{statement}]}}"#),
        authors: Vec::new(),
    }
}

impl<'a> Target<'a> {
    pub(crate) fn attachments(self) -> &'a [Attachments] {
        match self {
            Self::Root(organization) => &organization.attachments,
            Self::Unit(unit) => &unit.attachments,
            Self::Account(member) => &member.attachments,
        }
    }
}

impl OrganizationState {
    pub(super) fn set_policy(&mut self, id: &str, policy: Option<ControlPolicy>) {
        match policy {
            Some(record) if self.policy(id) == Some(&record) => {}
            Some(record) => {
                let stored = StoredPolicy { record, compiled: OnceLock::new() };
                self.policies.insert(id.to_owned(), Arc::new(stored));
            }
            None => drop(self.policies.remove(id)),
        }
    }

    /// Returns the policies of a type, including AWS's.
    pub fn policies(&self, policy_type: ControlPolicyType) -> impl Iterator<Item = &ControlPolicy> {
        let all = self.policies.values().map(|stored| &stored.record);
        all.filter(move |policy| policy.policy_type() == policy_type)
    }

    /// Returns the policy with this ID, which can be one of AWS's.
    pub fn policy(&self, id: &str) -> Option<&ControlPolicy> {
        self.policies.get(id).map(|stored| &stored.record)
    }

    /// Like [`Self::policy`], but fails with `PolicyNotFound`.
    pub fn require_policy(&self, id: &str) -> Result<&ControlPolicy, Rejection> {
        Ok(self.policy(id).ok_or(OrganizationError::PolicyNotFound)?)
    }

    /// Returns the IDs of the policies of a type that are attached directly to a target.
    pub(crate) fn attached_ids<'a>(
        &self,
        target: Target<'a>,
        policy_type: ControlPolicyType,
    ) -> Vec<&'a str> {
        let Some(generation) = self.record().generation(policy_type) else { return Vec::new() };
        let mut lists = target.attachments().iter();
        match lists.find(|l| l.policy_type() == policy_type && l.generation >= generation) {
            Some(list) => list.policies.iter().map(String::as_str).collect(),
            None => vec![policy_type.full_access_id()],
        }
    }

    /// Returns the policies of a type that are attached directly to a target. There are none if the
    /// type is disabled, or if one of them is missing.
    pub fn attached_policies(
        &self,
        target: Target<'_>,
        policy_type: ControlPolicyType,
    ) -> Vec<&ControlPolicy> {
        let policies = self.attached_ids(target, policy_type).into_iter().map(|id| self.policy(id));
        policies.collect::<Option<_>>().unwrap_or_default()
    }

    /// Returns the targets that a policy is attached to, in the order of [`Self::targets`].
    pub fn targets_of<'a>(&'a self, policy: &'a ControlPolicy) -> impl Iterator<Item = Target<'a>> {
        self.targets().filter(|target| {
            self.attached_ids(*target, policy.policy_type()).contains(&policy.id.as_str())
        })
    }

    /// Returns the policies that limit an account, from the root down. There are no levels for the
    /// management account, for an account that is not a member, or if the type is disabled.
    pub fn policies_in_effect(
        &self,
        account: AccountId,
        policy_type: ControlPolicyType,
    ) -> Vec<PolicyLevel<'_>> {
        self.member(account)
            .map_or_default(|member| self.levels(Target::Account(member), policy_type))
    }

    /// Returns the SCPs that limit a root, unit or account, in the form of [`Membership`].
    pub fn service_control(&self, target: Target<'_>) -> Vec<Vec<Arc<CompiledPolicy>>> {
        self.compile_levels(&self.levels(target, ControlPolicyType::ServiceControl))
    }

    fn compile_levels(&self, levels: &[PolicyLevel<'_>]) -> Vec<Vec<Arc<CompiledPolicy>>> {
        let compiled = levels.iter().map(|level| {
            let policies = level.policies.iter().map(|p| self.policies.get(&p.id)?.compiled());
            policies.collect::<Option<Vec<_>>>().unwrap_or_default()
        });
        compiled.collect()
    }

    fn levels<'a>(
        &'a self,
        target: Target<'a>,
        policy_type: ControlPolicyType,
    ) -> Vec<PolicyLevel<'a>> {
        if matches!(target, Target::Account(m) if m.account == self.management_account().as_u64()) {
            return Vec::new();
        }
        let Some(ancestry) = self.ancestry(target) else {
            return vec![PolicyLevel { target, policies: Vec::new() }];
        };
        if !self.record().is_enabled(policy_type) {
            return Vec::new();
        }
        let level =
            |target| PolicyLevel { target, policies: self.attached_policies(target, policy_type) };
        ancestry.into_iter().map(level).collect()
    }

    /// Returns the cached membership of a member, or computes it without holding the cache's lock.
    pub(super) fn membership(&self, account: AccountId) -> Arc<Membership> {
        if let Some(cached) = self.memberships.0.read().get(&account) {
            return Arc::clone(cached);
        }
        let [service_control, resource_control] = ControlPolicyType::ALL
            .map(|of_type| self.compile_levels(&self.policies_in_effect(account, of_type)));
        let path = self.member(account).and_then(|m| self.path(&m.parent)).unwrap_or_default();
        let membership = Arc::new(Membership {
            organization: Arc::new(tidegate_policy::Organization::new(self.id(), &path)),
            management_account: self.management_account(),
            service_control,
            resource_control,
        });
        Arc::clone(self.memberships.0.write().entry(account).or_insert(membership))
    }
}
