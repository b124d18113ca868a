//! A random account or organization.

use std::collections::BTreeMap;

use tidegate_policy::PolicyKind;

use super::{
    policy::{ENTITIES, HOME, MANAGEMENT, ORGANIZATION, Policy, SIBLING},
    run::Run,
};

pub(super) const ROOT: &str = "r-ab12";
pub(super) const UNIT: &str = "ou-ab12-workload";

/// The input format.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Account,
    Directory,
    Organization,
}

/// The way in which a policy is attached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Slot {
    Inline,
    Managed,
    /// The policy of a group whose only member is the user.
    Group,
    Boundary,
    Trust,
    Scp,
    Rcp,
}

#[derive(Clone)]
pub(super) struct World {
    pub(super) form: Form,
    pub(super) has_organization: bool,
    /// The account in [`UNIT`]. The others are directly under the root.
    in_unit: &'static str,
    /// The policies, by slot and by the ARN or ID that they are attached to.
    policies: BTreeMap<(Slot, String), Policy>,
    /// The key of a managed policy or boundary that the export omits.
    pub(super) omitted: Option<(Slot, String)>,
}

pub(super) fn arn(account: &str, entity: &str) -> String {
    format!("arn:aws:iam::{account}:{entity}")
}

pub(super) fn unique_id(account: &str, entity: &str) -> String {
    let (kind, name) = entity.split_once('/').unwrap();
    let prefix = if kind == "user" { "AIDA" } else { "AROA" };
    format!("{prefix}{account:.4}{:X<13}", name.to_uppercase())
}

impl World {
    pub(super) fn random(run: &mut Run, form: Form) -> Self {
        let mut world = Self {
            form,
            has_organization: form == Form::Organization || run.uses_flag(),
            in_unit: run.pick(&[HOME, SIBLING]),
            policies: BTreeMap::new(),
            omitted: None,
        };
        for account in world.accounts() {
            for entity in ENTITIES {
                let last =
                    if entity.starts_with("role") { (Slot::Trust, 100) } else { (Slot::Group, 30) };
                for (slot, percent) in
                    [(Slot::Inline, 100), (Slot::Managed, 30), (Slot::Boundary, 20), last]
                {
                    if run.chance(percent) {
                        world.attach(run, slot, arn(account, entity));
                    }
                }
            }
        }
        for slot in [Slot::Scp, Slot::Rcp] {
            for target in [ROOT, UNIT, HOME, SIBLING] {
                let is_attached = if target == ROOT { run.uses_flag() } else { run.chance(25) };
                if world.has_organization && is_attached {
                    world.attach(run, slot, target.to_owned());
                }
            }
        }
        if run.round % 3 == 2 && form != Form::Directory {
            let slot = run.pick(&[Slot::Managed, Slot::Managed, Slot::Boundary]);
            let owner = arn(HOME, run.pick(&ENTITIES));
            world.attach(run, slot, owner.clone());
            world.omitted = Some((slot, owner));
        }
        world
    }

    fn attach(&mut self, run: &mut Run, slot: Slot, owner: String) {
        let kind = match slot {
            Slot::Inline | Slot::Managed | Slot::Group => PolicyKind::Identity,
            Slot::Boundary => PolicyKind::Boundary,
            Slot::Trust => PolicyKind::Trust,
            Slot::Scp => PolicyKind::ServiceControl,
            Slot::Rcp => PolicyKind::ResourceControl,
        };
        self.policies.insert((slot, owner), Policy::random(run, kind));
    }

    /// Returns a copy with moved accounts, or an edited or detached policy, in `slot` if given.
    pub(super) fn edited(&self, run: &mut Run, slot: Option<Slot>) -> Self {
        let (mut new, is_organization) = (self.clone(), self.form == Form::Organization);
        if is_organization && slot.is_none() && run.chance(15) {
            new.in_unit = if self.in_unit == HOME { SIBLING } else { HOME };
            return new;
        }
        let mut keys: Vec<(Slot, String)> = self.policies.keys().cloned().collect();
        // The flags that supply an account's guardrails apply to both versions.
        keys.retain(|key| is_organization || !matches!(key.0, Slot::Scp | Slot::Rcp));
        keys.retain(|key| slot.is_none_or(|s| s == key.0) && self.omitted.as_ref() != Some(key));
        let key = run.pick(&keys);
        let policy = new.policies.remove(&key).unwrap();
        if matches!(key.0, Slot::Inline | Slot::Trust) || run.chance(75) {
            new.policies.insert(key, policy.edited(run));
        }
        new
    }

    /// Returns the accounts in the input.
    pub(super) fn accounts(&self) -> Vec<&'static str> {
        if self.form == Form::Organization { vec![MANAGEMENT, HOME, SIBLING] } else { vec![HOME] }
    }

    pub(super) fn has_account(&self, account: &str) -> bool {
        self.accounts().into_iter().any(|id| id == account)
    }

    pub(super) fn policy(&self, slot: Slot, owner: &str) -> Option<&Policy> {
        self.policies.get(&(slot, owner.to_owned()))
    }

    /// Returns the value of an entity's `team` tag. A policy directory cannot express tags.
    pub(super) fn team(&self, entity: &str) -> Option<&'static str> {
        (self.form != Form::Directory).then_some(if entity == "user/bob" { "blue" } else { "red" })
    }

    pub(super) fn ancestors(&self, account: &str) -> &'static [&'static str] {
        if account == self.in_unit { &[ROOT, UNIT] } else { &[ROOT] }
    }

    /// Returns an account's organization path.
    pub(super) fn path(&self, account: &str) -> Option<String> {
        (self.has_organization && self.has_account(account))
            .then(|| format!("{ORGANIZATION}/{}/", self.ancestors(account).join("/")))
    }

    /// Returns the SCPs or RCPs that govern an account. Each is on a level of its own.
    pub(super) fn guardrails(&self, slot: Slot, account: &str) -> Vec<&Policy> {
        if account == MANAGEMENT || !self.has_account(account) {
            return Vec::new();
        }
        let inherited = self.ancestors(account).iter().filter_map(|id| self.policy(slot, id));
        inherited.chain(self.policy(slot, account)).collect()
    }
}
