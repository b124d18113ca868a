//! An account's principals with their compiled policies.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_base::{AccountId, Arn, ArnError};
use tidegate_policy::{
    CompiledPolicy, Organization, PolicyDocument, PolicyError, PolicyKind, PolicySet, PolicySource,
    Principal, ResourceFacts, aws_managed, catalog::ServiceDefinitions, with_rcp_full_access,
};

mod details;

pub use details::{
    AccountDetails, AttachedPolicy, BoundaryDetail, Document, GroupDetail, InlinePolicy,
    InstanceProfileDetail, ManagedPolicyDetail, RoleDetail, Tag, UserDetail, VersionDetail,
    check_last_page,
};

/// Organization policies by level, as in [`PolicySet`].
pub type PolicyLevels = Vec<Vec<Arc<CompiledPolicy>>>;

/// A placeholder for any session name. `*` is not valid in real session names, so no policy can
/// name it.
pub(crate) const ANY_SESSION: &str = "*";

/// Placeholders for the unique IDs that account details omit. No policy can name them, because they
/// are too short.
const UNKNOWN_USER_ID: &str = "AIDAUNKNOWN";
const UNKNOWN_ROLE_ID: &str = "AROAUNKNOWN";

/// An account prepared for analysis.
#[derive(Clone, Debug)]
pub struct Account {
    pub id: AccountId,
    /// The root user, then the users and roles in input order.
    pub members: Vec<Member>,
    /// Trust policies by role ARN.
    pub trust: BTreeMap<String, Arc<CompiledPolicy>>,
    /// The account's organization and path.
    pub organization: Option<Arc<Organization>>,
    /// Service control policies that apply to the account's principals.
    pub service_control: PolicyLevels,
    /// Resource control policies that apply to the account's resources.
    pub resource_control: PolicyLevels,
    /// The account's own services.
    pub services: ServiceDefinitions,
}

/// The active accounts of an organization, prepared for analysis.
#[derive(Clone, Debug, Default)]
pub struct OrganizationAccounts {
    /// Each account with the SCPs and RCPs in effect for it. An unread one has only its root user.
    pub accounts: BTreeMap<AccountId, Account>,
    /// The accounts whose users and roles are unknown, with the reason.
    pub unread: BTreeMap<AccountId, String>,
}

/// A principal of the account: the root user, a user, or a role with any session name.
#[derive(Clone, Debug)]
pub struct Member {
    /// For a role, this is the role's ARN and not a session's.
    pub arn: Arc<str>,
    /// The principal as it appears in requests.
    pub principal: Principal,
    /// Identity policies, including those of its groups.
    pub identity: Vec<Arc<CompiledPolicy>>,
    /// The permissions boundary.
    pub boundary: Option<Arc<CompiledPolicy>>,
}

/// Error for inconsistent or invalid account details.
#[derive(Debug, thiserror::Error)]
pub enum AccountError {
    /// No account ID was given, and there are no principals to infer it from.
    #[error("cannot determine the account ID: the account details have no users or roles")]
    UnknownAccount,
    /// The ARN belongs to another account or is not a user or role.
    #[error("`{0}` is not a user or role in this account")]
    ForeignPrincipal(String),
    /// An attached policy is neither in the account details nor managed by AWS.
    #[error(
        "`{arn}` is attached to `{to}`, but is not in the account details and is not an AWS \
         managed policy"
    )]
    MissingPolicy {
        /// The policy's ARN.
        arn: String,
        /// The user, group or role that it is attached to.
        to: String,
    },
    /// A user belongs to an unknown group.
    #[error("the group `{group}` of `{user}` is not in the account details")]
    MissingGroup { group: String, user: String },
    /// An ARN is malformed.
    #[error(transparent)]
    Arn(#[from] ArnError),
    /// A policy failed to parse.
    #[error("invalid policy `{name}`: {source}")]
    Policy { name: String, source: PolicyError },
}

impl Account {
    /// Compiles all policies in `details`. If `id` is `None`, it is taken from the first
    /// principal's ARN.
    ///
    /// # Errors
    ///
    /// Fails if a policy is invalid, a policy or group is missing, or a principal belongs to
    /// another account.
    pub fn new(details: &AccountDetails, id: Option<AccountId>) -> Result<Self, AccountError> {
        let arns = details.user_detail_list.iter().map(|user| &user.arn);
        let mut arns = arns.chain(details.role_detail_list.iter().map(|role| &role.arn));
        let first = arns.next();
        let id = id.or_else(|| Arn::parse(first?).ok()?.account_id());
        Self::in_partition(details, id.ok_or(AccountError::UnknownAccount)?, details.partition())
    }

    /// Like [`Self::new`], for an account whose ID and partition are known.
    pub(crate) fn in_partition(
        details: &AccountDetails,
        id: AccountId,
        partition: &str,
    ) -> Result<Self, AccountError> {
        let (managed, groups) = (BTreeMap::new(), BTreeMap::new());
        let mut reader = AccountCompiler { details, id, partition, managed, groups };
        reader.read_groups()?;
        let mut account = Self::empty(id, partition);
        for user in &details.user_detail_list {
            account.members.push(reader.user(user)?);
        }
        for role in &details.role_detail_list {
            let (member, name) = reader.role(role)?;
            if let Some(document) = &role.assume_role_policy_document {
                let policy = compile(document, PolicyKind::Trust, PolicySource::Trust(name))?;
                account.trust.insert(role.arn.clone(), policy);
            }
            account.members.push(member);
        }
        Ok(account)
    }

    /// Creates an account that has only its root user.
    pub(crate) fn empty(id: AccountId, partition: &str) -> Self {
        let principal = Principal::root(id).in_partition(partition);
        let arn = Arc::clone(&principal.arn);
        Self {
            id,
            members: vec![Member { arn, principal, identity: Vec::new(), boundary: None }],
            trust: BTreeMap::new(),
            organization: None,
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

    /// Returns the policies that apply when `member` accesses a resource in this account.
    pub(crate) fn policy_set(
        &self,
        member: &Member,
        resource: Option<&Arc<CompiledPolicy>>,
    ) -> PolicySet {
        PolicySet {
            identity: member.identity.clone(),
            boundary: member.boundary.clone(),
            resource: resource.cloned(),
            service_control: self.service_control.clone(),
            resource_control: self.resource_control.clone(),
            ..PolicySet::default()
        }
    }
}

impl Member {
    /// Returns `true` for a role without a specific session name.
    pub(crate) fn is_any_session(&self) -> bool {
        self.principal.arn.ends_with("/*")
    }

    /// Returns `true` if the account details omit the member's unique ID.
    pub(crate) fn has_unknown_id(&self) -> bool {
        [UNKNOWN_USER_ID, UNKNOWN_ROLE_ID].contains(&&*self.principal.entity_id)
    }

    /// Returns the names of this role's sessions that `documents` name, by ARN or by unique ID.
    pub(crate) fn named_sessions<'a>(
        &self,
        documents: impl IntoIterator<Item = &'a PolicyDocument>,
    ) -> BTreeSet<&'a str> {
        let session = |name: &'a str| {
            let own = [&self.principal.arn, &self.principal.user_id];
            own.into_iter().find_map(|own| name.strip_prefix(own.strip_suffix(ANY_SESSION)?))
        };
        documents.into_iter().flat_map(PolicyDocument::aws_principals).filter_map(session).collect()
    }

    /// Returns a copy of a role member with a specific session name.
    pub(crate) fn with_session_name(&self, session: &str) -> Self {
        let renamed = |text: &str| text.strip_suffix(ANY_SESSION).map(|t| format!("{t}{session}"));
        let mut member = self.clone();
        if let (Some(arn), Some(id)) =
            (renamed(&self.principal.arn), renamed(&self.principal.user_id))
        {
            member.arn = arn.as_str().into();
            member.principal.arn = arn.into();
            member.principal.user_id = id.into();
        }
        member
    }
}

fn compile(
    document: &Document,
    kind: PolicyKind,
    source: PolicySource,
) -> Result<Arc<CompiledPolicy>, AccountError> {
    let name = || source.to_string();
    let parsed = PolicyDocument::parse(&document.0, kind)
        .map_err(|error| AccountError::Policy { name: name(), source: error })?;
    Ok(Arc::new(CompiledPolicy::compile(source, &parsed)))
}

struct AccountCompiler<'a> {
    details: &'a AccountDetails,
    id: AccountId,
    partition: &'a str,
    /// Cache of compiled managed policies, by policy type and ARN.
    managed: BTreeMap<(PolicyKind, String), Arc<CompiledPolicy>>,
    groups: BTreeMap<String, Vec<Arc<CompiledPolicy>>>,
}

impl AccountCompiler<'_> {
    fn read_groups(&mut self) -> Result<(), AccountError> {
        for group in &self.details.group_detail_list {
            let name: Arc<str> = group.group_name.as_str().into();
            let source = |policy: &str| PolicySource::GroupInline {
                group: Arc::clone(&name),
                name: policy.into(),
            };
            let policies = self.identity_policies(
                &group.group_policy_list,
                &group.attached_managed_policies,
                &name,
                source,
            )?;
            // Group names are case-insensitive.
            self.groups.insert(name.to_ascii_lowercase(), policies);
        }
        Ok(())
    }

    fn user(&mut self, user: &UserDetail) -> Result<Member, AccountError> {
        let (path, name) = self.path_and_name(&user.arn, "user")?;
        let source = |policy: &str| PolicySource::UserInline {
            user: Arc::clone(&name),
            name: policy.into(),
        };
        let mut identity = self.identity_policies(
            &user.user_policy_list,
            &user.attached_managed_policies,
            &user.arn,
            source,
        )?;
        for group in &user.group_list {
            let found = self.groups.get(&group.to_ascii_lowercase());
            let found = found.ok_or_else(|| AccountError::MissingGroup {
                group: group.clone(),
                user: user.arn.clone(),
            })?;
            identity.extend(found.iter().cloned());
        }
        let id = if user.user_id.is_empty() { UNKNOWN_USER_ID } else { &user.user_id };
        let principal = Principal::user(self.id, &path, &name, id);
        Ok(Member {
            arn: user.arn.as_str().into(),
            principal: with_tags(principal.in_partition(self.partition), &user.tags),
            identity,
            boundary: self.boundary(user.permissions_boundary.as_ref(), &user.arn)?,
        })
    }

    fn role(&mut self, role: &RoleDetail) -> Result<(Member, Arc<str>), AccountError> {
        let (path, name) = self.path_and_name(&role.arn, "role")?;
        let source = |policy: &str| PolicySource::RoleInline {
            role: Arc::clone(&name),
            name: policy.into(),
        };
        let identity = self.identity_policies(
            &role.role_policy_list,
            &role.attached_managed_policies,
            &role.arn,
            source,
        )?;
        let id = if role.role_id.is_empty() { UNKNOWN_ROLE_ID } else { &role.role_id };
        let principal = Principal::role_session(self.id, &path, &name, id, ANY_SESSION);
        let member = Member {
            arn: role.arn.as_str().into(),
            principal: with_tags(principal.in_partition(self.partition), &role.tags),
            identity,
            boundary: self.boundary(role.permissions_boundary.as_ref(), &role.arn)?,
        };
        Ok((member, name))
    }

    fn identity_policies(
        &mut self,
        inline: &[InlinePolicy],
        attached: &[AttachedPolicy],
        owner_name: &str,
        source: impl Fn(&str) -> PolicySource,
    ) -> Result<Vec<Arc<CompiledPolicy>>, AccountError> {
        let mut all = Vec::with_capacity(inline.len() + attached.len());
        for policy in inline {
            let source = source(&policy.policy_name);
            all.push(compile(&policy.policy_document, PolicyKind::Identity, source)?);
        }
        for policy in attached {
            all.push(self.managed(&policy.policy_arn, PolicyKind::Identity, owner_name)?);
        }
        Ok(all)
    }

    fn boundary(
        &mut self,
        boundary: Option<&BoundaryDetail>,
        owner_name: &str,
    ) -> Result<Option<Arc<CompiledPolicy>>, AccountError> {
        let arn = boundary.map(|boundary| boundary.permissions_boundary_arn.as_str());
        arn.map(|arn| self.managed(arn, PolicyKind::Boundary, owner_name)).transpose()
    }

    fn managed(
        &mut self,
        arn: &str,
        kind: PolicyKind,
        owner_name: &str,
    ) -> Result<Arc<CompiledPolicy>, AccountError> {
        let key = (kind, arn.to_owned());
        if let Some(cached) = self.managed.get(&key) {
            return Ok(Arc::clone(cached));
        }
        let dumped = self.details.policies.iter().find(|policy| policy.arn == arn);
        let version =
            dumped.and_then(|p| p.policy_version_list.iter().find(|v| v.is_default_version));
        let document = match (version, aws_managed::find(arn)) {
            (Some(version), _) => version.document.clone(),
            (None, Some(published)) => Document(published.document.to_string()),
            (None, None) => {
                return Err(AccountError::MissingPolicy {
                    arn: arn.to_owned(),
                    to: owner_name.to_owned(),
                });
            }
        };
        let name = Arn::parse(arn)?;
        let source = if kind == PolicyKind::Boundary {
            PolicySource::Boundary(name)
        } else {
            PolicySource::Managed(name)
        };
        let policy = compile(&document, kind, source)?;
        self.managed.insert(key, Arc::clone(&policy));
        Ok(policy)
    }

    /// Splits a `user` or `role` ARN of this account into path and name.
    fn path_and_name(&self, text: &str, kind: &str) -> Result<(String, Arc<str>), AccountError> {
        let arn = Arn::parse(text)?;
        match arn.resource().strip_prefix(kind).and_then(tidegate_base::path_and_name) {
            Some((path, name)) if arn.account_id() == Some(self.id) => {
                Ok((path.into(), name.into()))
            }
            _ => Err(AccountError::ForeignPrincipal(text.to_owned())),
        }
    }
}

fn with_tags(principal: Principal, tags: &[Tag]) -> Principal {
    principal.with_tags(tags.iter().map(|tag| (tag.key.as_str(), tag.value.as_str())))
}

#[cfg(test)]
mod tests;
