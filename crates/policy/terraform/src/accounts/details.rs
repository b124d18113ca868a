//! Converts between a [`State`] and the output of `GetAccountAuthorizationDetails`.

use tidegate_base::AccountId;
use tidegate_policy_analysis::snapshot::{
    Account, AccountDetails, AttachedPolicy, BoundaryDetail, Document, EntityDetail, InlinePolicy,
    Tag, VersionDetail,
};

use super::state::{Entry, ObjectId, ObjectKind, Property, State};
use crate::value::Text;

/// Adds the users, groups, roles and managed policies of an export to `state`.
pub(super) fn import(account: AccountId, details: &AccountDetails, state: &mut State) {
    let partition = details.owner().map_or("aws", |(_, partition)| partition);
    for (arn_type, entity) in details.entities() {
        let Some(kind) = ObjectKind::from_arn_type(arn_type) else { continue };
        let name = if kind == ObjectKind::Policy { &entity.arn } else { entity.name() };
        let object = ObjectId::new(Some(account), kind, &name.into());

        let implied_arn = format!("arn:{partition}:iam::{account}:{arn_type}/{name}");
        let arn = if entity.arn.is_empty() { &implied_arn } else { &entity.arn };
        state.set(&object, Property::Exists, arn.as_str());
        import_properties(&object, entity, state);
    }
}

fn import_properties(object: &ObjectId, entity: &EntityDetail, state: &mut State) {
    state.set(object, Property::UniqueId, entity.id.as_str());
    let default_document = entity.default_version().map(|version| &version.document);
    if let Some(document) = default_document.or(entity.assume_role_policy_document.as_ref()) {
        state.set(object, Property::Document, document.0.as_str());
    }
    if let Some(boundary) = &entity.permissions_boundary {
        state.set(object, Property::Boundary, boundary.permissions_boundary_arn.as_str());
    }

    let named = |property, name: &str, value: &str| {
        Entry::named(object, property, name.into(), value.into())
    };
    for version in entity.policy_version_list.iter().filter(|version| !version.is_default_version) {
        state.insert(named(Property::Versions, &version.version_id, &version.document.0));
    }
    for policy in &entity.inline_policies {
        let document = &policy.policy_document.0;
        state.insert(named(Property::InlinePolicies, &policy.policy_name, document));
    }
    for tag in &entity.tags {
        state.insert(named(Property::Tags, &tag.key, &tag.value));
    }

    let link = |property, name: &str| Entry::link(object, property, name.into());
    for policy in &entity.attached_managed_policies {
        state.insert(link(Property::AttachedPolicies, &policy.policy_arn));
    }
    for group in &entity.group_list {
        state.insert(link(Property::Groups, group));
    }
    for profile in &entity.instance_profile_list {
        state.insert(link(Property::InstanceProfiles, profile.name()));
    }
}

/// Replaces the IAM entities of `account` with those in `state`.
pub(super) fn fill_account(state: &State, account: &mut Account) {
    let entities = |kind| {
        let objects = state.objects(kind).filter(|object| object.account == Some(account.id));
        objects.filter_map(|object| render_entity(state, object)).collect()
    };
    let details = AccountDetails {
        user_detail_list: entities(ObjectKind::User),
        group_detail_list: entities(ObjectKind::Group),
        role_detail_list: entities(ObjectKind::Role),
        policies: entities(ObjectKind::Policy),
        omitted: Vec::new(),
    };

    let resolved = Account::resolve(&details, account.id, &account.partition);
    account.members = resolved.members;
    account.groups = resolved.groups;
    account.managed_policies = resolved.managed_policies;
    account.resource_policies = resolved.resource_policies;
}

/// Returns an entity as an export would list it, or `None` if it does not exist.
fn render_entity(state: &State, object: &ObjectId) -> Option<EntityDetail> {
    let single = |property| state.get(object, property).map(Text::render);
    let items = |property| state.items(object, property);

    let tags = items(Property::Tags)
        .map(|entry| Tag { key: entry.item.render(), value: entry.value.render() });
    let inline_policies = items(Property::InlinePolicies).map(|entry| InlinePolicy {
        policy_name: entry.item.render(),
        policy_document: Document(entry.value.render()),
    });
    let attached_policies = items(Property::AttachedPolicies)
        .map(|entry| AttachedPolicy { policy_arn: state.policy_arn(object, &entry.item).render() });
    let boundary = state.get(object, Property::Boundary).map(|arn| BoundaryDetail {
        permissions_boundary_arn: state.policy_arn(object, arn).render(),
    });
    // The analysis only asks whether a role has an instance profile.
    let instance_profiles = items(Property::InstanceProfiles).map(|_| EntityDetail::default());
    let versions =
        items(Property::Document).chain(items(Property::Versions)).map(|entry| VersionDetail {
            is_default_version: entry.item.is_empty(),
            version_id: entry.item.render(),
            document: Document(entry.value.render()),
            create_date: String::new(),
        });

    Some(EntityDetail {
        arn: single(Property::Exists)?,
        id: single(Property::UniqueId).unwrap_or_default(),
        tags: tags.collect(),
        inline_policies: inline_policies.collect(),
        attached_managed_policies: attached_policies.collect(),
        permissions_boundary: boundary,
        group_list: items(Property::Groups).map(|entry| entry.item.render()).collect(),
        assume_role_policy_document: single(Property::Document).map(Document),
        instance_profile_list: instance_profiles.collect(),
        policy_version_list: versions.collect(),
        ..EntityDetail::default()
    })
}
