//! Tests of the division of the log.

use super::*;

const LIMIT: u64 = 100_000_000;
const ACCOUNTS: u64 = 100;
const EVENT_BYTES: usize = 1_000;

fn empty() -> Shares {
    let mut shares = Shares::default();
    let capacity = Capacity { limit: LIMIT, size: 0, tenants: ACCOUNTS, is_binding: true };
    shares.update(capacity, &[], |_| true);
    shares
}

/// Adds events until the account has only that much room. Returns their size.
fn flood(shares: &mut Shares, pool: Pool, account: u64, until: Room) -> u64 {
    let mut bytes = 0;
    while shares.room(pool, account) < until {
        shares.add_pending(pool, account, EVENT_BYTES);
        bytes += EVENT_BYTES as u64;
    }
    bytes
}

#[test]
fn all_accounts_together_cannot_fill_the_log_or_take_a_guarantee() {
    let (mut shares, mut total) = (empty(), 0);
    for (pool, _, guaranteed) in POOLS {
        // Only the operator's account uses the pools that have no guarantee.
        for account in 1..=if guaranteed == 0 { 1 } else { ACCOUNTS } {
            let bytes = flood(&mut shares, pool, account, Room::Exhausted);
            assert!(bytes >= LIMIT / 100 * guaranteed / ACCOUNTS, "{pool:?} {account}: {bytes}");
            total += bytes;
        }
    }
    assert!(total < LIMIT, "{total}");
}

#[test]
fn flood_stops_before_it_affects_a_smaller_account() {
    let mut shares = empty();
    shares.add_pending(Pool::Share, 2, 10_000_000);
    assert_eq!(flood(&mut shares, Pool::Share, 3, Room::Exhausted), 42_000_000);
    assert_eq!(shares.room(Pool::Share, 2), Room::Ample);
}

#[test]
fn other_pools_do_not_reduce_a_share() {
    let mut shares = empty();
    let before = shares.allowance(Pool::Share, 2, true);
    let usage = |version, account| Usage { version, pool: Pool::Anonymous, account, bytes: 9_000 };
    let capacity = Capacity { size: 9_000, ..shares.capacity };
    shares.update(capacity, &[usage(1, 2), usage(2, Usage::ALL_ACCOUNTS)], |_| true);
    assert_eq!(shares.allowance(Pool::Share, 2, true), before);
}

#[test]
fn used_ratio_follows_the_limit_that_is_reached_first() {
    let mut shares = empty();
    let usage = |account, bytes| Usage { version: account, pool: Pool::Share, account, bytes };
    let capacity = Capacity { size: 27_000_000, ..shares.capacity };
    shares.update(capacity, &[usage(2, 6_000_000), usage(3, 21_000_000)], |_| true);
    let percent = |closed| format!("{:.0}", 100.0 * shares.used_ratio(|account| account != closed));
    assert_eq!([percent(0), percent(3)], ["47", "27"]);
}

#[test]
fn end_of_the_reserve_is_for_administrators() {
    let mut shares = empty();
    let revoke = Purpose { is_revocation: true, ..Purpose::default() };
    let administrator = Purpose { is_administrator: true, ..Purpose::default() };
    let purposes = [
        administrator,
        Purpose { is_session: true, ..administrator },
        revoke,
        Purpose { is_administrator: true, ..revoke },
        Purpose { is_administrator: true, is_operator: true, ..revoke },
    ];
    flood(&mut shares, Pool::Operator, 1, Room::Exhausted);
    for (room, expected) in [
        (Room::Ample, [false, true, true, true, true]),
        (Room::Low, [false, false, false, true, true]),
        (Room::Exhausted, [false, false, false, false, true]),
    ] {
        flood(&mut shares, Pool::Reserve, 1, room);
        assert_eq!(purposes.map(|purpose| shares.reserve_for(1, purpose).is_some()), expected);
    }
    assert_eq!(shares.reserve_for(2, revoke), Some(Pool::Reserve));
}

#[test]
fn window_follows_a_voter() {
    let mut window = Shares::default();
    let exhausted = Allowance { pool: Pool::Share, account: 2, bytes: 9, limit_bytes: 9 };
    window.follow_voter([exhausted].into_iter());
    assert_eq!([2, 3].map(|id| window.room(Pool::Share, id)), [Room::Exhausted, Room::Ample]);
    window.follow_voter(core::iter::empty());
    assert_eq!(window.room(Pool::Share, 2), Room::Ample);
}

fn member(account: u64) -> Tenancy {
    Tenancy { account, sponsor: 1, is_operator: false }
}

#[test]
fn members_share_one_allowance_and_leave_room_for_their_sponsor() {
    for (pool, ..) in POOLS {
        let alone = flood(&mut empty(), pool, 1, Room::Exhausted);
        let (mut shares, mut members) = (empty(), 0);
        for account in 100..400 {
            shares.assign(member(account));
            members += flood(&mut shares, pool, account, Room::Exhausted);
        }
        let sponsor = flood(&mut shares, pool, 1, Room::Exhausted);
        assert!(sponsor > alone / 5, "{pool:?}");
        assert!(members + sponsor <= alone + 2 * EVENT_BYTES as u64, "{pool:?}");
    }
}

#[test]
fn usage_moves_with_an_account() {
    let mut shares = empty();
    flood(&mut shares, Pool::Share, 2, Room::Exhausted);
    shares.assign(member(2));
    shares.assign(member(3));
    assert_eq!([1, 3].map(|id| shares.room(Pool::Share, id)), [Room::Ample, Room::Exhausted]);
    shares.assign(Tenancy { sponsor: 2, ..member(2) });
    assert_eq!(shares.room(Pool::Share, 3), Room::Ample);
}
