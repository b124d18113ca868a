//! The checks of requirements 7 and 8, which depend on the account.

use tidegate_base::UnixMillis;
use tidegate_model::{
    compliance::{AdministratorStatus, Basis, Control},
    resource::PasswordPolicy,
    sign_in::DAY_MILLIS,
};
use tidegate_proto::compliance::v1::FindingIdentity;

use crate::{
    facts::{Facts, Review, User, UserKind},
    verdict::{Verdict, identity},
};

/// The longest that a user may be unused (8.2.6).
pub const INACTIVE_DAYS_MAX: u32 = 90;
/// The longest interval that the standard accepts as "every six months".
const USER_REVIEW_DAYS: u64 = 184;
/// The standard leaves this interval to a risk analysis, which it requires once a year.
const SERVICE_REVIEW_DAYS: u64 = 365;

/// The remediation of every finding that fails because of how a control is set.
pub const SET_CONTROL: &str = "Run `tidegate compliance controls set --preset pci-dss`.";
const SET_RULES: &str = "Run `tidegate sign-in set-rules pci`.";
const START_REVIEW: &str =
    "Start a review with `tidegate compliance review start`, and sign it off.";

fn users(facts: &Facts, kind: UserKind) -> impl Iterator<Item = &User> {
    facts.account.users.iter().filter(move |user| user.kind == kind)
}

fn is_exempt(facts: &Facts, control: Control, user: &User) -> bool {
    facts.account.exceptions.iter().any(|e| e.entity == user.id && e.control() == Some(control))
}

/// Adds the value of a control, and since when it has applied.
fn with_control(verdict: Verdict, facts: &Facts, control: Control) -> Verdict {
    let controls = facts.account.controls;
    let value = match control {
        _ if !controls.is_on(control) => "off".to_owned(),
        Control::Inactivity => format!("{} days", controls.inactive_days),
        Control::KeyAge => format!("{} days", controls.key_age_days_max),
        Control::Mfa | Control::RootReason => "required".to_owned(),
        Control::ServiceSignIn => "always on".to_owned(),
    };
    let since = facts.account.control_since.get(&control).copied();
    verdict.with_setting(format!("Control {}: {value}", control.name()), since)
}

fn is_administrator(user: &User) -> bool {
    user.administrator.status() == AdministratorStatus::Yes
}

/// Lists a user with the reason for their administrator status, unless they simply are one.
fn with_reason(user: &User, detail: &str) -> FindingIdentity {
    match user.administrator.basis() {
        Basis::FullAccess => identity(user, detail),
        _ => identity(user, format!("{detail}; {}", user.administrator)),
    }
}

pub(super) fn least_privilege(facts: &Facts) -> Verdict {
    let describe = |user: &User| {
        let label = match user.administrator.status() {
            AdministratorStatus::No => return None,
            AdministratorStatus::Unknown => "unknown",
            AdministratorStatus::Yes => "administrator",
        };
        Some(with_reason(user, label))
    };
    // A long list is truncated, so the known administrators come first.
    let mut users = Vec::from_iter(&facts.account.users);
    users.sort_by_key(|user| !is_administrator(user));
    Verdict::out_of_scope(
        "Tidegate does not know what each job needs. The listed users are or may be \
         administrators; access reviews show what every identity can do and has used.",
    )
    .listing(users.into_iter().filter_map(describe).collect())
}

/// Checks the latest review, and that no user of this `kind` has gone without one. A user whose
/// type changes between two reviews can be missing from both.
fn review(facts: &Facts, review: Option<&Review>, subjects: &str, kind: UserKind) -> Verdict {
    let days_max = if kind == UserKind::Person { USER_REVIEW_DAYS } else { SERVICE_REVIEW_DAYS };
    let is_overdue = |since: u64| facts.now.saturating_sub(since) > days_max * DAY_MILLIS;
    let omitted: Vec<_> = users(facts, kind)
        .filter(|user| is_overdue(user.unreviewed_since))
        .map(|u| identity(u, format!("not reviewed since {}", UnixMillis(u.unreviewed_since))))
        .collect();
    let verdict = match review {
        None => Verdict::fail(format!("No review of the {subjects} is signed off."), START_REVIEW),
        Some(Review { id, signed_off, signed_off_by }) => {
            let summary = format!(
                "The latest review of the {subjects} is number {id}, signed off by \
                 {signed_off_by} at {}.",
                UnixMillis(*signed_off)
            );
            if is_overdue(*signed_off) {
                Verdict::fail(format!("{summary} The next one is overdue."), START_REVIEW)
            } else if omitted.is_empty() {
                Verdict::pass(summary)
            } else {
                let summary = format!("{summary} It omitted the listed users, who are overdue.");
                Verdict::fail(summary, START_REVIEW).listing(omitted)
            }
        }
    };
    verdict.with_setting(format!("A review at least every {days_max} days"), None)
}

pub(super) fn user_review(facts: &Facts) -> Verdict {
    let account = &facts.account;
    let has_people = users(facts, UserKind::Person).next().is_some();
    // People who sign in through a provider have roles instead of users.
    let of_roles = account.has_sign_in_provider.then_some((&account.service_review, "roles"));
    let of_users = has_people.then_some((&account.user_review, "users"));
    let required = of_users.into_iter().chain(of_roles);
    match required.min_by_key(|(latest, _)| latest.as_ref().map(|latest| latest.signed_off)) {
        Some((oldest, subjects)) => review(facts, oldest.as_ref(), subjects, UserKind::Person),
        None => Verdict::out_of_scope("The account has no enabled users to review."),
    }
}

pub(super) fn service_review(facts: &Facts) -> Verdict {
    if facts.account.roles == 0 && users(facts, UserKind::Service).next().is_none() {
        return Verdict::out_of_scope("The account has no service users or roles to review.");
    }
    let latest = facts.account.service_review.as_ref();
    review(facts, latest, "service users and roles", UserKind::Service)
}

pub(super) fn shared_accounts(facts: &Facts) -> Verdict {
    let keys: Vec<_> = users(facts, UserKind::Root)
        .filter(|root| !is_exempt(facts, Control::RootReason, root))
        .flat_map(|root| root.keys.iter().map(move |(id, _)| identity(root, format!("key {id}"))))
        .collect();
    let verdict = if !facts.account.controls.require_root_reason {
        Verdict::fail("The root user can sign in without giving a reason.", SET_CONTROL)
    } else if keys.is_empty() {
        Verdict::pass(
            "Unless an exception is listed, the root user has no active access key and must give \
             a reason to sign in. Its use is recorded and raises an alarm.",
        )
    } else {
        Verdict::fail(
            "The root user has an active access key, which can be used without a reason.",
            "Create an administrator, then delete or deactivate the root user's keys.",
        )
    };
    with_control(verdict.listing(keys), facts, Control::RootReason)
}

pub(super) fn leavers(facts: &Facts) -> Verdict {
    Verdict::out_of_scope(format!(
        "Tidegate does not know who has left. Disabling a user ends their keys, sessions and \
         sign-ins in one step; compare the records with your personnel records. Disabled users: \
         {}.",
        facts.account.disabled_users
    ))
}

pub(super) fn inactivity(facts: &Facts) -> Verdict {
    let account = &facts.account;
    let days = account.controls.inactive_days;
    let verdict = if days == 0 {
        Verdict::fail("Unused users and access keys are not disabled.", SET_CONTROL)
    } else if days > INACTIVE_DAYS_MAX {
        let summary = format!("Unused users and access keys are disabled only after {days} days.");
        Verdict::fail(summary, SET_CONTROL)
    } else if let Some(gap) = &account.activity_gap {
        Verdict::unknown(gap, "Run the report again when all nodes and followers have reported.")
    } else if account.inactive.is_empty() {
        Verdict::pass(format!(
            "Users and access keys are disabled after {days} days without use. None is overdue."
        ))
    } else {
        Verdict::fail(
            "The listed users or access keys have been unused for 90 days and are still enabled.",
            "Disable them or approve exceptions. Tidegate disables them only after the warning \
             period, and never disables the last administrator.",
        )
    };
    let inactive = if account.activity_gap.is_none() { &account.inactive[..] } else { &[] };
    with_control(verdict.listing(inactive.to_vec()), facts, Control::Inactivity)
}

pub(super) fn third_parties(facts: &Facts) -> Verdict {
    let all = || facts.account.users.iter().filter(|user| user.is_third_party);
    let open_ended: Vec<_> =
        all().filter(|u| u.end_date.is_none()).map(|u| identity(u, "no end date")).collect();
    let ending = |user: &User| Some(identity(user, format!("ends {}", UnixMillis(user.end_date?))));
    let verdict = if all().next().is_none() {
        Verdict::out_of_scope(
            "No enabled user is marked as a third party. Mark them with `tidegate user set \
             --third-party true`; tags are not considered.",
        )
    } else if open_ended.is_empty() {
        Verdict::pass("Every third party has an end date, and its requests are recorded.")
            .listing(all().filter_map(ending).collect())
    } else {
        let remediation = "Set an end date with `tidegate user set`, or disable the user.";
        Verdict::fail("The listed third parties have no end date.", remediation).listing(open_ended)
    };
    verdict.with_setting("End dates of third parties", None)
}

/// Checks a rule that the `pci` rule set enforces, as does a password policy that `is_enough`.
fn password_rule(
    facts: &Facts,
    is_enough: fn(&PasswordPolicy) -> bool,
    met: &str,
    unmet: &str,
) -> Verdict {
    let account = &facts.account;
    // A password policy does not apply to the root user.
    let has_root_password = users(facts, UserKind::Root).any(|root| root.password.is_some());
    let policy = account.password_policy.as_ref().filter(|(policy, _)| is_enough(policy));
    match (account.pci_rules_since, policy) {
        (Some(since), _) => Verdict::pass(met).with_setting("Sign-in rules: pci", Some(since)),
        (None, Some((_, since))) if !has_root_password => {
            Verdict::pass(met).with_setting("Account password policy", Some(*since))
        }
        (None, Some(_)) => Verdict::fail(
            "The password policy meets the requirement, but does not apply to the root user.",
            SET_RULES,
        )
        .with_setting("Sign-in rules: modern", None),
        (None, None) => Verdict::fail(unmet, SET_RULES).with_setting("Sign-in rules: modern", None),
    }
}

pub(super) fn first_passwords(facts: &Facts) -> Verdict {
    password_rule(
        facts,
        |_| false,
        "A password that an administrator has set must be changed at first use.",
        "An administrator can set a password that the user never has to change.",
    )
}

pub(super) fn password_strength(facts: &Facts) -> Verdict {
    let verdict = password_rule(
        facts,
        |policy| {
            policy.length_min >= 12 && policy.numbers && (policy.lowercase || policy.uppercase)
        },
        "Every usable password has at least 12 characters, with a letter and a digit.",
        "Passwords can be shorter than 12 characters, or lack a letter or a digit.",
    );
    let Some(since) = verdict.since else { return verdict };
    let older = |user: &User| {
        let password = user.password.filter(|p| p.changed < since && !p.must_change)?;
        Some(identity(user, format!("password set {}", UnixMillis(password.changed))))
    };
    let older: Vec<_> = facts.account.users.iter().filter_map(older).collect();
    let doubt = "The listed passwords are older than the setting. Only their hashes are stored, \
        so they cannot be checked.";
    verdict
        .unless((!older.is_empty()).then_some(doubt), "Require those users to change them.")
        .listing(older)
}

pub(super) fn password_history(facts: &Facts) -> Verdict {
    password_rule(
        facts,
        |policy| policy.reuse_prevention >= 4,
        "A new password cannot be any of the user's last four.",
        "Users can reuse one of their last four passwords.",
    )
}

pub(super) fn password_age(facts: &Facts) -> Verdict {
    password_rule(
        facts,
        |policy| (1..=90).contains(&policy.age_days_max),
        "A password that is the user's only factor must be changed after 90 days.",
        "A password that is the user's only factor can be used for more than 90 days.",
    )
}

/// Returns everyone who is allowed to sign in, unless they are exempt from MFA.
fn subject_to_mfa(facts: &Facts) -> impl Iterator<Item = &User> {
    let people = facts.account.users.iter().filter(|user| {
        user.kind != UserKind::Service || is_exempt(facts, Control::ServiceSignIn, user)
    });
    people.filter(|user| !is_exempt(facts, Control::Mfa, user))
}

/// Passes, unless some people have ways in that do not use Tidegate's MFA.
fn unless_mfa_is_bypassed<'a>(
    facts: &Facts,
    people: impl Iterator<Item = &'a User>,
    met: &str,
) -> Verdict {
    // The root user's keys are the subject of 8.2.2.
    let with_keys = people.filter(|user| user.kind == UserKind::Person && !user.keys.is_empty());
    let with_keys: Vec<_> = with_keys.map(|user| identity(user, "has an access key")).collect();
    if !with_keys.is_empty() {
        return Verdict::unknown(
            "The listed users have access keys, which need no second factor unless their \
             policies require one.",
            "Replace the keys with `aws login`, mark programs as service users, or approve an \
             exception.",
        )
        .listing(with_keys);
    }
    if facts.account.has_sign_in_provider {
        return Verdict::out_of_scope(format!(
            "{met} People also sign in through an identity provider, whose MFA Tidegate cannot \
             observe."
        ));
    }
    Verdict::pass(met)
}

pub(super) fn administrator_mfa(facts: &Facts) -> Verdict {
    let with_status =
        |status| subject_to_mfa(facts).filter(move |u| u.administrator.status() == status);
    let without_mfa = |status| -> Vec<_> {
        let without = with_status(status).filter(|user| user.password.is_some() && !user.has_mfa);
        without.map(|user| with_reason(user, "no MFA device")).collect()
    };
    let failing = without_mfa(AdministratorStatus::Yes);
    let unknown = without_mfa(AdministratorStatus::Unknown);
    let verdict = if !failing.is_empty() {
        Verdict::fail(
            "The listed administrators have a password but no MFA device.",
            "Have them register a passkey or an authenticator app. For those who should not be \
             administrators, `tidegate policy escalation` shows the statements to remove.",
        )
        .listing(failing)
    } else if unknown.is_empty() {
        let met = "Every administrator who has a password also has an MFA device or an exception.";
        let possible =
            with_status(AdministratorStatus::Yes).chain(with_status(AdministratorStatus::Unknown));
        unless_mfa_is_bypassed(facts, possible, met)
    } else {
        Verdict::unknown(
            "The listed users have a password but no MFA device, and may be able to become \
             administrators.",
            "Have them register a passkey or an authenticator app, or examine their access with \
             `tidegate policy escalation`.",
        )
        .listing(unknown)
    };
    verdict.with_setting("MFA devices of users who are or can become administrators", None)
}

pub(super) fn required_mfa(facts: &Facts) -> Verdict {
    let verdict = if facts.account.controls.require_mfa {
        let others = subject_to_mfa(facts).filter(|user| !is_administrator(user));
        unless_mfa_is_bypassed(facts, others, "Signing in requires a second factor.")
    } else {
        let without = subject_to_mfa(facts).filter(|user| user.password.is_some() && !user.has_mfa);
        Verdict::fail("Users can sign in with only a password.", SET_CONTROL)
            .listing(without.map(|user| identity(user, "no MFA device")).collect())
    };
    with_control(verdict, facts, Control::Mfa)
}

pub(super) fn service_sign_in(facts: &Facts) -> Verdict {
    let services: Vec<_> =
        users(facts, UserKind::Service).map(|user| identity(user, "service user")).collect();
    let verdict = Verdict::pass(
        "Roles have no password, and service users cannot sign in without an exception. Check \
         that every user that a program uses is listed.",
    );
    with_control(verdict.listing(services), facts, Control::ServiceSignIn)
}

pub(super) fn key_age(facts: &Facts) -> Verdict {
    let days = facts.account.controls.key_age_days_max;
    let mut overdue = Vec::new();
    for user in facts.account.users.iter().filter(|u| !is_exempt(facts, Control::KeyAge, u)) {
        for (id, created) in &user.keys {
            let age = facts.now.saturating_sub(*created) / DAY_MILLIS;
            if days > 0 && age >= u64::from(days) {
                overdue.push(identity(user, format!("key {id} is {age} days old")));
            }
        }
    }
    let verdict = if days == 0 {
        Verdict::fail("Access keys have no maximum age.", SET_CONTROL)
    } else if overdue.is_empty() {
        Verdict::pass(format!(
            "Access keys expire after {days} days, and none is overdue. Your risk analysis must \
             justify this interval."
        ))
    } else {
        Verdict::fail(
            "The listed access keys were not rotated before they reached the maximum age.",
            "Replace the keys, and delete the old ones.",
        )
    };
    with_control(verdict.listing(overdue), facts, Control::KeyAge)
}
