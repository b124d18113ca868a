//! The starting principals that are not users or roles of the input: the users of identity
//! providers, and the principals of other accounts.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use tidegate_base::AccountId;
use tidegate_policy::{Principal, internals::Key};

use super::{Search, entrances, start};
use crate::{
    escalation::{
        Entrance, Finding, Goal, Limit, NotExamined, Outcome, StartKind,
        engine::Engine,
        world::{Entity, Identity, Kind, PolicyStatement, requires_match},
    },
    reachability::{Caller, CallerKind},
};

/// Returns `true` if a trust statement admits only an organization that was read completely.
pub(super) fn is_internal(
    engine: &Engine<'_>,
    role: &Entity,
    statement: PolicyStatement<'_>,
) -> bool {
    if engine.input.accounts.len() <= 1 || !engine.input.unread.is_empty() {
        return false;
    }
    let Some(own) = engine.account(role.account).and_then(|home| home.organization.as_ref()) else {
        return false;
    };
    statement.conditions().any(|(condition, entry)| {
        matches!(condition.key, Key::PrincipalOrgId | Key::PrincipalOrgPaths)
            && requires_match(entry.operator)
            && entry.values.iter().all(|value| value.split('/').next() == Some(own.id()))
    })
}

/// Returns the AWS principals that `role` trusts, unless they are limited to its organization.
fn trusted_names<'r>(engine: &Engine<'_>, role: &'r Entity) -> Vec<&'r str> {
    let Some(trust) = role.trust.as_ref().filter(|trust| trust.problem.is_none()) else {
        return Vec::new();
    };
    trust
        .statements()
        .filter(|statement| statement.is_allow() && !is_internal(engine, role, *statement))
        .flat_map(PolicyStatement::aws_principals)
        .collect()
}

impl Search<'_> {
    /// Returns the providers and outside principals that roles trust, and records the latter.
    pub(super) fn external_starts(&mut self) -> Vec<(StartKind, Rc<Identity>)> {
        let engine = self.engine;
        let mut starts = BTreeMap::new();
        for name in &engine.accounts.providers {
            let Some(role) = engine.accounts.trusting(name).first() else { continue };
            let home = AccountId::in_arn(name).and_then(|id| engine.account(id));
            let may_exist =
                home.is_none_or(|home| !home.is_live || home.entities.contains_key(&**name));
            if may_exist && engine.options.includes(name) {
                let entity = Entity::new(Kind::Other, role.account, name);
                let provider = Identity::external(entity, Principal::federated(name));
                starts.insert(name.clone(), (StartKind::Federated, provider));
            }
        }

        // A stopped search must still list every start, so this loop has to take linear time.
        let anyone = engine.any_outsider();
        for role in engine.accounts.entities() {
            for name in trusted_names(engine, role) {
                let outsider = if name == "*" { anyone.clone() } else { self.outsider(name, role) };
                let Some(outsider) = outsider else { continue };
                let from = outsider.entity.arn.to_string();
                if engine.options.includes(&from) {
                    let to = role.arn.to_string();
                    self.not_examined.insert(NotExamined { from: from.clone(), to });
                    starts.insert(from, (StartKind::Outside, outsider));
                }
            }
        }
        starts.into_values().collect()
    }

    /// Returns the caller for a principal that `role` trusts, if its account is not in the input.
    fn outsider(&self, name: &str, role: &Entity) -> Option<Rc<Identity>> {
        let Caller { kind, principal, .. } = Caller::from_arn(name)?;
        let account = principal.account.filter(|id| self.engine.account(*id).is_none())?;
        let partition = &self.engine.account(role.account)?.partition;
        let root = format!("arn:{partition}:iam::{account}:root");
        let name = if kind == CallerKind::Account { &root } else { name };
        self.engine.outsider(name, principal.in_partition(partition))
    }

    /// Returns the entrances of the roles that lead to the goal. `findings` must be sorted.
    pub(super) fn entrances(&mut self, findings: &[Finding]) -> Vec<Entrance> {
        let engine = self.engine;
        // These roles lead to the goal, even if only with the session that an outsider gives them.
        let mut entered: BTreeSet<&str> = findings
            .iter()
            .filter(|finding| matches!(finding.kind, StartKind::Federated | StartKind::Outside))
            .filter_map(|finding| finding.outcome.path()?.steps.first())
            .map(|step| step.resource.as_str())
            .collect();
        if let Goal::Principals(arns) = &engine.options.goal {
            entered.extend(arns.iter().map(String::as_str));
        }

        let mut all = Vec::new();
        for role in engine.accounts.entities().filter(|entity| entity.kind == Kind::Role) {
            let index = findings.binary_search_by(|f| f.principal.as_str().cmp(&role.arn));
            let known = index.ok().and_then(|index| findings.get(index));
            let outcome = known.map(|finding| &finding.outcome);
            if entered.contains(&*role.arn) || outcome.and_then(Outcome::path).is_some() {
                all.extend(entrances::of_role(engine, role));
            } else {
                all.extend(self.entrances_without_path(role, outcome));
            }
        }
        all.sort_by(|one, other| (!one.is_public, one).cmp(&(!other.is_public, other)));
        all.dedup();
        all
    }

    /// Returns the entrances of a role that has no known path. `known` is `None` if the role was
    /// not a starting principal.
    fn entrances_without_path(
        &mut self,
        role: &Rc<Entity>,
        known: Option<&Outcome>,
    ) -> Vec<Entrance> {
        if matches!(known, Some(Outcome::NoPath | Outcome::Unknown { reason: Limit::Stopped })) {
            return Vec::new();
        }
        let mut found = entrances::of_role(self.engine, role);
        if !found.is_empty()
            && let Some(start) = start(self.engine, role)
        {
            let search = || self.finding(StartKind::Role, &start).outcome;
            let outcome = known.cloned().unwrap_or_else(search);
            if outcome == Outcome::NoPath {
                return Vec::new();
            }
            for entrance in &mut found {
                entrance.is_unknown |= outcome.path().is_none();
            }
        }
        found
    }
}
