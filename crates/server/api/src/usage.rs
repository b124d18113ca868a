//! Last-used data for access keys, users, roles and services: collected in memory from requests,
//! and written to the node-local log. A first use is written within a second, and a repeated one
//! within a minute.

mod accesses;
mod followers;
mod writer;

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use tidegate_authn::Session;
use tidegate_base::UnixMillis;
use tidegate_model::{
    command::caller_kind,
    node_local::{FollowerReport, UNTRACKED_USE},
};
use tidegate_policy::{Principal, catalog};
use tidegate_service::Caller;

pub(crate) use self::followers::FollowerStream;
pub use self::{
    accesses::Accesses,
    writer::{run, shutdown},
};
use crate::text::before;

/// Maximum number of access keys, users and roles buffered between flushes. Further uses are
/// recorded only per account.
const ENTRIES_MAX: usize = 65_536;
const USER_ID_PREFIX: &str = "AIDA";

/// A map by unique ID, which is searched for every decision. It is sorted before it is written.
#[expect(clippy::disallowed_types, reason = "its order never affects a result")]
type ById<T> = std::collections::HashMap<String, T>;

#[derive(Clone, Debug)]
struct CredentialUse {
    minute: u64,
    service: String,
    /// The region of a request to a gateway; `None` for this node's.
    region: Option<String>,
}

/// The last use of each access key, user and role since the last flush.
#[derive(Debug, Default)]
struct Buffer {
    /// Keyed by account and ID.
    uses: BTreeMap<u64, ById<CredentialUse>>,
    /// Total number of entries across all accounts.
    count: usize,
    /// The entries that the writer has not examined yet.
    added: Vec<(u64, String)>,
}

impl Buffer {
    fn record(&mut self, account: u64, id: &str, minute: u64, service: &str, region: Option<&str>) {
        let uses = self.uses.entry(account).or_default();
        let id = if self.count < ENTRIES_MAX || uses.contains_key(id) { id } else { UNTRACKED_USE };
        match uses.get_mut(id) {
            Some(last) if last.minute > minute => {}
            Some(last) => {
                last.minute = minute;
                service.clone_into(&mut last.service);
                set_region(&mut last.region, region);
            }
            None => {
                let (service, region) = (service.to_owned(), region.map(str::to_owned));
                uses.insert(id.to_owned(), CredentialUse { minute, service, region });
                self.added.push((account, id.to_owned()));
                self.count += 1;
            }
        }
    }
}

/// Usage data collected since the last flush.
#[derive(Debug, Default)]
pub struct Usage {
    buffer: Mutex<Buffer>,
    /// The uses of the last flush, which a reader's view may not have yet.
    flushed: Mutex<Arc<BTreeMap<u64, ById<CredentialUse>>>>,
    /// The reports that have not been written yet, by account and follower.
    followers: Mutex<BTreeMap<(u64, String), FollowerReport>>,
    /// Held while uses that were taken from the buffer are being written.
    flushing: tokio::sync::Mutex<()>,
    /// The services and actions that each principal used.
    pub accesses: Accesses,
}

impl Usage {
    /// Records that an authenticated caller used its access key or role with `service`, and that
    /// the user behind it is active. `region` defaults to this node's.
    pub(crate) fn record_credentials(
        &self,
        caller: &Caller,
        service: &str,
        region: Option<&str>,
        now: UnixMillis,
    ) {
        let reference = &caller.reference;
        let credential = match reference.kind {
            // These temporary keys have no last-used data of their own.
            caller_kind::USER_SESSION | caller_kind::FEDERATED_SESSION | caller_kind::SESSION => {
                None
            }
            _ => Some((reference.account, reference.access_key.as_str())),
        };
        let mut buffer = self.buffer.lock();
        for (account, id) in credential.into_iter().chain(entities_behind(caller)) {
            buffer.record(account, id, now.0 / 60_000, service, region);
        }
    }

    /// Like [`Self::record_credentials`], for the caller of a stream that can last for months.
    /// `minute` is that of the stream's last record.
    pub(crate) fn record_stream(
        &self,
        caller: &Caller,
        service: &str,
        minute: &mut u64,
        now: UnixMillis,
    ) {
        if core::mem::replace(minute, now.0 / 60_000) != *minute {
            self.record_credentials(caller, service, None, now);
        }
    }

    /// Records that a session was issued, which is a use of its role or user.
    pub(crate) fn record_session(&self, session: &Session, now: UnixMillis) {
        if !session.role_id.is_empty() {
            self.buffer.lock().record(
                session.account,
                &session.role_id,
                now.0 / 60_000,
                "sts",
                None,
            );
        }
    }

    /// Empties the buffer. Its uses stay visible to [`Self::buffered`] until the next call.
    fn take(&self) -> Arc<BTreeMap<u64, ById<CredentialUse>>> {
        let mut buffer = self.buffer.lock();
        let taken = Arc::new(core::mem::take(&mut *buffer).uses);
        let previous = core::mem::replace(&mut *self.flushed.lock(), Arc::clone(&taken));
        // Decisions wait for the buffer, so the previous uses are freed without it.
        drop(buffer);
        drop(previous);
        taken
    }

    /// Returns the time of a use that may not have been written yet.
    pub(crate) fn buffered(&self, account: u64, id: &str) -> Option<u64> {
        let find =
            |uses: &BTreeMap<u64, ById<CredentialUse>>| Some(uses.get(&account)?.get(id)?.minute);
        let buffered = find(&self.buffer.lock().uses);
        Some(buffered.max(find(&self.flushed.lock()))?.saturating_mul(60_000))
    }

    /// Records that the user or role behind a bearer token is active.
    pub(crate) fn record_bearer(&self, caller: &Caller, now: UnixMillis) {
        let mut buffer = self.buffer.lock();
        for (account, id) in entities_behind(caller) {
            buffer.record(account, id, now.0 / 60_000, "", None);
        }
    }

    /// Records a decision about `principal`, who is using `service`.
    pub(crate) fn record_decision(&self, principal: &Principal, service: &str, now: UnixMillis) {
        self.record_decisions(core::iter::once((principal, service)), now);
    }

    /// Like [`Self::record_decision`], for a batch.
    pub(crate) fn record_decisions<'a>(
        &self,
        uses: impl Iterator<Item = (&'a Principal, &'a str)> + Clone,
        now: UnixMillis,
    ) {
        // A batch is usually about one service, and an application's own service is not tracked.
        let mut last = ("", false);
        let cataloged = uses.clone().filter(|&(_, service)| {
            if service != last.0 {
                let prefix = before(service, [':']);
                last = (service, catalog::service(prefix).is_some());
            }
            last.1
        });
        self.accesses.record_all(cataloged, now);
        let mut buffer = self.buffer.lock();
        for (account, id) in uses.filter_map(|(principal, _)| entity_of(principal)) {
            buffer.record(account, id, now.0 / 60_000, "", None);
        }
    }
}

/// Returns the account and unique ID of a principal's user or role.
fn entity_of(principal: &Principal) -> Option<(u64, &str)> {
    let account = principal.account.filter(|_| !principal.entity_id.is_empty())?;
    Some((account.as_u64(), &*principal.entity_id))
}

/// Returns the account and unique ID of the calling user or role, and of the user who started the
/// session.
fn entities_behind(caller: &Caller) -> impl Iterator<Item = (u64, &str)> {
    let reference = &caller.reference;
    let ancestors = reference.lineage.iter().chain([&reference.id]).filter_map(|entry| {
        let (account, id) = match entry.split_once('/') {
            Some((account, id)) => (account.parse().ok()?, id),
            None => (reference.account, entry.as_str()),
        };
        id.starts_with(USER_ID_PREFIX).then_some((account, id))
    });
    let own = entity_of(&caller.resolved.principal);
    own.into_iter().chain(ancestors.filter(move |ancestor| Some(*ancestor) != own))
}

/// Replaces `stored`, without allocating if it is unchanged.
fn set_region(stored: &mut Option<String>, region: Option<&str>) {
    if stored.as_deref() != region {
        *stored = region.map(str::to_owned);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_use_stays_visible_while_it_is_written() {
        let usage = Usage::default();
        usage.buffer.lock().record(1, "AROA1", 5, "iam", None);
        assert_eq!(usage.take().len(), 1);
        assert_eq!(usage.buffered(1, "AROA1"), Some(300_000));
        assert!(usage.take().is_empty());
    }

    #[test]
    fn a_full_buffer_records_the_account() {
        let mut buffer = Buffer::default();
        for number in 0..ENTRIES_MAX {
            buffer.record(1, &number.to_string(), 5, "iam", None);
        }
        buffer.record(1, "0", 6, "iam", None);
        buffer.record(2, "AIDA1", 7, "iam", None);
        assert_eq!(buffer.uses[&1]["0"].minute, 6);
        assert!(!buffer.uses[&1].contains_key(UNTRACKED_USE));
        assert_eq!(buffer.uses[&2].keys().collect::<Vec<_>>(), [UNTRACKED_USE]);
    }
}
