//! Iterators that start in the middle of a collection, so that a page of a list costs only its own
//! size. Every `start` is inclusive and lowercase; an empty one selects the whole collection.

use std::sync::Arc;

use super::{compact::CompactMap, indexes::MultiMap};
use crate::{
    AccountState, Entity, EntityKind, PolicyState, ResourceKind,
    record::{Group, Role, User, resource::Resource},
};

fn values_from<'a, V>(
    map: &'a CompactMap<Arc<str>, V>,
    start: &str,
) -> impl Iterator<Item = &'a V> + use<'a, V> {
    map.range(Arc::from(start)..).map(|(_, value)| value)
}

impl<V: Ord + Clone> MultiMap<V> {
    fn get_from<'a>(&'a self, key: &str, start: V) -> impl Iterator<Item = &'a V> + use<'a, V> {
        self.0.get(key).map(|values| values.range(start..)).into_iter().flatten()
    }
}

impl AccountState {
    /// Returns the users from the name `start` on.
    pub fn users_from<'a>(
        &'a self,
        start: &str,
    ) -> impl Iterator<Item = &'a Arc<Entity<User>>> + use<'a> {
        values_from(&self.users, start)
    }

    /// Returns the IAM groups from the name `start` on.
    pub fn groups_from<'a>(
        &'a self,
        start: &str,
    ) -> impl Iterator<Item = &'a Arc<Entity<Group>>> + use<'a> {
        values_from(&self.groups, start)
    }

    /// Returns the roles from the name `start` on.
    pub fn roles_from<'a>(
        &'a self,
        start: &str,
    ) -> impl Iterator<Item = &'a Arc<Entity<Role>>> + use<'a> {
        values_from(&self.roles, start)
    }

    /// Returns the customer managed policies from the name `start` on.
    pub fn policies_from<'a>(
        &'a self,
        start: &str,
    ) -> impl Iterator<Item = &'a Arc<PolicyState>> + use<'a> {
        values_from(&self.policies, start)
    }

    /// Returns the resources of a kind from the name `start` on.
    pub fn resources_from<'a>(
        &'a self,
        kind: ResourceKind,
        start: &str,
    ) -> impl Iterator<Item = &'a Arc<Entity<Resource>>> + use<'a> {
        let resources = self.resources.range((kind, Arc::from(start))..);
        resources.take_while(move |((k, _), _)| *k == kind).map(|(_, resource)| resource)
    }

    /// Returns the resources of a kind whose lowercase name starts with `prefix`.
    pub(super) fn resources_with_prefix(
        &self,
        kind: ResourceKind,
        prefix: String,
    ) -> impl Iterator<Item = &Arc<Entity<Resource>>> {
        self.resources
            .range((kind, Arc::<str>::from(prefix.as_str()))..)
            .take_while(move |((k, name), _)| *k == kind && name.starts_with(&prefix))
            .map(|(_, resource)| resource)
    }

    /// Returns the lowercase names of an IAM group's users, from the name `start` on.
    pub fn members_from<'a>(
        &'a self,
        group: &str,
        start: &str,
    ) -> impl Iterator<Item = &'a Arc<str>> + use<'a> {
        self.indexes.members.get_from(&group.to_ascii_lowercase(), start.into())
    }

    /// Returns the entities that have a managed policy attached (if `attached`) or as their
    /// boundary (if `bounded`), each once, ordered by kind and name, from `start` on.
    pub fn policy_entities_from<'a>(
        &'a self,
        arn: &str,
        (attached, bounded): (bool, bool),
        start: (EntityKind, &str),
    ) -> impl Iterator<Item = &'a (EntityKind, Arc<str>)> + use<'a> {
        let from = |index: &'a MultiMap<_>, is_included: bool| {
            let entities = index.get_from(arn, (start.0, Arc::from(start.1)));
            entities.take_while(move |_| is_included).peekable()
        };
        let mut attached = from(&self.indexes.attached, attached);
        let mut bounded = from(&self.indexes.bounded, bounded);
        core::iter::from_fn(move || {
            let next = *attached.peek().into_iter().chain(bounded.peek()).min()?;
            attached.next_if_eq(&next);
            bounded.next_if_eq(&next);
            Some(next)
        })
    }
}
