//! The state of AWS objects, as a Terraform resource declares it.

use std::collections::BTreeSet;

use crate::{
    accounts::{
        attributes::{skips_destroy, text},
        state::{Entry, ObjectId, Property},
    },
    resource::Resource,
    value::Text,
};

/// The meaning of a resource's attributes, either before or after the plan.
#[derive(Debug, Default)]
pub(crate) struct Declarations {
    /// The entries that the resource writes, and that are removed with it.
    pub(crate) managed: Vec<Entry>,
    /// The entries that it only reads, such as the inline policies that others add to a role.
    pub(crate) observed: Vec<Entry>,
    pub(crate) exclusive: Vec<ExclusiveList>,
    pub(crate) references: Vec<IdentityReference>,
}

/// A declaration that a collection has no other items than these.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ExclusiveList {
    pub(crate) object: ObjectId,
    pub(crate) property: Property,
    /// The names of the items, in lowercase.
    pub(crate) items: BTreeSet<Text>,
}

/// A user, group or role that a resource refers to by name.
#[derive(Debug)]
pub(crate) struct IdentityReference {
    pub(crate) object: ObjectId,
    /// The ARN that it has if it has no path.
    pub(crate) assumed_arn: Text,
}

impl ExclusiveList {
    pub(crate) fn excludes(&self, entry: &Entry) -> bool {
        entry.object == self.object
            && entry.property == self.property
            && !self.items.contains(&text::lowercase(&entry.item))
    }
}

impl Declarations {
    pub(crate) fn manage(&mut self, entry: Entry) {
        self.managed.push(entry);
    }

    /// Declares that a collection has no other items than those with these names.
    pub(crate) fn restrict<'a>(
        &mut self,
        object: &ObjectId,
        property: Property,
        names: impl IntoIterator<Item = &'a Text>,
    ) {
        let items = names.into_iter().map(text::lowercase).collect();
        self.exclusive.push(ExclusiveList { object: object.clone(), property, items });
    }

    /// Declares that the resource writes `entries`, and removes all others of the same property.
    pub(crate) fn manage_all(
        &mut self,
        object: &ObjectId,
        property: Property,
        entries: impl IntoIterator<Item = Entry>,
    ) {
        let entries = Vec::from_iter(entries);
        self.restrict(object, property, entries.iter().map(|entry| &entry.item));
        self.managed.extend(entries);
    }

    /// Returns the object that the resource itself stands for. An attachment has none.
    pub(crate) fn own_object(&self) -> Option<&ObjectId> {
        let existence = self.managed.iter().find(|entry| entry.property == Property::Exists)?;
        Some(&existence.object)
    }
}

/// A resource with its declarations before and after the plan.
#[derive(Debug)]
pub(crate) struct ResourceChange<'a> {
    pub(crate) resource: &'a Resource,
    pub(crate) before: Declarations,
    pub(crate) after: Declarations,
    /// Whether the declarations express all attributes that affect access.
    pub(crate) is_modeled: bool,
}

impl ResourceChange<'_> {
    /// Iterates over the entries that Terraform writes. It does not write unchanged ones again.
    pub(crate) fn written(&self) -> impl Iterator<Item = &Entry> {
        let entries = self.after.managed.iter();
        entries.filter(|entry| self.resource.is_replaced || !self.before.managed.contains(entry))
    }

    /// Iterates over the entries that Terraform removes.
    pub(crate) fn removed(&self) -> impl Iterator<Item = &Entry> {
        let resource = self.resource;
        let is_destroyed = resource.after.is_none() || resource.is_replaced;
        // Destroying an `_exclusive` resource only ends Terraform's control over the list.
        let leaves_entries = skips_destroy(resource) || resource.kind.ends_with("_exclusive");
        let removable: &[Entry] =
            if is_destroyed && leaves_entries { &[] } else { &self.before.managed };
        removable.iter().filter(|entry| !self.after.managed.contains(entry))
    }

    /// Iterates over the exclusive lists that are new or changed, which Terraform enforces.
    pub(crate) fn enforced(&self) -> impl Iterator<Item = &ExclusiveList> {
        self.after.exclusive.iter().filter(|list| !self.before.exclusive.contains(list))
    }
}
