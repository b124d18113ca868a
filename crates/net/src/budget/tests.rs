//! Checks who is evicted, and that the units add up.

use std::net::IpAddr;

use proptest::prelude::*;
use tidegate_base::Tenancy;
use tidegate_replica::NodeId;

use super::*;

const OPERATOR: u64 = 990;

#[derive(Clone, Copy, Debug)]
enum Caller {
    /// The last byte of the address.
    Anonymous(u8),
    /// An account, a user and an address. Account 10 sponsors 11 to 19, and so on.
    User(u64, &'static str, u8),
    Peer(u32),
}
use Caller::{Anonymous, Peer, User};

/// Takes `units` as a request, which is never idle.
fn take(budget: &Arc<Budget>, caller: Caller, units: usize) -> (Arc<Holder>, Charge) {
    let host = match caller {
        Anonymous(host) | User(_, _, host) => host,
        Peer(_) => 1,
    };
    let holder = Holder::new(IpAddr::from([192, 0, 2, host])).request();
    match caller {
        Anonymous(_) => {}
        User(account, id, _) => {
            let sponsor = account / 10 * 10;
            let tenancy = Tenancy { account, sponsor, is_operator: account == OPERATOR };
            holder.assign_to_principal(tenancy, id);
        }
        Peer(node) => holder.assign_to_peer(NodeId(node.into())),
    }
    let charge = budget.charge(&holder, units);
    (holder, charge)
}

/// Lets each caller in turn take 100 single units of 48, and checks how many each keeps.
#[track_caller]
fn check<const N: usize>(callers: [Caller; N], expected: [usize; N]) {
    let budget = Budget::new("units", 48);
    let taken = callers.map(|caller| [caller; 100].map(|caller| take(&budget, caller, 1)));
    let kept = taken.map(|all| all.iter().filter(|(holder, _)| !holder.is_evicted()).count());
    assert_eq!(kept, expected);
}

#[test]
fn one_caller_can_use_everything() {
    check([Anonymous(1)], [48]);
    check([User(10, "a", 1)], [48]);
}

#[test]
fn each_level_is_divided_equally() {
    check([Anonymous(1), Anonymous(2), Anonymous(3), User(10, "a", 1)], [8, 8, 8, 24]);
    check([User(10, "a", 1), User(10, "b", 1), User(20, "c", 1)], [12, 12, 24]);
    check([User(10, "a", 1), User(10, "a", 2), User(10, "b", 1)], [12, 12, 24]);
    check([User(11, "a", 1), User(11, "b", 1), User(12, "c", 1), User(10, "d", 1)], [6, 6, 12, 24]);
}

#[test]
fn the_operator_and_peers_have_reserves() {
    check([User(OPERATOR, "a", 1), User(10, "b", 1), Anonymous(1)], [20, 14, 14]);
    check([Peer(1), Peer(2), Peer(3), Peer(4), Anonymous(1)], [12, 12, 12, 12, 0]);
}

#[test]
fn an_ipv6_network_is_one_address() {
    let key = |address: &str| source_key(address.parse().unwrap());
    assert_eq!(key("2001:db8::1"), key("2001:db8::ffff:0:0:2"));
    assert_ne!(key("2001:db8::1"), key("2001:db8:0:1::1"));
    assert_eq!(key("::ffff:192.0.2.1"), key("192.0.2.1"));
}

#[test]
fn one_owner_loses_what_hurts_least() {
    let evicted = |caller, sizes: [usize; 3]| {
        let budget = Budget::new("units", sizes.iter().sum::<usize>() - 1);
        sizes.map(|units| take(&budget, caller, units)).map(|(holder, _)| holder.is_evicted())
    };
    assert_eq!(evicted(Anonymous(1), [4, 5, 4]), [true, false, false]);
    assert_eq!(evicted(Anonymous(1), [4, 9, 4]), [false, true, false]);
    assert_eq!(evicted(User(10, "a", 1), [4, 5, 4]), [false, false, true]);

    let budget = Budget::new("units", 10);
    let idle = Holder::new(IpAddr::from([192, 0, 2, 1]));
    idle.assign_to_principal(Tenancy { account: 10, sponsor: 10, is_operator: false }, "a");
    let _charge = budget.charge(&idle, 1);
    let (busy, _charge) = take(&budget, User(10, "a", 1), 10);
    assert!(idle.is_evicted() && !busy.is_evicted());
}

#[test]
fn units_that_are_not_released_overdraw_the_budget() {
    let budget = Budget::new("units", 10);
    let first = take(&budget, Anonymous(1), 8);
    let _second = take(&budget, Anonymous(2), 4);
    assert!(first.0.is_evicted() && budget.is_overdrawn());
    drop(first);
    assert!(!budget.is_overdrawn());
}

proptest! {
    #[test]
    fn the_capacity_is_never_exceeded(
        steps in prop::collection::vec((0_u8..4, 0_u8..5, 0_usize..80), 0..200),
    ) {
        let budget = Budget::new("units", 128);
        let mut held = Vec::new();
        for (step, n, units) in steps {
            let index = usize::from(n);
            match step {
                0 => held.push(take(&budget, Anonymous(n), units)),
                1 => held.push(take(&budget, User(u64::from(n) * 5, "a", n), units)),
                2 if index < held.len() => held[index].1.set(units),
                _ if index < held.len() => drop(held.remove(index)),
                _ => {}
            }
            let live = held.iter().filter(|(holder, _)| !holder.is_evicted());
            let used: usize = live.map(|(_, charge)| charge.units).sum();
            prop_assert_eq!(budget.state.lock().used, used);
            prop_assert!(used <= 128);
        }
        held.clear();
        let state = budget.state.lock();
        prop_assert_eq!((state.used, state.reclaiming, state.entries.len()), (0, 0, 0));
    }
}
