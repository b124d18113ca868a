//! Tells an account, its management account and the operator that its audit share is running out.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_audit::{
    Pool,
    alarms::{Alarm, Rule},
};
use tidegate_base::{AccountId, units};
use tidegate_cluster::config::audit::Keep;

use crate::{
    backlog::DAY_MILLIS,
    log::AuditLog,
    shares::{Allowance, Room},
};

/// The time of the last alarm for each account and level.
#[derive(Debug, Default)]
pub(crate) struct ShareAlarms(BTreeMap<(u64, Room), u64>);

impl ShareAlarms {
    /// Updates the metrics, and raises each alarm at most once a day.
    pub(crate) fn check(&mut self, log: &AuditLog) {
        let (shares, now, operator) = (log.strained_shares(), log.now(), log.operator());
        log.cluster.metrics.audit_shares_low.set(i64::try_from(shares.len()).unwrap_or(i64::MAX));
        let view = log.cluster.views.load();
        // A window levels off by itself, so its growth forecasts nothing.
        if log.cluster.config.audit.keep == Keep::Full {
            let ratio = log.backlog.lock().shares.used_ratio(|id| !view.directory.was_closed(id));
            log.cluster.metrics.audit_log_used_ratio.set(ratio);
        }
        self.0.retain(|_, raised| raised.abs_diff(now) < DAY_MILLIS);
        for share in shares {
            let (Allowance { account, bytes, limit_bytes, .. }, room) = (share, share.room());
            if self.0.contains_key(&(account, room)) {
                continue;
            }
            self.0.insert((account, room), now);
            let (node, used, limit) =
                (log.cluster.me, units::size(bytes), units::size(limit_bytes));
            let effect = if room == Room::Exhausted { "are" } else { "will soon be" };
            let message = format!(
                "{node}: account {account:012} uses {used} of its {limit} share of the audit log, \
                 so its changes and new sessions {effect} rejected"
            );
            let id = AccountId::from_u64(account).ok();
            let organization = id.and_then(|id| view.directory.organization_of(id));
            let manager = organization.map_or(account, |found| found.management_account().as_u64());
            for recipient in BTreeSet::from([account, manager, operator]) {
                let alarm = Alarm::new(Rule::AuditShareLow, recipient, message.clone());
                log.raise_for(alarm, Pool::Reports, account);
            }
        }
    }
}
