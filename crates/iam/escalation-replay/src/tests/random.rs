//! Compares the search with enforcement on random organizations. Replay finds false alarms, and the
//! random walk finds missed paths.

use std::collections::BTreeMap;

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use tidegate_account_analysis::snapshot_account;
use tidegate_model::{
    Command,
    compliance::{ChangeUserStatus, StatusChange, StatusUpdate},
};
use tidegate_policy_analysis::{
    escalation::{Call, Options, Outcome, Path, Report, STEP_ACTIONS, StartKind, search},
    snapshot::Snapshot,
};

use super::{NOW, generator, options, walk::walk};
use crate::{Sandbox, commands::Target};

/// A low limit keeps the tests fast. It also shows that a search which was cut off reports neither
/// a false path nor "no path".
const WORK_LIMIT: usize = 800;

/// Seeds whose paths together have every step. If a change to the generator or the search loses a
/// step, the release check prints a seed that has it.
const COVERING_SEEDS: [u64; 13] = [10, 14, 22, 24, 35, 39, 42, 50, 56, 61, 62, 78, 85];

/// A random organization with the result of searching it.
struct Trial {
    seed: u64,
    sandbox: Sandbox,
    report: Report,
}

/// The coverage of the trials so far.
#[derive(Debug, Default)]
struct Tally {
    /// The actions in confirmed paths, each with a seed that has it.
    actions: BTreeMap<String, u64>,
    counts: BTreeMap<&'static str, usize>,
    disagreements: Vec<String>,
}

impl Tally {
    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn assert_agreement(&self) {
        println!("seeds by step: {:?}\n{:#?}", self.actions, self.counts);
        assert!(self.disagreements.is_empty(), "\n{}", self.disagreements.join("\n"));
    }

    fn assert_every_step_occurred(&self) {
        // These steps are never certain.
        let is_external = |action: &str| {
            ["Provider", "RoleWith", "PassRole", "InstanceProfile"]
                .iter()
                .any(|p| action.contains(p))
        };
        let is_missing =
            |action: &&&str| !is_external(action) && !self.actions.contains_key(**action);
        let missing: Vec<_> = STEP_ACTIONS.iter().filter(is_missing).collect();
        assert!(missing.is_empty(), "no confirmed path has {missing:?}");
    }

    /// Fails if the walk is too weak for its failures to mean anything.
    fn assert_walk_finds_paths(&self) {
        let (found, all) = (self.counts["controls that escalated"], self.counts["controls"]);
        assert!(found >= 10 && found * 2 > all, "{found} of {all}");
        assert!(self.counts["walks from principals without a path"] >= 30);
    }
}

/// Gives users random credentials and statuses, and tags the policies.
fn add_live_facts(sandbox: &mut Sandbox, account: u64, rng: &mut ChaCha8Rng) {
    let state = sandbox.account(account).unwrap();
    // Without a root key, the lockout check would protect the last administrator.
    let (root_key, _) = sandbox.new_access_key(&state, "");
    sandbox.arrange(account, root_key).unwrap();
    for user in state.users().map(|user| &user.value.name) {
        let calls = [Call::DeleteAccessKey, Call::UpdateLoginProfile, Call::DeactivateMfaDevice];
        for call in calls.iter().filter(|_| rng.random_bool(0.5)) {
            sandbox.supply_credentials(account, user, call).unwrap();
        }
        let change = Some(match rng.random_range(0..15) {
            0 => StatusChange::Disable("on leave".into()),
            1 => StatusChange::RequireMfa(true),
            2 if sandbox.account(account).unwrap().password(user).is_none() => {
                StatusChange::Update(StatusUpdate { is_service: Some(true), ..Default::default() })
            }
            _ => continue,
        });
        let command = Command::ChangeUserStatus(ChangeUserStatus { user: user.clone(), change });
        sandbox.arrange(account, command).unwrap();
    }
    for arn in state.policies().map(|policy| state.policy_arn(&policy.meta)) {
        let tag = Call::Tag { tags: [("team".into(), "blue".into())].into() };
        sandbox.arrange(account, Target::new(&arn).change(tag, &[0; 16]).unwrap()).unwrap();
    }
}

impl Trial {
    /// Searches the export for every fourth seed. For the others, it searches the copy as a node
    /// would, after adding what an export lacks.
    fn new(seed: u64, work_limit: usize) -> Self {
        let export = generator::organization(seed);
        let mut sandbox = Sandbox::from_export(&export, NOW).unwrap();
        let (mut input, mut rng) = (Snapshot::default(), ChaCha8Rng::seed_from_u64(seed));
        sandbox.has_credentials = !seed.is_multiple_of(4);
        if sandbox.has_credentials {
            for &id in export.accounts.keys() {
                add_live_facts(&mut sandbox, id.as_u64(), &mut rng);
                let state = sandbox.view.account(id).unwrap();
                input.accounts.insert(id, snapshot_account(&sandbox.view, state, NOW).unwrap());
            }
        } else {
            input = export.snapshot(|_| true).unwrap();
        }
        let options = Options { work_limit, ..options() };
        Self { seed, sandbox, report: search(&input, &options, &|| true) }
    }

    fn replay_paths(&self, tally: &mut Tally) {
        tally.count("organizations");
        for finding in &self.report.findings {
            for outcome in
                [&finding.outcome].into_iter().chain(&finding.beyond).chain(&finding.onward)
            {
                tally.count(match outcome {
                    Outcome::Certain(path) if path.steps.is_empty() => "already administrators",
                    Outcome::Certain(_) => "certain",
                    Outcome::Conditional(_) => "conditional",
                    Outcome::Possible(_) => "possible",
                    Outcome::Unknown { .. } => "unknown",
                    Outcome::NoPath => "no path",
                });
                if let Some(path) = outcome.path() {
                    self.replay(
                        &finding.principal,
                        path,
                        matches!(outcome, Outcome::Certain(_)),
                        tally,
                    );
                }
            }
        }
    }

    fn replay(&self, start: &str, path: &Path, is_certain: bool, tally: &mut Tally) {
        let replay = self.sandbox.replay(start, path, &options());
        if replay.is_confirmed() != is_certain || replay.has_failed() {
            let steps = path.steps.iter().zip(&replay.steps).chain([(&*path.end, &replay.goal)]);
            let lines = steps.map(|(step, outcome)| format!("{}: {step}: {outcome}", step.actor));
            self.disagree(start, "has a false path", &lines.collect::<Vec<_>>(), tally);
        }
        for step in path.steps.iter().filter(|_| replay.is_confirmed()) {
            tally.actions.insert(step.action.clone(), self.seed);
            if let Call::AssumeRole { tags, source_identity, .. } = &step.call {
                tally.actions.extend(tags.keys().map(|_| ("sts:TagSession".to_owned(), self.seed)));
                tally.actions.extend(
                    source_identity.iter().map(|_| ("sts:SetSourceIdentity".to_owned(), self.seed)),
                );
            }
        }
    }

    /// Walks `count` times from each principal without a path. As a control, it does the same from
    /// each principal with a certain path.
    fn walk(&self, count: usize, length: usize, tally: &mut Tally) {
        let mut rng = ChaCha8Rng::seed_from_u64(self.seed);
        let findings = self.report.findings.iter();
        for finding in findings.filter(|f| matches!(f.kind, StartKind::User | StartKind::Role)) {
            let start = &finding.principal;
            let mut walks = (0..count).map(|_| walk(&self.sandbox, start, length, &mut rng));
            // The walk looks for a full administrator.
            let is_limited = finding.outcome.path().is_some_and(|p| !p.exceptions.is_empty());
            let first = if is_limited { &Outcome::NoPath } else { &finding.outcome };
            match finding.beyond.as_ref().unwrap_or(first) {
                Outcome::NoPath => {
                    let walks =
                        walks.inspect(|_| tally.count("walks from principals without a path"));
                    if let Some(calls) = walks.flatten().min_by_key(Vec::len) {
                        self.disagree(start, "has a missed path", &calls, tally);
                    }
                }
                Outcome::Certain(path) if !path.steps.is_empty() && path.exceptions.is_empty() => {
                    tally.count("controls");
                    if walks.any(|calls| calls.is_some()) {
                        tally.count("controls that escalated");
                    }
                }
                _ => {}
            }
        }
    }

    fn disagree(&self, start: &str, problem: &str, calls: &[String], tally: &mut Tally) {
        let (seed, calls) = (self.seed, calls.join("\n    "));
        tally.disagreements.push(format!("seed {seed}: {start} {problem}\n    {calls}"));
    }
}

#[test]
fn confirms_every_certain_path() {
    let mut tally = Tally::default();
    for seed in COVERING_SEEDS {
        Trial::new(seed, WORK_LIMIT).replay_paths(&mut tally);
    }
    tally.assert_agreement();
    tally.assert_every_step_occurred();
}

#[test]
fn a_random_walk_finds_no_missed_path() {
    let mut tally = Tally::default();
    for seed in 0..8 {
        let trial = Trial::new(seed, WORK_LIMIT);
        trial.replay_paths(&mut tally);
        trial.walk(1, 12, &mut tally);
    }
    tally.assert_agreement();
    tally.assert_walk_finds_paths();
}

mod release {
    use std::time::{Duration, Instant};

    use super::{Tally, Trial};

    /// `TIDEGATE_TEST_SEED` is the first organization's seed.
    #[test]
    #[ignore = "release check"]
    #[expect(clippy::disallowed_methods, reason = "the walk lasts for a given time")]
    fn a_one_minute_walk_finds_no_missed_path() {
        let mut seed = std::env::var("TIDEGATE_TEST_SEED").map_or(0, |seed| seed.parse().unwrap());
        let (mut tally, mut walked) = (Tally::default(), Duration::ZERO);
        while walked.as_secs() < 60 {
            let trial = Trial::new(seed, 5_000);
            trial.replay_paths(&mut tally);
            let start = Instant::now();
            trial.walk(3, 25, &mut tally);
            walked += start.elapsed();
            seed += 1;
        }
        tally.assert_agreement();
        tally.assert_walk_finds_paths();
    }
}
