//! Counts the requests that have no record of their own, in a fixed-size table.

use std::collections::BTreeMap;

use tidegate_audit::{Block, Event, Identity, NOT_RECORDED_EVENT_NAME};

/// Maximum number of rows. Together with the overflow row, they fill one block.
const ROWS_MAX: usize = Block::ITEMS_MAX - 1;
/// Maximum number of rows of one account, not counting its overflow row.
const ROWS_PER_ACCOUNT_MAX: usize = 16;
/// The fact that has the number of requests.
const COUNT: &str = "count";

/// The caller, operation and error code of a row.
type Key = [String; 3];

/// The requests since the last [`Unrecorded::take`]. Account 0 has those that did not fit.
#[derive(Debug, Default)]
pub(crate) struct Unrecorded {
    accounts: BTreeMap<u64, BTreeMap<Key, (Event, u64)>>,
    rows: usize,
}

impl Unrecorded {
    /// Counts a request. A row has the time, address and access key of its first request.
    pub(crate) fn count(&mut self, event: &Event) {
        let Event { identity, service, name, error_code, .. } = event;
        let caller = if identity.arn.is_empty() { "anonymous" } else { &identity.arn };
        let key = [caller.to_owned(), format!("{service}:{name}"), error_code.clone()];
        let (rows, overflow) = (self.accounts.get(&event.account), Key::default());
        let has = |key: &Key| rows.is_some_and(|rows| rows.contains_key(key));
        let has_room = self.rows < ROWS_MAX;
        let (account, key) = if has(&key)
            || (has_room && rows.is_none_or(|rows| rows.len() < ROWS_PER_ACCOUNT_MAX))
        {
            (event.account, key)
        } else if has_room || has(&overflow) {
            (event.account, overflow)
        } else {
            (0, overflow)
        };
        let row = self.accounts.entry(account).or_default().entry(key).or_insert_with_key(|key| {
            self.rows += 1;
            (summary(event, key), 0)
        });
        row.1 += 1;
    }

    /// Drains the table into events without IDs.
    pub(crate) fn take(&mut self, operator: u64) -> Vec<Event> {
        let mut events = Vec::new();
        for (account, rows) in core::mem::take(self).accounts {
            for (mut event, count) in rows.into_values() {
                event.account = if account == 0 { operator } else { account };
                event.set_fact(COUNT, count.to_string());
                events.push(event);
            }
        }
        events
    }
}

fn overflow_row(name: &str, time: u64) -> Event {
    Event {
        time,
        service: "tidegate".to_owned(),
        name: name.to_owned(),
        identity: Identity::unknown(),
        address: "others".to_owned(),
        read_only: true,
        is_report: true,
        ..Event::default()
    }
}

fn summary(first: &Event, [caller, operation, error_code]: &Key) -> Event {
    let mut event = overflow_row(NOT_RECORDED_EVENT_NAME, first.time);
    if !operation.is_empty() {
        event.address.clone_from(&first.address);
        event.identity.access_key.clone_from(&first.identity.access_key);
        event.error_code.clone_from(error_code);
        event.set_fact("caller", caller);
        event.set_fact("operation", operation);
        event.set_fact("message", format!("{operation} by {caller}"));
    }
    event
}

/// Replaces counts of one kind with their sum, in the operator's log.
pub(crate) fn collapse(events: &[Event], operator: u64) -> Option<Event> {
    let first = events.first()?;
    let counts = events.iter().filter_map(|event| event.facts.get(COUNT)?.parse::<u64>().ok());
    let mut event = Event { account: operator, ..overflow_row(&first.name, first.time) };
    event.set_fact(COUNT, counts.sum::<u64>().to_string());
    Some(event)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_is_bounded_and_counts_every_request() {
        let mut table = Unrecorded::default();
        for account in 2..42 {
            for name in 0..50 {
                table.count(&Event { account, name: name.to_string(), ..Event::default() });
            }
        }
        let events = table.take(1);
        assert_eq!(events.len(), Block::ITEMS_MAX);
        assert_eq!(events.iter().filter(|event| event.account == 2).count(), 17);
        assert_eq!(collapse(&events, 1).unwrap().facts[COUNT], "2000");
    }
}
