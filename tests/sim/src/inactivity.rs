//! Scenario: days pass on the development clock while a node is isolated and leaders change.
//!
//! - Nobody is disabled for inactivity while a node is isolated.
//! - A disabled user was unused for the whole period, on every node, and had been warned in time.
//! - Once all nodes are connected, everyone else who meets those conditions is disabled.
//! - An end date is recorded even while a node is isolated, and never early.
//! - Every node accepts a key until its maximum age, and rejects it afterwards.

use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime},
};

use rand::{RngExt, SeedableRng, seq::IndexedRandom as _};
use rand_chacha::ChaCha8Rng;
use tidegate_client::{Client, Credentials};
use tidegate_proto::{
    cluster::v1::SetClockRequest,
    compliance::v1::{
        ControlUpdate, ListInactiveIdentitiesRequest, ListUserStatusesRequest, SetControlsRequest,
        UpdateUserStatusRequest,
    },
    iam::v1::{CreateAccessKeyRequest, CreateUserRequest},
    membership::v1::TransferLeaderRequest,
    sts::v1::GetCallerIdentityRequest,
};
use turmoil::Sim;

use crate::{
    BoxError,
    counts::Counts,
    harness::Harness,
    hostile::retry,
    network::{EPOCH, client},
    outcome::Outcome,
    plan::{NODES, VOTERS},
    workload::Observations,
    world::SimCluster,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
const DAY: Duration = Duration::from_hours(24);
const INACTIVE_DAYS: u32 = 10;
const WARNING_DAYS: u32 = 3;
const ROUNDS: u32 = 4;
const ROUND_DAYS: u32 = 4;
/// Falls between the last round and the step after it.
const KEY_AGE_DAYS: u32 = ROUNDS * ROUND_DAYS + 1;
const END_DAY: u32 = 6;
/// Time for a node to write a use and for a leader to act on it, in milliseconds.
const REACTION_MS: u64 = 2_500;

/// When a user makes requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Habit {
    Never,
    Always,
    /// Only at the isolated node, and only after a warning.
    LastMinute,
    Random,
    /// Always, until the end date.
    Temporary,
}

const HABITS: [Habit; 6] = [
    Habit::Never,
    Habit::Always,
    Habit::LastMinute,
    Habit::Random,
    Habit::Random,
    Habit::Temporary,
];

/// A user and what the checker knows about them. Times are in days since the start.
#[derive(Clone)]
struct Subject {
    name: String,
    habit: Habit,
    key: Credentials,
    last_used: u32,
    /// When a warning was first seen since the last use.
    warned: Option<u32>,
    is_disabled: bool,
}

impl Subject {
    fn is_overdue(&self, day: u32) -> bool {
        day >= self.last_used + INACTIVE_DAYS
            && self.warned.is_some_and(|warned| day >= warned + WARNING_DAYS)
    }
}

fn ensure(condition: bool, violation: impl Into<BoxError>) -> Result<(), BoxError> {
    if condition { Ok(()) } else { Err(violation.into()) }
}

fn operator(node: u64) -> Result<Client, BoxError> {
    Ok(client(node, REQUEST_TIMEOUT)?)
}

async fn prepare() -> Result<Vec<Subject>, BoxError> {
    let operator = operator(1)?;
    let update = ControlUpdate {
        inactive_days: Some(INACTIVE_DAYS),
        inactive_warning_days: Some(WARNING_DAYS),
        key_age_days_max: Some(KEY_AGE_DAYS),
        ..Default::default()
    };
    let request = SetControlsRequest { update: Some(update), ..Default::default() };
    retry(async || Ok(operator.send(&request).await?)).await?;
    let mut subjects = Vec::new();
    for (number, habit) in HABITS.into_iter().enumerate() {
        let name = format!("{habit:?}{number}");
        operator.send(&CreateUserRequest { user_name: name.clone(), ..Default::default() }).await?;
        let request = CreateAccessKeyRequest { user_name: name.clone(), ..Default::default() };
        let key = operator.send(&request).await?.access_key.unwrap_or_default();
        let key = Credentials {
            access_key_id: key.access_key.unwrap_or_default().access_key_id,
            secret_access_key: key.secret_access_key,
            session_token: None,
        };
        if habit == Habit::Temporary {
            let end_date = Some((SystemTime::UNIX_EPOCH + EPOCH + DAY * END_DAY).into());
            let user_name = name.clone();
            operator
                .send(&UpdateUserStatusRequest { user_name, end_date, ..Default::default() })
                .await?;
        }
        subjects.push(Subject { name, habit, key, last_used: 0, warned: None, is_disabled: false });
    }
    Ok(subjects)
}

async fn use_key(node: u64, key: Credentials) -> Result<(), BoxError> {
    operator(node)?.with_credentials(key).send(&GetCallerIdentityRequest {}).await?;
    Ok(())
}

async fn advance_clock(node: u64, day: u32) -> Result<(), BoxError> {
    let advance = Some((DAY * ROUND_DAYS).try_into()?);
    let request_id = format!("day-{day}");
    let request = SetClockRequest { request_id, advance, ..Default::default() };
    retry(async || Ok(operator(node)?.send(&request).await.map(drop)?)).await
}

/// Returns the names of the users who are recorded as disabled for `cause`.
async fn disabled(node: u64, cause: &str) -> Result<BTreeSet<String>, BoxError> {
    let statuses = operator(node)?.send(&ListUserStatusesRequest::default()).await?.statuses;
    Ok(statuses.into_iter().filter(|s| s.cause == cause).map(|s| s.user_name).collect())
}

/// Waits until the controller has nothing left to do, and returns the warned users.
async fn settle(node: u64) -> Result<BTreeSet<String>, BoxError> {
    retry(async || {
        let listed = operator(node)?.send(&ListInactiveIdentitiesRequest::default()).await?;
        let is_settled = listed.missing_nodes.is_empty()
            && listed.identities.iter().all(|identity| identity.state == "warned");
        ensure(is_settled, format!("enforcement does not finish: {listed:?}"))?;
        let users = listed.identities.into_iter().filter(|i| i.access_key_id.is_empty());
        Ok(users.map(|identity| identity.user_name).collect())
    })
    .await
}

struct InactivityTest<'a, 'b> {
    stage: Harness<'a, 'b>,
    random: ChaCha8Rng,
    counts: Counts,
    subjects: Vec<Subject>,
    day: u32,
}

impl InactivityTest<'_, '_> {
    fn run_client<T: 'static>(
        &mut self,
        check: impl Future<Output = Result<T, BoxError>> + 'static,
    ) -> Result<T, BoxError> {
        self.stage.run_client(&format!("client-{}", self.random.random::<u64>()), check)
    }

    fn round(&mut self) -> Result<(), BoxError> {
        // Only a voter can verify a key while it is isolated.
        let isolated = VOTERS.choose(&mut self.random).copied().ok_or("no voters")?;
        let connected = VOTERS.into_iter().find(|voter| *voter != isolated).ok_or("no majority")?;
        if self.random.random() {
            let request = TransferLeaderRequest { id: isolated, groups: Vec::new() };
            self.run_client(retry(async move || Ok(operator(connected)?.send(&request).await?)))?;
            self.counts.add("leaders isolated", 1);
        }
        self.stage.isolate(isolated, true);
        self.make_requests(isolated, connected)?;
        self.stage.advance(REACTION_MS)?;
        if self.random.random_bool(0.3) {
            self.stage.cluster.cut_power(self.stage.sim, isolated, 0);
            self.stage.cluster.restart(self.stage.sim, isolated);
            self.counts.add("isolated nodes restarted", 1);
        }
        self.run_client(advance_clock(connected, self.day))?;
        self.day += ROUND_DAYS;
        self.stage.advance(REACTION_MS)?;
        self.check_isolated(connected)?;
        self.stage.isolate(isolated, false);
        self.check_connected(connected)
    }

    fn make_requests(&mut self, isolated: u64, connected: u64) -> Result<(), BoxError> {
        let mut subjects = self.subjects.clone();
        for subject in subjects.iter_mut().filter(|subject| !subject.is_disabled) {
            let node = match subject.habit {
                Habit::Always | Habit::Temporary => connected,
                Habit::LastMinute if subject.warned.is_some() => isolated,
                Habit::Random if self.random.random_bool(0.3) => isolated,
                _ => continue,
            };
            let key = subject.key.clone();
            self.run_client(retry(async move || use_key(node, key.clone()).await))?;
            if node == isolated && subject.warned.is_some() {
                self.counts.add("warned users seen only by an isolated node", 1);
            }
            (subject.last_used, subject.warned) = (self.day, None);
        }
        self.subjects = subjects;
        Ok(())
    }

    fn check_isolated(&mut self, node: u64) -> Result<(), BoxError> {
        let names = self.run_client(async move { disabled(node, "inactivity").await })?;
        let early = self.subjects.iter().find(|s| !s.is_disabled && names.contains(&s.name));
        if let Some(subject) = early {
            return Err(format!("{} was disabled while a node was isolated", subject.name).into());
        }
        let has_ended = self.day > END_DAY;
        self.run_client(retry(async move || {
            let ended = disabled(node, "end-date").await?;
            ensure(ended.len() == usize::from(has_ended), format!("ended users: {ended:?}"))
        }))?;
        for subject in self.subjects.iter_mut().filter(|s| s.habit == Habit::Temporary) {
            subject.is_disabled = has_ended;
        }
        Ok(())
    }

    fn check_connected(&mut self, node: u64) -> Result<(), BoxError> {
        let warned = self.run_client(settle(node))?;
        let names = self.run_client(async move { disabled(node, "inactivity").await })?;
        let day = self.day;
        for subject in self.subjects.iter_mut().filter(|subject| !subject.is_disabled) {
            let name = &subject.name;
            subject.is_disabled = names.contains(name);
            let history =
                format!("used on day {}, warned: {:?}", subject.last_used, subject.warned);
            ensure(
                subject.is_disabled == subject.is_overdue(day),
                format!("{name} ({history}) is disabled: {}", subject.is_disabled),
            )?;
            if subject.is_disabled {
                self.counts.add("users disabled", 1);
                continue;
            }
            let is_due = day >= subject.last_used + INACTIVE_DAYS - WARNING_DAYS;
            ensure(warned.contains(name) == is_due, format!("{name} ({history}): wrong warning"))?;
            subject.warned = subject.warned.or(is_due.then_some(day));
        }
        Ok(())
    }

    fn check_key_age(&mut self) -> Result<(), BoxError> {
        let active = self.subjects.iter().find(|subject| subject.habit == Habit::Always);
        let (key, day) = (active.ok_or("no active user")?.key.clone(), self.day);
        self.run_client(async move {
            for (node, _) in NODES {
                retry(async || use_key(node, key.clone()).await).await?;
            }
            advance_clock(1, day).await?;
            for (node, _) in NODES {
                retry(async || {
                    let error = use_key(node, key.clone()).await.err();
                    let error = error.map_or_default(|error| error.to_string());
                    ensure(error.contains("maximum key age"), format!("n{node} replied `{error}`"))
                })
                .await?;
            }
            Ok(())
        })
    }
}

/// Runs the scenario for one seed.
pub(crate) fn run(
    sim: &mut Sim<'_>,
    cluster: &mut SimCluster,
    seed: u64,
) -> Result<Outcome, BoxError> {
    let mut stage = Harness { sim, cluster };
    let subjects = stage.run_client("prepare", prepare())?;
    // The first node to be isolated must know the keys.
    stage.advance(REACTION_MS)?;
    let (random, counts) = (ChaCha8Rng::seed_from_u64(seed), Counts::default());
    let mut test = InactivityTest { stage, random, counts, subjects, day: 0 };
    let result = (0..ROUNDS).try_for_each(|_| test.round()).and_then(|()| test.check_key_age());
    let violation = result.err().map(|error| format!("day {}: {error}", test.day));
    Ok(Outcome {
        observations: Observations::default(),
        violations: violation.into_iter().collect(),
        faults: Vec::new(),
        counts: test.counts,
        simulated: test.stage.sim.elapsed(),
    })
}
