//! Copies the entities and policies that `GetAccountAuthorizationDetails` returns.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_model::{
    AccountState, EntityKind, PolicyState, ResourceKind,
    record::{self, Group, Role, User},
    resource::ResourceBody,
};
use tidegate_policy::expand_account_principals;
use tidegate_policy_analysis::snapshot::{
    AccountDetails, AttachedPolicy, BoundaryDetail, Document, EntityDetail, InlinePolicy, Tag,
    VersionDetail,
};
use tidegate_service::{View, display_role};

/// Maximum estimated size of the copy. A search keeps all of it in memory.
const INPUT_BYTES_MAX: usize = 128 << 20;
/// The estimated size of an entity without its documents and tags.
const ENTITY_BYTES: usize = 1 << 10;

/// Error for an account that a node cannot analyze.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the account's entities and policies exceed {} MiB; export the account and analyze the export",
    INPUT_BYTES_MAX >> 20
)]
pub struct TooLarge;

/// Returns a role's trust policy with the current ARNs of its principals.
///
/// A trust policy is bound to unique IDs, so it follows a rename. A deleted principal appears as
/// its unique ID, which a new principal with the same name does not match.
fn trust_policy(view: &View, account: &AccountState, role: &Role) -> String {
    expand_account_principals(&display_role(view, role).trust_policy, account.partition())
}

pub(crate) fn tags(tags: &[record::Tag]) -> Vec<Tag> {
    tags.iter().map(|tag| Tag { key: tag.key.clone(), value: tag.value.clone() }).collect()
}

/// Users and roles by lowercase name.
pub type Selection = BTreeSet<(EntityKind, String)>;

/// Returns all users, groups, roles and customer managed policies, and the AWS managed policies
/// that are in use. With `only`, returns just those principals, their groups and their policies.
pub(crate) fn details(
    view: &View,
    account: &AccountState,
    only: Option<&Selection>,
) -> Result<AccountDetails, TooLarge> {
    let is_selected = |kind: EntityKind, name: &str| {
        only.is_none_or(|only| only.contains(&(kind, name.to_ascii_lowercase())))
    };
    let mut copier = Copier { view, account, bytes: 0, in_use: BTreeSet::new() };
    let (mut details, mut profiles) = (AccountDetails::default(), instance_profiles(account));
    for user in account.users().filter(|user| is_selected(EntityKind::User, &user.value.name)) {
        details.user_detail_list.push(copier.user(&user.value)?);
    }
    let joined: BTreeSet<_> = details.user_detail_list.iter().flat_map(|u| &u.group_list).collect();
    for group in account.groups().filter(|g| only.is_none() || joined.contains(&g.value.name)) {
        details.group_detail_list.push(copier.group(&group.value)?);
    }
    for role in account.roles().filter(|role| is_selected(EntityKind::Role, &role.value.name)) {
        let profiles = profiles.remove(&*role.value.name.to_ascii_lowercase());
        details.role_detail_list.push(copier.role(&role.value, profiles.unwrap_or_default())?);
    }
    for policy in account.policies() {
        if only.is_none() || copier.in_use.contains(account.policy_arn(&policy.meta).as_str()) {
            details.policies.push(copier.policy(policy)?);
        }
    }
    // An imported account can have its own text for these.
    details.policies.extend(copier.in_use.into_iter().filter_map(|arn| {
        let version = VersionDetail {
            document: Document(account.aws_policy(arn)?.document.to_string()),
            is_default_version: true,
            ..VersionDetail::default()
        };
        Some(EntityDetail {
            arn: arn.to_owned(),
            policy_version_list: vec![version],
            ..EntityDetail::default()
        })
    }));
    Ok(details)
}

/// Returns the instance profiles by the lowercase name of their role.
fn instance_profiles(account: &AccountState) -> BTreeMap<&str, Vec<EntityDetail>> {
    let (kind, mut all) = (ResourceKind::InstanceProfile, BTreeMap::<_, Vec<_>>::new());
    for resource in account.resources(kind).map(|stored| &stored.value) {
        if let Some(ResourceBody::InstanceProfile(profile)) = &resource.body {
            let arn = kind.arn(account, &resource.path, &resource.name);
            all.entry(profile.role.as_str())
                .or_default()
                .push(EntityDetail { arn, ..EntityDetail::default() });
        }
    }
    all
}

struct Copier<'a> {
    view: &'a View,
    account: &'a AccountState,
    /// The estimated size of the copy so far.
    bytes: usize,
    /// The ARNs of the attached policies and boundaries.
    in_use: BTreeSet<&'a str>,
}

impl<'a> Copier<'a> {
    fn user(&mut self, user: &'a User) -> Result<EntityDetail, TooLarge> {
        self.count_entity(&user.tags)?;
        let account = self.account;
        let groups = account.groups_of(&user.name).filter_map(|name| account.group(name));
        Ok(EntityDetail {
            arn: account.arn(EntityKind::User, &user.path, &user.name),
            id: user.id.clone(),
            inline_policies: self.inline(EntityKind::User, &user.name),
            group_list: groups.map(|group| group.value.name.clone()).collect(),
            attached_managed_policies: self.attached(EntityKind::User, &user.name),
            permissions_boundary: self.boundary(&user.boundary),
            tags: tags(&user.tags),
            ..EntityDetail::default()
        })
    }

    fn group(&mut self, group: &Group) -> Result<EntityDetail, TooLarge> {
        self.count_entity(&[])?;
        Ok(EntityDetail {
            arn: self.account.arn(EntityKind::Group, &group.path, &group.name),
            listed_name: group.name.clone(),
            inline_policies: self.inline(EntityKind::Group, &group.name),
            attached_managed_policies: self.attached(EntityKind::Group, &group.name),
            ..EntityDetail::default()
        })
    }

    fn role(
        &mut self,
        role: &'a Role,
        instance_profile_list: Vec<EntityDetail>,
    ) -> Result<EntityDetail, TooLarge> {
        self.count_entity(&role.tags)?;
        let trust = trust_policy(self.view, self.account, role);
        Ok(EntityDetail {
            arn: self.account.arn(EntityKind::Role, &role.path, &role.name),
            id: role.id.clone(),
            assume_role_policy_document: Some(self.document(&trust)),
            inline_policies: self.inline(EntityKind::Role, &role.name),
            attached_managed_policies: self.attached(EntityKind::Role, &role.name),
            permissions_boundary: self.boundary(&role.boundary),
            tags: tags(&role.tags),
            instance_profile_list,
            ..EntityDetail::default()
        })
    }

    fn policy(&mut self, policy: &PolicyState) -> Result<EntityDetail, TooLarge> {
        self.count_entity(&policy.meta.tags)?;
        let arn = self.account.policy_arn(&policy.meta);
        let versions = policy.versions.values().map(|version| VersionDetail {
            version_id: format!("v{}", version.number),
            document: self.document(&version.document),
            is_default_version: version.number == policy.meta.default_version,
            ..VersionDetail::default()
        });
        Ok(EntityDetail { arn, policy_version_list: versions.collect(), ..EntityDetail::default() })
    }

    fn inline(&mut self, kind: EntityKind, name: &str) -> Vec<InlinePolicy> {
        let policies = self.account.inline(kind, name).map(|policy| InlinePolicy {
            policy_name: policy.name.clone(),
            policy_document: self.document(&policy.document),
        });
        policies.collect()
    }

    fn attached(&mut self, kind: EntityKind, name: &str) -> Vec<AttachedPolicy> {
        let arns = self.account.attached(kind, name);
        arns.map(|arn| AttachedPolicy { policy_arn: self.reference(arn) }).collect()
    }

    fn boundary(&mut self, arn: &'a str) -> Option<BoundaryDetail> {
        (!arn.is_empty()).then(|| BoundaryDetail { permissions_boundary_arn: self.reference(arn) })
    }

    fn reference(&mut self, arn: &'a str) -> String {
        self.bytes += arn.len();
        self.in_use.insert(arn);
        arn.to_owned()
    }

    fn document(&mut self, text: &str) -> Document {
        self.bytes += text.len();
        Document(text.to_owned())
    }

    fn count_entity(&mut self, tags: &[record::Tag]) -> Result<(), TooLarge> {
        let tag_bytes: usize = tags.iter().map(|tag| tag.key.len() + tag.value.len()).sum();
        self.bytes += ENTITY_BYTES + tag_bytes;
        if self.bytes > INPUT_BYTES_MAX { Err(TooLarge) } else { Ok(()) }
    }
}
