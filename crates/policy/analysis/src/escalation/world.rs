//! The accounts as a search sees them: the input, and the changes made so far.

use std::{collections::BTreeMap, rc::Rc};

mod accounts;
mod actions;
mod classification;
mod entity;
mod identity;
mod load;
mod policy;
mod workloads;

pub(super) use accounts::{Account, Accounts};
pub use actions::STEP_ACTIONS;
pub(super) use actions::{ActionSet, StepAction, UNMODELED, may_match_step};
pub(super) use classification::Reach;
pub(super) use entity::{Change, Entity, Grant, Kind};
pub(super) use identity::{Identity, IdentityKey, Memo, Origin, Session};
pub(super) use policy::{Policy, PolicyStatement, requires_match};
pub(super) use workloads::{Workloads, unqualified};

/// An overlay on the input.
#[derive(Clone, Default)]
pub(super) struct World {
    /// The changes of one path, in order.
    changes: Vec<Change>,
    /// The entities that were created, or changed as the target of later calls, by ARN.
    altered: BTreeMap<Rc<str>, Vec<Rc<Entity>>>,
}

impl World {
    /// Returns `entity`, which is from the input, after all changes.
    pub(super) fn current(&self, entity: &Rc<Entity>) -> Rc<Entity> {
        let apply = |entity: Rc<Entity>, change: &Change| change.apply(&entity).unwrap_or(entity);
        self.changes.iter().fold(Rc::clone(entity), apply)
    }

    /// Returns `true` if an entity of the input exists only in its [altered](Self::altered) form.
    pub(super) fn is_replaced(&self, arn: &str) -> bool {
        !self.changes.is_empty() && self.altered.contains_key(arn)
    }

    pub(super) fn altered(&self) -> impl Iterator<Item = &Rc<Entity>> {
        self.altered.values().flatten()
    }

    /// Returns the altered forms of one entity.
    pub(super) fn variants(&self, arn: &str) -> &[Rc<Entity>] {
        self.altered.get(arn).map_or(&[], Vec::as_slice)
    }

    /// Makes a change, as a path does.
    pub(super) fn apply(&mut self, change: &Change) {
        for entity in self.altered.values_mut().flatten() {
            *entity = change.apply(entity).unwrap_or_else(|| Rc::clone(entity));
        }
        self.changes.push(change.clone());
    }

    /// Records the only form of an entity, as a path does.
    pub(super) fn replace(&mut self, entity: &Rc<Entity>) {
        self.altered.insert(Rc::clone(&entity.arn), vec![Rc::clone(entity)]);
    }

    /// Records a form of an entity besides its others, as the upper bound does. Returns `false` if
    /// there is an equivalent one.
    pub(super) fn add_variant(&mut self, entity: &Rc<Entity>) -> bool {
        let variants = self.altered.entry(Rc::clone(&entity.arn)).or_default();
        let is_new = !variants.iter().any(|known| {
            known.has_same_attributes(entity)
                && known.credentials == entity.credentials
                && known.has_new_trust() == entity.has_new_trust()
        });
        if is_new {
            variants.push(Rc::clone(entity));
        }
        is_new
    }
}
