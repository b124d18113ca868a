//! Counts calls that fail authentication, in a table of fixed size.

use std::collections::BTreeMap;

use crate::{Event, Identity, event::EVENTS_PER_BLOCK};

/// Rows of a minute. With the one that counts the rest they fill one block.
const ROWS_MAX: usize = EVENTS_PER_BLOCK - 1;
/// Made-up key ids get only this many rows, so that they can't crowd out tries of real keys.
const MADE_UP_MAX: usize = ROWS_MAX / 2;
/// Rows of one address, for real keys and for made-up ones each.
const OF_ADDRESS_MAX: usize = 16;

/// A call whose caller proved nothing.
#[derive(Clone, Copy, Debug)]
pub struct Failure<'a> {
    /// Its source.
    pub address: &'a str,
    /// The key id that it named.
    pub access_key: &'a str,
    /// The account that has this key; `None`: no account has.
    pub account: Option<u64>,
    /// AWS's code.
    pub error_code: &'a str,
    /// Milliseconds since the Unix epoch.
    pub time: u64,
}

/// The failures since they were last taken.
#[derive(Debug, Default)]
pub struct Failures {
    /// The first failure and the count, by address, reality of the key, and key id.
    rows: BTreeMap<(String, bool, String), (Event, u64)>,
    made_up: usize,
}

impl Failures {
    /// Counts one.
    pub fn count(&mut self, mut failure: Failure<'_>) {
        let is_real = failure.account.is_some();
        // People paste their secret key into the wrong field.
        let id = failure.access_key;
        if !(is_real
            || id.len() == 20 && id.bytes().all(|b| b.is_ascii_uppercase() || b.is_ascii_digit()))
        {
            failure.access_key = "";
        }
        let mut key = (failure.address.to_owned(), is_real, failure.access_key.to_owned());
        if !self.rows.contains_key(&key) {
            let same = self.rows.range((key.0.clone(), is_real, String::new())..);
            let same =
                same.take_while(|(other, _)| (&other.0, other.1) == (&key.0, is_real)).count();
            if self.rows.len() >= ROWS_MAX
                || same >= OF_ADDRESS_MAX
                || !is_real && self.made_up >= MADE_UP_MAX
            {
                failure = Failure { address: "others", access_key: "", account: None, ..failure };
                key = Default::default();
            } else if !is_real {
                self.made_up += 1;
            }
        }
        self.rows.entry(key).or_insert_with(|| (failure.event(), 0)).1 += 1;
    }

    /// Empties the table into events, which have no id yet. Those of no account go to the operator.
    pub fn take(&mut self, operator: u64) -> Vec<Event> {
        let counted = |(mut event, count): (Event, u64)| {
            event.note("count", count.to_string());
            if event.account == 0 {
                event.account = operator;
            }
            event
        };
        core::mem::take(self).rows.into_values().map(counted).collect()
    }
}

impl Failure<'_> {
    /// The name of their events.
    pub const EVENT: &'static str = "AuthenticationFailed";

    fn event(self) -> Event {
        Event {
            time: self.time,
            account: self.account.unwrap_or_default(),
            service: "tidegate".to_owned(),
            name: Self::EVENT.to_owned(),
            identity: Identity {
                kind: "Unknown".to_owned(),
                access_key: self.access_key.to_owned(),
                ..Identity::default()
            },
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
    fn a_flood_fills_one_block_and_hides_no_real_key() {
        let mut table = Failures::default();
        let mut fail = |address: &str, access_key: &str, account| {
            table.count(Failure { address, access_key, account, error_code: "x", time: 1 });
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
