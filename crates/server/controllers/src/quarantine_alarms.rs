//! Raises alarms for quarantines that end although nobody has lifted them by their IDs.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use tidegate_audit::alarms::Rule;
use tidegate_audit_log::AuditLog;
use tidegate_base::UnixMillis;
use tidegate_cluster::{Cluster, rosters::has_leader};
use tidegate_model::{
    AccountState,
    node_local::{Quarantine, has_quarantines, quarantine_claims},
};
use tidegate_replica::GroupId;
use tidegate_service::{
    View, claim_validator,
    quarantine_expiry::{describe_end, is_warning_due, warning_start},
};

use crate::{
    error::ControllerError,
    runner::{Controller, Requeue, delay_until},
};

/// The shortest delay between passes, and their period while a warning is due.
const PASS_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of quarantines that one alarm names.
const ALARM_NAMES_MAX: usize = 3;

/// Raises one alarm in each account that stores or has issued any of `quarantines`.
pub(crate) fn report<'a>(
    audit_log: &AuditLog,
    rule: Rule,
    outcome: &str,
    quarantines: impl IntoIterator<Item = &'a Quarantine>,
) {
    let mut by_account: BTreeMap<u64, Vec<&Quarantine>> = BTreeMap::new();
    for quarantine in quarantines {
        for account in BTreeSet::from([quarantine.account, quarantine.issuer_account()]) {
            by_account.entry(account).or_default().push(quarantine);
        }
    }
    for (account, found) in by_account {
        let names = summarize(found.into_iter().map(describe).collect(), ALARM_NAMES_MAX);
        audit_log.report(rule, account, format!("quarantine {outcome}: {names}"));
    }
}

/// Lists the first `max` names for an alarm, and counts the others.
pub(crate) fn summarize(mut names: Vec<String>, max: usize) -> String {
    let more = names.len().saturating_sub(max);
    names.truncate(max);
    names.extend((more > 0).then(|| format!("and {more} more")));
    names.join(", ")
}

fn describe(quarantine: &Quarantine) -> String {
    let arn = quarantine.target.as_ref().map_or("", |target| &target.arn);
    let target = match quarantine.access_key() {
        Some(key) => format!("the key {key}"),
        None if quarantine.tenant().is_some() => format!("the tenant of {arn}"),
        None => arn.to_owned(),
    };
    format!("{} of {target} (until {})", quarantine.id, describe_end(quarantine))
}

/// Warns before a quarantine expires, and again when it has.
///
/// The leader of the account's Raft group does so. While a node knows of no leader, it warns about
/// the quarantines that it wrote. A new leader repeats the warnings that are still due.
pub(crate) struct QuarantineExpiry {
    audit_log: Arc<AuditLog>,
    /// The time of the previous pass.
    last_pass: Option<UnixMillis>,
    /// The account, ID and expiry of the expiring quarantines that this node has warned about.
    warned: BTreeSet<(u64, String, u64)>,
}

impl QuarantineExpiry {
    pub(crate) fn new(audit_log: Arc<AuditLog>) -> Self {
        Self { audit_log, last_pass: None, warned: BTreeSet::new() }
    }
}

/// Returns an account's quarantines that have not been lifted, including expired ones.
fn unlifted<'a>(view: &'a View, account: &'a AccountState) -> Vec<&'a Quarantine> {
    let is_trusted = claim_validator(view, account);
    let claims = quarantine_claims(Some(&view.region), account);
    let valid = claims.filter(|(q, claim)| !account.has_lifted(&q.id) && is_trusted(*claim));
    let mut found: Vec<&Quarantine> = valid.map(|(q, _)| &**q).collect();
    found.sort_by(|a, b| (&a.id, &a.target, b).cmp(&(&b.id, &b.target, a)));
    found.dedup_by(|b, a| a.id == b.id && a.target == b.target);
    found
}

/// Returns the start of the earliest warning that this node may have to give. That includes the
/// Raft groups that it could come to lead, so that it then does not repeat a recent expiry.
fn first_warning(cluster: &Cluster, view: &View, now: UnixMillis) -> Option<UnixMillis> {
    let voted = view.groups.iter().filter(|(group, _)| cluster.group(GroupId(**group)).is_some());
    let accounts = voted.flat_map(|(_, group)| group.accounts());
    let accounts = accounts.filter(|account| has_quarantines(Some(&view.region), account));
    let own = view.region.quarantines().map(|q| &**q).filter(|q| q.node == cluster.me.0);
    let all = accounts.flat_map(|account| unlifted(view, account)).chain(own);
    all.filter(|q| q.until > now.0).filter_map(|q| warning_start(q, [])).min()
}

impl Controller for QuarantineExpiry {
    const NAME: &'static str = "quarantine_expiry";
    const DEBOUNCE: Duration = PASS_INTERVAL;

    async fn reconcile(&mut self, cluster: &Cluster) -> Result<Requeue, ControllerError> {
        let (view, now) = (cluster.views.load(), cluster.platform.wall());
        // After a restart, this also reports what expired while the node was down.
        let last_run = || UnixMillis(cluster.local_log().expiry_time().unwrap_or(now.0));
        let since = self.last_pass.replace(now).unwrap_or_else(last_run);
        let (mut expiring, mut expired, mut warned) = (Vec::new(), Vec::new(), BTreeSet::new());
        for (number, group) in &view.groups {
            let leads = cluster.leads(GroupId(*number));
            if !leads && has_leader(cluster, GroupId(*number)) {
                continue;
            }
            for account in group.accounts().filter(|a| has_quarantines(Some(&view.region), a)) {
                let all = unlifted(&view, account);
                let own = all.iter().copied().filter(|q| leads || q.node == cluster.me.0);
                for quarantine in own.filter(|q| q.until > since.0) {
                    if !is_warning_due(quarantine, all.iter().copied(), now) {
                        continue;
                    }
                    let key = (quarantine.account, quarantine.id.clone(), quarantine.until);
                    if quarantine.until <= now.0 {
                        expired.push(quarantine);
                    } else if !self.warned.contains(&key) {
                        expiring.push(quarantine);
                    }
                    warned.insert(key);
                }
            }
        }
        self.warned = warned;
        report(&self.audit_log, Rule::QuarantineExpiring, "expires soon", expiring);
        report(&self.audit_log, Rule::QuarantineExpiring, "has expired", expired);
        let delay = delay_until(cluster, first_warning(cluster, &view, now));
        Ok(Requeue::on_view(Some(delay.max(PASS_INTERVAL))))
    }
}
