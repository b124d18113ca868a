//! Resolves the references in account details: groups, attachments and boundaries.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_base::{AccountId, Arn};
use tidegate_policy::{PolicyKind, PolicySource, Principal, aws_managed, iam_arn};

use super::{
    account::{Account, Versions},
    details::{AccountDetails, AccountError, EntityDetail},
    member::{ANY_SESSION, Attachment, Group, Member, UNKNOWN_ROLE_ID, UNKNOWN_USER_ID},
    policy::StoredPolicy,
};

impl Account {
    /// Validates and resolves `details`. If `id` is `None`, it is taken from the first principal.
    ///
    /// # Errors
    ///
    /// Fails if something is listed twice, or a principal belongs to another account.
    pub fn new(details: &AccountDetails, id: Option<AccountId>) -> Result<Self, AccountError> {
        let (owner, partition) = details.owner().unzip();
        let id = id.or(owner).ok_or(AccountError::UnknownAccount)?;
        let partition = partition.unwrap_or("aws");

        details.check_owner(id, partition)?;
        details.check_unique()?;
        Ok(Self::resolve(details, id, partition))
    }

    /// Resolves details that are known to be consistent, such as those of a live account.
    pub fn resolve(details: &AccountDetails, id: AccountId, partition: &str) -> Self {
        let mut account = Self::empty(id, partition);
        let mut resolver = Resolver::new(details, id, partition);

        // Users refer to groups, so the groups come first.
        for group in &details.group_detail_list {
            account.groups.push(resolver.add_group(group));
        }
        for user in &details.user_detail_list {
            account.members.push(resolver.user(user));
        }
        for role in &details.role_detail_list {
            account.members.push(resolver.role(role));
            if let Some(document) = &role.assume_role_policy_document {
                let source = PolicySource::Trust(role.name().into());
                let policy = StoredPolicy::new(&document.0, PolicyKind::Trust, source);
                account.resource_policies.insert(role.arn.clone(), policy);
            }
        }

        account.managed_policies = Arc::new(resolver.listed);
        account.omitted.clone_from(&details.omitted);
        account
    }
}

/// Returns the versions that are or can become the default, or none if the default is missing.
fn versions(policy: &EntityDetail) -> Versions {
    let Some(default) = policy.default_version() else { return Vec::new() };
    let mut usable = vec![default];
    // Only AWS can change the default version of one of its policies.
    if !iam_arn::is_aws_managed(&policy.arn) {
        let all = policy.policy_version_list.iter();
        usable.extend(all.filter(|version| !version.is_default_version));
    }

    let mut versions = Versions::new();
    for version in usable {
        let stored = managed_policy(&policy.arn, Some(&version.document.0), PolicyKind::Identity);
        versions.push((version.version_id.clone(), stored));
    }
    versions
}

/// Stores a managed policy for use as `kind`. Without a text or a valid ARN, it is unknown.
fn managed_policy(arn: &str, text: Option<&str>, kind: PolicyKind) -> StoredPolicy {
    let (Ok(name), Some(text)) = (Arn::parse(arn), text) else { return StoredPolicy::missing(arn) };
    let source = match kind {
        PolicyKind::Boundary => PolicySource::Boundary(name),
        _ => PolicySource::Managed(name),
    };
    StoredPolicy::new(text, kind, source)
}

/// Returns the path in the ARN of a user or role, such as `/team/`.
fn path(arn: &str) -> &str {
    let (Some(first), Some(last)) = (arn.find('/'), arn.rfind('/')) else { return "/" };
    arn.get(first..=last).unwrap_or("/")
}

/// Builds the members and groups of one account, so that they share each managed policy.
struct Resolver<'a> {
    id: AccountId,
    partition: &'a str,
    /// The managed policies in the details, by ARN.
    listed: BTreeMap<String, Versions>,
    /// The managed policies in use, by policy type and ARN.
    managed: BTreeMap<(PolicyKind, &'a str), Attachment>,
    /// The groups by lowercase name.
    groups: BTreeMap<String, Arc<Group>>,
}

impl<'a> Resolver<'a> {
    fn new(details: &AccountDetails, id: AccountId, partition: &'a str) -> Self {
        let listed =
            details.policies.iter().map(|policy| (policy.arn.clone(), versions(policy))).collect();
        Self { id, partition, listed, managed: BTreeMap::new(), groups: BTreeMap::new() }
    }

    fn group_arn(&self, name: &str) -> String {
        format!("arn:{}:iam::{}:group/{name}", self.partition, self.id)
    }

    fn add_group(&mut self, group: &'a EntityDetail) -> Arc<Group> {
        let name = group.name();
        let arn = if group.arn.is_empty() { self.group_arn(name) } else { group.arn.clone() };
        let policies =
            self.policies(group, |group, name| PolicySource::GroupInline { group, name });
        let group = Arc::new(Group { arn, policies });
        self.groups.insert(name.to_ascii_lowercase(), Arc::clone(&group));
        group
    }

    /// Returns a user's group. One that the details lack gets a single policy, which is unknown.
    fn group(&self, name: &str) -> Arc<Group> {
        if let Some(group) = self.groups.get(&name.to_ascii_lowercase()) {
            return Arc::clone(group);
        }
        let arn = self.group_arn(name);
        let unknown = Attachment { name: Arc::default(), policy: StoredPolicy::missing(&arn) };
        Arc::new(Group { arn, policies: vec![unknown] })
    }

    fn user(&mut self, user: &'a EntityDetail) -> Member {
        let id = if user.id.is_empty() { UNKNOWN_USER_ID } else { &user.id };
        Member {
            policies: self.policies(user, |user, name| PolicySource::UserInline { user, name }),
            groups: user.group_list.iter().map(|name| self.group(name)).collect(),
            ..self.member(user, Principal::user(self.id, path(&user.arn), user.name(), id))
        }
    }

    fn role(&mut self, role: &'a EntityDetail) -> Member {
        let id = if role.id.is_empty() { UNKNOWN_ROLE_ID } else { &role.id };
        let principal =
            Principal::role_session(self.id, path(&role.arn), role.name(), id, ANY_SESSION);
        Member {
            policies: self.policies(role, |role, name| PolicySource::RoleInline { role, name }),
            has_instance_profile: !role.instance_profile_list.is_empty(),
            ..self.member(role, principal)
        }
    }

    /// Resolves what users and roles have in common: the tags and the boundary.
    fn member(&mut self, entity: &'a EntityDetail, principal: Principal) -> Member {
        let tags = entity.tags.iter().map(|tag| (tag.key.as_str(), tag.value.as_str()));
        let principal = principal.in_partition(self.partition).with_tags(tags);
        let mut member = Member::new(&entity.arn, principal);
        if let Some(boundary) = &entity.permissions_boundary {
            let arn = &boundary.permissions_boundary_arn;
            member.boundary = Some(self.managed(arn, PolicyKind::Boundary));
        }
        member
    }

    /// Returns an entity's inline and attached policies. `inline_source` takes the names of the
    /// entity and of an inline policy.
    fn policies(
        &mut self,
        entity: &'a EntityDetail,
        inline_source: fn(Arc<str>, Arc<str>) -> PolicySource,
    ) -> Vec<Attachment> {
        let count = entity.inline_policies.len() + entity.attached_managed_policies.len();
        let mut policies = Vec::with_capacity(count);
        for inline in &entity.inline_policies {
            let name: Arc<str> = inline.policy_name.as_str().into();
            let source = inline_source(entity.name().into(), Arc::clone(&name));
            let policy = StoredPolicy::new(&inline.policy_document.0, PolicyKind::Identity, source);
            policies.push(Attachment { name, policy });
        }
        for attached in &entity.attached_managed_policies {
            policies.push(self.managed(&attached.policy_arn, PolicyKind::Identity));
        }
        policies
    }

    /// Returns the default version of a managed policy, for use as `kind`.
    fn managed(&mut self, arn: &'a str, kind: PolicyKind) -> Attachment {
        if let Some(attachment) = self.managed.get(&(kind, arn)) {
            return attachment.clone();
        }

        let default_version = self.listed.get(arn).and_then(|versions| versions.first());
        let policy = match default_version {
            Some((_, policy)) if kind == PolicyKind::Identity => policy.clone(),
            Some((_, policy)) => managed_policy(arn, policy.text(), kind),
            None => {
                let built_in = aws_managed::find(arn).map(|policy| &*policy.document);
                managed_policy(arn, built_in, kind)
            }
        };
        let attachment = Attachment { name: arn.into(), policy };
        self.managed.insert((kind, arn), attachment.clone());
        attachment
    }
}
