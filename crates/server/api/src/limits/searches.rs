//! Keeps the latest search for administrators of a few accounts, so that it is not repeated for
//! each page of an access review.

use std::{collections::VecDeque, sync::Arc};

use parking_lot::Mutex;
use tidegate_account_analysis::Administrators;
use tidegate_base::{AccountId, UnixMillis};

/// Maximum number of accounts. The least recently searched one is evicted.
const ACCOUNTS_MAX: usize = 16;
/// Maximum age of a result. Policies can test the time, so even an unchanged input expires.
const AGE_MILLIS_MAX: u64 = 300_000;

/// The result of a search, which may be unfinished.
#[derive(Clone, Debug)]
pub(crate) struct CachedSearch {
    pub(crate) salt: [u8; 16],
    /// The salted hash of the search's input.
    pub(crate) fingerprint: u64,
    pub(crate) started: UnixMillis,
    pub(crate) result: Arc<Administrators>,
}

#[derive(Debug, Default)]
pub(crate) struct SearchCache(Mutex<VecDeque<(AccountId, CachedSearch)>>);

impl SearchCache {
    pub(crate) fn get(&self, account: AccountId, now: UnixMillis) -> Option<CachedSearch> {
        let mut entries = self.0.lock();
        entries.retain(|(_, search)| now.0.abs_diff(search.started.0) < AGE_MILLIS_MAX);
        entries.iter().find(|(id, _)| *id == account).map(|(_, search)| search.clone())
    }

    pub(crate) fn insert(&self, account: AccountId, search: CachedSearch) {
        let mut entries = self.0.lock();
        entries.retain(|(id, _)| *id != account);
        entries.push_front((account, search));
        entries.truncate(ACCOUNTS_MAX);
    }
}
