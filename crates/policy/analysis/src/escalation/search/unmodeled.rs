//! Finds the calls that may lead to the goal although they are not steps.

use std::rc::Rc;

use tidegate_policy::{catalog, global_keys};

use crate::escalation::{
    Limit, STEP_ACTIONS,
    engine::Engine,
    permit::Owner,
    services::resource_types,
    world::{Account, Identity, Kind, PolicyStatement, Reach, StepAction, UNMODELED},
};

/// The roles that IAM Identity Center provisions.
const IDENTITY_CENTER_ROLES: &str = "aws-reserved/sso.amazonaws.com/*";
/// The role that a self-managed stack set uses unless the caller passes another.
const STACK_SET_ROLE: &str = "AWSCloudFormationStackSetAdministrationRole";

/// How thoroughly one caller is examined.
#[derive(Clone, Copy)]
pub(super) struct Scrutiny {
    /// False if the caller was examined before. Only the calls that help others then count.
    pub(super) is_new: bool,
    /// Whether the account is taken to have each function in its organization that the input
    /// suggests but does not show, such as being the management account.
    pub(super) is_cautious: bool,
}

impl Engine<'_> {
    /// Returns the reason why `caller` may get further than the steps show. `held` has other
    /// credentials of the same attacker.
    pub(super) fn unmodeled_call(
        &self,
        caller: &Identity,
        held: &[Rc<Identity>],
        scrutiny: Scrutiny,
    ) -> Option<Limit> {
        let home = caller.home.as_ref()?;
        if caller.actions.is_empty() {
            return None;
        }
        // Only AWS acts as a service-linked role, and nobody can restrict its policy.
        let is_cautious = scrutiny.is_cautious && !caller.entity.is_service_linked();

        for class in UNMODELED.iter() {
            let helps_others = matches!(class.reach, Reach::Member | Reach::ProviderTags);
            if !scrutiny.is_new && !helps_others {
                continue;
            }
            let proviso = if has_reach(home, class.reach) {
                ""
            } else if class.reach == Reach::Operator && !names_tidegate(caller) {
                // Nothing suggests that this is the export of a Tidegate account.
                continue;
            } else if is_cautious && let Some(proviso) = self.proviso(home, class.reach) {
                proviso
            } else {
                continue;
            };
            if let Some(action) = class.members.iter().find(|action| self.may_call(caller, action))
                && self.is_useful(class.reach, home, held)
            {
                return Some(Limit::Unmodeled(format!(
                    "the search does not follow {action} by {}, which {}{proviso}",
                    caller.entity.arn, class.reason
                )));
            }
        }
        None
    }

    /// Returns `false` if a class of calls only lifts a limit that none of `held` has.
    fn is_useful(&self, reach: Reach, home: &Account, held: &[Rc<Identity>]) -> bool {
        let mut local = held.iter().filter(|other| other.entity.account == home.id);
        match reach {
            Reach::Member => local
                .any(|other| self.has_blocked_step(other, home) || self.has_blocked_access(other)),
            Reach::ProviderTags => local.any(|other| self.tests_provider_tags(other)),
            _ => true,
        }
    }

    /// Returns the classes of calls that may lead further than the steps do in `home`.
    pub(super) fn reaches(&self, home: &Account) -> Vec<Reach> {
        let may_apply = |&reach: &Reach| {
            reach == Reach::Names || has_reach(home, reach) || self.proviso(home, reach).is_some()
        };
        UNMODELED.iter().map(|class| class.reach).filter(may_apply).collect()
    }

    /// Returns the clause under which `reach` includes `home`, or `None` if it does not.
    fn proviso(&self, home: &Account, reach: Reach) -> Option<&'static str> {
        // Organization policies never apply to the management account.
        let may_manage = !home.is_live
            && self.input.accounts.len() + self.input.unread.len() == 1
            && home.scps.is_empty()
            && home.rcps.is_empty();
        match reach {
            Reach::Management | Reach::RootAccess | Reach::IdentityCenter | Reach::StackSets
                if may_manage =>
            {
                Some(" if this is a management account")
            }
            Reach::IdentityCenter => {
                let pattern = home.arn(Kind::Role, IDENTITY_CENTER_ROLES);
                (!home.candidates(Kind::Role, &pattern).is_empty())
                    .then_some(" if the account is its delegated administrator")
            }
            Reach::StackSets => home.named(Kind::Role, STACK_SET_ROLE).map(|_| ""),
            Reach::Member => (!home.scps.is_empty() || !home.rcps.is_empty())
                .then_some(" if the account is able to leave"),
            Reach::Operator if !home.is_live => Some(" if this is the operator's account"),
            _ => None,
        }
    }

    /// Returns `true` if `caller` is allowed `action` on some resource of a type that it takes.
    fn may_call(&self, caller: &Identity, action: &str) -> bool {
        let fits_type = |pattern: &str| {
            pattern == "*"
                || catalog::action(action).is_none()
                || self.meter.spend(1 + pattern.len() / 64)
                    && resource_types(action).any(|(kind, _)| kind.can_match(pattern))
        };
        let patterns = self.allowed_patterns(caller, action);
        patterns.iter().filter(|pattern| fits_type(pattern)).any(|pattern| {
            let is_allowed = |owner| self.permit_owned(caller, action, pattern, owner).is_some();
            is_allowed(Owner::Caller) || caller.depends_on_owner() && is_allowed(Owner::Other)
        })
    }

    /// Returns `true` if the SCPs or RCPs may deny a step that a policy of `caller` allows.
    fn has_blocked_step(&self, caller: &Identity, home: &Account) -> bool {
        let bytes: usize = home.guardrails().map(|policy| policy.text().len()).sum();
        if !self.meter.spend(1 + bytes / 256) {
            return false;
        }
        STEP_ACTIONS.iter().map(|name| StepAction::new(name)).any(|action| {
            let mut grants = caller.entity.grants.iter();
            grants.any(|grant| grant.policy.allowed.contains(&action) == Some(true))
                && may_block(home, &action)
        })
    }

    /// Returns `true` if a resource tag can decide whether `caller` may change a trusted provider.
    fn tests_provider_tags(&self, caller: &Identity) -> bool {
        let is_test = |statement: PolicyStatement<'_>| {
            let mut keys = statement.conditions().map(|(_, entry)| &entry.key);
            let mut actions = STEP_ACTIONS.iter().filter(|name| name.contains("Provider"));
            keys.any(|key| global_keys::is(key, global_keys::RESOURCE_TAG))
                && actions.any(|name| caller.may(name) && statement.covers(&StepAction::new(name)))
        };
        !self.accounts.providers.is_empty()
            && self.meter.spend(1)
            && caller.binding_policies().flat_map(|policy| policy.statements()).any(is_test)
    }
}

/// Returns `true` if a policy of `caller` lists an action of Tidegate in an `Allow`.
fn names_tidegate(caller: &Identity) -> bool {
    let statements = caller.entity.grants.iter().flat_map(|grant| grant.policy.statements());
    statements.filter(|statement| statement.is_allow()).any(|statement| {
        let actions = &statement.compiled.actions;
        !actions.negated && actions.patterns.iter().any(|pattern| pattern.starts_with("tidegate:"))
    })
}

/// Returns `true` if an SCP or RCP has a `Deny` for `action`, or a level of SCPs lacks an `Allow`.
fn may_block(home: &Account, action: &StepAction) -> bool {
    let mut statements = home.guardrails().flat_map(|policy| policy.statements());
    let mut levels = home.service_control.iter();
    statements.any(|statement| !statement.is_allow() && statement.covers(action))
        || levels.any(|level| !level.iter().any(|policy| policy.may_allow(&action.on("*"))))
}

/// Returns `true` if the input shows that `reach` includes `home`.
fn has_reach(home: &Account, reach: Reach) -> bool {
    match reach {
        Reach::Harmless | Reach::Names | Reach::Member => false,
        // In an export, a step that depends on a provider's tags is conditional.
        Reach::ProviderTags => home.is_live,
        Reach::Management | Reach::IdentityCenter => home.is_management,
        Reach::RootAccess => home.is_management || home.is_iam_delegate,
        Reach::StackSets => home.governs_members(),
        Reach::Operator => home.is_operator,
        Reach::Everywhere => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_action_in_the_catalog_is_classified() {
        assert_eq!(UNMODELED.last().unwrap().members, [""; 0]);
        for action in UNMODELED.iter().flat_map(|class| &class.members) {
            assert!(catalog::action(action).is_some(), "{action}");
        }
    }
}
