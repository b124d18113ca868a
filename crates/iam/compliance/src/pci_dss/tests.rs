//! Tests of the evaluation: one compliant account, and one change to it per case.

use tidegate_model::{
    compliance::{Basis, Controls},
    resource::PasswordPolicy,
    sign_in::DAY_MILLIS as DAY,
};
use tidegate_proto::compliance::v1::{
    FindingIdentity,
    FindingStatus::{self, Fail, OutOfScope, Pass, Unknown},
};

use super::*;
use crate::facts::{
    Account, AuditLog, AuditSettings, Password, Review, Sink, SinkHealth, User, UserKind,
};

const START: u64 = 1_000 * DAY;
const ROOT: usize = 0;
const ADMIN: usize = 1;
const VENDOR: usize = 2;
const ROBOT: usize = 3;
const LOGGED: &str = "10.2.1 10.2.1.2 10.2.1.3 10.2.1.4 10.2.1.5 10.2.1.6 10.2.1.7 10.2.2 10.3.2 \
    10.5.1";

fn compliant() -> Facts {
    let user = |id: &str, kind| User {
        id: id.into(),
        arn: id.into(),
        kind,
        administrator: Basis::NoPath.into(),
        unreviewed_since: START,
        ..User::default()
    };
    let password = Some(Password { changed: START, must_change: false });
    let review = Review { signed_off: START, ..Review::default() };
    let policy = PasswordPolicy {
        length_min: 12,
        numbers: true,
        lowercase: true,
        reuse_prevention: 4,
        age_days_max: 90,
        ..PasswordPolicy::default()
    };
    let sink = |kind: &str, alarms_only| Sink {
        name: kind.to_owned(),
        kind: kind.to_owned(),
        alarms_only,
        health: SinkHealth::Delivering,
    };
    let account = Account {
        controls: Controls { key_age_days_max: 90, ..Controls::PCI_DSS },
        pci_rules_since: Some(START),
        password_policy: Some((policy, START)),
        users: vec![
            User { administrator: Basis::FullAccess.into(), ..user("root", UserKind::Root) },
            User {
                administrator: Basis::FullAccess.into(),
                password,
                has_mfa: true,
                ..user("a", UserKind::Person)
            },
            User { is_third_party: true, end_date: Some(2 * START), ..user("v", UserKind::Person) },
            User { keys: vec![("AKIA".into(), START)], ..user("r", UserKind::Service) },
        ],
        user_review: Some(review.clone()),
        service_review: Some(review),
        ..Account::default()
    };
    Facts {
        now: START,
        account,
        staleness: None,
        audit_settings: AuditSettings {
            retention_days: 365,
            search_days: 92,
            rejects_on_failure: true,
        },
        audit_log: Ok(AuditLog::default()),
        sinks: Ok(vec![sink("folder", false), sink("syslog", false), sink("webhook", true)]),
        clocks_agree: Ok(true),
    }
}

/// Checks that `change` gives exactly the `expected` requirements of `before` a new `status`.
#[track_caller]
fn check_from(before: &Facts, expected: &str, status: FindingStatus, change: impl Fn(&mut Facts)) {
    let mut after = before.clone();
    change(&mut after);
    let pairs = evaluate(before).into_iter().zip(evaluate(&after));
    let changed: Vec<_> = pairs
        .filter(|(old, new)| old.status != new.status)
        .map(|(_, new)| (new.status(), new.requirement))
        .collect();
    let expected: Vec<_> = expected.split_whitespace().map(|n| (status, n.to_owned())).collect();
    assert_eq!(changed, expected);
}

#[track_caller]
fn check(expected: &str, status: FindingStatus, change: impl Fn(&mut Facts)) {
    check_from(&compliant(), expected, status, change);
}

fn sinks(facts: &mut Facts) -> &mut Vec<Sink> {
    facts.sinks.as_mut().unwrap()
}

fn policy(facts: &mut Facts) -> &mut PasswordPolicy {
    &mut facts.account.password_policy.as_mut().unwrap().0
}

fn except(facts: &mut Facts, control: Control, user: usize) {
    let entity = facts.account.users[user].id.clone();
    let exception = Exception { control: control as u32, entity, ..Exception::default() };
    facts.account.exceptions.push(exception);
}

fn add_key(facts: &mut Facts, user: usize) {
    facts.account.users[user].keys.push(("AKIA2".into(), START));
}

#[test]
fn a_compliant_account_passes() {
    for finding in evaluate(&compliant()) {
        assert!(matches!(finding.status(), Pass | OutOfScope), "{finding:?}");
        assert!(!finding.summary.is_empty(), "{finding:?}");
    }
}

#[test]
fn each_account_control_fails_one_requirement() {
    check("7.2.4", Fail, |f| f.account.user_review = None);
    check("7.2.5.1", Fail, |f| f.account.service_review = None);
    check("7.2.4", Fail, |f| f.account.users[ADMIN].unreviewed_since = START - 185 * DAY);
    check("7.2.5.1", Fail, |f| f.account.users[ROBOT].unreviewed_since = START - 366 * DAY);
    check("8.2.2", Fail, |f| f.account.controls.require_root_reason = false);
    check("8.2.2", Fail, |f| add_key(f, ROOT));
    check("8.2.6", Fail, |f| f.account.controls.inactive_days = 0);
    check("8.2.6", Fail, |f| f.account.controls.inactive_days = 91);
    check("8.2.6", Fail, |f| f.account.inactive.push(FindingIdentity::default()));
    check("8.2.7", Fail, |f| f.account.users[VENDOR].end_date = None);
    check("8.3.5", Fail, |f| f.account.pci_rules_since = None);
    check("8.4.1", Fail, |f| f.account.users[ADMIN].has_mfa = false);
    check("8.4.1", Fail, |f| {
        let admin = &mut f.account.users[ADMIN];
        (admin.kind, admin.has_mfa) = (UserKind::Service, false);
        except(f, Control::ServiceSignIn, ADMIN);
    });
    check("8.4.2", Fail, |f| f.account.controls.require_mfa = false);
    check("8.6.3", Fail, |f| f.account.controls.key_age_days_max = 0);
}

#[test]
fn each_password_rule_fails_one_requirement() {
    let mut modern = compliant();
    modern.account.pci_rules_since = None;
    check_from(&modern, "8.3.6", Fail, |f| policy(f).length_min = 11);
    check_from(&modern, "8.3.6", Fail, |f| policy(f).numbers = false);
    check_from(&modern, "8.3.6", Fail, |f| policy(f).lowercase = false);
    check_from(&modern, "8.3.7", Fail, |f| policy(f).reuse_prevention = 3);
    check_from(&modern, "8.3.9", Fail, |f| policy(f).age_days_max = 91);
    check_from(&modern, "8.3.9", Fail, |f| policy(f).age_days_max = 0);
    check_from(&modern, "8.3.6 8.3.7 8.3.9", Fail, |f| {
        let root = &mut f.account.users[ROOT];
        (root.password, root.has_mfa) = (Some(Password::default()), true);
    });
    check("", Fail, |f| f.account.password_policy = None);
}

#[test]
fn each_cluster_control_fails_one_requirement() {
    check("10.3.3", Fail, |f| sinks(f)[1].health = SinkHealth::Failing);
    check("10.3.4", Fail, |f| drop(sinks(f).remove(0)));
    check("10.4.1.1", Fail, |f| sinks(f)[2].health = SinkHealth::Failing);
    check("10.3.3 10.3.4 10.4.1.1", Fail, |f| sinks(f).clear());
    check("10.5.1", Fail, |f| f.audit_settings.retention_days = 364);
    check("10.5.1", Fail, |f| f.audit_settings.search_days = 91);
    check("10.6.1", Fail, |f| f.clocks_agree = Ok(false));
}

#[test]
fn deadlines_are_exact() {
    let at = |now| Facts { now, ..compliant() };
    for (requirement, last_good) in [
        ("8.6.3", START + 90 * DAY - 1),
        ("7.2.4", START + 184 * DAY),
        ("7.2.5.1", START + 365 * DAY),
    ] {
        check_from(&at(last_good), requirement, Fail, |f| f.now += 1);
    }
}

#[test]
fn missing_data_is_unknown() {
    let why = || "why".to_owned();
    check(LOGGED, Unknown, |f| f.audit_log = Err(why()));
    check(LOGGED, Unknown, |f| f.audit_log.as_mut().unwrap().gaps.push(why()));
    check("10.5.1", Unknown, |f| f.audit_log.as_mut().unwrap().retention_gaps.push(why()));
    check("10.3.3 10.3.4 10.4.1.1", Unknown, |f| f.sinks = Err(why()));
    check("10.3.3", Unknown, |f| sinks(f)[1].health = SinkHealth::Unconfirmed);
    check("10.3.3", Unknown, |f| drop(sinks(f).remove(1)));
    check("10.6.1", Unknown, |f| f.clocks_agree = Err(why()));
    check("10.7.2", Unknown, |f| f.audit_settings.rejects_on_failure = false);
    check("8.2.6", Unknown, |f| f.account.activity_gap = Some(why()));
    check("8.3.6", Unknown, |f| f.account.pci_rules_since = Some(START + 1));
    check("8.4.1", Unknown, |f| add_key(f, ADMIN));
    check("8.4.2", Unknown, |f| add_key(f, VENDOR));
    let account = "7.2.4 7.2.5.1 8.2.2 8.2.6 8.2.7 8.3.5 8.3.6 8.3.7 8.3.9 8.4.1 8.4.2 8.6.1 8.6.3";
    check(account, Unknown, |f| f.staleness = Some(why()));
}

#[test]
fn a_possible_administrator_without_mfa_does_not_pass() {
    let mut without_mfa = compliant();
    without_mfa.account.users[VENDOR].password = without_mfa.account.users[ADMIN].password;
    for (basis, status) in [
        (Basis::CertainPath, Fail),
        (Basis::ConditionalPath, Fail),
        (Basis::PossiblePath, Fail),
        (Basis::GrantingPolicy, Fail),
        (Basis::GrantingRole, Fail),
        (Basis::Incomplete, Unknown),
        (Basis::LongerPath, Unknown),
        (Basis::OtherAccount, Unknown),
    ] {
        let set = |f: &mut Facts, user: usize| f.account.users[user].administrator = basis.into();
        check_from(&without_mfa, "8.4.1", status, |f| set(f, VENDOR));
        // A user with MFA meets the requirement either way.
        check("", status, |f| set(f, ADMIN));
    }
    check("8.4.1 8.4.2", Unknown, |f| {
        f.account.users[ADMIN].administrator = Basis::Incomplete.into();
        add_key(f, ADMIN);
    });
}

#[test]
fn unobservable_requirements_do_not_pass() {
    check("8.2.7", OutOfScope, |f| f.account.users[VENDOR].is_third_party = false);
    check("8.4.1 8.4.2", OutOfScope, |f| f.account.has_sign_in_provider = true);
}

#[test]
fn an_exception_covers_one_user_and_one_control() {
    let mut old_key = compliant();
    old_key.now += 90 * DAY;
    check_from(&old_key, "", Pass, |f| except(f, Control::KeyAge, ADMIN));
    check_from(&old_key, "", Pass, |f| except(f, Control::Mfa, ROBOT));
    check_from(&old_key, "8.6.3", Pass, |f| except(f, Control::KeyAge, ROBOT));
    except(&mut old_key, Control::KeyAge, ROBOT);
    let listing = evaluate(&old_key).into_iter().filter(|finding| !finding.exceptions.is_empty());
    assert_eq!(listing.map(|finding| finding.requirement).collect::<Vec<_>>(), ["8.6.3"]);
}

#[test]
fn long_lists_are_truncated_but_counted() {
    let mut facts = compliant();
    facts.account.inactive = vec![FindingIdentity::default(); 2_000];
    let finding = evaluate(&facts).into_iter().find(|f| f.requirement == "8.2.6").unwrap();
    assert_eq!((finding.identities.len(), finding.identity_count), (IDENTITIES_MAX, 2_000));
}
