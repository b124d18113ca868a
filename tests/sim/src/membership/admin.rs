//! The requests of the operator and of the workload, and a record of their results.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    time::Duration,
};

use bytes::Bytes;
use prost::Message;
use tidegate_authn::{RECOVERY_PURPOSE, RECOVERY_REQUEST_PURPOSE, RecoveryKey};
use tidegate_client::{Client, Credentials, Operation, Retries};
use tidegate_proto::{
    iam::v1::{CreateAccessKeyRequest, CreateUserRequest, DeleteAccessKeyRequest},
    membership::v1::{
        GroupRecovery, PlannedGroup, RecoverClusterRequest, RecoverClusterResponse,
        RecoverClusterWithKeyRequest, RecoverClusterWithKeyResponse, RecoveryPlan,
    },
};

use crate::{
    BoxError,
    network::{EPOCH, client, elapsed},
    world::observer::SharedObserver,
};

pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How long a command is retried on different nodes.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(5);
pub(super) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
const RECOVERY_ATTEMPTS_MAX: u32 = 6;
const PAUSE: Duration = Duration::from_millis(200);
const RECOVER_PATH: &str = "/tidegate.membership.v1.MembershipService/RecoverClusterWithKey";
/// The private recovery key, from RFC 8410, section 10.3.
const RECOVERY_KEY: &str = "-----BEGIN PRIVATE KEY-----\n\
     MC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC\n-----END PRIVATE KEY-----\n";

/// The operator's actions and the cluster's acknowledgments.
#[derive(Default)]
pub(super) struct Ledger {
    requests: usize,
    /// The steps and their results, for the failure report.
    pub(super) journal: Vec<String>,
    /// Names of the coverage counters to increment.
    pub(super) events: Vec<&'static str>,
    /// The number of commands in flight.
    pub(super) pending: usize,
    pub(super) users: BTreeSet<String>,
    /// An access key, and its user.
    pub(super) key: Option<(String, Credentials)>,
    pub(super) is_key_deleted: bool,
    pub(super) faults_ended: bool,
    /// The voters of a recovery that started and did not succeed.
    pub(super) unfinished_recovery: Option<Vec<u64>>,
    /// The node that was chosen to continue each group and generation.
    pub(super) seeds: BTreeMap<(u32, u32), u64>,
    /// When the recovery of each group and generation succeeded.
    finished: BTreeMap<(u32, u32), Duration>,
}

impl Ledger {
    /// Returns true if an alarm's log line reports the seed of an interrupted recovery that was not
    /// finished yet. To the old voters, nothing proves that this node may sign.
    pub(super) fn reports_unfinished_recovery(&self, line: &str) -> bool {
        let Some(Ok(time)) = line.split_once("s ").map(|(time, _)| time.parse::<f64>()) else {
            return false;
        };
        let is_reported = |(&(group, generation), seed): (&(u32, u32), &u64)| {
            line.contains(&format!("of g{group}.{generation}:"))
                && line.contains(&format!("signed by n{seed}, which is not a voter"))
                && self.finished.get(&(group, generation)).is_none_or(|at| time < at.as_secs_f64())
        };
        self.events.contains(&"recoveries interrupted") && self.seeds.iter().any(is_reported)
    }
}

/// A handle for sending requests from the clients' host.
#[derive(Clone)]
pub(super) struct Admin {
    pub(super) ledger: Rc<RefCell<Ledger>>,
    pub(super) observer: SharedObserver,
}

impl Admin {
    pub(super) fn count(&self, event: &'static str) {
        self.ledger.borrow_mut().events.push(event);
    }

    pub(super) fn note(&self, time: Duration, text: &str) {
        tracing::info!(?time, "{text}");
        self.ledger.borrow_mut().journal.push(format!("{time:.2?} {text}"));
    }

    fn next_number(&self) -> usize {
        let mut ledger = self.ledger.borrow_mut();
        ledger.requests += 1;
        ledger.requests
    }

    /// Sends a request to one node after another, until it succeeds or all have had a chance.
    pub(super) async fn send<O: Operation>(&self, mut request: O) -> Result<O::Response, BoxError> {
        let (first, end) = (self.next_number(), elapsed() + COMMAND_TIMEOUT);
        if let Some(id) = request.request_id().filter(|id| id.is_empty()) {
            *id = format!("request-{first}");
        }
        let mut attempts = 0;
        loop {
            let nodes: Vec<u64> = self.observer.lock().with_directory.iter().copied().collect();
            let node = nodes.get((first + attempts) % nodes.len().max(1)).copied().unwrap_or(1);
            attempts += 1;
            let error = match client(node, REQUEST_TIMEOUT)?.send(&request).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            if elapsed() > end || (attempts >= nodes.len() && !error.retryable()) {
                return Err(format!("{} at n{node}: {error}", error.reason()).into());
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Creates a user, and returns its name.
    pub(super) async fn write(self) -> Result<String, BoxError> {
        let name = format!("user-{}", self.next_number());
        self.send(CreateUserRequest { user_name: name.clone(), ..Default::default() }).await?;
        self.ledger.borrow_mut().users.insert(name.clone());
        self.count("writes acknowledged");
        Ok(name)
    }

    /// Writes until the faults end.
    pub(super) async fn run_workload(self) {
        while !self.ledger.borrow().faults_ended {
            drop(self.clone().write().await);
            tokio::time::sleep(PAUSE).await;
        }
    }

    pub(super) async fn create_key(self) -> Result<(), BoxError> {
        let user = self.clone().write().await?;
        let request = CreateAccessKeyRequest { user_name: user.clone(), ..Default::default() };
        let created = self.send(request).await?.access_key.unwrap_or_default();
        let key = Credentials {
            access_key_id: created.access_key.unwrap_or_default().access_key_id,
            secret_access_key: created.secret_access_key,
            session_token: None,
        };
        self.ledger.borrow_mut().key = Some((user, key));
        Ok(())
    }

    pub(super) async fn delete_key(self) -> Result<(), BoxError> {
        let (user_name, key) = self.ledger.borrow().key.clone().ok_or("no key was created")?;
        let access_key_id = key.access_key_id;
        let request = DeleteAccessKeyRequest { user_name, access_key_id, ..Default::default() };
        match self.send(request).await {
            Err(error) if !error.to_string().starts_with("NO_SUCH") => return Err(error),
            _ => self.ledger.borrow_mut().is_key_deleted = true,
        }
        Ok(())
    }

    /// Previews, signs and executes a recovery, as the CLI does. Returns the recovered groups.
    pub(super) async fn recover(
        self,
        voters: Vec<u64>,
        is_changing: bool,
    ) -> Result<Vec<u32>, BoxError> {
        let key = RecoveryKey::from_pem(RECOVERY_KEY).map_err(|e| format!("invalid key: {e}"))?;
        let retries = Retries {
            max_attempts: 1,
            attempt_timeout: RECOVERY_TIMEOUT,
            total_timeout: RECOVERY_TIMEOUT,
            ..Retries::default()
        };
        let coordinator = *voters.first().ok_or("a recovery needs a voter")?;
        let client = client(coordinator, RECOVERY_TIMEOUT)?.with_retries(retries);
        let mut request = RecoverClusterRequest { voters: voters.clone(), ..Default::default() };
        let preview = send_with_key(&client, &key, &request).await?;
        self.begin_recovery(&preview.groups, &voters)?;
        if is_changing {
            self.count("recoveries during a change");
        }
        let planned = |g: &GroupRecovery| PlannedGroup {
            group: g.group,
            generation: g.generation,
            seeds: vec![g.seed, g.fallback_seed],
            resumes: g.resumes,
            seed_keys: g.seed_keys.clone(),
        };
        let plan = RecoveryPlan {
            cluster_id: preview.cluster_id,
            voters,
            groups: preview.groups.iter().map(planned).collect(),
            coordinator: preview.coordinator,
            not_after_ms: u64::try_from((EPOCH + elapsed() + Duration::from_hours(1)).as_millis())?,
        };
        request.execute = true;
        request.plan = plan.encode_to_vec().into();
        request.plan_signature =
            Bytes::copy_from_slice(&key.sign(RECOVERY_PURPOSE, &[&request.plan]));
        let result = send_with_key(&client, &key, &request).await;
        let groups = result.inspect_err(|_| self.count("recoveries interrupted"))?.groups;
        self.ledger.borrow_mut().unfinished_recovery = None;
        let finished = groups.iter().map(|g| ((g.group, g.generation), elapsed()));
        self.ledger.borrow_mut().finished.extend(finished);
        self.count("recoveries");
        if groups.iter().any(|group| group.generation > 0) {
            self.count("recoveries of a recovered group");
        }
        Ok(groups.iter().map(|group| group.group).collect())
    }

    /// Records a recovery. Two that cannot see each other would start the same generation twice,
    /// so the operator accepts a second seed only once all surviving nodes are reachable.
    fn begin_recovery(&self, groups: &[GroupRecovery], voters: &[u64]) -> Result<(), BoxError> {
        let (mut ledger, mut observer) = (self.ledger.borrow_mut(), self.observer.lock());
        let conflicts = groups.iter().any(|g| {
            ledger.seeds.get(&(g.group, g.generation)).is_some_and(|seed| *seed != g.seed)
        });
        if conflicts && !ledger.faults_ended {
            return Err("not confirmed, because an earlier recovery chose another seed".into());
        }
        observer.may_fork |= conflicts;
        observer.recovery_started = true;
        ledger.seeds.extend(groups.iter().map(|g| ((g.group, g.generation), g.seed)));
        ledger.unfinished_recovery = Some(voters.to_vec());
        Ok(())
    }
}

/// Sends a request that is signed together with the node's challenge.
async fn send_with_key(
    client: &Client,
    key: &RecoveryKey,
    request: &RecoverClusterRequest,
) -> Result<RecoverClusterResponse, BoxError> {
    let request = request.encode_to_vec().into();
    let mut signed = RecoverClusterWithKeyRequest { request, ..Default::default() };
    let mut last_error: BoxError = "the challenge keeps changing".into();
    let end = elapsed() + RECOVERY_TIMEOUT / 2;
    for _ in (0..RECOVERY_ATTEMPTS_MAX).take_while(|_| elapsed() < end) {
        let signature = key.sign(RECOVERY_REQUEST_PURPOSE, &[&signed.challenge, &signed.request]);
        signed.signature = Bytes::copy_from_slice(&signature);
        match client.call::<_, RecoverClusterWithKeyResponse>(RECOVER_PATH, &signed).await {
            Ok(RecoverClusterWithKeyResponse { recovery: Some(recovery), .. }) => {
                return Ok(recovery);
            }
            Ok(response) => signed.challenge = response.challenge,
            Err(error) if error.retryable() => {
                last_error = error.into();
                tokio::time::sleep(PAUSE).await;
            }
            Err(error) => return Err(error.into()),
        }
    }
    Err(last_error)
}
