//! Choosing the managed policy to attach, or to use as a permissions boundary.

use core::cmp::Reverse;
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use tidegate_policy::aws_managed;

use super::{Act, Actor};
use crate::escalation::{
    Call,
    engine::Engine,
    permit::Attempt,
    world::{Account, Entity, Grant, Kind, Policy, World},
};

/// The ARNs of the attachable policies, grouped so that conditions treat each group alike.
pub(crate) type PolicyClasses = Rc<[Vec<String>]>;

impl Engine<'_> {
    /// Returns the policies that one of `actors` can name in `attempt` as the value of `key`.
    /// `AdministratorAccess` is the only one if it is allowed, because no other can be better.
    pub(super) fn choose_policies(
        &self,
        world: &World,
        actors: &[Actor],
        attempt: &Attempt<'_>,
        key: &str,
    ) -> Vec<(Act, Grant)> {
        let may = |(_, actor): &&Actor| actor.actions.contains(&attempt.action) == Some(true);
        let actors: Vec<Actor> = actors.iter().filter(may).cloned().collect();
        if actors.is_empty() {
            return Vec::new();
        }
        let Some(owner) = attempt.entity() else { return Vec::new() };
        let Some(home) = self.account(owner.account) else { return Vec::new() };

        // Conditions treat all policies of a class alike, so one request decides for all.
        let choose = |class: &[String]| {
            let attempt = attempt.clone().with(key, class.first().map(String::as_str));
            let Some(act) = self.call_by_any(&actors, &attempt, Call::Request) else {
                return Vec::new();
            };
            let class = class.iter().take_while(|_| self.meter.spend(1));
            let grants = class.filter_map(|arn| self.managed_grant(world, owner, arn));
            grants.map(|grant| (act.clone(), grant)).collect()
        };

        let best = format!("arn:{}:iam::aws:policy/AdministratorAccess", home.partition);
        let mut choices = choose(&[best]);
        if choices.iter().any(|((_, step), _)| step.is_certain()) {
            return choices;
        }

        let listed = actors.iter().flat_map(|(_, actor)| self.listed_values(actor, attempt, key));
        let listed: BTreeSet<String> = listed.collect();
        if !listed.is_empty() {
            let has_best = !choices.is_empty();
            let classes = self.classes(home, &listed);
            let others = classes
                .iter()
                .take_while(|_| !self.meter.is_spent())
                .flat_map(|class| choose(class));
            choices.extend(others.filter(|((_, step), _)| !has_best || step.is_certain()));
        }

        // The most powerful policies come first.
        choices.sort_by_key(|(_, Grant { name, policy, .. })| {
            let is_iam = name.ends_with("/IAMFullAccess");
            let is_power_user = name.ends_with("/PowerUserAccess");
            Reverse((policy.is_unrestricted, is_iam, is_power_user, policy.power))
        });
        choices
    }

    /// Groups the account's and AWS's policies by the patterns that match their ARNs.
    pub(super) fn classes(&self, home: &Account, patterns: &BTreeSet<String>) -> PolicyClasses {
        let bytes: usize = patterns.iter().map(|pattern| 64 + pattern.len()).sum();
        if !self.meter.spend_steps(bytes) {
            return Rc::default();
        }
        self.policy_classes.get((home.id, patterns.iter().cloned().collect()), &self.meter, || {
            self.policy_classes.count_bytes(bytes);
            let own = home.entities.values().filter(|entity| entity.kind == Kind::Policy);
            let built_in = aws_managed::all().iter();
            let built_in = built_in.map(|p| p.arn.as_str().replacen("aws", &home.partition, 1));
            let mut arns: BTreeSet<_> = own.map(|p| p.arn.to_string()).chain(built_in).collect();
            arns.retain(|arn| !arn.contains(":aws:policy/aws-service-role/"));
            let mut classes: BTreeMap<Vec<_>, Vec<String>> = BTreeMap::new();
            for arn in arns.into_iter().take_while(|_| self.meter.spend(1 + patterns.len() / 16)) {
                let matches =
                    |p: &String| (self.meter.matches(p, &arn), p.eq_ignore_ascii_case(&arn));
                classes.entry(patterns.iter().map(matches).collect()).or_default().push(arn);
            }
            classes.into_values().collect()
        })
    }

    /// Returns the current version of the managed policy `arn`, as `owner` would have it.
    pub(super) fn managed_grant(&self, world: &World, owner: &Entity, arn: &str) -> Option<Grant> {
        let home = self.account(owner.account)?;
        let listed = home.entities.get(arn).map(|policy| world.current(policy));
        let policy = match listed.as_ref().and_then(|policy| policy.versions.first()) {
            Some((_, policy)) => Rc::clone(policy),
            None => self.built_in.get(arn.to_owned(), &self.meter, || {
                let built_in = aws_managed::find(&arn.replacen(&home.partition, "aws", 1))?;
                Some(
                    Policy::parse(&built_in.document, tidegate_policy::PolicyKind::Identity).into(),
                )
            })?,
        };
        Some(Grant::new(owner, arn, policy))
    }
}
