//! Runs the search from each starting principal, and assembles the report.
//!
//! `outcome` answers one question: whether a principal can reach a [`Destination`]. A finding can
//! need several, such as whether an administrator can also escape its exceptions.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use tidegate_base::AccountId;

use super::{
    Finding, Goal, Limit, NotExamined, Options, Outcome, Path, Report, StartKind, Step,
    engine::Engine,
    world::{Entity, Identity, Kind, Origin},
};
use crate::snapshot::Snapshot;

mod bound;
mod conceal;
mod entrances;
pub(super) mod exceptions;
mod external;
mod goal;
mod outcome;
mod record;
mod shortest;
mod unchanged;
mod unmodeled;

use conceal::Secrets;
pub use entrances::admits_anyone;
use outcome::SharedBounds;
pub use unchanged::{UnchangedPaths, unchanged_paths};

/// The approximate size of a report at which the remaining principals become unknown. Many users
/// can share one long chain of roles, so a report can be far larger than its input.
const REPORT_BYTES_MAX: usize = 128 << 20;

/// The searches for a path that avoids the conditions of one principal's existing access.
const BYPASS_SEARCHES_MAX: usize = 16;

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
        shared: SharedBounds::default(),
        not_examined: BTreeSet::new(),
        report_bytes: 0,
    };

    let mut internal: Vec<_> = engine.accounts.entities().collect();
    internal.retain(|e| matches!(e.kind, Kind::User | Kind::Role) && options.includes(&e.arn));
    let external = search.external_starts();
    let total = internal.len() + external.len();

    let mut findings = Vec::new();
    for entity in internal {
        on_progress(findings.len(), total);
        let kind = if entity.kind == Kind::Role { StartKind::Role } else { StartKind::User };
        if let Some(start) = start(engine, entity) {
            findings.push(search.finding(kind, &start));
        }
    }
    for (kind, start) in external {
        on_progress(findings.len(), total);
        findings.push(search.finding(kind, &start));
    }
    findings.sort_by(|one, other| one.principal.cmp(&other.principal));

    let not_examined = core::mem::take(&mut search.not_examined).into_iter().collect();
    let entrances = search.entrances(&findings);
    let has_surface = options.include_surface && options.principals.is_empty();
    let surface = has_surface.then(|| record::attack_surface(engine, &findings));
    let unread = input.unread.iter().map(|(id, why)| (id.to_string(), why.clone())).collect();
    Report { goal: options.goal.clone(), findings, not_examined, unread, entrances, surface }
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

    /// Returns the end of a path if `caller` meets the goal, and counts.
    fn end<'i>(&self, engine: &Engine<'_>, caller: &'i Identity) -> Option<&'i Step> {
        let Entity { account, arn, .. } = &*caller.entity;
        if !self.includes(*account) || self.except_principal.as_ref() == Some(arn) {
            return None;
        }
        if let Some(end) = engine.end(caller) {
            return Some(end);
        }
        if engine.options.goal != Goal::Administrator || self.exceptions == Exceptions::None {
            return None;
        }

        let (end, own) = engine.limited_end(caller)?;
        if let Exceptions::NotAll(earlier) = &self.exceptions {
            let keeps_all = earlier.iter().all(|exception| engine.keeps_exception(own, exception));
            if keeps_all || engine.meter.is_spent() {
                return None;
            }
        }
        Some(end)
    }
}

/// The state that the searches of one report share.
struct Search<'a> {
    engine: &'a Engine<'a>,
    secrets: Secrets,
    /// Whether all principals of an account together cannot reach the goal in another account.
    confined_accounts: BTreeMap<AccountId, bool>,
    shared: SharedBounds<'a>,
    not_examined: BTreeSet<NotExamined>,
    report_bytes: usize,
}

impl Search<'_> {
    fn is_report_full(&self) -> bool {
        self.report_bytes > REPORT_BYTES_MAX
    }

    fn finding(&mut self, kind: StartKind, start: &Rc<Identity>) -> Finding {
        let options = self.engine.options;
        let arn = &start.entity.arn;
        let is_goal = matches!(&options.goal, Goal::Principals(arns) if arns.contains(&**arn));
        let destination = Destination {
            account: options.account,
            except_account: None,
            except_principal: is_goal.then(|| Rc::clone(arn)),
            exceptions: Exceptions::Any,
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
        let mut onward = self.onward(start, destination, &outcome);
        if onward == beyond {
            onward = None;
        }

        if !self.is_report_full() {
            held.push(Rc::clone(start));
        }
        let mut unexamined_accounts = BTreeSet::new();
        for caller in held {
            if self.is_report_full() && outcome.path().is_none() {
                outcome = Outcome::Unknown { reason: Limit::Work };
                break;
            }
            self.add_unexamined(&caller, &mut unexamined_accounts);
        }
        if outcome == Outcome::NoPath && self.engine.meter.is_stopped() {
            // The list of unexamined accounts may be incomplete.
            outcome = Outcome::Unknown { reason: Limit::Stopped };
        }

        let principal = arn.to_string();
        let finding = Finding { principal, kind, outcome, beyond, onward, unexamined_accounts };
        self.report_bytes += serde_json::to_vec(&finding).map_or(0, |json| json.len());
        finding
    }

    /// Records the roles outside the input that `caller` may assume, and adds their `accounts`.
    fn add_unexamined(&mut self, caller: &Identity, accounts: &mut BTreeSet<String>) {
        for role in self.engine.unexamined_roles(caller) {
            accounts.insert(AccountId::digits_in_arn(&role).unwrap_or("*").to_owned());
            if caller.entity.is_original {
                let step = NotExamined { from: caller.entity.arn.to_string(), to: role };
                let bytes = step.from.len() + step.to.len();
                if self.not_examined.insert(step) {
                    self.report_bytes += bytes;
                }
            }
        }
    }

    /// Returns [`Finding::onward`].
    fn onward(
        &mut self,
        start: &Rc<Identity>,
        destination: Destination,
        outcome: &Outcome,
    ) -> Option<Outcome> {
        let options = self.engine.options;
        let account = start.home.as_ref()?.id;
        if options.goal != Goal::Administrator
            || options.account.is_some()
            || outcome.path()?.account != account.as_str()
        {
            return None;
        }
        let elsewhere = Destination { except_account: Some(account), ..destination };
        match self.outcome(start, &elsewhere) {
            (Outcome::NoPath, _) => None,
            (found, _) => Some(found),
        }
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
        let earlier = &outcome.path()?.exceptions;
        if earlier.is_empty() {
            return None;
        }
        let with = |exceptions| Destination { exceptions, ..destination.clone() };

        let wider = with(Exceptions::NotAll(earlier.clone()));
        let (fewer, obtained) = self.outcome(start, &wider);
        let fewer = self.bypass(start, &wider, &fewer).unwrap_or(fewer);
        held.extend(obtained);

        if fewer.path().is_some_and(|path| !path.exceptions.is_empty()) {
            let (full, _) = self.outcome(start, &with(Exceptions::None));
            // Existing access must not replace a path that has steps.
            let hides_steps = existing_access(&full).is_some() && existing_access(&fewer).is_none();
            if full.path().is_some() && !hides_steps {
                return Some(full);
            }
        }
        if fewer == Outcome::NoPath { None } else { Some(fewer) }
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
        // Each element is a set of conditions that one search does without.
        let mut pending: BTreeSet<_> =
            conditions.iter().map(|condition| BTreeSet::from([condition.clone()])).collect();

        let mut unknown = None;
        for _ in 0..BYPASS_SEARCHES_MAX {
            let Some(withheld) = pending.pop_first() else { return unknown };

            // Results that were cached with all conditions available do not apply.
            let shared = core::mem::take(&mut self.shared);
            self.engine.withheld.replace(withheld.iter().cloned().collect());
            let uncached = start.with_entity(Rc::clone(&start.entity));
            let (found, _) = self.outcome(&uncached, destination);
            self.engine.withheld.take();
            self.shared = shared;

            if let Some(Path { end, .. }) = existing_access(&found) {
                // The access has an alternative, such as a VPC instead of a source address.
                for alternative in &end.conditions {
                    if !conditions.contains(alternative) && !withheld.contains(alternative) {
                        let mut more = withheld.clone();
                        more.insert(alternative.clone());
                        pending.insert(more);
                    }
                }
            } else if found.path().is_some() {
                return Some(found);
            } else if found != Outcome::NoPath {
                unknown = Some(found);
            }
        }
        unknown.or(Some(Outcome::Unknown { reason: Limit::Work }))
    }
}

#[cfg(test)]
mod tests;
