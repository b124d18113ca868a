//! Tests that a driver can sleep until the next tick is due.

use core::time::Duration;

use super::rules::{Fixture, HOME, probe};
use crate::Output;

#[test]
fn no_work_is_due_before_the_next_tick() {
    let mut fixture = Fixture::new();
    // Without other members, no retry check hides a missing deadline.
    fixture.replica.set_members([]);
    let (mut ticks, mut rounds) = (0, 0);
    for nonce in 0..10_000 {
        if nonce % 70 == 33 {
            fixture.receive(HOME, probe(nonce));
        }
        let due = fixture.replica.next_tick();
        // The step does not divide the intervals, so the timers drift apart.
        let outputs = fixture.tick(Duration::from_micros(990));
        assert!(fixture.now >= due || outputs.is_empty(), "{outputs:?}");
        ticks += usize::from(fixture.now >= due);
        rounds += outputs.iter().filter(|output| matches!(output, Output::Confirm { .. })).count();
    }
    assert!(rounds > 90 && ticks < 250, "{rounds} rounds in {ticks} ticks");
}
