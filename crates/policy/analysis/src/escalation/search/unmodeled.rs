//! Finds the calls that may lead to the goal although they are not steps.

use std::rc::Rc;

use tidegate_policy::catalog;

use crate::escalation::{
    Limit, STEP_ACTIONS,
    engine::Engine,
    permit::Owner,
    world::{Account, Identity, Kind, Policy, PolicyStatement, Reach, StepAction, UNMODELED},
};

/// The roles that IAM Identity Center provisions.
const IDENTITY_CENTER_ROLES: &str = "aws-reserved/sso.amazonaws.com/*";
/// The role that a self-managed stack set uses unless the caller passes another.
const STACK_SET_ROLE: &str = "AWSCloudFormationStackSetAdministrationRole";

impl Engine<'_> {
    /// Returns the reason why `holder` may get further than the steps show. `held` has other
    /// credentials of the same attacker. Unless `is_new`, only the calls that help those count.
    /// With `is_cautious`, the account is taken to have each function in its organization that the
    /// input suggests but does not show.
    pub(super) fn unmodeled_call(
        &self,
        holder: &Identity,
        held: &[Rc<Identity>],
        is_new: bool,
        is_cautious: bool,
    ) -> Option<Limit> {
        let home = holder.home.as_ref().filter(|_| !holder.actions.is_empty())?;
        // Only AWS acts as a service-linked role, and nobody can restrict its policy.
        let is_cautious = is_cautious && !holder.entity.is_service_linked();
        UNMODELED.iter().find_map(|class| {
            (is_new || matches!(class.reach, Reach::Member | Reach::ProviderTags)).then_some(())?;
            let proviso = match class.reach {
                reach if has_reach(home, reach) => "",
                reach => self.proviso(home, reach).filter(|_| is_cautious)?,
            };
            let action = class.members.iter().find(|action| self.may_call(holder, action))?;
            let mut own = held.iter().filter(|other| other.entity.account == home.id);
            let is_useful = match class.reach {
                Reach::Member => own.any(|other| {
                    self.has_blocked_step(other, home) || self.has_blocked_access(other)
                }),
                Reach::ProviderTags => own.any(|other| self.tests_provider_tags(other)),
                _ => true,
            };
            let (arn, reason) = (&holder.entity.arn, &class.reason);
            let text = format!("the search does not follow {action} by {arn}, which {reason}");
            is_useful.then(|| Limit::Unmodeled(text + proviso))
        })
    }

    /// Returns the classes of calls that may lead further than the steps do in `home`.
    pub(super) fn reaches(&self, home: &Account) -> Vec<Reach> {
        let all = UNMODELED.iter().map(|class| class.reach);
        all.filter(|&r| r == Reach::Names || has_reach(home, r) || self.proviso(home, r).is_some())
            .collect()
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
            _ => None,
        }
    }

    /// Returns `true` if `holder` is allowed `action` on some resource of a type that it takes.
    fn may_call(&self, holder: &Identity, action: &str) -> bool {
        let has_type = |pattern: &str| {
            let Some(known) = catalog::action(action) else { return true };
            let service = catalog::service(known.service);
            let mut types =
                known.resource_types.iter().filter_map(|t| service?.resource_type(t.name));
            self.meter.spend(1 + pattern.len() / 64) && types.any(|kind| kind.can_match(pattern))
        };
        let patterns = self.allowed_patterns(holder, action);
        let mut fitting = patterns.iter().filter(|p| *p == "*" || has_type(p));
        fitting.any(|pattern| {
            let may = |owner| self.permit_owned(holder, action, pattern, owner).is_some();
            may(Owner::Caller) || holder.depends_on_owner() && may(Owner::Other)
        })
    }

    /// Returns `true` if the SCPs or RCPs may deny a step that a policy of `holder` allows.
    fn has_blocked_step(&self, holder: &Identity, home: &Account) -> bool {
        let guardrails = || home.scps.iter().chain(&home.rcps);
        let bytes: usize = guardrails().map(|policy| policy.text().len()).sum();
        let is_blocked = |action: &StepAction| {
            let denies = |p: &Rc<Policy>| p.statements().any(|s| !s.is_allow() && s.covers(action));
            let mut levels = home.service_control.iter();
            holder.entity.grants.iter().any(|g| g.policy.allowed.contains(action) == Some(true))
                && (guardrails().any(denies)
                    || levels.any(|level| !level.iter().any(|p| p.may_allow(&action.on("*")))))
        };
        self.meter.spend(1 + bytes / 256)
            && STEP_ACTIONS.iter().any(|name| is_blocked(&StepAction::new(name)))
    }

    /// Returns `true` if a resource tag can decide whether `holder` may change a trusted provider.
    fn tests_provider_tags(&self, holder: &Identity) -> bool {
        let is_test = |statement: PolicyStatement<'_>| {
            let mut keys = statement.conditions().map(|(_, entry)| entry.key.to_ascii_lowercase());
            let mut actions = STEP_ACTIONS.iter().filter(|name| name.contains("Provider"));
            keys.any(|key| key.starts_with("aws:resourcetag/"))
                && actions.any(|name| holder.may(name) && statement.covers(&StepAction::new(name)))
        };
        !self.accounts.providers.is_empty()
            && self.meter.spend(1)
            && holder.binding_policies().flat_map(|policy| policy.statements()).any(is_test)
    }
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
