//! The state of AWS objects, as a set of entries.
//!
//! An [`Entry`] is one property of one object, such as a role's trust policy, or one item of a
//! property that is a collection, such as one of its inline policies. Exports and Terraform
//! resources are both translated into entries, so that one can be applied to the other.

use std::collections::BTreeMap;

use tidegate_base::AccountId;
use tidegate_policy::aws_managed;

use super::attributes::{policy, text};
use crate::value::Text;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ObjectKind {
    User,
    Group,
    Role,
    /// A managed policy, named by its ARN.
    Policy,
    /// Anything that can have a resource policy, named by its ARN.
    Resource,
    /// A policy of an organization, such as an SCP, named by its ID.
    OrganizationPolicy,
    /// A root, organizational unit or account, named by its ID.
    OrganizationNode,
}

impl ObjectKind {
    const IAM: [Self; 4] = [Self::User, Self::Group, Self::Role, Self::Policy];

    /// Returns the resource type in the ARN of an IAM entity. It is empty for the other kinds.
    pub(super) fn arn_type(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::Group => "group",
            Self::Role => "role",
            Self::Policy => "policy",
            Self::Resource | Self::OrganizationPolicy | Self::OrganizationNode => "",
        }
    }

    pub(super) fn from_arn_type(name: &str) -> Option<Self> {
        Self::IAM.into_iter().find(|kind| kind.arn_type() == name)
    }

    pub(super) fn is_identity(self) -> bool {
        matches!(self, Self::User | Self::Group | Self::Role)
    }
}

/// The identifier of something in AWS.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ObjectId {
    /// `None` for the parts of an organization.
    pub(super) account: Option<AccountId>,
    pub(super) kind: ObjectKind,
    /// In lowercase for IAM, whose names are case-insensitive.
    pub(super) name: Text,
}

impl ObjectId {
    pub(super) fn new(account: Option<AccountId>, kind: ObjectKind, name: &Text) -> Self {
        let is_iam = ObjectKind::IAM.contains(&kind);
        let name = if is_iam { text::lowercase(name) } else { name.clone() };
        Self { account, kind, name }
    }

    /// Returns the ID of another object in the same account.
    pub(super) fn sibling(&self, kind: ObjectKind, name: &Text) -> Self {
        Self::new(self.account, kind, name)
    }
}

/// A property of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Property {
    /// Present if the object exists. The value is its ARN, or the type of an organization's policy.
    Exists,
    UniqueId,
    /// The object's own policy, which for a role is its trust policy.
    Document,
    /// The ARN of a permissions boundary.
    Boundary,
    /// The ID of the root or organizational unit that contains the object.
    Parent,

    // The remaining properties are collections.
    /// The documents of a managed policy other than the default one, by version ID.
    Versions,
    /// Documents by name.
    InlinePolicies,
    /// The ARNs or IDs of policies.
    AttachedPolicies,
    /// The names of a user's groups.
    Groups,
    /// The names of the instance profiles that contain a role.
    InstanceProfiles,
    /// Values by key.
    Tags,
    /// The statements that are added to a resource policy one at a time, by `Sid`.
    Statements,
    /// The policy types that an organization has enabled.
    EnabledPolicyTypes,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) object: ObjectId,
    pub(super) property: Property,
    /// The name of an item in a collection, and otherwise empty.
    pub(super) item: Text,
    /// Empty for an item that has only a name.
    pub(super) value: Text,
}

/// The place of an entry within its object. An entry overwrites another one with the same key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct EntryKey {
    property: Property,
    item: Text,
}

impl Entry {
    /// Returns the entry for a property that has a single value.
    pub(super) fn single(object: &ObjectId, property: Property, value: Text) -> Self {
        Self::named(object, property, Text::default(), value)
    }

    /// Returns an item that has a name and a value, such as an inline policy.
    pub(super) fn named(object: &ObjectId, property: Property, item: Text, value: Text) -> Self {
        Self { object: object.clone(), property, item, value }
    }

    /// Returns an item that only refers to something else, such as an attached policy.
    pub(super) fn link(object: &ObjectId, property: Property, item: Text) -> Self {
        Self::named(object, property, item, Text::default())
    }

    pub(super) fn is_known(&self) -> bool {
        [&self.object.name, &self.item, &self.value].iter().all(|text| text.known().is_some())
    }

    pub(super) fn key(&self) -> EntryKey {
        let item = match self.property {
            // A statement never overwrites another one.
            Property::Statements => self.value.clone(),
            _ => text::lowercase(&self.item),
        };
        EntryKey { property: self.property, item }
    }
}

/// The entries of some objects at one time.
#[derive(Clone, Debug, Default)]
pub(super) struct State(BTreeMap<ObjectId, BTreeMap<EntryKey, Entry>>);

impl State {
    pub(super) fn insert(&mut self, entry: Entry) {
        self.0.entry(entry.object.clone()).or_default().insert(entry.key(), entry);
    }

    /// Sets a property that has a single value.
    pub(super) fn set(&mut self, object: &ObjectId, property: Property, value: impl Into<Text>) {
        self.insert(Entry::single(object, property, value.into()));
    }

    /// Removes the entry that is stored in the place of `entry`.
    pub(super) fn remove(&mut self, entry: &Entry) {
        if let Some(entries) = self.0.get_mut(&entry.object) {
            entries.remove(&entry.key());
        }
    }

    /// Removes the entries of `object` for which `keep` returns `false`.
    pub(super) fn retain(&mut self, object: &ObjectId, keep: impl Fn(&Entry) -> bool) {
        if let Some(entries) = self.0.get_mut(object) {
            entries.retain(|_, entry| keep(entry));
        }
    }

    /// Removes an object. If it is renamed, its successor inherits its entries and members.
    pub(super) fn remove_object(&mut self, old: &ObjectId, successor: Option<&ObjectId>) {
        let entries = self.0.remove(old).unwrap_or_default();
        let mut memberships = Vec::new();
        if old.kind == ObjectKind::Group {
            memberships.extend(self.references(Property::Groups, old).cloned());
        }
        for membership in &memberships {
            self.remove(membership);
        }

        let Some(successor) = successor else { return };
        for membership in memberships {
            self.insert(Entry { item: successor.name.clone(), ..membership });
        }
        for entry in entries.into_values() {
            self.insert(Entry { object: successor.clone(), ..entry });
        }
    }

    /// Returns the value that is stored in the place of `entry`.
    pub(super) fn stored_value(&self, entry: &Entry) -> Option<&Text> {
        Some(&self.0.get(&entry.object)?.get(&entry.key())?.value)
    }

    /// Returns a property that has a single value.
    pub(super) fn get(&self, object: &ObjectId, property: Property) -> Option<&Text> {
        let key = EntryKey { property, item: Text::default() };
        Some(&self.0.get(object)?.get(&key)?.value)
    }

    pub(super) fn exists(&self, object: &ObjectId) -> bool {
        self.get(object, Property::Exists).is_some()
    }

    /// Returns the ARN of a policy that `identity` refers to, in the case that the policy has.
    pub(super) fn policy_arn(&self, identity: &ObjectId, arn: &Text) -> Text {
        let policy = identity.sibling(ObjectKind::Policy, arn);
        self.get(&policy, Property::Exists).unwrap_or(arn).clone()
    }

    pub(super) fn objects(&self, kind: ObjectKind) -> impl Iterator<Item = &ObjectId> {
        self.0.keys().filter(move |object| object.kind == kind)
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.0.values().flat_map(BTreeMap::values)
    }

    pub(super) fn entries_of<'a>(
        &'a self,
        object: &ObjectId,
    ) -> impl Iterator<Item = &'a Entry> + use<'a> {
        self.0.get(object).into_iter().flat_map(BTreeMap::values)
    }

    /// Iterates over the items of a collection.
    pub(super) fn items<'a>(
        &'a self,
        object: &ObjectId,
        property: Property,
    ) -> impl Iterator<Item = &'a Entry> + use<'a> {
        self.entries_of(object).filter(move |entry| entry.property == property)
    }

    /// Iterates over the inline and attached policies of a user, group or role.
    pub(super) fn identity_policies<'a>(
        &'a self,
        identity: &ObjectId,
    ) -> impl Iterator<Item = &'a Entry> + use<'a> {
        let inline = self.items(identity, Property::InlinePolicies);
        inline.chain(self.items(identity, Property::AttachedPolicies))
    }

    /// Iterates over the entries whose `property` names `target`, such as a group's memberships.
    pub(super) fn references(
        &self,
        property: Property,
        target: &ObjectId,
    ) -> impl Iterator<Item = &Entry> {
        self.entries().filter(move |entry| {
            let name = if property == Property::Boundary { &entry.value } else { &entry.item };
            entry.property == property
                && entry.object.account == target.account
                && text::eq_ignore_case(name, &target.name)
        })
    }

    /// Returns `true` if an entry applies a policy that has a `Deny`, or that is not in the input.
    pub(super) fn may_deny(&self, entry: &Entry) -> bool {
        match entry.property {
            Property::Document | Property::InlinePolicies => policy::has_deny(&entry.value),
            Property::AttachedPolicies => {
                let attached = entry.object.sibling(ObjectKind::Policy, &entry.item);
                if let Some(document) = self.get(&attached, Property::Document) {
                    return policy::has_deny(document);
                }
                let built_in = entry.item.known().and_then(aws_managed::find);
                built_in.is_none_or(|found| policy::has_deny(&Text::from(&*found.document)))
            }
            Property::Groups => {
                let group = entry.object.sibling(ObjectKind::Group, &entry.item);
                self.identity_policies(&group).any(|policy| self.may_deny(policy))
            }
            _ => false,
        }
    }
}
