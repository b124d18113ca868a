//! Converts between authorization details and facts.

use tidegate_base::AccountId;
use tidegate_policy_analysis::snapshot::{
    Account, AccountDetails, AttachedPolicy, BoundaryDetail, Document, EntityDetail, InlinePolicy,
    Tag, VersionDetail,
};

use super::facts::{Facts, Kind, Object, Slot};

pub(super) fn import(account: AccountId, details: &AccountDetails, facts: &mut Facts) {
    let partition = details.owner().map_or("aws", |owner| owner.1);
    for (word, entity) in details.entities() {
        let Some(kind) = Kind::of_entity(word) else { continue };
        let name = if kind == Kind::Policy { &entity.arn } else { entity.name() };
        let object = Object::new(Some(account), kind, name);
        let mut set = |slot, item: &str, value: &str| facts.set(&object, slot, item, value);
        let implied = format!("arn:{partition}:iam::{account}:{word}/{name}");
        set(Slot::Exists, "", if entity.arn.is_empty() { &implied } else { &entity.arn });
        set(Slot::UniqueId, "", &entity.id);
        let document = entity.default_version().map(|version| &version.document);
        if let Some(document) = document.or(entity.assume_role_policy_document.as_ref()) {
            set(Slot::Document, "", &document.0);
        }
        if let Some(boundary) = &entity.permissions_boundary {
            set(Slot::Boundary, "", &boundary.permissions_boundary_arn);
        }
        for version in entity.policy_version_list.iter().filter(|v| !v.is_default_version) {
            set(Slot::Version, &version.version_id, &version.document.0);
        }
        for policy in &entity.inline_policies {
            set(Slot::Inline, &policy.policy_name, &policy.policy_document.0);
        }
        entity
            .attached_managed_policies
            .iter()
            .for_each(|p| set(Slot::Attached, &p.policy_arn, ""));
        entity.group_list.iter().for_each(|group| set(Slot::Group, group, ""));
        entity.instance_profile_list.iter().for_each(|p| set(Slot::Profile, p.name(), ""));
        entity.tags.iter().for_each(|tag| set(Slot::Tag, &tag.key, &tag.value));
    }
}

/// Replaces the IAM entities of `account` with those in `facts`.
pub(super) fn resolve(facts: &Facts, account: &mut Account) {
    let list = |kind| {
        let own = facts.objects(kind).filter(|object| object.account == Some(account.id));
        own.filter_map(|object| entity(facts, object)).collect()
    };
    let details = AccountDetails {
        user_detail_list: list(Kind::User),
        group_detail_list: list(Kind::Group),
        role_detail_list: list(Kind::Role),
        policies: list(Kind::Policy),
        omitted: Vec::new(),
    };
    let resolved = Account::resolve(&details, account.id, &account.partition);
    account.members = resolved.members;
    account.groups = resolved.groups;
    account.managed_policies = resolved.managed_policies;
    account.resource_policies = resolved.resource_policies;
}

fn entity(facts: &Facts, object: &Object) -> Option<EntityDetail> {
    let get = |slot| facts.get(object, slot).map(str::to_owned);
    let items = |slot| facts.items(object, slot).map(|f| (f.item.clone(), f.value.clone()));
    let versions =
        items(Slot::Document).chain(items(Slot::Version)).map(|(id, text)| VersionDetail {
            is_default_version: id.is_empty(),
            version_id: id,
            document: Document(text),
            create_date: String::new(),
        });
    let inline =
        |(policy_name, text)| InlinePolicy { policy_name, policy_document: Document(text) };
    let attached = items(Slot::Attached).map(|(arn, _)| facts.policy_arn(object, &arn));
    Some(EntityDetail {
        arn: get(Slot::Exists)?,
        id: get(Slot::UniqueId).unwrap_or_default(),
        tags: items(Slot::Tag).map(|(key, value)| Tag { key, value }).collect(),
        inline_policies: items(Slot::Inline).map(inline).collect(),
        attached_managed_policies: attached.map(|arn| AttachedPolicy { policy_arn: arn }).collect(),
        permissions_boundary: get(Slot::Boundary)
            .map(|arn| BoundaryDetail { permissions_boundary_arn: facts.policy_arn(object, &arn) }),
        group_list: items(Slot::Group).map(|(name, _)| name).collect(),
        assume_role_policy_document: get(Slot::Document).map(Document),
        instance_profile_list: items(Slot::Profile).map(|_| EntityDetail::default()).collect(),
        policy_version_list: versions.collect(),
        ..EntityDetail::default()
    })
}
