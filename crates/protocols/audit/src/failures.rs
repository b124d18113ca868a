//! Counts failed authentications in a fixed-size table.

use std::collections::BTreeMap;

use crate::{Event, Identity, event::EVENTS_PER_BLOCK};

/// Maximum number of rows per minute. Together with the overflow row, they fill one block.
const ROWS_MAX: usize = EVENTS_PER_BLOCK - 1;
/// Limits rows for unknown key ids, so that they cannot crowd out attempts with real keys.
const UNKNOWN_KEY_ROWS_MAX: usize = ROWS_MAX / 2;
/// Applies separately to real and unknown keys.
const ROWS_PER_ADDRESS_MAX: usize = 16;

/// A request that failed authentication.
#[derive(Clone, Copy, Debug)]
pub struct AuthenticationFailure<'a> {
    /// The client's address.
    pub address: &'a str,
    /// The claimed access key id.
    pub access_key: &'a str,
    /// The account that owns the key; `None` if the key does not exist.
    pub account: Option<u64>,
    /// The AWS error code.
    pub error_code: &'a str,
    /// Milliseconds since the Unix epoch.
    pub time: u64,
}

/// Counts of authentication failures since the last [`FailureCounts::take`].
#[derive(Debug, Default)]
pub struct FailureCounts {
    /// The first failure and the count, keyed by address, whether the key exists, and key id.
    rows: BTreeMap<(String, bool, String), (Event, u64)>,
    unknown_key_rows: usize,
}

impl FailureCounts {
    /// Counts a failure. Returns `false` if it is counted without its address and key.
    pub fn count(&mut self, mut failure: AuthenticationFailure<'_>) -> bool {
        let is_real = failure.account.is_some();
        let mut key = (failure.address.to_owned(), is_real, failure.key_id().to_owned());
        if !self.rows.contains_key(&key) {
            let address_rows = self.rows.range((key.0.clone(), is_real, String::new())..);
            let address_rows = address_rows
                .take_while(|(other, _)| (&other.0, other.1) == (&key.0, is_real))
                .count();
            if self.rows.len() >= ROWS_MAX
                || address_rows >= ROWS_PER_ADDRESS_MAX
                || !is_real && self.unknown_key_rows >= UNKNOWN_KEY_ROWS_MAX
            {
                failure = AuthenticationFailure {
                    address: "others",
                    access_key: "",
                    account: None,
                    ..failure
                };
                key = Default::default();
            } else if !is_real {
                self.unknown_key_rows += 1;
            }
        }
        let is_listed = !key.0.is_empty();
        self.rows.entry(key).or_insert_with(|| (failure.event(), 0)).1 += 1;
        is_listed
    }

    /// Drains the table into events without ids. Failures with no account are attributed to
    /// `operator`.
    pub fn take(&mut self, operator: u64) -> Vec<Event> {
        let counted = |(mut event, count): (Event, u64)| {
            event.set_fact("count", count.to_string());
            if event.account == 0 {
                event.account = operator;
            }
            event
        };
        core::mem::take(self).rows.into_values().map(counted).collect()
    }
}

impl AuthenticationFailure<'_> {
    /// The event name of aggregated failures.
    pub const EVENT_NAME: &'static str = "AuthenticationFailed";

    /// Returns the claimed key ID if it is one. Users sometimes paste their secret key instead.
    fn key_id(&self) -> &str {
        let id = self.access_key;
        let is_id = self.account.is_some()
            || id.len() == 20 && id.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit());
        if is_id { id } else { "" }
    }

    /// Returns the failure as an event, without an ID or a count.
    pub fn event(self) -> Event {
        Event {
            time: self.time,
            account: self.account.unwrap_or_default(),
            service: "tidegate".to_owned(),
            name: Self::EVENT_NAME.to_owned(),
            identity: Identity { access_key: self.key_id().to_owned(), ..Identity::unknown() },
            address: self.address.to_owned(),
            error_code: self.error_code.to_owned(),
            read_only: true,
            is_report: true,
            ..Event::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_is_bounded_and_does_not_hide_real_keys() {
        let mut table = FailureCounts::default();
        let mut fail = |address: &str, access_key: &str, account| {
            table.count(AuthenticationFailure {
                address,
                access_key,
                account,
                error_code: "x",
                time: 1,
            });
        };
        fail("::1", "a/secret+in/the/wrong/field", None);
        for n in 0..10_000 {
            fail(&format!("10.0.0.{}", n % 200), &format!("AKIA{n:016}"), None);
        }
        fail("10.0.0.1", "AKIAREAL", Some(7));
        fail("10.0.0.1", "AKIAREAL", Some(7));
        let events = table.take(1);
        assert!(events.len() <= EVENTS_PER_BLOCK && table.take(1).is_empty());
        assert_eq!(
            events.iter().map(|e| e.facts["count"].parse::<u64>().unwrap()).sum::<u64>(),
            10_003
        );
        assert_eq!(events.iter().find(|e| e.account == 7).unwrap().facts["count"], "2");
        assert!(!format!("{events:?}").contains("secret"));
    }
}
