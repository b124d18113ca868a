//! Checks that the cluster converges after the faults end, with only documented help.

use std::{collections::BTreeSet, time::Duration};

use futures::future::join_all;
use rand::seq::{IndexedRandom, SliceRandom};
use tidegate_client::Credentials;
use tidegate_doctor::Level;
use tidegate_proto::{
    cluster::v1::{Group, RemoveNodeRequest},
    sts::v1::GetCallerIdentityRequest,
};

use super::{
    admin::{Admin, REQUEST_TIMEOUT},
    executor::{Executor, LAST_NODE, registration},
    report::{Survey, describe_finding},
};
use crate::{
    BoxError,
    data_loss::list_users,
    network::{client, host},
    operator::GROUPS,
    scenario::Step,
    world::raft_rows::node_of,
};

/// How long the operator waits before each intervention.
const INTERVENTION_DELAY: Duration = Duration::from_secs(8);
/// Time allowed for convergence after the last intervention.
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(45);
const INTERVENTIONS_MAX: u32 = 8;

/// Checks that a node rejects the deleted `key` and has all `users`.
async fn check_data(
    node: u64,
    users: BTreeSet<String>,
    key: Option<Credentials>,
) -> Result<(), BoxError> {
    if let Some(key) = key {
        let client = client(node, REQUEST_TIMEOUT)?.with_credentials(key);
        if client.send(&GetCallerIdentityRequest {}).await.is_ok() {
            return Err("accepts a deleted key".into());
        }
    }
    let listed = list_users(node, None).await.map_err(|error| format!("fails reads: {error}"))?;
    match users.difference(&listed).next() {
        Some(user) => Err(format!("lacks the acknowledged {user}").into()),
        None => Ok(()),
    }
}

/// Returns the node on which a failed recovery tells the operator to retry, if any.
fn node_to_retry_on(error: &str) -> Option<u64> {
    let (subject, rest) = error.split_once(' ')?;
    subject.strip_prefix('n')?.parse().ok().filter(|_| rest.contains("retry on it"))
}

impl Executor<'_, '_> {
    /// Ends the faults. The members must converge, a node must join, and a majority must write.
    pub(super) fn check_liveness(&mut self) -> Result<(), BoxError> {
        self.execute(&Step::Heal)?;
        self.execute(&Step::Await)?;
        self.admin.ledger.borrow_mut().faults_ended = true;
        self.note("the faults have ended");
        let Some(survey) = self.converge(INTERVENTIONS_MAX)? else { return Ok(()) };

        self.note("the members have converged; a new node joins");
        self.require("register a node", |admin| async move {
            admin.send(registration(LAST_NODE)).await
        })?;
        self.start_with_peers(LAST_NODE, &survey.members, false);
        let Some(survey) = self.converge(0)? else { return Ok(()) };

        let groups = survey.cluster.unwrap_or_default().groups;
        let mut candidates: Vec<u64> = survey.members.into_iter().collect();
        candidates.retain(|node| groups.iter().any(|group| group.voters.contains(node)));
        candidates.shuffle(&mut self.random);
        for node in candidates {
            let keeps_majority = |group: &Group| {
                let others = group.voters.iter().filter(|n| **n != node && self.is_running(**n));
                2 * others.count() > group.voters.len()
            };
            if groups.iter().all(keeps_majority) {
                self.execute(&Step::Crash(node))?;
            }
        }
        self.require("write with a majority", Admin::write)?;
        self.require("write to the directory with a majority", |admin| async move {
            let request = RemoveNodeRequest { id: LAST_NODE, request_id: "last-write".to_owned() };
            admin.send(request).await
        })?;
        if self.present.iter().any(|node| !self.is_running(*node)) {
            self.admin.count("writes with a minority stopped");
        }
        self.admin.count("membership runs that converged");
        Ok(())
    }

    /// Waits until the cluster is healthy. Returns `None` if it reports an unavoidable fork, or
    /// that only a backup has its data.
    fn converge(&mut self, mut interventions: u32) -> Result<Option<Survey>, BoxError> {
        let mut since = self.sim.elapsed();
        loop {
            let (survey, problems) = self.find_problems()?;
            if let Some(fork) = survey.findings.iter().find(|finding| finding.check == "history") {
                if !self.admin.observer.lock().may_fork {
                    return Err(describe_finding(fork).into());
                }
                self.admin.count("unavoidable forks detected");
                return Ok(None);
            }
            if problems.is_empty() {
                return Ok(Some(survey));
            }
            let waited = self.sim.elapsed().saturating_sub(since);
            if waited > INTERVENTION_DELAY && interventions > 0 && self.intervene(&survey)? {
                interventions -= 1;
                since = self.sim.elapsed();
            } else if waited > CONVERGENCE_TIMEOUT {
                if self.needs_backup(&self.recovery_error, &survey.members)? {
                    self.admin.count("unavoidable restores advised");
                    return Ok(None);
                }
                return Err(format!(
                    "no convergence: {} (groups without a quorum of intact logs: {:?}; doctor \
                     suggests a recovery: {})",
                    problems.join("; "),
                    self.groups_without_quorum(&survey),
                    survey.suggests_recovery
                )
                .into());
            }
        }
    }

    /// Returns true if the operator's steps can leave two nodes with different entries.
    fn may_have_diverged(&self) -> bool {
        let observer = self.admin.observer.lock();
        observer.may_fork || !observer.contradicted_recoveries().is_empty()
    }

    /// Writes, and returns everything that distinguishes the cluster from a healthy one.
    fn find_problems(&mut self) -> Result<(Survey, Vec<String>), BoxError> {
        let may_fork = self.admin.observer.lock().may_fork;
        if may_fork || self.admin.observer.lock().recovery_started {
            // Only the writes from here on must survive.
            let mut ledger = self.admin.ledger.borrow_mut();
            ledger.users.clear();
            ledger.is_key_deleted = false;
        }
        let mut written = self.call(self.admin.clone().write())?.map(drop);
        if written.is_ok() && !self.admin.ledger.borrow().is_key_deleted {
            written = self.call(self.admin.clone().delete_key())?;
        }
        let mut problems: Vec<_> =
            written.err().iter().map(|e| format!("writes fail: {e}")).collect();
        let (users, key) = {
            let ledger = self.admin.ledger.borrow();
            let key = ledger.key.clone().filter(|_| ledger.is_key_deleted);
            (ledger.users.clone(), key.map(|(_, key)| key))
        };
        self.advance(2_000)?;
        let survey = self.survey()?;
        let (ready, unready): (Vec<u64>, Vec<u64>) =
            survey.members.iter().partition(|node| self.is_ready(**node));
        problems.extend(unready.iter().map(|node| format!("n{node} is not ready")));
        let checks: Vec<_> =
            ready.iter().map(|n| check_data(*n, users.clone(), key.clone())).collect();
        for (node, result) in ready.iter().zip(self.call(join_all(checks))?) {
            problems.extend(result.err().map(|error| format!("n{node} is ready but {error}")));
        }
        let groups = survey.cluster.iter().flat_map(|cluster| &cluster.groups);
        problems.extend(groups.filter_map(|group| self.check_voters(group)));
        // Alarms persist until a restart, so those of a fork outlast it.
        let has_diverged = self.may_have_diverged();
        let mut findings = survey.findings.iter().filter(|f| !has_diverged || f.check != "alarms");
        problems.extend(
            findings
                .find(|f| f.level == Level::Fail || f.check == "staleness")
                .map(describe_finding),
        );
        Ok((survey, problems))
    }

    /// Checks that the log of each voter in the directory has exactly those voters.
    fn check_voters(&self, group: &Group) -> Option<String> {
        if group.changing {
            return Some(format!("g{} is still changing", group.id));
        }
        let logs = group.voters.iter().filter_map(|node| self.cluster.stored_log(*node, group.id));
        let logs: Vec<_> = logs.collect();
        let ids: BTreeSet<u64> = logs.iter().map(|log| log.identity.id).collect();
        let agree = logs.len() == group.voters.len()
            && logs.iter().all(|log| !log.membership.is_joint() && log.membership.voters() == ids);
        (!agree).then(|| format!("the logs of g{} disagree with the directory's voters", group.id))
    }

    fn groups_without_quorum(&self, survey: &Survey) -> Vec<u32> {
        let has_quorum = |group: u32| {
            let Some(newest) = self.newest_log(group) else { return false };
            let is_intact = |id: &&u64| {
                let node = node_of(**id);
                self.present.contains(&node)
                    && survey.members.contains(&node)
                    && !self.rolled_back.contains_key(&(group, **id))
                    && self.cluster.stored_log(node, group).is_some_and(|log| {
                        log.identity.id == **id && !log.identity.is_abandoned && log.last.is_some()
                    })
            };
            let mut sets = newest.membership.configs.iter();
            sets.all(|set| 2 * set.ids.iter().filter(is_intact).count() > set.ids.len())
        };
        (0..=GROUPS).filter(|group| !has_quorum(*group)).collect()
    }

    /// Takes the documented steps that apply. Returns `false` if there are none.
    fn intervene(&mut self, survey: &Survey) -> Result<bool, BoxError> {
        if self.update_peers(survey) {
            return Ok(true);
        }
        let recovered = self.recover_if_needed(survey)?;
        Ok(recovered == Some(true)
            || self.replace_stuck_disks(survey)?
            || self.replace_absent_nodes(survey)?
            || recovered.is_some())
    }

    /// Replaces the disks of the nodes that `doctor` reports as stuck, as documented. Only an
    /// unavoidable fork may cause that: the nodes have entries that the voters have forgotten.
    fn replace_stuck_disks(&mut self, survey: &Survey) -> Result<bool, BoxError> {
        let stuck_nodes = |survey: &Survey| -> Vec<u64> {
            let is_stuck = |node: &u64| {
                survey.findings.iter().any(|f| f.check == "stuck" && f.subject == host(*node))
            };
            survey.members.iter().copied().filter(is_stuck).collect()
        };
        if stuck_nodes(survey).is_empty() || !self.may_have_diverged() {
            return Ok(false);
        }
        // A node that has just fetched those entries is not reported yet.
        self.advance(30_000)?;
        for node in stuck_nodes(&self.survey()?) {
            self.admin.count("stuck nodes replaced after a fork");
            self.execute(&Step::NewDisk(node))?;
        }
        Ok(true)
    }

    /// Restarts the unhealthy members that have no voter among their peers, or ask for a resync.
    fn update_peers(&mut self, survey: &Survey) -> bool {
        let Some(directory) = survey.cluster.as_ref().and_then(|c| c.groups.first()) else {
            return false;
        };
        let members = &survey.members & &self.present;
        // A named voter whose own store is empty cannot introduce another node.
        let joined = &members & &self.admin.observer.lock().with_directory;
        let mut updated = false;
        for &node in &members {
            let mut complaints =
                self.admin.observer.lock().readiness.get(&node).cloned().unwrap_or_default();
            let findings = survey
                .findings
                .iter()
                .filter(|f| f.level == Level::Fail && f.subject == host(node));
            complaints.extend(findings.map(|f| format!("{} {}", f.message, f.advice)));
            let resync = complaints.iter().any(|text| text.contains("--resync"));
            let mut is_outdated = false;
            self.cluster.configure(node, |config| {
                let is_peer = |n: &u64| config.peers.iter().any(|peer| peer.node == *n);
                let knows_voter = directory.voters.iter().any(|n| joined.contains(n) && is_peer(n));
                let knows_all = members.iter().all(|n| *n == node || is_peer(n));
                is_outdated = (resync && !config.resync) || !(knows_voter || knows_all);
            });
            if is_outdated && !complaints.is_empty() {
                self.note(&format!(
                    "restarting n{node} with the peers {members:?}, resync={resync}"
                ));
                self.admin.count(if resync { "resyncs" } else { "peer lists updated" });
                self.start_with_peers(node, &members, resync);
                updated = true;
            }
        }
        updated
    }

    /// Resumes a recovery, or runs one that is both suggested and necessary. Returns whether it
    /// succeeded, or `None` if none was attempted.
    fn recover_if_needed(&mut self, survey: &Survey) -> Result<Option<bool>, BoxError> {
        let lost = self.groups_without_quorum(survey);
        // After a recovery, an intact log may be halted or belong to an ended generation.
        let is_first = !self.admin.observer.lock().recovery_started;
        let unfinished = self.admin.ledger.borrow_mut().unfinished_recovery.take();
        let was_interrupted = self.admin.ledger.borrow().events.contains(&"recoveries interrupted");
        let is_needed = survey.suggests_recovery && (!lost.is_empty() || was_interrupted);
        let mut candidates: Vec<u64> =
            (&self.admin.observer.lock().with_directory & &survey.members).into_iter().collect();
        if candidates.iter().any(|node| survey.responses.contains_key(node)) {
            candidates.retain(|node| survey.responses.contains_key(node));
        }
        let chosen = candidates.choose(&mut self.random).filter(|_| is_needed).map(|n| vec![*n]);
        let Some(voters) = unfinished.or(chosen) else { return Ok(None) };
        self.note(&format!("groups without a quorum: {lost:?}"));
        let (mut result, mut stopped) = (self.recover(&voters)?, Vec::new());
        while let Some(node) = result.as_ref().err().and_then(|error| node_to_retry_on(error)) {
            result = self.recover(&[node])?;
            if result.is_err() {
                self.execute(&Step::Crash(node))?;
                stopped.push(node);
                result = self.recover(&voters)?;
            }
        }
        if result.as_ref().is_err_and(|error| error.contains("choose other voters"))
            && let Some(other) = candidates.iter().find(|node| !voters.contains(node))
        {
            result = self.recover(&[*other])?;
        }
        // The error asks for a voter that has the last entry, but does not name one.
        for other in candidates.iter().filter(|node| !voters.contains(node)) {
            if result.as_ref().is_err_and(|error| error.contains("choose a voter that has")) {
                result = self.recover(&[*other])?;
            }
        }
        for node in stopped {
            self.execute(&Step::Start(node))?;
        }
        self.recovery_error = result.clone().err().unwrap_or_default();
        match result {
            Ok(groups) if is_first && groups.iter().any(|group| !lost.contains(group)) => {
                Err(format!("recovered {groups:?}, but only {lost:?} had no quorum").into())
            }
            result => Ok(Some(result.is_ok())),
        }
    }

    /// Runs a recovery, and returns the recovered groups or the command's error. If an attempt has
    /// outdated the signed plan, the error asks for a retry.
    fn recover(&mut self, voters: &[u64]) -> Result<Result<Vec<u32>, String>, BoxError> {
        let mut attempt = || -> Result<_, BoxError> {
            self.note(&format!("Recover({voters:?})"));
            let recovery = self.admin.clone().recover(voters.to_vec(), self.is_changing());
            let result = self.call(recovery)?.map_err(|error| error.to_string());
            self.note(&format!("  {result:?}"));
            Ok(result)
        };
        match attempt()? {
            Err(error) if error.contains("the recovery plan does not") => attempt(),
            result => Ok(result),
        }
    }

    /// Replaces and then removes the members that `doctor` cannot reach and that will never run.
    fn replace_absent_nodes(&mut self, survey: &Survey) -> Result<bool, BoxError> {
        let Some(cluster) = &survey.cluster else { return Ok(false) };
        let absent = &survey.members - &self.present;
        let mut steps = Vec::new();
        for group in cluster.groups.iter().filter(|g| g.voters.iter().any(|n| absent.contains(n))) {
            let mut voters = group.voters.clone();
            voters.retain(|node| !absent.contains(node));
            if voters.len().is_multiple_of(2) {
                voters.pop();
            }
            if voters.is_empty() {
                voters.extend(survey.members.iter().find(|node| self.is_ready(**node)));
            }
            steps.push(Step::GroupVoters(group.id, voters));
        }
        if steps.is_empty() && cluster.groups.iter().all(|group| !group.changing) {
            steps.extend(absent.into_iter().map(Step::Remove));
        }
        for step in &steps {
            self.execute(step)?;
        }
        if !steps.is_empty() {
            self.execute(&Step::Await)?;
        }
        Ok(!steps.is_empty())
    }
}
