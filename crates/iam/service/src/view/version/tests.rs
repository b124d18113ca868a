//! A newer Raft group withholds exactly the accounts that depend on it.

use prost::Message;
use tidegate_model::{
    Key,
    record::{Account, AccountPlacement, ApplyVersion, Cluster},
};
use tidegate_replica::{Dot, Origin, Stamp};

use super::*;

fn put(view: &mut View, group: u32, key: &Key, value: &impl Message) {
    let origin = Origin::Group { group: GroupId(group), generation: 0 };
    let record = Record {
        key: key.encode(),
        value: Some(value.encode_to_vec().into()),
        stamp: Stamp { epoch: 0, revision: 1 },
        dot: Dot { origin, sequence: 1 },
    };
    view.apply_record(&record).unwrap();
}

/// Returns a view in which the operator's account 1 is in g1, account 2 is in g2, and account 3 is
/// migrating from g3 to g4. The Raft group `newer` is at the test version.
fn view(newer: u32) -> View {
    let mut view = View::default();
    put(&mut view, 0, &Key::Cluster, &Cluster { operator: 1, ..Cluster::default() });
    for (account, group, previous) in [(1, 1, 0), (2, 2, 0), (3, 4, 3)] {
        let placement = AccountPlacement { account, group, previous, ..Default::default() };
        put(&mut view, 0, &Key::AccountPlacement(account), &placement);
        let home = if previous == 0 { group } else { previous };
        put(&mut view, home, &Key::Account(account), &Account::default());
    }
    put(&mut view, newer, &Key::ApplyVersion(newer), &ApplyVersion { version: TEST_VERSION });
    view
}

/// Returns the accounts that the view withholds. Account 9 is unknown.
fn withheld(view: &View) -> Vec<u64> {
    let is_withheld =
        |number: &u64| view.find_account(AccountId::from_u64(*number).unwrap()).is_err();
    [1, 2, 3, 9].into_iter().filter(is_withheld).collect()
}

#[test]
fn a_newer_group_withholds_the_accounts_that_depend_on_it() {
    let all = [1, 2, 3, 9];
    let cases: [(u32, &[u64]); 6] =
        [(0, &all), (1, &all), (2, &[2]), (3, &[3]), (4, &[3]), (5, &[])];
    for (newer, expected) in cases {
        let mut view = view(newer);
        assert_eq!(withheld(&view), expected, "g{newer}");
        view.supports_test_version = true;
        assert!(withheld(&view).is_empty(), "g{newer} after an upgrade");
    }
}
