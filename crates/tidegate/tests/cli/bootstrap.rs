//! The commands that create and remove the bootstrap permit.

use std::{fs, path::Path};

use crate::common::run;

const INIT: &str = "init prod --base-port 0 --voter a --voter a --voter a --standby b";
const BOOTSTRAP: &str = "bootstrap --config prod/n1/node.toml";

/// Runs a command, and checks its exit code, its output and which nodes then have a permit.
#[track_caller]
fn check(dir: &Path, args: &str, code: i32, message: &str, permitted: &[u64]) {
    let (actual, stdout, stderr) = run(dir, args);
    assert_eq!(actual, code, "{stderr}");
    assert!(stdout.contains(message) || stderr.contains(message), "{stdout}{stderr}");
    let has_permit = |node: &u64| dir.join(format!("prod/n{node}/data/bootstrap-permit")).exists();
    assert_eq!((1..=5).filter(has_permit).collect::<Vec<_>>(), permitted);
}

#[test]
fn init_permits_only_the_first_voter_of_a_new_cluster() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    check(dir, INIT, 0, "Created", &[1]);
    fs::remove_dir_all(dir.join("prod/n1/data")).unwrap();
    check(dir, "init prod --add-replica a", 0, "n5", &[]);
    check(dir, "init prod --renew", 0, "Reissued", &[]);
}

#[test]
fn files_for_another_machine_have_no_permit() {
    let dir = tempfile::tempdir().unwrap();
    check(
        dir.path(),
        "init prod --base-port 0 --voter a=iam.example",
        0,
        "tidegate bootstrap",
        &[],
    );
    check(dir.path(), BOOTSTRAP, 1, "start n1 first", &[]);
}

#[test]
fn bootstrap_permits_only_a_node_that_can_create_the_cluster() {
    let temporary = tempfile::tempdir().unwrap();
    let dir = temporary.path();
    check(dir, INIT, 0, "Created", &[1]);
    fs::remove_file(dir.join("prod/n1/data/bootstrap-permit")).unwrap();
    check(dir, "bootstrap --config prod/n2/node.toml", 1, "run this command on n1", &[]);
    check(dir, "bootstrap --config prod/n4/node.toml", 1, "no [bootstrap] section", &[]);
    check(dir, &format!("{BOOTSTRAP} --dry-run"), 64, "does not support", &[]);
    check(dir, &format!("{BOOTSTRAP} --set data=other"), 1, "`other` does not exist", &[]);
    fs::remove_file(dir.join("prod/n1/operator.secret")).unwrap();
    check(dir, BOOTSTRAP, 1, "needs the operator's secret", &[]);
    fs::copy(dir.join("prod/safe/operator.secret"), dir.join("prod/n1/operator.secret")).unwrap();
    for _ in 0..2 {
        check(dir, BOOTSTRAP, 0, "n1 will create a new cluster", &[1]);
    }
}

#[test]
fn even_a_failed_restore_removes_the_permit() {
    let dir = tempfile::tempdir().unwrap();
    check(dir.path(), INIT, 0, "Created", &[1]);
    check(dir.path(), "restore missing --config prod/n1/node.toml", 1, "missing", &[]);
}
