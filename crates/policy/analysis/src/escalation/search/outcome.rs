//! Decides whether one principal can reach a destination.
//!
//! A cheap search for the most direct paths comes first. An upper bound then proves that most
//! principals have no path. Only the rest are searched further, in passes of increasing cost.

use std::rc::Rc;

use tidegate_base::AccountId;

use super::{
    Destination, Exceptions, Search,
    bound::{Bound, Confinement},
    shortest::{Pass, Shortest},
};
use crate::escalation::{
    Limit, Outcome, Path,
    world::{Account, Identity},
};

/// The work beyond which a bound is worth sharing between principals.
const SMALL_BOUND_WORK: usize = 1_000;
/// The work for finding a certain path from one account's administrator to another's.
const CERTAIN_ONWARD_WORK: usize = 100_000;
/// The work for replacing a path that escapes some exceptions with one that escapes all.
const FULL_ACCESS_WORK: usize = 100_000;
/// The multiple of the work limit that a shared bound can use.
const SHARED_WORK_FACTOR: usize = 4;

/// The joint bound of earlier principals of one account that have no path.
struct SharedBound<'a> {
    account: AccountId,
    destination: Destination,
    bound: Bound<'a>,
}

/// Searches beyond exceptions alternate with the others, so each kind keeps its own bound.
#[derive(Default)]
pub(super) struct SharedBounds<'a> {
    ordinary: Option<SharedBound<'a>>,
    beyond_exceptions: Option<SharedBound<'a>>,
}

impl<'a> SharedBounds<'a> {
    fn slot(&mut self, destination: &Destination) -> &mut Option<SharedBound<'a>> {
        match destination.exceptions {
            Exceptions::Any => &mut self.ordinary,
            Exceptions::NotAll(_) | Exceptions::None => &mut self.beyond_exceptions,
        }
    }
}

impl<'a> Search<'a> {
    /// Returns the result for `start`. If it has no path, also returns what it can obtain.
    pub(super) fn outcome(
        &mut self,
        start: &Rc<Identity>,
        destination: &Destination,
    ) -> (Outcome, Vec<Rc<Identity>>) {
        let engine = self.engine;
        if !engine.meter.poll() {
            return (Outcome::Unknown { reason: Limit::Stopped }, Vec::new());
        }
        if self.is_report_full() {
            return (Outcome::Unknown { reason: Limit::Work }, Vec::new());
        }
        if self.is_confined_to_home(start, destination) {
            return (Outcome::NoPath, Vec::new());
        }

        // A search for full access only improves on a known path, so it needs no upper bound.
        let is_optional = destination.exceptions == Exceptions::None;
        let mut reason = None;
        for pass in [Pass::Direct, Pass::Certain, Pass::Conditional, Pass::Exhaustive] {
            if pass == Pass::Certain && !is_optional {
                let (bound, Confinement { is_confined, limit }) = self.bound(start, destination);
                if is_confined {
                    let outcome =
                        limit.map_or(Outcome::NoPath, |reason| Outcome::Unknown { reason });
                    return (outcome, bound.held().cloned().collect());
                }
                reason = limit;
            }

            let mut work = engine.options.work_limit;
            if is_optional {
                work = work.min(FULL_ACCESS_WORK);
            }
            // An administrator has countless moves, and the next pass accepts certain paths too.
            if pass == Pass::Certain && destination.except_account.is_some() {
                work = work.min(CERTAIN_ONWARD_WORK);
            }
            let (path, limit) =
                engine.meter.phase(work, || Shortest::find(engine, destination, start, pass));
            if let Some(path) = path {
                return (self.finish_path(start, destination, path), Vec::new());
            }

            reason = limit.or(reason);
            if pass == Pass::Conditional && (is_optional || reason == Some(Limit::Work)) {
                break;
            }
        }
        (Outcome::Unknown { reason: reason.unwrap_or(Limit::Changes) }, Vec::new())
    }

    /// Turns the first path that was found into the result to report.
    fn finish_path(&self, start: &Rc<Identity>, destination: &Destination, path: Path) -> Outcome {
        let mut path = Shortest::least_doubtful(self.engine, destination, start, path);
        path.steps.first_mut().unwrap_or(&mut *path.end).require_enabled(&start.entity);
        match self.secrets.conceal(path, &self.engine.meter) {
            Some(path) => path.into(),
            None => Outcome::Unknown { reason: Limit::Stopped },
        }
    }

    /// Returns a bound with credentials that `start` can obtain.
    ///
    /// Many principals often reach the same large set of roles. Adding one to the bound of the
    /// earlier ones costs little, and if they have no path together, it has none alone.
    fn bound(
        &mut self,
        start: &Rc<Identity>,
        destination: &Destination,
    ) -> (Bound<'a>, Confinement) {
        let account = start.entity.account;
        let starts = core::slice::from_ref(start);
        let work = self.engine.options.work_limit.saturating_mul(SHARED_WORK_FACTOR);

        let mut small = Bound::new(self.engine, destination.clone());
        let result = small.confine(starts, work.min(SMALL_BOUND_WORK));
        if result.is_confined || result.limit.is_none() {
            return (small, result);
        }

        let slot = self.shared.slot(destination);
        if let Some(shared) = slot
            && shared.account == account
            && shared.destination == *destination
        {
            let mut joint = shared.bound.clone();
            let result = joint.confine(starts, work);
            // The finding must not list accounts that only the other principals lead to.
            if result.is_proved() && joint.unexamined_roles() == small.unexamined_roles() {
                shared.bound = joint;
                return (small, result);
            }
        }

        let mut bound = Bound::new(self.engine, destination.clone());
        let result = bound.confine(starts, work);
        if result.is_proved() {
            let destination = destination.clone();
            *slot = Some(SharedBound { account, destination, bound: bound.clone() });
        }
        (bound, result)
    }

    /// Returns `true` if the destination is in other accounts, and nobody in the account of `start`
    /// can reach it. This spares each of its administrators a search of the whole account.
    fn is_confined_to_home(&mut self, start: &Identity, destination: &Destination) -> bool {
        let Some(home) = &start.home else { return false };
        if destination.includes(home.id) {
            return false;
        }
        if let Some(&known) = self.confined_accounts.get(&home.id) {
            return known;
        }
        let is_confined = self.is_account_confined(home, destination);
        self.confined_accounts.insert(home.id, is_confined);
        is_confined
    }

    fn is_account_confined(&self, home: &Account, destination: &Destination) -> bool {
        let engine = self.engine;
        let mut reachable = engine.accounts.reachable_from(home.id);
        if reachable.iter().filter_map(|id| engine.account(*id)).any(|a| a.governs_members()) {
            reachable.extend(engine.accounts.by_id.keys());
        }
        if !reachable.into_iter().any(|account| destination.includes(account)) {
            return true;
        }

        let entities = home.entities.values();
        let everyone: Vec<_> = entities.filter_map(|entity| super::start(engine, entity)).collect();
        let work = engine.options.work_limit.saturating_mul(SHARED_WORK_FACTOR);
        Bound::new(engine, destination.clone()).confine(&everyone, work).is_proved()
    }
}
