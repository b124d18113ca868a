//! An account's principals, resource policies and guardrails.

use std::{
    collections::BTreeMap,
    hash::{Hash, Hasher},
    sync::Arc,
};

use tidegate_base::{AccountId, Arn};
use tidegate_policy::{
    CompiledPolicy, Organization, PolicySet, Principal, ResourceFacts, catalog::ServiceDefinitions,
    iam_arn, with_rcp_full_access,
};

use super::{
    facts::Facts,
    member::{ANY_SESSION, Attachment, Group, Member},
    policy::{StoredPolicy, Unknown},
    workload::Workload,
};

/// Organization policies by level, as in [`PolicySet`].
pub type PolicyLevels = Vec<Vec<Arc<CompiledPolicy>>>;

/// The versions of a managed policy with their IDs, starting with the default.
pub(super) type Versions = Vec<(String, StoredPolicy)>;

/// An account prepared for analysis.
#[derive(Clone, Debug)]
pub struct Account {
    pub id: AccountId,
    /// The partition of its ARNs, such as `aws`.
    pub partition: String,
    /// The root user, then the users and roles in input order.
    pub members: Vec<Member>,
    pub groups: Vec<Arc<Group>>,
    /// The managed policies in the input, by ARN.
    pub managed_policies: Arc<BTreeMap<String, Versions>>,
    /// The policies of the account's resources by ARN, including the trust policies of its roles.
    pub resource_policies: BTreeMap<String, StoredPolicy>,
    /// The workloads whose roles are known, by ARN. The account can have others.
    pub workloads: BTreeMap<String, Workload>,
    /// The lists that the account's export lacks, such as `RoleDetailList`.
    pub omitted: Vec<&'static str>,
    /// `None` for an export. Escalation steps that depend on these facts are then conditional.
    pub facts: Option<Facts>,
    /// Whether it is the management account of its organization.
    pub is_management: bool,
    /// The account's organization and path.
    pub organization: Option<Arc<Organization>>,
    /// Whether the input does not say if the account is in an organization. The policies that test
    /// the organization are then unknown.
    pub is_organization_unknown: bool,
    /// Service control policies that apply to the account's principals.
    pub service_control: PolicyLevels,
    /// Resource control policies that apply to the account's resources.
    pub resource_control: PolicyLevels,
    /// The account's own services.
    pub services: ServiceDefinitions,
}

impl Account {
    /// Creates an account that has only its root user.
    pub fn empty(id: AccountId, partition: &str) -> Self {
        let principal = Principal::root(id).in_partition(partition);
        let arn = Arc::clone(&principal.arn);
        Self {
            id,
            partition: partition.to_owned(),
            members: vec![Member::new(&arn, principal)],
            groups: Vec::new(),
            managed_policies: Arc::default(),
            resource_policies: BTreeMap::new(),
            workloads: BTreeMap::new(),
            omitted: Vec::new(),
            facts: None,
            is_management: false,
            organization: None,
            is_organization_unknown: false,
            service_control: Vec::new(),
            resource_control: Vec::new(),
            services: ServiceDefinitions::default(),
        }
    }

    /// Sets the account's organization and the organization policies that apply to it.
    #[must_use]
    pub fn in_organization(
        mut self,
        organization: Option<Arc<Organization>>,
        service_control: PolicyLevels,
        resource_control: PolicyLevels,
    ) -> Self {
        for member in &mut self.members {
            member.principal.organization.clone_from(&organization);
        }
        let resource_control = with_rcp_full_access(resource_control);
        Self { organization, service_control, resource_control, ..self }
    }

    /// Returns the part of the account that a question about some of its members needs: the root
    /// user, those members, the guardrails, and the policy of `resource`.
    #[must_use]
    pub fn select(&self, is_selected: impl Fn(&Member) -> bool, resource: Option<&str>) -> Self {
        let members = self
            .members
            .iter()
            .filter(|member| iam_arn::is_root(&member.arn) || is_selected(member));
        let mut resource_policies = BTreeMap::new();
        if let Some(arn) = resource
            && let Some(policy) = self.resource_policies.get(arn)
        {
            resource_policies.insert(arn.to_owned(), policy.clone());
        }

        Self {
            members: members.cloned().collect(),
            resource_policies,
            is_management: self.is_management,
            is_organization_unknown: self.is_organization_unknown,
            organization: self.organization.clone(),
            service_control: self.service_control.clone(),
            resource_control: self.resource_control.clone(),
            services: self.services.clone(),
            ..Self::empty(self.id, &self.partition)
        }
    }

    /// Finds a member by ARN. A role also matches the ARN of any of its sessions, and then takes
    /// that session's name.
    pub fn member(&self, arn: &str) -> Option<Member> {
        if let Some(member) = self.members.iter().find(|member| *member.arn == *arn) {
            return Some(member.clone());
        }
        let (role, session) = arn.rsplit_once('/')?;
        let any = format!("{role}/{ANY_SESSION}");
        let member = self.members.iter().find(|member| *member.principal.arn == *any)?;
        Some(member.with_session_name(session))
    }

    /// Returns the RCPs that apply to one of the account's resources. They do not affect assuming
    /// a service-linked role (AWS, "Resource control policies (RCPs)").
    pub fn resource_control_for(&self, resource: &str) -> PolicyLevels {
        let is_exempt = Arn::parse(resource).is_ok_and(|arn| {
            arn.service() == "iam" && arn.resource().starts_with("role/aws-service-role/")
        });
        if is_exempt { Vec::new() } else { self.resource_control.clone() }
    }

    /// Returns the attributes that all of the account's resources have.
    pub(crate) fn resource_facts(&self) -> ResourceFacts {
        ResourceFacts { organization: self.organization.clone(), ..ResourceFacts::default() }
    }

    /// Returns the policies and guardrails that apply when `member` accesses a resource in this
    /// account that has the policy `resource`.
    ///
    /// # Errors
    ///
    /// Fails if one of the member's policies or groups is unknown.
    pub fn policy_set(
        &self,
        member: &Member,
        resource: Option<&Arc<CompiledPolicy>>,
    ) -> Result<PolicySet, Unknown> {
        let compiled = |attachment: &Attachment| -> Result<_, Unknown> {
            let policy = attachment.policy.compiled()?;
            self.check_organization(policy)?;
            Ok(Arc::clone(policy))
        };
        let inherited = member.groups.iter().flat_map(|group| &group.policies);
        let identity = member.policies.iter().chain(inherited).map(compiled);
        Ok(PolicySet {
            identity: identity.collect::<Result<_, _>>()?,
            boundary: member.boundary.as_ref().map(compiled).transpose()?,
            resource: resource.cloned(),
            service_control: self.service_control.clone(),
            resource_control: self.resource_control.clone(),
            ..PolicySet::default()
        })
    }

    /// Checks that the account's organization is known, or that `policy` does not test it.
    ///
    /// # Errors
    ///
    /// Fails if evaluating the policy for one of the account's principals would need a guess.
    pub fn check_organization(&self, policy: &Arc<CompiledPolicy>) -> Result<(), Unknown> {
        if self.is_organization_unknown
            && let Some(unknown) = Unknown::without_organization(policy)
        {
            return Err(unknown);
        }
        Ok(())
    }

    /// Iterates over the members whose policies are unknown.
    pub fn unknown_members(&self) -> impl Iterator<Item = (&Arc<str>, Unknown)> {
        self.members.iter().filter_map(|member| {
            let unknown = self.policy_set(member, None).err()?;
            Some((&member.arn, unknown))
        })
    }

    /// Iterates over the ARNs of the roles.
    pub fn roles(&self) -> impl Iterator<Item = &Arc<str>> {
        self.members.iter().filter(|member| member.is_any_session()).map(|member| &member.arn)
    }

    /// Returns the trust policy of the role with this ARN.
    ///
    /// # Errors
    ///
    /// Fails if the policy is missing or invalid.
    pub fn trust(&self, role: &str) -> Result<&Arc<CompiledPolicy>, Unknown> {
        let missing = || Unknown::missing(&format!("the trust policy of {role}"));
        self.resource_policies.get(role).ok_or_else(missing)?.compiled()
    }

    /// Iterates over the trust policies that are known, with the ARNs of their roles.
    pub(crate) fn known_trust(&self) -> impl Iterator<Item = (&String, &Arc<CompiledPolicy>)> {
        let roles = self.resource_policies.iter().filter(|(arn, _)| iam_arn::has_type(arn, "role"));
        roles.filter_map(|(arn, policy)| Some((arn, policy.compiled().ok()?)))
    }

    /// Hashes everything that an escalation search reads, without compiling any policy.
    pub fn fingerprint(&self, hasher: &mut impl Hasher) {
        self.facts.hash(hasher);
        self.is_management.hash(hasher);
        self.organization.as_ref().map(|organization| organization.paths()).hash(hasher);
        // The number of levels separates the SCPs from the RCPs.
        self.service_control.len().hash(hasher);

        for member in &self.members {
            hash_member(member, hasher);
        }
        for group in &self.groups {
            group.arn.hash(hasher);
            hash_attachments(&group.policies, hasher);
        }
        for (arn, versions) in &*self.managed_policies {
            (arn, versions.len()).hash(hasher);
            for (id, policy) in versions {
                (id, policy.text()).hash(hasher);
            }
        }
        for (arn, policy) in &self.resource_policies {
            (arn, policy.text()).hash(hasher);
        }
        self.workloads.hash(hasher);
        for level in self.service_control.iter().chain(&self.resource_control) {
            level.iter().map(|policy| policy.text()).collect::<Vec<_>>().hash(hasher);
        }
    }
}

fn hash_member(member: &Member, hasher: &mut impl Hasher) {
    // Every field is named, so that a new one cannot be forgotten.
    let Member { arn, principal, policies, groups, boundary, has_instance_profile } = member;
    (arn, &principal.entity_id, &principal.tags, has_instance_profile).hash(hasher);
    groups.iter().map(|group| &group.arn).collect::<Vec<_>>().hash(hasher);
    hash_attachments(policies, hasher);
    hash_attachments(boundary.as_slice(), hasher);
}

fn hash_attachments(attachments: &[Attachment], hasher: &mut impl Hasher) {
    attachments.len().hash(hasher);
    for Attachment { name, policy } in attachments {
        // The text of a managed policy is hashed only once, however often it is attached.
        let inline_text = if name.starts_with("arn:") { None } else { policy.text() };
        (name, inline_text).hash(hasher);
    }
}
