//! Renaming a user or group, and deleting an entity to reuse its name.
//!
//! Paths have no such steps. The upper bound gives an entity all of its possible names at once, as
//! [`Engine::aliases`]. If that brings the goal within reach, the result is unknown.

use std::rc::Rc;

use tidegate_policy::internals::{Key, Template};

use super::{Actor, Calls, Scope};
use crate::{
    escalation::{
        engine::{Engine, STORAGE_WORK},
        permit::{Attempt, is_name},
        world::{Account, Entity, Identity, Kind, PolicyStatement, Session},
    },
    used_keys::{keys, variables},
};

impl Engine<'_> {
    /// Adds the names that `held` can give to or take from the entities of `home`, including the
    /// `altered` ones. Returns the actions that added any.
    pub(crate) fn add_aliases(
        &self,
        home: &Account,
        held: &[Rc<Identity>],
        altered: &[Rc<Entity>],
    ) -> Vec<String> {
        let local = held.iter().filter(|h| h.entity.account == home.id && !h.actions.is_empty());
        let local: Vec<Actor> = local.cloned().enumerate().collect();
        let may = |action: &str| local.iter().any(|(_, actor)| actor.may(action));

        let mut used = Vec::new();
        for kind in [Kind::Group, Kind::User, Kind::Role, Kind::Policy] {
            let update = kind.action("Update", "");
            let delete = kind.action("Delete", "");
            let may_rename = matches!(kind, Kind::Group | Kind::User) && may(&update);
            let may_replace = may(&delete) && may(&kind.action("Create", ""));
            if !may_rename && !may_replace {
                continue;
            }

            let actors = self.representatives(&local, Calls::All);
            // Policy variables would derive ever more names from those of renamed users.
            let mut authors = actors.clone();
            authors.retain(|(_, a)| a.entity.kind != Kind::User || a.session.name.is_none());

            let vacating: &[&str] = if may_rename { &[&update, &delete] } else { &[&delete] };
            for sample in self.samples(self.name_patterns(home, kind, &authors), "*").iter() {
                if let Some(name) = sample.rsplit('/').next().filter(|name| is_name(name))
                    && let Some(entity) = home.named(kind, name)
                {
                    used.extend(self.vacate(&actors, vacating, entity));
                }
            }
            if !may_rename {
                continue;
            }

            let names = self.new_entities(home, kind, &authors);
            for (_, actor) in &actors {
                let mut has_new_alias = false;
                for scope in [Scope::Input, Scope::Altered(altered)] {
                    for target in self.targets(actor, &[&update], kind, scope) {
                        has_new_alias |= self.rename(actor, &target, &names);
                    }
                }
                if has_new_alias {
                    used.push(update.clone());
                }
            }
        }
        used
    }

    /// Records that `entity` can lose its name, if one of `actors` is allowed one of `actions` on
    /// it. Returns that action, unless this was known.
    fn vacate(&self, actors: &[Actor], actions: &[&str], entity: &Entity) -> Option<String> {
        if entity.is_protected() || self.aliases.borrow().contains_key(&entity.arn) {
            return None;
        }
        let action = actions.iter().copied().find(|action| {
            let attempt = Attempt::with_boundary(action, entity);
            actors.iter().any(|(_, actor)| self.permit(actor, &attempt).is_some())
        })?;
        self.aliases.borrow_mut().entry(Rc::clone(&entity.arn)).or_default();
        Some(action.to_owned())
    }

    /// Adds the `names` that `actor` can give to `target`. Returns `true` if one is new.
    fn rename(&self, actor: &Identity, target: &Entity, names: &[Entity]) -> bool {
        // IAM authorizes the call for both the old and the new ARN.
        let action = target.kind.action("Update", "");
        let is_allowed =
            |entity: &Entity| self.permit(actor, &Attempt::on(&action, entity)).is_some();
        let mut is_new = false;
        if is_allowed(target) {
            for Entity { arn, .. } in names.iter().take_while(|_| self.meter.spend(STORAGE_WORK)) {
                if *arn != target.arn && is_allowed(&target.renamed(arn)) {
                    let mut aliases = self.aliases.borrow_mut();
                    let known = aliases.entry(Rc::clone(&target.arn)).or_default();
                    is_new |= known.insert(Rc::clone(arn));
                }
            }
        }
        is_new
    }

    /// Returns the credentials of a user under each of its other names.
    pub(crate) fn renamed_callers(&self, caller: &Identity) -> Vec<Rc<Identity>> {
        let rename = |arn: &Rc<str>| {
            let session =
                Session { name: Some(arn.to_string()), ..Session::clone(&caller.session) };
            self.identity(&caller.entity, session)
        };
        let aliases = self.aliases_of(&caller.entity);
        aliases.iter().take_while(|_| self.meter.spend(STORAGE_WORK)).filter_map(rename).collect()
    }

    /// Returns `true` if `aws:username` decides more than which credentials are the user's own.
    /// The aliases do not cover all values that can matter then.
    pub(crate) fn depends_on_user_name(&self, user: &Identity) -> bool {
        let has_name = |templates: &[Template]| variables(templates).any(|k| *k == Key::Username);
        // The user's own ARN and that of its MFA device follow its name.
        let is_other = |resource: &Template| {
            let is_own =
                |p: &str| p.contains(Kind::User.infix()) || p.contains(Kind::Other.infix());
            has_name(core::slice::from_ref(resource))
                && !self.patterns(user, [resource]).iter().all(|pattern| is_own(pattern))
        };
        let depends = |s: PolicyStatement<'_>| {
            s.resources().iter().any(is_other)
                || s.conditions().any(|(c, _)| c.key == Key::Username || has_name(c.templates()))
        };

        let statements = user.binding_policies().flat_map(|policy| policy.statements());
        let roles = self.assumable_roles(user).into_iter().take_while(|_| self.meter.spend(1));
        let trusts = roles.filter_map(|role| role.trust.as_ref()?.compiled.as_ref());
        statements.filter(|statement| self.is_relevant(*statement)).any(depends)
            || trusts.flat_map(keys).any(|key| *key == Key::Username)
    }
}
