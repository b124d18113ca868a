//! Classes of callers that can make the same calls. Trying one caller of each class keeps the work
//! linear when many users and roles can all modify each other.

use std::{collections::BTreeSet, rc::Rc};

use tidegate_policy::{Request, internals::Key};

use super::Actor;
use crate::{
    escalation::{
        engine::Engine,
        permit::is_claim,
        world::{ActionSet, Identity, PolicyStatement, StepAction},
    },
    used_keys::variables,
};

/// The longest key of a class. A caller with a longer one gets a class of its own.
const CLASS_BYTES_MAX: usize = 65_536;

/// The calls for which callers are compared. Trust policies name callers, so assuming a role is
/// never among them.
#[derive(Clone, Copy)]
pub(crate) enum Calls {
    All,
    /// Improvements and creations.
    PermissionChanges,
}

impl Calls {
    fn overlap(self, actions: &ActionSet) -> bool {
        match self {
            Self::All => !actions.is_empty(),
            Self::PermissionChanges => actions.has_permission_changes(),
        }
    }
}

impl Engine<'_> {
    /// Returns the first actor of each class that may make one of `calls`.
    pub(crate) fn representatives(&self, actors: &[Actor], calls: Calls) -> Vec<Actor> {
        let mut seen = BTreeSet::new();
        actors
            .iter()
            .filter(|(_, actor)| actor.home.is_some() && calls.overlap(&actor.actions))
            .take_while(|_| !self.meter.is_spent())
            .filter(|(_, actor)| actors.len() == 1 || seen.insert(self.class(actor, calls)))
            .cloned()
            .collect()
    }

    /// Returns a key that consists of the caller's relevant policies and of everything that they
    /// read from the caller. It is valid while the caller exists.
    pub(crate) fn class<'i>(&self, actor: &'i Identity, calls: Calls) -> &'i Rc<str> {
        let cached = match calls {
            Calls::All => &actor.class,
            Calls::PermissionChanges => &actor.editor_class,
        };
        cached.get_or_init(|| self.compute_class(actor, calls).into())
    }

    fn compute_class(&self, actor: &Identity, calls: Calls) -> String {
        let Identity { entity, principal, .. } = actor;
        // Together with `iam:PassRole`, any action can matter.
        let may_pass = matches!(calls, Calls::All) && actor.may("iam:PassRole");
        let matters = |actions: &ActionSet| may_pass || calls.overlap(actions);

        let has_all = entity.has_every_allow();
        let mut own: Vec<_> = entity.grants.iter().map(|grant| &grant.policy).collect();
        own.retain(|policy| policy.has_deny || !has_all && matters(&policy.allowed));
        let boundary = entity.boundary.as_ref().map(|boundary| &boundary.policy);

        // Equal documents share one allocation, so an address identifies a policy.
        let addresses: Vec<_> = own.iter().copied().map(Rc::as_ptr).collect();
        let fixed = (entity.account, principal.service_linked, boundary.map(Rc::as_ptr));
        let mut parts = vec![format!("{fixed:?}{has_all}{addresses:?}{}", entity.has_unknown_id)];

        let guardrails = actor.home.iter().flat_map(|home| home.guardrails());
        let policies = own.into_iter().chain(boundary).chain(guardrails);
        let statements = policies.flat_map(|policy| policy.statements());
        let mut bytes = 0;
        for statement in statements.filter(|statement| matters(statement.actions)) {
            let known = parts.len();
            let is_complete = self.add_observations(&mut parts, actor, statement).is_some();
            bytes += parts.iter().skip(known).map(String::len).sum::<usize>();
            if !is_complete || bytes > CLASS_BYTES_MAX {
                self.meter.spend(1 + parts.len() / 8);
                return format!("{actor:p}");
            }
        }
        self.meter.spend(1 + parts.len() / 8);
        self.count_memo(bytes);
        parts.concat()
    }

    /// Adds what the conditions and variables of `statement` read from `actor`, unless cut off.
    fn add_observations(
        &self,
        parts: &mut Vec<String>,
        actor: &Identity,
        statement: PolicyStatement<'_>,
    ) -> Option<()> {
        let action = StepAction::new("iam:PassRole");
        let request = Request::new(&actor.principal, &action.action, "*", &self.context);
        let mut keys: Vec<&Key> = variables(statement.resources()).collect();
        for (condition, _) in statement.conditions() {
            let count = keys.len();
            keys.extend(variables(condition.templates()));
            match &condition.key {
                // The key does not depend on the caller.
                Key::Context(name) if !is_claim(name) => {}
                Key::Context(_) | Key::Session(_) => parts.push(format!("{:?}", actor.session)),
                // The condition has variables, which may depend on the request.
                key if keys.len() > count => keys.push(key),
                _ => parts.push(self.meter.evaluate(|budget| {
                    format!("{:?}", condition.evaluate(&Request { budget, ..request }))
                })?),
            }
        }
        parts.extend(keys.into_iter().map(|key| format!("{:?}", key.values(&request))));
        Some(())
    }
}
