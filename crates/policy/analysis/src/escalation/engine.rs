//! State shared by all searches of one report: the accounts, the caches and the work meter.
//!
//! An *entity* is a user, role, group or policy, and an *identity* is one set of credentials for
//! it. A [`Step`] is one API call of a path, and a [`Hop`] is the steps from one identity to the
//! next. A [`Condition`] is something that a path needs, such as an MFA code or a running instance.
//!
//! The meter counts *work*, of which one unit is about one policy evaluation. Its own "steps" are
//! the evaluator's much smaller unit of computation.

use core::cell::{Cell, RefCell};
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use tidegate_base::AccountId;
use tidegate_policy::{Budget, Context, PolicyKind, Principal, WorkLimit, wildcard_matches};

use super::{
    ALLOW_ALL, Condition, Limit, Options, Step,
    steps::{Hop, HopKind, PolicyClasses},
    world::{Account, Accounts, Entity, Grant, Identity, IdentityKey, Kind, Policy, Session},
};
use crate::snapshot::Snapshot;

/// The number of items at which a cache is emptied.
const CACHE_ITEMS_MAX: usize = 100_000;
/// The bytes of text that count as one more item of a cache.
const ITEM_BYTES: usize = 1_024;
/// The work that keeping one more step, identity or entity is charged, which bounds memory.
pub(super) const STORAGE_WORK: usize = 4;
/// The evaluator's steps, of about a nanosecond each, that count as one unit of work.
const STEPS_PER_WORK: usize = 16_384;
/// The steps that one evaluation can take.
const EVALUATION_STEPS_MAX: u64 = 100_000_000;
/// The work between two calls of `should_continue`.
const POLL_INTERVAL: usize = 256;

/// The input and the caches of a search. The other modules add its methods.
pub(super) struct Engine<'a> {
    pub(super) input: &'a Snapshot,
    pub(super) options: &'a Options,
    pub(super) accounts: Accounts,
    pub(super) meter: Meter<'a>,
    /// [`Options::request_context`].
    pub(super) context: Arc<Context>,
    /// [`ALLOW_ALL`].
    pub(super) allow_all: Rc<Policy>,
    /// The other ARNs that each entity can get by being renamed. It is filled only while the search
    /// estimates the most that a principal could reach.
    pub(super) aliases: RefCell<BTreeMap<Rc<str>, BTreeSet<Rc<str>>>>,
    /// The conditions that the current search treats as impossible. If a principal is already an
    /// administrator with MFA, for example, a second search looks for a path that needs no MFA.
    /// Such a search bypasses the caches of identities and hops.
    pub(super) withheld: RefCell<Vec<Condition>>,
    identities: Cache<IdentityKey, Rc<Identity>>,
    /// The hops of one kind that start at an identity.
    pub(super) hops: Cache<(IdentityKey, HopKind), Rc<[Hop]>>,
    /// The requests in which a service assumes a role, by the role's ARN and the service.
    pub(super) service_trust: Cache<(Rc<str>, String), Option<Step>>,
    pub(super) samples: Cache<(String, Vec<String>), Rc<[String]>>,
    pub(super) policy_classes: Cache<(AccountId, Vec<String>), PolicyClasses>,
    /// AWS managed policies by ARN.
    pub(super) built_in: Cache<String, Option<Rc<Policy>>>,
    /// New trust policies by the principal that they name.
    pub(super) trust_policies: Cache<Rc<str>, Rc<Policy>>,
}

impl<'a> Engine<'a> {
    pub(super) fn new(
        input: &'a Snapshot,
        options: &'a Options,
        should_continue: &'a dyn Fn() -> bool,
    ) -> Self {
        let allow_all = Policy { is_new: true, ..Policy::parse(ALLOW_ALL, PolicyKind::Identity) };
        let meter = Meter {
            should_continue,
            is_stopped: Cell::default(),
            remaining: Cell::default(),
            steps: Cell::default(),
            uncharged: Cell::default(),
            limit: RefCell::default(),
        };
        Self {
            input,
            options,
            accounts: Accounts::new(input, &|| meter.poll()),
            meter,
            context: Arc::new(options.request_context()),
            allow_all: Rc::new(allow_all),
            aliases: RefCell::default(),
            withheld: RefCell::default(),
            identities: Cache::new(|_| 1),
            hops: Cache::new(|hops| hops.len()),
            service_trust: Cache::new(|_| 1),
            samples: Cache::new(|samples| samples.iter().map(|s| 1 + s.len() / ITEM_BYTES).sum()),
            policy_classes: Cache::new(|classes| classes.iter().map(Vec::len).sum()),
            built_in: Cache::new(|_| 1),
            trust_policies: Cache::new(|_| 10),
        }
    }

    pub(super) fn account(&self, id: AccountId) -> Option<&Rc<Account>> {
        self.accounts.by_id.get(&id)
    }

    /// Returns the entity of the input that has this ARN.
    pub(super) fn entity(&self, arn: &str) -> Option<&Rc<Entity>> {
        self.account(AccountId::in_arn(arn)?)?.entities.get(arn)
    }

    pub(super) fn aliases_of(&self, entity: &Entity) -> BTreeSet<Rc<str>> {
        self.aliases.borrow().get(&entity.arn).cloned().unwrap_or_default()
    }

    /// Counts text that an identity has memoized toward the size of the caches. Both of these can
    /// keep the identity alive, so the text counts toward each.
    pub(super) fn count_memo(&self, bytes: usize) {
        self.identities.count_bytes(bytes);
        self.hops.count_bytes(bytes);
    }

    /// Returns `true` if results for `entity` are valid in other searches. They are not if a path
    /// has created or edited the entity.
    pub(super) fn is_shared(&self, entity: &Entity) -> bool {
        entity.is_original && self.withheld.borrow().is_empty()
    }

    /// Returns credentials of a user or role.
    pub(super) fn identity(&self, entity: &Rc<Entity>, session: Session) -> Option<Rc<Identity>> {
        let home = self.account(entity.account)?;
        let session = Rc::new(session);
        let key = (Rc::clone(&entity.arn), Rc::clone(&session));
        let create = || Rc::new(Identity::new(home, Rc::clone(entity), session, self.options.now));
        Some(if self.is_shared(entity) {
            self.identities.get(key, &self.meter, create)
        } else {
            create()
        })
    }

    /// Returns a principal of an unknown account, which is assumed to allow everything.
    pub(super) fn outsider(&self, name: &str, principal: Principal) -> Option<Rc<Identity>> {
        let mut entity = Entity::new(Kind::Other, principal.account?, name);
        entity.grants.push(Grant::new(&entity, "", Rc::clone(&self.allow_all)));
        Some(Identity::external(entity, principal))
    }

    /// Returns an account that is not in the input, and that no trust policy names.
    pub(super) fn unknown_account(&self) -> Option<AccountId> {
        let mut ids = (987_654_321_987..).map_while(|id| AccountId::from_u64(id).ok());
        ids.find(|id| self.account(*id).is_none() && self.accounts.trusting(id.as_str()).is_empty())
    }

    /// Returns a user of [`Self::unknown_account`].
    pub(super) fn any_outsider(&self) -> Option<Rc<Identity>> {
        self.outsider("*", Principal::user(self.unknown_account()?, "/", "anyone", "AIDAANYONE"))
    }
}

/// Counts work, and records why a result may be incomplete. Once the work is used up, no request
/// is allowed, so a search unwinds by itself.
pub(super) struct Meter<'a> {
    should_continue: &'a dyn Fn() -> bool,
    is_stopped: Cell<bool>,
    remaining: Cell<usize>,
    /// The steps that do not add up to a unit of work yet.
    steps: Cell<usize>,
    /// The steps that [`Self::tick`] has counted since it last polled.
    uncharged: Cell<usize>,
    limit: RefCell<Option<Limit>>,
}

impl Meter<'_> {
    /// Returns `false` if `should_continue` does, or ever did. That uses up the work.
    pub(super) fn poll(&self) -> bool {
        self.is_stopped.set(self.is_stopped.get() || !(self.should_continue)());
        if self.is_stopped() {
            self.remaining.set(0);
        }
        !self.is_stopped()
    }

    /// Counts `steps` toward the next poll without charging them, so it also works between phases.
    /// Returns `false` once stopped. Every result is reported as unknown after that, so the caller
    /// can leave its own incomplete.
    pub(super) fn tick(&self, steps: usize) -> bool {
        let total = self.uncharged.get().saturating_add(steps);
        let is_due = total >= POLL_INTERVAL * STEPS_PER_WORK;
        self.uncharged.set(if is_due { 0 } else { total });
        if is_due { self.poll() } else { !self.is_stopped() }
    }

    /// Returns `true` if an earlier [`Self::poll`] returned `false`.
    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped.get()
    }

    /// Runs one phase of a search with `work` to spend. Returns the first limit that it met.
    pub(super) fn phase<T>(&self, work: usize, run: impl FnOnce() -> T) -> (T, Option<Limit>) {
        self.remaining.set(if self.is_stopped.get() { 0 } else { work });
        self.steps.set(0);
        let (result, limit) = self.observe(run);
        (result, if self.is_stopped.get() { Some(Limit::Stopped) } else { limit })
    }

    /// Returns the result of `run` with the first limit that it met, instead of recording that.
    pub(super) fn observe<T>(&self, run: impl FnOnce() -> T) -> (T, Option<Limit>) {
        let earlier = self.limit.take();
        let result = run();
        (result, self.limit.replace(earlier))
    }

    /// Charges the equivalent of `work` evaluations. Returns `false` if the phase must end.
    pub(super) fn spend(&self, work: usize) -> bool {
        let before = self.remaining.get();
        let after = before.saturating_sub(work);
        let is_stopped = before / POLL_INTERVAL != after / POLL_INTERVAL && !self.poll();
        self.remaining.set(if is_stopped { 0 } else { after });
        !self.is_spent()
    }

    /// Like [`Self::spend`], in steps of about a nanosecond.
    pub(super) fn spend_steps(&self, steps: usize) -> bool {
        let total = self.steps.get().saturating_add(steps);
        self.steps.set(total % STEPS_PER_WORK);
        self.spend(total / STEPS_PER_WORK)
    }

    /// Matches a pattern, and charges for it. Nothing matches once the work is used up.
    pub(super) fn matches(&self, pattern: &str, text: &str) -> bool {
        if self.is_spent() {
            return false;
        }
        // Without `?`, matching takes linear time.
        let passes = if pattern.contains('?') { pattern.len() } else { 1 };
        self.spend_steps(passes.saturating_mul(text.len()).saturating_add(16 + pattern.len()))
            && wildcard_matches(pattern, text)
    }

    /// Runs the evaluator under a limit, and charges its steps. Returns `None` if it is cut off.
    pub(super) fn evaluate<T>(&self, run: impl FnOnce(Budget<'_>) -> T) -> Option<T> {
        if self.is_spent() {
            return None;
        }
        let limit = WorkLimit::new(EVALUATION_STEPS_MAX);
        let result = run(limit.budget());
        let work = usize::try_from(limit.spent()).map_or(usize::MAX, |n| n / STEPS_PER_WORK);
        if !self.spend(work) {
            return None;
        }
        if limit.budget().check().is_err() {
            self.record(Limit::Work);
            return None;
        }
        Some(result)
    }

    /// Returns `true` if the work is used up, and then records that as a limit.
    pub(super) fn is_spent(&self) -> bool {
        let is_spent = self.remaining.get() == 0;
        if is_spent {
            self.record(Limit::Work);
        }
        is_spent
    }

    /// Lowers the remaining work to at most `work`.
    pub(super) fn cap(&self, work: usize) {
        self.remaining.set(self.remaining.get().min(work));
    }

    /// Records that something was not examined.
    pub(super) fn record(&self, limit: Limit) {
        self.limit.borrow_mut().get_or_insert(limit);
    }
}

/// A memo table of bounded size.
pub(super) struct Cache<K, V> {
    entries: RefCell<BTreeMap<K, (V, Option<Limit>)>>,
    items: Cell<usize>,
    count_items: fn(&V) -> usize,
}

impl<K: Ord, V: Clone> Cache<K, V> {
    fn new(count_items: fn(&V) -> usize) -> Self {
        Self { entries: RefCell::default(), items: Cell::default(), count_items }
    }

    /// Counts text that the number of items does not reflect, such as that of a key.
    pub(super) fn count_bytes(&self, bytes: usize) {
        self.items.set(self.items.get().saturating_add(bytes / ITEM_BYTES));
    }

    /// Returns the value for `key`. A limit that computing it met is recorded on every use.
    pub(super) fn get(&self, key: K, meter: &Meter<'_>, compute: impl FnOnce() -> V) -> V {
        let cached = self.entries.borrow().get(&key).cloned();
        let (value, limit) = cached.unwrap_or_else(|| {
            let (value, limit) = meter.observe(compute);
            if self.items.get() > CACHE_ITEMS_MAX {
                self.entries.take();
                self.items.take();
            }
            // A value that was cut off for lack of work may be complete in a later phase.
            if limit.is_none() || !meter.is_spent() {
                self.items.set(self.items.get() + 1 + (self.count_items)(&value));
                self.entries.borrow_mut().insert(key, (value.clone(), limit.clone()));
            }
            (value, limit)
        });
        if let Some(limit) = limit {
            meter.record(limit);
        }
        value
    }
}
