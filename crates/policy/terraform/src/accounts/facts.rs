//! Facts about AWS objects, and the effect of a plan on them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use tidegate_base::AccountId;
use tidegate_policy::aws_managed;
use tidegate_policy_analysis::review::{Change, Origin, Placeholders};

use super::attributes::{canonical, gap, has_deny, is_equivalent};
use crate::resource::Resource;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    User,
    Group,
    Role,
    /// A managed policy, named by its ARN.
    Policy,
    /// Anything that can have a resource policy, named by its ARN.
    Resource,
    /// A policy of an organization, named by its ID.
    Guardrail,
    /// A root, unit or account, named by its ID.
    Node,
}

impl Kind {
    pub(super) const ENTITIES: [(Self, &str); 4] = [
        (Self::User, "user"),
        (Self::Group, "group"),
        (Self::Role, "role"),
        (Self::Policy, "policy"),
    ];

    pub(super) fn of_entity(name: &str) -> Option<Self> {
        Self::ENTITIES.iter().find(|entity| entity.1 == name).map(|entity| entity.0)
    }

    pub(super) fn is_identity(self) -> bool {
        matches!(self, Self::User | Self::Group | Self::Role)
    }
}

/// The identity of something in AWS.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Object {
    /// `None` for the parts of an organization.
    pub(super) account: Option<AccountId>,
    pub(super) kind: Kind,
    /// In lowercase for IAM, whose names are case-insensitive.
    pub(super) name: String,
}

impl Object {
    pub(super) fn new(account: Option<AccountId>, kind: Kind, name: &str) -> Self {
        let is_iam = kind.is_identity() || kind == Kind::Policy;
        Self { account, kind, name: if is_iam { name.to_ascii_lowercase() } else { name.into() } }
    }

    /// Returns another object in the same account.
    pub(super) fn sibling(&self, kind: Kind, name: &str) -> Self {
        Self::new(self.account, kind, name)
    }
}

/// A property of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Slot {
    /// Present if the object exists. The value is its ARN, or the type of a guardrail.
    Exists,
    UniqueId,
    /// The object's own policy, which for a role is its trust policy.
    Document,
    Boundary,
    Parent,
    // The others are collections of named items.
    Version,
    Inline,
    Attached,
    Group,
    Profile,
    Tag,
    Statement,
    EnabledType,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fact {
    pub(super) object: Object,
    pub(super) slot: Slot,
    /// The name of an item in a collection, and otherwise empty.
    pub(super) item: String,
    pub(super) value: String,
}

impl Fact {
    pub(super) fn new(object: &Object, slot: Slot, item: &str, value: &str) -> Self {
        Self { object: object.clone(), slot, item: item.into(), value: value.into() }
    }

    fn is_known(&self) -> bool {
        [&self.object.name, &self.item, &self.value].iter().all(|s| Placeholders::is_known(s))
    }

    fn key(&self) -> (Slot, String) {
        match self.slot {
            // A statement never overwrites another one.
            Slot::Statement => (self.slot, self.value.clone()),
            _ => (self.slot, self.item.to_ascii_lowercase()),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Facts(BTreeMap<Object, BTreeMap<(Slot, String), Fact>>);

impl Facts {
    pub(super) fn set(&mut self, object: &Object, slot: Slot, item: &str, value: &str) {
        self.insert(Fact::new(object, slot, item, value));
    }

    fn insert(&mut self, fact: Fact) {
        self.0.entry(fact.object.clone()).or_default().insert(fact.key(), fact);
    }

    fn remove(&mut self, fact: &Fact) {
        self.0.get_mut(&fact.object).and_then(|facts| facts.remove(&fact.key()));
    }

    fn restrict(&mut self, list: &Exclusive) {
        if let Some(facts) = self.0.get_mut(&list.object) {
            facts.retain(|_, fact| !list.excludes(fact));
        }
    }

    /// Returns the value that is stored in the place of `fact`.
    pub(super) fn current(&self, fact: &Fact) -> Option<&str> {
        Some(&self.0.get(&fact.object)?.get(&fact.key())?.value)
    }

    pub(super) fn get(&self, object: &Object, slot: Slot) -> Option<&str> {
        Some(&self.0.get(object)?.get(&(slot, String::new()))?.value)
    }

    /// Returns the ARN of a policy that `holder` refers to, spelled as the policy spells it.
    pub(super) fn policy_arn(&self, holder: &Object, arn: &str) -> String {
        self.get(&holder.sibling(Kind::Policy, arn), Slot::Exists).unwrap_or(arn).to_owned()
    }

    pub(super) fn has(&self, object: &Object) -> bool {
        self.get(object, Slot::Exists).is_some()
    }

    pub(super) fn items<'a>(
        &'a self,
        object: &Object,
        slot: Slot,
    ) -> impl Iterator<Item = &'a Fact> + use<'a> {
        self.0.get(object).into_iter().flat_map(BTreeMap::values).filter(move |f| f.slot == slot)
    }

    pub(super) fn objects(&self, kind: Kind) -> impl Iterator<Item = &Object> {
        self.0.keys().filter(move |object| object.kind == kind)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Fact> {
        self.0.values().flat_map(BTreeMap::values)
    }

    /// Iterates over the items in `slot` that name `target`, such as the memberships of a group.
    pub(super) fn references(&self, slot: Slot, target: &Object) -> impl Iterator<Item = &Fact> {
        self.iter().filter(move |fact| {
            let name = if slot == Slot::Boundary { &fact.value } else { &fact.item };
            (fact.slot, fact.object.account) == (slot, target.account)
                && name.eq_ignore_ascii_case(&target.name)
        })
    }

    /// Returns `true` if a fact applies a policy that has a `Deny`, or that is not in the input.
    pub(super) fn may_deny(&self, fact: &Fact) -> bool {
        let Fact { object, slot, item, value } = fact;
        match slot {
            Slot::Document | Slot::Inline => has_deny(value),
            Slot::Attached => {
                let listed = self.get(&object.sibling(Kind::Policy, item), Slot::Document);
                listed.or_else(|| Some(&*aws_managed::find(item)?.document)).is_none_or(has_deny)
            }
            Slot::Group => {
                let group = object.sibling(Kind::Group, item);
                let inline = self.items(&group, Slot::Inline);
                inline.chain(self.items(&group, Slot::Attached)).any(|fact| self.may_deny(fact))
            }
            _ => false,
        }
    }

    /// Removes an object. If it is renamed, its successor inherits its policies and members.
    fn retire(&mut self, old: &Object, successor: Option<&Object>) {
        let own = self.0.remove(old).unwrap_or_default();
        let members = (old.kind == Kind::Group).then(|| self.references(Slot::Group, old));
        for member in members.into_iter().flatten().cloned().collect::<Vec<_>>() {
            self.remove(&member);
            if let Some(new) = successor {
                self.insert(Fact { item: new.name.clone(), ..member });
            }
        }
        if let Some(new) = successor {
            for fact in own.into_values() {
                self.insert(Fact { object: new.clone(), ..fact });
            }
        }
    }
}

/// A claim that a collection has no other items than these, which are in lowercase.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Exclusive {
    pub(super) object: Object,
    pub(super) slot: Slot,
    pub(super) items: BTreeSet<String>,
}

impl Exclusive {
    pub(super) fn excludes(&self, fact: &Fact) -> bool {
        (&fact.object, fact.slot) == (&self.object, self.slot)
            && !self.items.contains(&fact.key().1)
    }
}

/// The meaning of a resource's attributes on one side of the change.
#[derive(Debug, Default)]
pub(super) struct Claims {
    /// The facts that the resource writes, and that end with it.
    pub(super) owned: Vec<Fact>,
    /// The facts that it only reports.
    pub(super) observed: Vec<Fact>,
    pub(super) exclusive: Vec<Exclusive>,
    /// The identities that it refers to, with the ARNs that they would have without a path.
    pub(super) named: Vec<(Object, String)>,
}

impl Claims {
    pub(super) fn own(&mut self, object: &Object, slot: Slot, item: &str, value: &str) {
        self.owned.push(Fact::new(object, slot, item, value));
    }

    pub(super) fn limit<'a>(
        &mut self,
        object: &Object,
        slot: Slot,
        items: impl IntoIterator<Item = &'a str>,
    ) {
        let items = items.into_iter().map(str::to_ascii_lowercase).collect();
        self.exclusive.push(Exclusive { object: object.clone(), slot, items });
    }

    /// Claims all items of a slot with their values, or only reports them.
    pub(super) fn fill(
        &mut self,
        object: &Object,
        slot: Slot,
        items: &[(&str, &str)],
        is_owned: bool,
    ) {
        let facts = items.iter().map(|(item, value)| Fact::new(object, slot, item, value));
        if is_owned {
            self.owned.extend(facts);
            self.limit(object, slot, items.iter().map(|item| item.0));
        } else {
            self.observed.extend(facts);
        }
    }

    /// Returns the object that the resource itself stands for.
    pub(super) fn declared(&self) -> Option<&Object> {
        self.owned.iter().find(|fact| fact.slot == Slot::Exists).map(|fact| &fact.object)
    }
}

/// A resource with its claims.
#[derive(Debug)]
pub(super) struct Edit<'a> {
    pub(super) resource: &'a Resource,
    pub(super) before: Claims,
    pub(super) after: Claims,
    /// Whether the claims express all attributes that affect access.
    pub(super) is_modeled: bool,
}

impl Edit<'_> {
    pub(super) fn written(&self) -> impl Iterator<Item = &Fact> {
        self.after
            .owned
            .iter()
            .filter(|f| self.resource.is_replaced || !self.before.owned.contains(f))
    }

    fn removed(&self) -> impl Iterator<Item = &Fact> {
        let Resource { kind, before, after, is_replaced, .. } = self.resource;
        let skips = before.as_ref().and_then(|v| v.get("skip_destroy")) == Some(&Value::Bool(true));
        let is_kept = (after.is_none() || *is_replaced) && (skips || kind.ends_with("_exclusive"));
        self.before.owned.iter().filter(move |fact| !is_kept && !self.after.owned.contains(fact))
    }

    pub(super) fn enforced(&self) -> impl Iterator<Item = &Exclusive> {
        self.after.exclusive.iter().filter(|list| !self.before.exclusive.contains(list))
    }
}

/// The facts on both sides of a plan.
#[derive(Debug)]
pub(super) struct Transition<'a> {
    pub(super) exported: Facts,
    pub(super) before: Facts,
    pub(super) after: Facts,
    /// The managed resources.
    pub(super) edits: Vec<Edit<'a>>,
    /// The objects that the plan creates.
    pub(super) created: BTreeSet<Object>,
}

impl<'a> Transition<'a> {
    pub(super) fn new(exported: Facts, edits: Vec<Edit<'a>>, change: &mut Change) -> Self {
        let (data, edits): (Vec<_>, Vec<_>) = edits.into_iter().partition(|e| e.resource.is_data);
        let is_new = |edit: &&Edit<'_>| edit.resource.before.is_none() || edit.resource.is_replaced;
        let new = edits.iter().filter(is_new).filter_map(|edit| edit.after.declared());
        let mut created: BTreeSet<_> = new.cloned().collect();
        let mut state = Facts::default();
        let observed = edits.iter().flat_map(|edit| &edit.before.observed);
        for fact in observed.chain(edits.iter().flat_map(|edit| &edit.before.owned)) {
            state.insert(fact.clone());
        }
        created.retain(|object| !state.has(object));

        let mut before = exported.clone();
        let read = data.iter().flat_map(|edit| [&edit.before, &edit.after]);
        // A deferred data source describes the time after the change.
        read.flat_map(|claims| claims.owned.iter().chain(&claims.observed))
            .filter(|fact| !created.contains(&fact.object) && fact.is_known())
            .for_each(|fact| before.insert(fact.clone()));
        edits.iter().flat_map(|edit| &edit.before.exclusive).for_each(|list| before.restrict(list));
        state.iter().for_each(|fact| before.insert(fact.clone()));

        let mut transition = Self { exported, after: before.clone(), before, edits, created };
        transition.write();
        transition.rewind(&state, change);
        transition.report_conflicts(change);
        transition
    }

    /// Applies the removals and then the writes, so that a fact can pass to another resource.
    fn write(&mut self) {
        let Self { edits, after, .. } = self;
        let declared: BTreeSet<_> = edits.iter().filter_map(|e| e.after.declared()).collect();
        edits.iter().flat_map(Edit::removed).for_each(|fact| after.remove(fact));
        for edit in &*edits {
            let old = edit.before.declared().filter(|o| !after.has(o) && !declared.contains(o));
            if let Some(old) = old {
                after.retire(old, edit.after.declared().filter(|_| !edit.resource.is_replaced));
            }
        }
        edits.iter().flat_map(Edit::enforced).for_each(|list| after.restrict(list));
        edits.iter().flat_map(Edit::written).for_each(|fact| after.insert(fact.clone()));
    }

    /// Removes from the old side what the plan adds, in case the export is newer than the plan.
    fn rewind(&mut self, state: &Facts, change: &mut Change) {
        for edit in &self.edits {
            for fact in edit.written().filter(|fact| state.current(fact).is_none()) {
                let Some(old) = self.before.current(fact) else { continue };
                if fact.slot == Slot::Exists || is_equivalent(old, &fact.value) {
                    // Entities outside the plan can refer to a policy or group.
                    let is_shared = fact.object.kind == Kind::Policy
                        || (fact.object.kind, fact.slot) == (Kind::Group, Slot::Exists);
                    // Without its `Deny`, the old side would seem to have the new access already.
                    if !is_shared && !self.before.may_deny(fact) {
                        self.before.remove(fact);
                    }
                } else if fact.slot == Slot::Document && self.created.contains(&fact.object) {
                    let reason = "it already exists with another policy, which remains if its \
                                  creation fails; import it, or update the export";
                    let content = canonical(old) + &canonical(&fact.value);
                    change.unexamined.push(gap(edit.resource, reason, Some(content)));
                }
            }
        }
    }

    fn report_conflicts(&self, change: &mut Change) {
        let mut values = BTreeMap::<_, Vec<_>>::new();
        for fact in self.edits.iter().flat_map(|edit| &edit.after.owned) {
            values.entry((&fact.object, fact.key())).or_default().push(&fact.value);
        }
        let is_contested = |fact: &Fact| {
            let mut rivals = values.get(&(&fact.object, fact.key())).into_iter().flatten();
            rivals.any(|rival| !is_equivalent(rival, &fact.value))
        };
        for edit in self.edits.iter().filter(|edit| edit.written().any(is_contested)) {
            let reason = "another resource sets a different policy or value on the same object, \
                          and either may win; keep only one";
            change.unexamined.push(gap(edit.resource, reason, None));
        }
    }

    /// Iterates over the facts that differ between the sides because of `edit`.
    pub(super) fn changes<'s>(&'s self, edit: &'s Edit<'_>) -> impl Iterator<Item = &'s Fact> {
        let excluded = edit.enforced().flat_map(|list| {
            self.before.items(&list.object, list.slot).filter(|fact| list.excludes(fact))
        });
        edit.written().chain(edit.removed()).chain(excluded).filter(|fact| {
            self.created.contains(&fact.object)
                || self.before.current(fact) != self.after.current(fact)
        })
    }

    pub(super) fn arn<'s>(&'s self, object: &'s Object) -> &'s str {
        let sides = [&self.after, &self.before];
        sides.iter().find_map(|facts| facts.get(object, Slot::Exists)).unwrap_or(&object.name)
    }

    /// Returns the origins of the changes within accounts.
    pub(super) fn origins(&self) -> Vec<Origin> {
        let mut origins = Vec::new();
        for edit in &self.edits {
            for fact in self.changes(edit).filter(|fact| fact.object.account.is_some()) {
                let Fact { object, slot, item, value } = fact;
                let part = match slot {
                    Slot::Inline | Slot::Statement => Some(item.clone()),
                    Slot::Attached => Some(self.after.policy_arn(object, item)),
                    Slot::Group => Some(self.arn(&object.sibling(Kind::Group, item)).to_owned()),
                    _ => None,
                };
                let subject =
                    if *slot == Slot::Exists { value } else { self.arn(object) }.to_owned();
                origins.push(Origin { address: edit.resource.address.clone(), subject, part });
            }
        }
        origins
    }
}
