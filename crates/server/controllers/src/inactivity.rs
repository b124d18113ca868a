//! Warns about and disables inactive users and access keys, and records end dates that have passed.
//!
//! [`tidegate_service::inactivity`] makes the decisions. A round visits the accounts that this node
//! leads, in passes of bounded size.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Weak},
    time::Duration,
};

use prost::Message as _;
use tidegate_audit::{Event, OutboxEvent, alarms::Rule};
use tidegate_audit_log::AuditLog;
use tidegate_base::{AccountId, UnixMillis};
use tidegate_cluster::Cluster;
use tidegate_consensus::ENTRY_MAX;
use tidegate_model::{
    AccountState, Command, EntityKind, Envelope, Outcome,
    compliance::{ExpireIdentity, ExpiryStep},
};
use tidegate_replica::GroupId;
use tidegate_service::{
    View,
    inactivity::{AccountActivity, Coverage, next_work},
};

use crate::{
    error::ControllerError,
    proposal::{STEP_TIMEOUT, system_envelope},
    quarantine_alarms::summarize,
    runner::{Controller, Requeue},
};

const ROUND_INTERVAL: Duration = Duration::from_mins(1);
/// The interval in development mode, where the clock can be advanced, and until the mode is known.
const DEVELOPMENT_ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The delay between the passes of a round.
const PASS_INTERVAL: Duration = Duration::from_millis(20);
/// A pass starts no further account after examining this many accounts, users and keys.
const PASS_ENTITIES_MAX: usize = 5_000;
/// Maximum number of commands per pass.
const PASS_COMMANDS_MAX: usize = 128;
/// A pass proposes no further command after this time, because its view is getting old.
const PASS_DURATION_MAX: Duration = Duration::from_secs(10);
/// Maximum number of names in an alarm.
const ALARM_NAMES_MAX: usize = 5;

/// Enforces the inactivity control in the Raft groups that this node leads.
pub(crate) struct Inactivity {
    audit_log: Arc<AuditLog>,
    /// The accounts that the current round has yet to visit.
    queue: VecDeque<AccountId>,
    /// For accounts with nothing to do: the state that was examined, and its [`next_work`].
    idle: BTreeMap<AccountId, (Weak<AccountState>, u64)>,
    /// The current round's number of warned and of blocked users and keys.
    totals: (usize, usize),
}

fn gauge_value(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

impl Controller for Inactivity {
    const NAME: &'static str = "inactivity";
    const VOTERS_ONLY: bool = true;
    const DEBOUNCE: Duration = DEVELOPMENT_ROUND_INTERVAL;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        // Read the time first: the view must include everything that was known by then.
        let now = cluster.platform.wall().0;
        let view = cluster.views.load();
        if self.queue.is_empty() {
            self.start_round(cluster, &view, now);
        }
        let coverage = (!self.queue.is_empty()).then(|| Coverage::of(&view, now));
        if let Some(coverage) = &coverage {
            self.pass(cluster, &view, coverage, now).await;
        }
        if !self.queue.is_empty() {
            return Ok(Requeue::After(PASS_INTERVAL));
        }
        let (warned, blocked) = core::mem::take(&mut self.totals);
        cluster.metrics.inactivity_warned.set(gauge_value(warned));
        cluster.metrics.inactivity_blocked.set(gauge_value(blocked));
        let has_work = coverage.is_some() || self.idle.values().any(|(_, due)| *due < u64::MAX);
        let missing = coverage.map_or(0, |coverage| coverage.missing_nodes.len());
        cluster.metrics.inactivity_missing_nodes.set(gauge_value(missing));
        if view.directory.cluster().is_some_and(|cluster| !cluster.development) {
            return Ok(Requeue::After(ROUND_INTERVAL));
        }
        let delay = if has_work { DEVELOPMENT_ROUND_INTERVAL } else { ROUND_INTERVAL };
        Ok(Requeue::on_view(Some(delay)))
    }
}

impl Inactivity {
    pub(crate) fn new(audit_log: Arc<AuditLog>) -> Self {
        Self { audit_log, queue: VecDeque::new(), idle: BTreeMap::new(), totals: (0, 0) }
    }

    /// Queues the led accounts, except those that are unchanged since they had nothing to do.
    fn start_round(&mut self, cluster: &Cluster, view: &View, now: u64) {
        let mut idle = core::mem::take(&mut self.idle);
        for (group, state) in &view.groups {
            if !cluster.leads(GroupId(*group)) {
                continue;
            }
            for account in state.accounts() {
                match idle.remove(&account.id()) {
                    Some((seen, due)) if now < due && seen.as_ptr() == Arc::as_ptr(account) => {
                        self.idle.insert(account.id(), (seen, due));
                    }
                    _ => self.queue.push_back(account.id()),
                }
            }
        }
    }

    /// Visits accounts until one needs commands or the budget is spent.
    async fn pass(&mut self, cluster: &Cluster, view: &View, coverage: &Coverage, now: u64) {
        let mut examined = 0;
        while examined < PASS_ENTITIES_MAX
            && let Some(id) = self.queue.pop_front()
        {
            let Some((group, account)) = cluster.led_account(view, id.as_u64()) else { continue };
            examined += 1 + account.users().len() + account.all_access_keys().len();
            let due = next_work(account);
            if now < due {
                self.idle.insert(id, (Arc::downgrade(account), due));
                continue;
            }
            let plan = AccountActivity::with_coverage(view, account, coverage.clone(), now).plan();
            let applied = self.execute(cluster, group, account, &plan.commands).await;
            if applied > 0 {
                self.queue.push_back(id);
            } else {
                self.totals = (self.totals.0 + plan.warned, self.totals.1 + plan.blocked);
            }
            if !plan.commands.is_empty() {
                return;
            }
        }
    }

    /// Proposes commands in order until one fails, and returns the number that were applied.
    async fn execute(
        &self,
        cluster: &Cluster,
        group: GroupId,
        account: &AccountState,
        commands: &[ExpireIdentity],
    ) -> usize {
        let deadline = cluster.platform.monotonic() + PASS_DURATION_MAX;
        let mut applied = Vec::new();
        for command in commands.iter().take(PASS_COMMANDS_MAX) {
            if cluster.platform.monotonic() > deadline {
                break;
            }
            match self.propose(cluster, group, account, command).await {
                Some(true) => applied.push(command),
                Some(false) => {}
                None => break,
            }
        }
        for (step, rule, outcome) in [
            (ExpiryStep::Warn, Rule::InactivityWarning, "will be disabled unless used"),
            (ExpiryStep::Disable, Rule::InactivityEnforced, "disabled for inactivity"),
        ] {
            let subjects = applied.iter().filter(|command| command.step() == step);
            let names: Vec<_> = subjects.map(|command| describe(account, command)).collect();
            if !names.is_empty() {
                let message = format!("{outcome}: {}", summarize(names, ALARM_NAMES_MAX));
                self.audit_log.report(rule, account.id().as_u64(), message);
            }
        }
        applied.len()
    }

    /// Commits a command together with its audit event, and waits until the view has the result.
    /// Returns whether it was applied, or `None` if the Raft group is unavailable.
    async fn propose(
        &self,
        cluster: &Cluster,
        group: GroupId,
        account: &AccountState,
        command: &ExpireIdentity,
    ) -> Option<bool> {
        self.audit_log.check_writable().ok()?;
        let event = self.event(account, command)?;
        let envelope = Envelope {
            audit: OutboxEvent::to_entry(&event, cluster.me.0, ENTRY_MAX / 2)?,
            ..system_envelope(account.id().as_u64(), Command::ExpireIdentity(command.clone()))
        };
        let proposed =
            cluster.propose_locally(group, envelope.to_bytes(), STEP_TIMEOUT.get()).await;
        let (index, response) = proposed.ok()?;
        if let Err(rejection) = Outcome::decode(response).ok()?.into_result() {
            tracing::info!(account = envelope.account, %rejection, "inactivity step was rejected");
            return Some(false);
        }
        self.audit_log.append_service_event(&event);
        let _published = cluster.wait_for_entry(group, index, STEP_TIMEOUT.get()).await;
        Some(true)
    }

    fn event(&self, account: &AccountState, command: &ExpireIdentity) -> Option<Event> {
        let user = account.user_by_id(&command.user_id)?;
        let name = match command.step() {
            ExpiryStep::Warn => "InactivityWarningIssued",
            ExpiryStep::CancelWarning => "InactivityWarningCanceled",
            ExpiryStep::Disable if command.access_key.is_empty() => "InactiveUserDisabled",
            ExpiryStep::Disable => "InactiveAccessKeyDeactivated",
            ExpiryStep::RecordEndDate => "UserEndDateReached",
        };
        let mut event = self.audit_log.service_event(account.id().as_u64(), name);
        event.resources.push(account.arn(EntityKind::User, &user.path, &user.name));
        if !command.access_key.is_empty() {
            event.set_fact("accessKeyId", command.access_key.clone());
        }
        let mut set_time = |fact, time| event.set_fact(fact, UnixMillis(time).to_string());
        match command.step() {
            ExpiryStep::Warn => {
                let warning = account.controls().new_warning(command.idle_since, command.decided);
                set_time("idleSince", command.idle_since);
                set_time("deadline", warning.deadline);
            }
            ExpiryStep::Disable => {
                set_time("idleSince", command.idle_since);
                set_time("warnedAt", command.warning?.time);
                set_time("reportedThrough", command.reported_through);
            }
            ExpiryStep::RecordEndDate => {
                set_time("endDate", account.user_status(&user.id).end_date);
            }
            ExpiryStep::CancelWarning => {}
        }
        Some(event)
    }
}

fn describe(account: &AccountState, command: &ExpireIdentity) -> String {
    let name = account.user_name(&command.user_id).unwrap_or(&command.user_id);
    match command.access_key.as_str() {
        "" => format!("user {name}"),
        key => format!("key {key} of {name}"),
    }
}
