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
        let listed = details.policies.iter().map(|p| (p.arn.clone(), versions(p))).collect();
        let (managed, groups) = (BTreeMap::new(), BTreeMap::new());
        let mut resolver = Resolver { id, partition, listed, managed, groups };
        account.groups = details.group_detail_list.iter().map(|g| resolver.add_group(g)).collect();
        account.members.extend(details.user_detail_list.iter().map(|user| resolver.user(user)));
        for role in &details.role_detail_list {
            account.members.push(resolver.role(role));
            if let Some(document) = &role.assume_role_policy_document {
                let source = PolicySource::Trust(role.name().into());
                let policy = StoredPolicy::new(&document.0, PolicyKind::Trust, source);
                account.resource_policies.insert(role.arn.clone(), policy);
            }
        }
        Self {
            managed_policies: Arc::new(resolver.listed),
            omitted: details.omitted.clone(),
            ..account
        }
    }
}

/// Returns the versions that are or can become the default, or none if the default is missing.
fn versions(policy: &EntityDetail) -> Versions {
    let Some(default) = policy.default_version() else { return Vec::new() };
    let is_own = !iam_arn::is_aws_managed(&policy.arn);
    let others = policy.policy_version_list.iter().filter(|v| is_own && !v.is_default_version);
    let all = [default].into_iter().chain(others).map(|version| {
        let stored = managed_policy(&policy.arn, Some(&version.document.0), PolicyKind::Identity);
        (version.version_id.clone(), stored)
    });
    all.collect()
}

fn managed_policy(arn: &str, text: Option<&str>, kind: PolicyKind) -> StoredPolicy {
    let (Ok(name), Some(text)) = (Arn::parse(arn), text) else { return StoredPolicy::missing(arn) };
    let source = match kind {
        PolicyKind::Boundary => PolicySource::Boundary(name),
        _ => PolicySource::Managed(name),
    };
    StoredPolicy::new(text, kind, source)
}

fn path(arn: &str) -> &str {
    let slashes = arn.find('/').zip(arn.rfind('/'));
    slashes.and_then(|(first, last)| arn.get(first..=last)).unwrap_or("/")
}

struct Resolver<'a> {
    id: AccountId,
    partition: &'a str,
    listed: BTreeMap<String, Versions>,
    /// The managed policies in use, by policy type and ARN.
    managed: BTreeMap<(PolicyKind, &'a str), Attachment>,
    /// The groups by lowercase name.
    groups: BTreeMap<String, Arc<Group>>,
}

impl<'a> Resolver<'a> {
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

    fn group(&self, name: &str) -> Arc<Group> {
        self.groups.get(&name.to_ascii_lowercase()).cloned().unwrap_or_else(|| {
            let arn = self.group_arn(name);
            let unknown = Attachment { name: Arc::default(), policy: StoredPolicy::missing(&arn) };
            Arc::new(Group { arn, policies: vec![unknown] })
        })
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

    fn member(&mut self, entity: &'a EntityDetail, principal: Principal) -> Member {
        let tags = entity.tags.iter().map(|tag| (tag.key.as_str(), tag.value.as_str()));
        let boundary = entity.permissions_boundary.as_ref().map(|b| &b.permissions_boundary_arn);
        Member {
            boundary: boundary.map(|arn| self.managed(arn, PolicyKind::Boundary)),
            ..Member::new(&entity.arn, principal.in_partition(self.partition).with_tags(tags))
        }
    }

    fn policies(
        &mut self,
        entity: &'a EntityDetail,
        source: fn(Arc<str>, Arc<str>) -> PolicySource,
    ) -> Vec<Attachment> {
        let inline = entity.inline_policies.iter().map(|inline| {
            let name: Arc<str> = inline.policy_name.as_str().into();
            let source = source(entity.name().into(), Arc::clone(&name));
            let policy = StoredPolicy::new(&inline.policy_document.0, PolicyKind::Identity, source);
            Attachment { name, policy }
        });
        let attached = entity.attached_managed_policies.iter();
        inline.chain(attached.map(|p| self.managed(&p.policy_arn, PolicyKind::Identity))).collect()
    }

    fn managed(&mut self, arn: &'a str, kind: PolicyKind) -> Attachment {
        let attachment = self.managed.entry((kind, arn)).or_insert_with(|| {
            let policy = match self.listed.get(arn).and_then(|versions| versions.first()) {
                Some((_, policy)) if kind == PolicyKind::Identity => policy.clone(),
                Some((_, policy)) => managed_policy(arn, policy.text(), kind),
                None => managed_policy(arn, aws_managed::find(arn).map(|p| &*p.document), kind),
            };
            Attachment { name: arn.into(), policy }
        });
        attachment.clone()
    }
}
