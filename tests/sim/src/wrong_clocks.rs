//! Scenario: the wall clocks of a subset of nodes jump forward or back, and are later corrected.
//!
//! - While a majority of voters have correct clocks, writes succeed and never get a wrong time.
//! - A node that disagrees with the majority does not lead or issue sessions, and is reported.
//! - If a majority was ahead, `doctor` reports the Raft group's time, and a reset repairs it.
//! - An operator whose clock disagrees with the majority cannot reset a Raft group's time.
//! - Afterwards, new sessions work, and revoked, expired or postdated ones do not.

use std::time::{Duration, SystemTime};

use futures::future::join_all;
use rand::{
    RngExt, SeedableRng,
    seq::{IndexedRandom as _, SliceRandom as _},
};
use rand_chacha::ChaCha8Rng;
use tidegate_client::{Client, Credentials};
use tidegate_doctor::{Sample, diagnose};
use tidegate_proto::{
    audit::v1::LookupEventsRequest,
    cluster::v1::DescribeNodeRequest,
    iam::v1::{CreateAccessKeyRequest, CreateRoleRequest, CreateUserRequest, PutRolePolicyRequest},
    membership::v1::{ResetGroupTimeRequest, TransferLeaderRequest},
    propagation::v1::GetReplicationStatusRequest,
    region::v1::RevokeSessionsBeforeRequest,
    sts::v1::{AssumeRoleRequest, GetCallerIdentityRequest},
};
use turmoil::Sim;

use crate::{
    BoxError,
    counts::Counts,
    harness::Harness,
    hostile::retry,
    network::{EPOCH, client, elapsed, host},
    operator::ACCOUNT,
    outcome::Outcome,
    plan::{NODES, VOTERS},
    workload::Observations,
    world::SimCluster,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);
/// Time for nodes to measure a change of the clocks and to act on it, in milliseconds.
const SETTLE_MS: u64 = 4_000;
/// How long a starting node waits for a voter before it trusts its own clock (ADR 26).
const WARM_UP: Duration = Duration::from_secs(1);
/// Jump sizes in seconds: an hour, two hours and a year.
const JUMPS: [i64; 3] = [3_600, 7_200, 365 * 86_400];
/// How many seconds a correct timestamp may be ahead of the simulation's time.
const TOLERANCE: i64 = 10;
const ALLOW_ALL: &str =
    r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}"#;

/// The nodes whose clocks are wrong, and by how much.
#[derive(Clone, Debug, Default)]
struct Jump {
    nodes: Vec<u64>,
    seconds: i64,
}

impl Jump {
    fn error(&self, node: u64) -> i64 {
        if self.nodes.contains(&node) { self.seconds } else { 0 }
    }

    /// Returns the error that a majority of the voters share.
    fn majority_error(&self) -> i64 {
        let wrong = VOTERS.iter().filter(|voter| self.nodes.contains(voter)).count();
        if 2 * wrong > VOTERS.len() { self.seconds } else { 0 }
    }

    fn is_outvoted(&self, node: u64) -> bool {
        self.error(node) != self.majority_error()
    }

    /// Returns a client whose clock matches the node's, so that its signatures are accepted.
    fn client(&self, node: u64) -> Result<Client, BoxError> {
        let start = Duration::from_secs(EPOCH.as_secs().saturating_add_signed(self.error(node)));
        let now = move || SystemTime::UNIX_EPOCH + start + elapsed();
        Ok(client(node, REQUEST_TIMEOUT)?.with_clock(now))
    }
}

fn ensure(condition: bool, violation: impl Into<BoxError>) -> Result<(), BoxError> {
    if condition { Ok(()) } else { Err(violation.into()) }
}

/// Creates a user, and returns by how many seconds its creation time is ahead.
async fn write(client: &Client, name: &str) -> Result<i64, BoxError> {
    let user_name = format!("{name}-{}", elapsed().as_micros());
    let response = client.send(&CreateUserRequest { user_name, ..Default::default() }).await?;
    let created = response.user.and_then(|user| user.create_date).ok_or("no creation time")?;
    Ok(created.seconds - i64::try_from((EPOCH + elapsed()).as_secs())?)
}

fn role_arn(role: &str) -> String {
    format!("arn:aws:iam::{ACCOUNT}:role/{role}")
}

async fn assume(client: &Client, user: &Credentials, role: &str) -> Result<Credentials, BoxError> {
    let (role_arn, role_session_name) = (role_arn(role), "clocks".to_owned());
    let request = AssumeRoleRequest { role_arn, role_session_name, ..Default::default() };
    let response = client.with_credentials(user.clone()).send(&request).await?;
    let session = response.credentials.ok_or("no credentials")?;
    Ok(Credentials {
        access_key_id: session.access_key_id,
        secret_access_key: session.secret_access_key,
        session_token: Some(session.session_token),
    })
}

/// Creates a user who can assume two roles. Returns its key and a revoked session.
async fn prepare() -> Result<(Credentials, Credentials), BoxError> {
    let operator = client(1, REQUEST_TIMEOUT)?;
    retry(async || write(&operator, "first").await).await?;
    operator.send(&CreateUserRequest { user_name: "ada".into(), ..Default::default() }).await?;
    let request = CreateAccessKeyRequest { user_name: "ada".into(), ..Default::default() };
    let key = operator.send(&request).await?.access_key.unwrap_or_default();
    let user = Credentials {
        access_key_id: key.access_key.unwrap_or_default().access_key_id,
        secret_access_key: key.secret_access_key,
        session_token: None,
    };
    let principal = format!(r#""Principal":{{"AWS":"arn:aws:iam::{ACCOUNT}:user/ada"}}"#);
    let statement = format!(r#"{{"Effect":"Allow","Action":"sts:AssumeRole",{principal}}}"#);
    for role in ["worker", "revoked"] {
        let create = CreateRoleRequest {
            role_name: role.into(),
            assume_role_policy_document: format!(
                r#"{{"Version":"2012-10-17","Statement":{statement}}}"#
            ),
            ..Default::default()
        };
        operator.send(&create).await?;
        let allow = PutRolePolicyRequest {
            role_name: role.into(),
            policy_name: "all".into(),
            policy_document: ALLOW_ALL.into(),
            ..Default::default()
        };
        operator.send(&allow).await?;
    }
    let revoked = retry(async || assume(&operator, &user, "revoked").await).await?;
    let role_arn = role_arn("revoked");
    operator.send(&RevokeSessionsBeforeRequest { role_arn, issued_before: None }).await?;
    Ok((user, revoked))
}

/// Returns the subjects of `doctor`'s findings for one check, and the leaders that nodes report.
async fn doctor(jump: &Jump, check: &str) -> Result<(Vec<String>, Vec<String>), BoxError> {
    let sample = async |node| {
        let (client, mut sample) = (jump.client(node)?, Sample::default());
        sample.name = host(node);
        sample.info.node = client.send(&DescribeNodeRequest {}).await?;
        sample.status = client.send(&GetReplicationStatusRequest {}).await?;
        Ok::<_, BoxError>(sample)
    };
    let samples = join_all(NODES.map(|(node, _)| sample(node))).await;
    let samples = samples.into_iter().collect::<Result<Vec<_>, _>>()?;
    let findings = diagnose(None, &samples, &[], &[], 0).into_iter();
    let groups = samples.iter().take(VOTERS.len()).flat_map(|sample| &sample.status.groups);
    Ok((
        findings.filter(|finding| finding.check == check).map(|finding| finding.subject).collect(),
        groups.map(|group| group.leader.clone()).collect(),
    ))
}

/// Writes and requests a session at every node, before it can have measured the jump. After a
/// restart, the voters may still be starting when a node's warm-up ends.
async fn check_immediately(
    jump: Jump,
    user: Credentials,
    restarted_at: Option<Duration>,
) -> Result<(), BoxError> {
    let latest = jump.majority_error().max(0) + TOLERANCE;
    let check = async |node| {
        let client = jump.client(node)?;
        let name = host(node);
        let issue = async { assume(&client, &user, "worker").await.ok().map(|_| elapsed()) };
        let (ahead, issued_at) = tokio::join!(write(&client, &name), issue);
        let ahead = ahead.unwrap_or_default();
        ensure(ahead <= latest, format!("a write at n{node} is dated {ahead} s ahead"))?;
        // Until a node has read the clocks that jumped, it cannot know that it is the outlier.
        let must_refuse = jump.majority_error() == 0 && jump.is_outvoted(node);
        let is_excused = |at| restarted_at.is_some_and(|restart| at >= restart + WARM_UP);
        let is_wrong = must_refuse && !issued_at.is_none_or(is_excused);
        ensure(!is_wrong, format!("n{node} issued a session"))
    };
    join_all(NODES.map(|(node, _)| check(node))).await.into_iter().collect()
}

/// Checks the cluster once it has reacted. Returns a session from the majority's clock.
async fn check_settled(jump: Jump, user: Credentials) -> Result<Credentials, BoxError> {
    let outvoted = NODES.map(|(node, _)| node).into_iter().filter(|node| jump.is_outvoted(*node));
    let outvoted: Vec<u64> = outvoted.collect();
    let names: Vec<String> = outvoted.iter().copied().map(host).collect();
    retry(async || {
        let (reported, leaders) = doctor(&jump, "clock-offset").await?;
        ensure(reported == names, format!("doctor reports the clocks of {reported:?}"))?;
        ensure(!leaders.iter().any(|l| names.contains(l)), format!("the leaders are {leaders:?}"))
    })
    .await?;
    for node in outvoted {
        let session = assume(&jump.client(node)?, &user, "worker").await;
        ensure(session.is_err(), format!("n{node} issued a session"))?;
    }
    let healthy = VOTERS.into_iter().find(|voter| !jump.is_outvoted(*voter));
    let healthy = healthy.ok_or("no majority")?;
    if jump.majority_error() != 0 {
        let operator = client(healthy, REQUEST_TIMEOUT)?;
        let error = operator.send(&ResetGroupTimeRequest { group: 1 }).await.err();
        let reason = error.map_or_default(|error| error.reason().to_owned());
        ensure(
            reason == "REQUEST_TIME_TOO_SKEWED",
            format!("a reset to a wrong time got `{reason}`"),
        )?;
    }
    let client = jump.client(healthy)?;
    let ahead = retry(async || write(&client, "settled").await).await?;
    let latest = jump.majority_error().max(0) + TOLERANCE;
    ensure(ahead <= latest, format!("a write is dated {ahead} s ahead"))?;
    // A node that restarts far ahead is too stale until it has heard from the new leaders.
    retry(async || match assume(&client, &user, "worker").await {
        Err(error) if error.to_string().contains("TOO_STALE") => Err(error),
        outcome => Ok(outcome),
    })
    .await?
}

/// Resets the Raft groups that `doctor` reports, as the operator, and returns their number.
async fn repair(was_ahead: bool, node: u64) -> Result<usize, BoxError> {
    let groups = retry(async || {
        let (skewed, _) = doctor(&Jump::default(), "clock-offset").await?;
        ensure(skewed.is_empty(), format!("doctor still reports the clocks of {skewed:?}"))?;
        Ok(doctor(&Jump::default(), "group-time").await?.0)
    })
    .await?;
    ensure(groups.is_empty() != was_ahead, format!("doctor reports the times of {groups:?}"))?;
    for group in &groups {
        let request = ResetGroupTimeRequest { group: group.trim_start_matches('g').parse()? };
        client(node, REQUEST_TIMEOUT)?.send(&request).await?;
    }
    Ok(groups.len())
}

/// Checks that every node accepts new sessions and rejects the `invalid` ones.
async fn check_recovered(user: Credentials, invalid: Vec<Credentials>) -> Result<(), BoxError> {
    let check = async |node| {
        let client = client(node, REQUEST_TIMEOUT)?;
        // A reset also ends the sessions that a node issues before it learns of the reset.
        let ahead = retry(async || {
            let fresh = client.with_credentials(assume(&client, &user, "worker").await?);
            write(&fresh, &host(node)).await
        })
        .await?;
        ensure(ahead <= TOLERANCE, format!("a write at n{node} is dated {ahead} s ahead"))?;
        for session in &invalid {
            let client = client.with_credentials(session.clone());
            let identity = client.send(&GetCallerIdentityRequest {}).await;
            ensure(identity.is_err(), format!("n{node} accepts an invalid session"))?;
        }
        Ok::<_, BoxError>(())
    };
    join_all(NODES.map(|(node, _)| check(node))).await.into_iter().collect()
}

/// Checks that a search without an end time finds the records that were written ahead of time.
async fn check_future_records(node: u64) -> Result<(), BoxError> {
    let start = SystemTime::UNIX_EPOCH + EPOCH + elapsed() + Duration::from_mins(30);
    let request = LookupEventsRequest { start_time: Some(start.into()), ..Default::default() };
    let events = client(node, REQUEST_TIMEOUT)?.send(&request).await?.events;
    ensure(!events.is_empty(), format!("a search at n{node} misses the records from the future"))
}

struct ClockTest<'a, 'b> {
    stage: Harness<'a, 'b>,
    random: ChaCha8Rng,
    counts: Counts,
    user: Credentials,
    /// Sessions that no node may accept.
    invalid: Vec<Credentials>,
}

impl ClockTest<'_, '_> {
    fn run_client<T: 'static>(
        &mut self,
        check: impl Future<Output = Result<T, BoxError>> + 'static,
    ) -> Result<T, BoxError> {
        self.stage.run_client(&format!("client-{}", self.random.random::<u64>()), check)
    }

    /// Picks a jump of `voters` voters and any subset of the other nodes.
    fn random_jump(&mut self, voters: usize, sign: i64) -> Jump {
        let mut nodes: Vec<u64> = VOTERS.sample(&mut self.random, voters).copied().collect();
        let others = NODES.map(|(node, _)| node).into_iter().filter(|node| !VOTERS.contains(node));
        nodes.extend(others.filter(|_| self.random.random()));
        Jump { nodes, seconds: sign * JUMPS.choose(&mut self.random).copied().unwrap_or_default() }
    }

    fn round(&mut self, jump: &Jump) -> Result<(), BoxError> {
        if let Some(id) = jump.nodes.first().copied().filter(|node| VOTERS.contains(node)) {
            let request = TransferLeaderRequest { id, groups: Vec::new() };
            self.run_client(retry(async move || {
                Ok(client(1, REQUEST_TIMEOUT)?.send(&request).await?)
            }))?;
        }
        if jump.majority_error() > 0 {
            // This session lasts an hour, so it expires by the Raft group's time.
            let user = self.user.clone();
            let session = self.run_client(retry(async move || {
                assume(&client(1, REQUEST_TIMEOUT)?, &user, "worker").await
            }))?;
            self.invalid.push(session);
        }
        for node in &jump.nodes {
            self.stage.cluster.set_clock_error(*node, jump.seconds * 1_000);
        }
        let restarted_at = self.random.random_bool(0.3).then(|| self.stage.sim.elapsed());
        if restarted_at.is_some() {
            // After a power failure, no node has a reading from before the jump.
            self.counts.add("starts with a wrong clock", jump.nodes.len() as u64);
            for (node, _) in NODES {
                self.stage.cluster.cut_power(self.stage.sim, node, 0);
                self.stage.cluster.restart(self.stage.sim, node);
            }
            self.stage.advance(self.random.random_range(100..1_500))?;
        }
        self.run_client(check_immediately(jump.clone(), self.user.clone(), restarted_at))?;
        self.stage.advance(SETTLE_MS)?;
        let session = self.run_client(check_settled(jump.clone(), self.user.clone()))?;
        if jump.majority_error() != 0 {
            self.invalid.push(session);
        }
        for node in &jump.nodes {
            self.stage.cluster.set_clock_error(*node, 0);
        }
        self.stage.advance(SETTLE_MS)?;
        let node = self.random.random_range(1..=5);
        let resets = self.run_client(repair(jump.majority_error() > 0, node))?;
        self.counts.add("group times reset", resets as u64);
        if jump.majority_error() > 0 {
            self.run_client(retry(async move || check_future_records(node).await))?;
        }
        let kind = if jump.majority_error() == 0 { "minority" } else { "majority" };
        self.counts.add(format!("jumps of a {kind}"), 1);
        self.run_client(check_recovered(self.user.clone(), self.invalid.clone()))
    }
}

/// Runs the scenario for one seed.
pub(crate) fn run(
    sim: &mut Sim<'_>,
    cluster: &mut SimCluster,
    seed: u64,
) -> Result<Outcome, BoxError> {
    let mut stage = Harness { sim, cluster };
    let (user, revoked) = stage.run_client("prepare", prepare())?;
    let (random, counts) = (ChaCha8Rng::seed_from_u64(seed), Counts::default());
    let mut test = ClockTest { stage, random, counts, user, invalid: vec![revoked] };
    let mut violations = Vec::new();
    // Every seed has the leader and a majority jump ahead, and any subset in each direction.
    let mut rounds = [(1..=1, 1), (2..=3, 1), (0..=3, 1), (0..=3, -1)];
    rounds.shuffle(&mut test.random);
    for (voters, sign) in rounds {
        let voters = test.random.random_range(voters);
        let jump = test.random_jump(voters, sign);
        if let Err(error) = test.round(&jump) {
            violations.push(format!("{jump:?}: {error}"));
            break;
        }
    }
    Ok(Outcome {
        observations: Observations::default(),
        violations,
        faults: Vec::new(),
        counts: test.counts,
        simulated: test.stage.sim.elapsed(),
    })
}
