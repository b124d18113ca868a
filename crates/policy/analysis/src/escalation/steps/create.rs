//! Creating users, roles and policies, under each name that policies can tell apart.

use std::{collections::BTreeSet, rc::Rc};

use tidegate_base::AccountId;
use tidegate_policy::internals::{Condition, Key};

use super::{Act, Actor, Demands, Move, most_certain};
use crate::escalation::{
    Call,
    engine::Engine,
    permit::{Attempt, Permit, is_name},
    world::{Account, ActionSet, Entity, Grant, Kind, StepAction, World},
};

const BOUNDARY: &str = "iam:PermissionsBoundary";

/// Returns the part of an ARN pattern that matches the path and name of an entity in `home`.
fn name_pattern<'p>(pattern: &'p str, home: &Account, kind: Kind) -> Option<&'p str> {
    if AccountId::in_arn(pattern).is_some_and(|account| account != home.id) {
        return None;
    }
    match pattern.split_once(kind.infix()) {
        Some((_, name)) => Some(name),
        // A wildcard can also stand for the kind.
        None => pattern.rsplit(':').next().filter(|rest| rest.starts_with('*')),
    }
}

impl Engine<'_> {
    /// Returns the patterns for paths and names in the policies of `actors`, in trust policies and
    /// in the organization's policies.
    pub(super) fn name_patterns(
        &self,
        home: &Account,
        kind: Kind,
        actors: &[Actor],
    ) -> BTreeSet<String> {
        if !self.meter.spend_steps(64 * self.accounts.principal_patterns.len()) {
            return BTreeSet::new();
        }
        let rename = StepAction::new(&kind.action("Update", ""));
        let has_names =
            |set: &ActionSet| set.has_iam_or_sts() || set.contains(&rename) == Some(true);
        let name_in = |pattern: &str| name_pattern(pattern, home, kind).map(str::to_owned);

        let mut names: BTreeSet<_> =
            self.accounts.principal_patterns.iter().filter_map(|p| name_in(p)).collect();
        for (_, actor) in actors.iter().take_while(|_| self.meter.spend(1)) {
            let statements = actor.binding_policies().flat_map(|policy| policy.statements());
            let templates = statements.filter(|s| has_names(s.actions)).flat_map(|statement| {
                // Several keys can have the ARN of a policy, but only one has that of a principal.
                let conditions = statement.compiled.conditions.iter();
                let on_arns =
                    conditions.filter(|c| kind == Kind::Policy || c.key == Key::PrincipalArn);
                on_arns.flat_map(Condition::templates).chain(statement.resources())
            });
            names.extend(self.patterns(actor, templates).iter().filter_map(|p| name_in(p)));
        }
        names
    }

    /// Returns blank entities with unused names, one for each way to match [`Self::name_patterns`].
    pub(super) fn new_entities(&self, home: &Account, kind: Kind, actors: &[Actor]) -> Vec<Entity> {
        let patterns = self.name_patterns(home, kind, actors);
        let can_vacate = |owner: &Rc<Entity>| self.aliases.borrow().contains_key(&owner.arn);
        let is_free = |entity: &Entity| {
            is_name(entity.name()) && home.named(kind, entity.name()).is_none_or(can_vacate)
        };

        let mut entities = Vec::new();
        for name in self.samples(&patterns, "*").iter() {
            // A longer name matches the same patterns if they end with a wildcard.
            let suffixes: &[&str] = if patterns.contains(name) { &[""] } else { &["", "-2", "-3"] };
            let arns = suffixes.iter().map(|suffix| home.arn(kind, &format!("{name}{suffix}")));
            entities.extend(arns.map(|arn| Entity::new(kind, home.id, &arn)).find(is_free));
        }
        entities.retain(|entity| !entity.is_protected());
        entities
    }

    pub(super) fn create_policy(&self, actors: &[Actor], policy: &Entity) -> Option<Act> {
        let acts = actors.iter().filter_map(|(number, actor)| {
            let Permit { step, values, .. } =
                self.permit(actor, &Attempt::on("iam:CreatePolicy", policy))?;
            Some((*number, step.calling(Call::CreatePolicy { tags: values.tags() })))
        });
        most_certain(acts, |(_, step)| step.is_certain())
    }

    /// Returns the users and roles that `creators` can create for `actors` to use.
    pub(crate) fn creations(
        &self,
        world: &World,
        creators: &[Actor],
        actors: &[Actor],
        demands: &Demands,
    ) -> Vec<Move> {
        let accounts: BTreeSet<_> =
            creators.iter().map(|(_, actor)| actor.entity.account).collect();
        let mut moves = Vec::new();
        for home in accounts.into_iter().filter_map(|id| self.account(id)) {
            for (kind, action) in [(Kind::Role, "iam:CreateRole"), (Kind::User, "iam:CreateUser")] {
                let may =
                    |(_, actor): &&Actor| actor.entity.account == home.id && actor.may(action);
                let creators: Vec<Actor> = creators.iter().filter(may).cloned().collect();
                if creators.is_empty() {
                    continue;
                }
                for blank in self.new_entities(home, kind, actors) {
                    let attempt = Attempt::on(action, &blank);
                    for boundary in self.boundary_options(world, &creators, &attempt, demands) {
                        let entity = Entity { boundary, ..blank.clone() };
                        moves.extend(self.create(&creators, action, &entity, demands));
                    }
                }
            }
        }
        moves
    }

    /// Returns no boundary, the best ones that are allowed, and those that later calls may need.
    fn boundary_options(
        &self,
        world: &World,
        creators: &[Actor],
        attempt: &Attempt<'_>,
        demands: &Demands,
    ) -> Vec<Option<Grant>> {
        let mut grants = Vec::new();
        let without_boundary = self.call_by_any(creators, attempt, Call::Request);
        if !without_boundary.is_some_and(|(_, step)| step.is_certain()) {
            let choices = self.choose_policies(world, creators, attempt, BOUNDARY);
            grants.extend(choices.into_iter().map(|(_, grant)| grant));
        }
        if let Some(blank) = attempt.entity()
            && let Some(home) = self.account(blank.account)
        {
            let demanded = self.demanded_boundaries(home, demands);
            grants.extend(demanded.iter().filter_map(|arn| self.managed_grant(world, blank, arn)));
        }
        let mut seen = BTreeSet::new();
        grants.retain(|grant| seen.insert(Rc::clone(&grant.name)));
        [None].into_iter().chain(grants.into_iter().map(Some)).collect()
    }

    /// Creates `blank` with the tags that the call requires, and with those that later calls need.
    fn create(
        &self,
        creators: &[Actor],
        action: &str,
        blank: &Entity,
        demands: &Demands,
    ) -> Vec<Move> {
        let attempt = Attempt::with_boundary(action, blank);
        let options = creators.iter().filter_map(|c| Some((c, self.permit(&c.1, &attempt)?)));
        let Some(((number, actor), plain)) = most_certain(options, |(_, p)| p.step.is_certain())
        else {
            return Vec::new();
        };

        let hints = demands.tags.unmet_by(blank, &self.meter);
        let permits = [plain].into_iter().chain(self.follow_hints(actor, &attempt, &hints));
        let create = |Permit { step, values, .. }| {
            let boundary = blank.boundary_arn().map(str::to_owned);
            let tags = values.tags();
            let mut entity = Entity { tags: tags.clone(), ..blank.clone() };
            let (call, obtains) = if entity.kind == Kind::Role {
                let (trust, obtains) = self.new_trust(actor, &entity);
                let trust = entity.trust.insert(trust).text().to_owned();
                (Call::CreateRole { trust, boundary, tags }, obtains)
            } else {
                (Call::CreateUser { boundary, tags }, None)
            };
            let acts = vec![(*number, step.calling(call))];
            Move { acts, target: Some(Rc::new(entity)), obtains, ..Move::default() }
        };
        permits.map(create).collect()
    }
}
