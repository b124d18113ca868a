//! Runs the search from each starting principal.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use tidegate_base::AccountId;
use tidegate_policy::{
    Operator, Principal,
    internals::{Key, Qualifier},
};

use super::{
    Entrance, Finding, Goal, Limit, NotExamined, Options, Outcome, Path, Report, StartKind, Step,
    engine::Engine,
    world::{Entity, Identity, Kind, Origin, PolicyStatement},
};
use crate::{
    reachability::{Caller, CallerKind},
    snapshot::Snapshot,
};

mod bound;
mod conceal;
mod entrances;
mod exceptions;
mod goal;
mod record;
mod shortest;
mod unchanged;
mod unmodeled;

use bound::Bound;
use conceal::Secrets;
pub use entrances::admits_anyone;
use shortest::{Pass, Shortest};
pub use unchanged::{UnchangedPaths, unchanged_paths};

/// The approximate size of a report at which the remaining principals become unknown. Many users
/// can share one long chain of roles, so a report can be far larger than its input.
const REPORT_BYTES_MAX: usize = 128 << 20;

/// The work beyond which a bound is worth sharing between principals.
const SMALL_BOUND_WORK: usize = 1_000;
/// The work for finding a certain path from one account's administrator to another's.
const CERTAIN_ONWARD_WORK: usize = 100_000;
/// The work for replacing a path that escapes some exceptions with one that escapes all.
const FULL_ACCESS_WORK: usize = 100_000;
/// The searches for a path that avoids the conditions of one principal's existing access.
const BYPASS_SEARCHES_MAX: usize = 16;
/// The multiple of the work limit that a shared bound can use.
const SHARED_WORK_FACTOR: usize = 4;

/// Finds a shortest path to the goal from each principal. A certain path is preferred to a shorter
/// conditional one, and that to a possible one.
///
/// The result is deterministic until `should_continue` returns `false`. The remaining principals
/// are then reported as unknown, with [`Limit::Stopped`].
pub fn search(input: &Snapshot, options: &Options, should_continue: &dyn Fn() -> bool) -> Report {
    search_with_progress(input, options, should_continue, &|_, _| ())
}

/// Like [`search`], but calls `on_progress` before each principal, with the number of those that
/// are finished and their total.
pub fn search_with_progress(
    input: &Snapshot,
    options: &Options,
    should_continue: &dyn Fn() -> bool,
    on_progress: &dyn Fn(usize, usize),
) -> Report {
    let engine = &Engine::new(input, options, should_continue);
    let mut search = Search {
        engine,
        secrets: Secrets::new(engine),
        confined_accounts: BTreeMap::new(),
        shared: BTreeMap::new(),
        not_examined: BTreeSet::new(),
        report_bytes: 0,
    };
    let mut findings = Vec::new();
    let callers = engine.accounts.entities().filter(|e| matches!(e.kind, Kind::User | Kind::Role));
    let own: Vec<_> = callers.filter(|entity| options.includes(&entity.arn)).collect();
    let external = search.external_starts();
    let total = own.len() + external.len();
    for entity in own {
        on_progress(findings.len(), total);
        let kind = if entity.kind == Kind::Role { StartKind::Role } else { StartKind::User };
        findings.extend(start(engine, entity).map(|start| search.finding(kind, &start)));
    }
    for (kind, start) in external {
        on_progress(findings.len(), total);
        findings.push(search.finding(kind, &start));
    }
    findings.sort_by(|one, other| one.principal.cmp(&other.principal));
    Report {
        goal: options.goal.clone(),
        not_examined: core::mem::take(&mut search.not_examined).into_iter().collect(),
        entrances: search.entrances(&findings),
        surface: (options.include_surface && options.principals.is_empty())
            .then(|| record::attack_surface(engine, &findings)),
        findings,
        unread: input.unread.iter().map(|(id, why)| (id.to_string(), why.clone())).collect(),
    }
}

/// Returns the credentials that a user or role starts with.
fn start(engine: &Engine<'_>, entity: &Rc<Entity>) -> Option<Rc<Identity>> {
    match entity.kind {
        Kind::User => engine.identity(entity, Origin::AccessKey.into()),
        Kind::Role => engine.identity(entity, Origin::Unknown.into()),
        _ => None,
    }
}

/// Returns the path of `outcome` if it has no steps.
fn existing_access(outcome: &Outcome) -> Option<&Path> {
    outcome.path().filter(|path| path.steps.is_empty())
}

/// Returns `true` if a trust statement admits only an organization that was read completely.
fn is_internal(engine: &Engine<'_>, role: &Entity, statement: PolicyStatement<'_>) -> bool {
    let own = engine.account(role.account).and_then(|home| home.organization.as_ref());
    let is_complete = engine.input.accounts.len() > 1 && engine.input.unread.is_empty();
    let Some(own) = own.filter(|_| is_complete) else { return false };
    statement.conditions().any(|(condition, entry)| {
        let Operator { negated, if_exists, qualifier, .. } = entry.operator;
        matches!(condition.key, Key::PrincipalOrgId | Key::PrincipalOrgPaths)
            && !(negated || if_exists || qualifier == Qualifier::ForAllValues)
            && entry.values.iter().all(|value| value.split('/').next() == Some(own.id()))
    })
}

/// Which credentials count if they meet the goal.
#[derive(Clone, PartialEq, Eq)]
struct Destination {
    account: Option<AccountId>,
    except_account: Option<AccountId>,
    except_principal: Option<Rc<str>>,
    exceptions: Exceptions,
}

/// The exceptions with which an administrator counts.
#[derive(Clone, PartialEq, Eq)]
enum Exceptions {
    Any,
    /// Any, provided that one of these is not among them.
    NotAll(BTreeSet<String>),
    None,
}

impl Destination {
    fn includes(&self, account: AccountId) -> bool {
        self.account.is_none_or(|only| only == account) && self.except_account != Some(account)
    }

    fn end<'i>(&self, engine: &Engine<'_>, holder: &'i Identity) -> Option<&'i Step> {
        let Entity { account, arn, .. } = &*holder.entity;
        (self.includes(*account) && self.except_principal.as_ref() != Some(arn)).then_some(())?;
        engine.end(holder).or_else(|| {
            (engine.options.goal == Goal::Administrator && self.exceptions != Exceptions::None)
                .then_some(())?;
            let (end, own) = engine.limited_end(holder)?;
            let Exceptions::NotAll(earlier) = &self.exceptions else { return Some(end) };
            let keeps_all = earlier.iter().all(|exception| engine.keeps_exception(own, exception));
            (!keeps_all && !engine.meter.is_spent()).then_some(end)
        })
    }
}

struct Search<'a> {
    engine: &'a Engine<'a>,
    secrets: Secrets,
    /// Whether all principals of an account together cannot reach the goal in another account.
    confined_accounts: BTreeMap<AccountId, bool>,
    /// The joint bound of earlier principals of one account that have no path. Searches beyond
    /// exceptions alternate with the others, so they keep their own under the key `true`.
    shared: BTreeMap<bool, (AccountId, Destination, Bound<'a>)>,
    not_examined: BTreeSet<NotExamined>,
    report_bytes: usize,
}

impl<'a> Search<'a> {
    /// Returns the providers and outside principals that roles trust, and records the latter.
    fn external_starts(&mut self) -> Vec<(StartKind, Rc<Identity>)> {
        let (engine, mut starts) = (self.engine, BTreeMap::new());
        for name in &engine.accounts.providers {
            let Some(role) = engine.accounts.trusting(name).first() else { continue };
            let home = AccountId::in_arn(name).and_then(|id| engine.account(id));
            if home.is_none_or(|home| !home.is_live || home.entities.contains_key(&**name)) {
                let entity = Entity::new(Kind::Other, role.account, name);
                let provider = Identity::external(entity, Principal::federated(name));
                starts.insert(name.clone(), (StartKind::Federated, provider));
            }
        }
        // A stopped search must still list every start, so this loop has to take linear time.
        let anyone = engine.any_outsider();
        for role in engine.accounts.entities() {
            let trust = role.trust.iter().filter(|trust| trust.problem.is_none());
            let allows = trust.flat_map(|trust| trust.statements()).filter(|s| s.is_allow());
            let open = allows.filter(|statement| !is_internal(engine, role, *statement));
            for name in open.flat_map(PolicyStatement::aws_principals) {
                let outsider = if name == "*" { anyone.clone() } else { self.outsider(name, role) };
                let Some(outsider) = outsider else { continue };
                let from = outsider.entity.arn.to_string();
                if !engine.options.includes(&from) {
                    continue;
                }
                self.not_examined
                    .insert(NotExamined { from: from.clone(), to: role.arn.to_string() });
                starts.insert(from, (StartKind::Outside, outsider));
            }
        }
        starts.retain(|name, _| engine.options.includes(name));
        starts.into_values().collect()
    }

    /// Returns the entrances of the roles that lead to the goal. `findings` must be sorted.
    fn entrances(&mut self, findings: &[Finding]) -> Vec<Entrance> {
        let (engine, mut all) = (self.engine, Vec::new());
        let external =
            findings.iter().filter(|f| matches!(f.kind, StartKind::Federated | StartKind::Outside));
        let first_steps = external.filter_map(|finding| finding.outcome.path()?.steps.first());
        let mut entered: BTreeSet<&str> = first_steps.map(|step| &*step.resource).collect();
        if let Goal::Principals(arns) = &engine.options.goal {
            entered.extend(arns.iter().map(String::as_str));
        }
        for role in engine.accounts.entities().filter(|entity| entity.kind == Kind::Role) {
            let index = findings.binary_search_by(|f| f.principal.as_str().cmp(&role.arn));
            let known = index.ok().and_then(|index| findings.get(index));
            let has_path =
                entered.contains(&*role.arn) || known.is_some_and(|f| f.outcome.path().is_some());
            let unlisted = [Outcome::NoPath, Outcome::Unknown { reason: Limit::Stopped }];
            if !has_path && known.is_some_and(|f| unlisted.contains(&f.outcome)) {
                continue;
            }
            let mut found = entrances::of_role(engine, role).unwrap_or_default();
            if !has_path
                && !found.is_empty()
                && let Some(start) = start(engine, role)
            {
                let search = || self.finding(StartKind::Role, &start);
                let outcome = known.cloned().unwrap_or_else(search).outcome;
                found.retain(|_| outcome != Outcome::NoPath);
                for entrance in &mut found {
                    entrance.is_unknown |= outcome.path().is_none();
                }
            }
            all.extend(found);
        }
        all.sort_by(|one, other| (!one.is_public, one).cmp(&(!other.is_public, other)));
        all.dedup();
        all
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

    fn finding(&mut self, kind: StartKind, start: &Rc<Identity>) -> Finding {
        let (engine, Entity { arn, account, .. }) = (self.engine, &*start.entity);
        let options = engine.options;
        let destination = Destination {
            account: options.account,
            except_account: None,
            exceptions: Exceptions::Any,
            except_principal:
                matches!(&options.goal, Goal::Principals(all) if all.contains(&**arn))
                    .then(|| Rc::clone(arn)),
        };
        let (mut outcome, mut held) = self.outcome(start, &destination);
        let mut bypass = self.bypass(start, &destination, &outcome);
        if let Some(found) = bypass.take_if(|found| found.path().is_some()) {
            outcome = found;
        }
        let beyond = match self.beyond(start, &destination, &outcome, &mut held) {
            Some(found) if existing_access(&found).is_none() => Some(found),
            other => bypass.or(other),
        };
        let can_go_on = options.goal == Goal::Administrator
            && options.account.is_none()
            && start.home.is_some()
            && outcome.path().is_some_and(|path| path.account == account.as_str());
        let elsewhere = Destination { except_account: Some(*account), ..destination };
        let onward = can_go_on.then(|| self.outcome(start, &elsewhere).0);
        let mut unexamined_accounts = BTreeSet::new();
        held.extend((self.report_bytes <= REPORT_BYTES_MAX).then(|| Rc::clone(start)));
        for holder in held {
            if self.report_bytes > REPORT_BYTES_MAX && outcome.path().is_none() {
                outcome = Outcome::Unknown { reason: Limit::Work };
                break;
            }
            for to in engine.unexamined_roles(&holder) {
                unexamined_accounts.insert(AccountId::digits_in_arn(&to).unwrap_or("*").to_owned());
                if holder.entity.is_original {
                    let step = NotExamined { from: holder.entity.arn.to_string(), to };
                    let bytes = step.from.len() + step.to.len();
                    self.report_bytes += bytes * usize::from(self.not_examined.insert(step));
                }
            }
        }
        if outcome == Outcome::NoPath && engine.meter.is_stopped() {
            // The list of unexamined accounts may be incomplete.
            outcome = Outcome::Unknown { reason: Limit::Stopped };
        }
        let onward =
            onward.filter(|onward| *onward != Outcome::NoPath && Some(onward) != beyond.as_ref());
        let finding = Finding {
            principal: arn.to_string(),
            kind,
            outcome,
            beyond,
            onward,
            unexamined_accounts,
        };
        self.report_bytes += serde_json::to_vec(&finding).map_or(0, |json| json.len());
        finding
    }

    /// Returns [`Finding::beyond`], preferring a path to a full administrator. If there is no path,
    /// adds what `start` can obtain to `held`.
    fn beyond(
        &mut self,
        start: &Rc<Identity>,
        destination: &Destination,
        outcome: &Outcome,
        held: &mut Vec<Rc<Identity>>,
    ) -> Option<Outcome> {
        let earlier = outcome.path().map(|path| &path.exceptions).filter(|all| !all.is_empty())?;
        let with = |exceptions| Destination { exceptions, ..destination.clone() };
        let wider = with(Exceptions::NotAll(earlier.clone()));
        let (fewer, obtained) = self.outcome(start, &wider);
        let fewer = self.bypass(start, &wider, &fewer).unwrap_or(fewer);
        held.extend(obtained);
        let is_partial = fewer.path().is_some_and(|path| !path.exceptions.is_empty());
        let full = is_partial.then(|| self.outcome(start, &with(Exceptions::None)).0);
        // Existing access must not replace a path that has steps.
        let full =
            full.filter(|f| existing_access(f).is_none() || existing_access(&fewer).is_some());
        full.filter(|full| full.path().is_some()).or((fewer != Outcome::NoPath).then_some(fewer))
    }

    /// Searches without each condition of `outcome` in turn, if that is existing access. Returns a
    /// path with steps, or else an unknown result.
    fn bypass(
        &mut self,
        start: &Identity,
        destination: &Destination,
        outcome: &Outcome,
    ) -> Option<Outcome> {
        let conditions = &existing_access(outcome)?.end.conditions;
        let mut pending: BTreeSet<_> =
            conditions.iter().map(|needs| BTreeSet::from([needs.clone()])).collect();
        let mut unknown = None;
        for _ in 0..BYPASS_SEARCHES_MAX {
            let Some(withheld) = pending.pop_first() else { return unknown };
            let shared = core::mem::take(&mut self.shared);
            self.engine.withheld.replace(withheld.iter().cloned().collect());
            let fresh = start.with_entity(Rc::clone(&start.entity));
            let (found, _) = self.outcome(&fresh, destination);
            self.engine.withheld.take();
            self.shared = shared;
            if let Some(Path { end, .. }) = existing_access(&found) {
                // The access has an alternative, such as a VPC instead of a source address.
                let new = end.conditions.iter().filter(|needs| !conditions.contains(needs));
                let new = new.filter(|needs| !withheld.contains(*needs));
                pending.extend(new.map(|needs| &withheld | &BTreeSet::from([needs.clone()])));
            } else if found.path().is_some() {
                return Some(found);
            } else if found != Outcome::NoPath {
                unknown = Some(found);
            }
        }
        unknown.or(Some(Outcome::Unknown { reason: Limit::Work }))
    }

    /// Returns the result for `start`. If it has no path, also returns what it can obtain.
    fn outcome(
        &mut self,
        start: &Rc<Identity>,
        destination: &Destination,
    ) -> (Outcome, Vec<Rc<Identity>>) {
        let engine = self.engine;
        let (meter, work) = (&engine.meter, engine.options.work_limit);
        if !meter.poll() {
            return (Outcome::Unknown { reason: Limit::Stopped }, Vec::new());
        }
        if self.report_bytes > REPORT_BYTES_MAX {
            return (Outcome::Unknown { reason: Limit::Work }, Vec::new());
        }
        if self.is_confined(start, destination) {
            return (Outcome::NoPath, Vec::new());
        }
        let mut reason = None;
        // A search for full access only improves on a known path, so it needs no upper bound.
        let is_optional = destination.exceptions == Exceptions::None;
        let work = if is_optional { work.min(FULL_ACCESS_WORK) } else { work };
        for pass in [Pass::Direct, Pass::Certain, Pass::Conditional, Pass::Exhaustive] {
            if pass == Pass::Certain && !is_optional {
                let (bound, is_confined, limit) = self.bound(start, destination);
                if is_confined {
                    let outcome =
                        limit.map_or(Outcome::NoPath, |reason| Outcome::Unknown { reason });
                    return (outcome, bound.held().cloned().collect());
                }
                reason = limit;
            }
            // An administrator has countless moves, and the next pass accepts certain paths too.
            let is_brief = pass == Pass::Certain && destination.except_account.is_some();
            let work = if is_brief { work.min(CERTAIN_ONWARD_WORK) } else { work };
            let (path, limit) =
                meter.phase(work, || Shortest::find(engine, destination, start, pass));
            if let Some(path) = path {
                let mut path = Shortest::firmest(engine, destination, start, path);
                path.steps.first_mut().unwrap_or(&mut *path.end).require_enabled(&start.entity);
                let Some(path) = self.secrets.conceal(path, meter) else {
                    return (Outcome::Unknown { reason: Limit::Stopped }, Vec::new());
                };
                return (path.into(), Vec::new());
            }
            reason = limit.or(reason);
            if pass == Pass::Conditional && (is_optional || reason == Some(Limit::Work)) {
                break;
            }
        }
        (Outcome::Unknown { reason: reason.unwrap_or(Limit::Changes) }, Vec::new())
    }

    /// Returns a bound with credentials that `start` can obtain, whether the goal is out of its
    /// reach, and the first limit that was met.
    ///
    /// Many principals often reach the same large set of roles. Adding one to the bound of the
    /// earlier ones costs little, and if they have no path together, it has none alone.
    fn bound(
        &mut self,
        start: &Rc<Identity>,
        destination: &Destination,
    ) -> (Bound<'a>, bool, Option<Limit>) {
        let (engine, account) = (self.engine, start.entity.account);
        let work = engine.options.work_limit.saturating_mul(SHARED_WORK_FACTOR);
        let extend = |mut bound: Bound<'a>, work| {
            let (is_confined, limit) = bound.confine(core::slice::from_ref(start), work);
            (bound, is_confined, limit)
        };
        let empty = || Bound::new(engine, destination.clone());
        let small = match extend(empty(), work.min(SMALL_BOUND_WORK)) {
            (small, false, Some(_)) => small,
            finished => return finished,
        };
        // The finding must not list accounts that only the other principals lead to.
        let exits = |bound: &Bound<'_>| -> BTreeSet<_> {
            bound.held().flat_map(|holder| engine.unexamined_roles(holder)).collect()
        };
        let is_beyond = destination.exceptions != Exceptions::Any;
        if let Some((home, goal, shared)) = self.shared.get_mut(&is_beyond)
            && (*home, &*goal) == (account, destination)
            && let (joint, true, None) = extend(shared.clone(), work)
            && exits(&joint) == exits(&small)
        {
            *shared = joint;
            return (small, true, None);
        }
        let result = extend(empty(), work);
        if let (bound, true, None) = &result {
            self.shared.insert(is_beyond, (account, destination.clone(), bound.clone()));
        }
        result
    }

    /// Returns `true` if the destination is in other accounts, and nobody in the account of `start`
    /// can reach it. This spares each of its administrators a search of the whole account.
    fn is_confined(&mut self, start: &Identity, destination: &Destination) -> bool {
        let engine = self.engine;
        let Some(home) = start.home.as_ref().filter(|home| !destination.includes(home.id)) else {
            return false;
        };
        *self.confined_accounts.entry(home.id).or_insert_with(|| {
            let mut reachable = engine.accounts.reachable_from(home.id);
            if reachable.iter().filter_map(|id| engine.account(*id)).any(|a| a.governs_members()) {
                reachable.extend(engine.accounts.by_id.keys());
            }
            if !reachable.into_iter().any(|account| destination.includes(account)) {
                return true;
            }
            let all: Vec<_> =
                home.entities.values().filter_map(|e| self::start(engine, e)).collect();
            let work = engine.options.work_limit.saturating_mul(SHARED_WORK_FACTOR);
            Bound::new(engine, destination.clone()).confine(&all, work) == (true, None)
        })
    }
}

#[cfg(test)]
mod tests;
