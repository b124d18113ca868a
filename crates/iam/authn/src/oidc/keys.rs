//! The caching policy for an issuer's keys: when to use, refetch or discard them. It does no I/O.

use std::{sync::Arc, time::Duration};

use crate::JwkSet;

/// How long an issuer's keys are cached, and how often they can be fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JwksCachePolicy {
    /// Keys younger than this are used without contacting the issuer.
    pub refresh_after: Duration,
    /// Keys older than this are never used, even if the issuer is unreachable.
    pub max_age: Duration,
    /// Minimum time between fetches, so that neither a flood of unknown key ids nor an outage
    /// increases the load on the issuer.
    pub retry_interval: Duration,
}

/// The cached keys of one issuer.
#[derive(Clone, Debug, Default)]
pub struct JwksCacheEntry {
    cached: Option<(Arc<JwkSet>, Duration)>,
    last_fetch: Option<Duration>,
}

/// How to get the keys for verifying a token.
#[derive(Clone, Debug)]
pub enum JwksAction {
    /// Use these keys.
    Use(Arc<JwkSet>),
    /// Fetch the keys from the issuer, and fall back to these if that fails.
    Fetch(Option<Arc<JwkSet>>),
    /// No keys are available, and it is too soon to fetch again.
    Reject,
}

impl JwksCacheEntry {
    /// Decides how to get keys at the monotonic time `now`. `has_key` tests whether a set has a key
    /// for the token.
    pub fn next_action(
        &self,
        policy: &JwksCachePolicy,
        now: Duration,
        has_key: impl Fn(&JwkSet) -> bool,
    ) -> JwksAction {
        let unexpired =
            self.cached.as_ref().filter(|(_, time)| now.saturating_sub(*time) < policy.max_age);
        let is_fresh =
            unexpired.is_some_and(|(_, time)| now.saturating_sub(*time) < policy.refresh_after);
        let cached = unexpired.map(|(keys, _)| Arc::clone(keys));
        if let (true, Some(keys)) = (is_fresh, &cached)
            && has_key(keys)
        {
            return JwksAction::Use(Arc::clone(keys));
        }
        let is_rate_limited =
            self.last_fetch.is_some_and(|time| now.saturating_sub(time) < policy.retry_interval);
        match (is_rate_limited, cached) {
            (false, cached) => JwksAction::Fetch(cached),
            (true, Some(keys)) => JwksAction::Use(keys),
            (true, None) => JwksAction::Reject,
        }
    }

    /// Records the start of a fetch.
    pub fn record_fetch(&mut self, now: Duration) {
        self.last_fetch = Some(now);
    }

    /// Stores newly fetched keys.
    pub fn put(&mut self, keys: Arc<JwkSet>, now: Duration) {
        self.cached = Some((keys, now));
    }

    /// Returns the time of the latest fetch or update, for cache eviction.
    pub fn last_updated(&self) -> Duration {
        self.last_fetch
            .unwrap_or_default()
            .max(self.cached.as_ref().map_or(Duration::ZERO, |(_, time)| *time))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn s(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    const POLICY: JwksCachePolicy =
        JwksCachePolicy { refresh_after: s(900), max_age: s(86_400), retry_interval: s(10) };

    fn action_at(entry: &JwksCacheEntry, time: u64, is_known: bool) -> &'static str {
        match entry.next_action(&POLICY, s(time), |_| is_known) {
            JwksAction::Use(_) => "use",
            JwksAction::Fetch(Some(_)) => "fetch, or use",
            JwksAction::Fetch(None) => "fetch",
            JwksAction::Reject => "reject",
        }
    }

    #[test]
    fn uses_stale_keys_only_while_issuer_is_unreachable() {
        let mut entry = JwksCacheEntry::default();
        assert_eq!(action_at(&entry, 0, true), "fetch");
        entry.record_fetch(s(0));
        assert_eq!(action_at(&entry, 9, true), "reject");
        assert_eq!(action_at(&entry, 10, true), "fetch");
        entry.record_fetch(s(10));
        entry.put(Arc::default(), s(10));
        assert_eq!(action_at(&entry, 11, true), "use");
        assert_eq!(action_at(&entry, 909, true), "use");
        assert_eq!(action_at(&entry, 910, true), "fetch, or use");
        // While the issuer is down, cached keys are used until `max_age` and fetches are retried
        // every ten seconds.
        entry.record_fetch(s(910));
        assert_eq!(action_at(&entry, 915, true), "use");
        assert_eq!(action_at(&entry, 86_409, true), "fetch, or use");
        assert_eq!(action_at(&entry, 86_410, true), "fetch");
        entry.record_fetch(s(86_410));
        assert_eq!(action_at(&entry, 86_411, true), "reject");
    }

    #[test]
    fn unknown_key_triggers_rate_limited_fetch() {
        let mut entry = JwksCacheEntry::default();
        entry.record_fetch(s(100));
        entry.put(Arc::default(), s(100));
        assert_eq!(
            action_at(&entry, 101, false),
            "use",
            "verification will fail with an unknown key"
        );
        assert_eq!(action_at(&entry, 110, false), "fetch, or use");
        entry.record_fetch(s(110));
        assert_eq!(action_at(&entry, 111, false), "use");
        assert_eq!(action_at(&entry, 111, true), "use");
    }
}
