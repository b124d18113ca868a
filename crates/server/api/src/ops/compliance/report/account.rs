//! Gathers facts from an account's state.

use std::collections::{BTreeMap, BTreeSet};

use tidegate_account_analysis::Administrators;
use tidegate_base::UnixMillis;
use tidegate_compliance::{
    facts::{Account, Password, Review, User, UserKind},
    pci_dss::INACTIVE_DAYS_MAX,
};
use tidegate_model::{
    AccountState, EntityKind, ResourceKind,
    compliance::{
        Basis, Control, Controls,
        reviews::{ReviewState, Scope},
    },
    node_local::ROOT_ENTITY,
    resource::PasswordState,
    sign_in::DAY_MILLIS,
};
use tidegate_proto::compliance::v1::FindingIdentity;
use tidegate_service::{
    ServiceError, View,
    inactivity::{AccountActivity, Coverage, Inactive, Stage},
};

use super::audit::unsynchronized;
use crate::{context::Context, limits::cancelled};

pub(super) fn gather(
    cx: &Context,
    view: &View,
    state: &AccountState,
    administrators: &Administrators,
    now: u64,
) -> Result<Account, ServiceError> {
    let users = users(cx, state, administrators, now)?;
    let changed = |kind| Some(state.resource(kind, state.id().as_str())?.value.created);
    let since = |control| Some((control, state.control_since(control)?));
    let activity = AccountActivity::new(view, state, now);
    let created = state.account().map_or(0, |account| account.created);
    Ok(Account {
        created,
        controls: state.controls(),
        control_since: Control::ALL.into_iter().filter_map(since).collect(),
        exceptions: state.exceptions().filter(|e| e.is_active(now)).cloned().collect(),
        pci_rules_since: changed(ResourceKind::SignInRules).filter(|_| state.is_pci()),
        password_policy: state
            .password_policy()
            .cloned()
            .zip(changed(ResourceKind::PasswordPolicy)),
        has_sign_in_provider: state.sign_in_providers().next().is_some(),
        // `users` includes the root user.
        disabled_users: (state.users().count() + 1).saturating_sub(users.len()),
        users,
        roles: state.roles().count(),
        inactive: inactive(&activity, state),
        activity_gap: unsynchronized(cx)?
            .or_else(|| activity_gap(activity.coverage(), created, now)),
        user_review: latest_review(state, Scope::Users),
        service_review: latest_review(state, Scope::Services),
    })
}

/// Returns the root user and the users that have access.
fn users(
    cx: &Context,
    state: &AccountState,
    administrators: &Administrators,
    now: u64,
) -> Result<Vec<User>, ServiceError> {
    let mut keys = BTreeMap::<&str, Vec<_>>::new();
    for key in state.all_access_keys().filter(|key| key.active) {
        keys.entry(&key.user).or_default().push((key.id.clone(), key.created));
    }
    let device_owners: BTreeSet<&str> =
        state.mfa_devices().filter_map(|(_, device)| device.user.as_deref()).collect();
    let mut credentials = |name: &str| {
        let lower = name.to_ascii_lowercase();
        User {
            password: state.password(name).map(|login| Password {
                changed: login.changed,
                must_change: state.password_state(name, now) != PasswordState::Valid,
            }),
            has_mfa: device_owners.contains(&*lower) || !state.passkeys(name).is_empty(),
            keys: keys.remove(&*lower).unwrap_or_default(),
            ..User::default()
        }
    };
    let mut users = vec![User {
        id: ROOT_ENTITY.to_owned(),
        arn: state.root_arn(),
        kind: UserKind::Root,
        administrator: Basis::FullAccess.into(),
        ..credentials("")
    }];
    for user in state.users().map(|user| &user.value) {
        if cx.is_cancelled() {
            return Err(cancelled());
        }
        let status = state.user_status(&user.id);
        if status.disabled.is_some() || status.has_ended(now) {
            continue;
        }
        let arn = state.arn(EntityKind::User, &user.path, &user.name);
        users.push(User {
            id: user.id.clone(),
            kind: if status.is_service { UserKind::Service } else { UserKind::Person },
            administrator: administrators.get(&arn),
            arn,
            is_third_party: status.is_third_party,
            end_date: (status.end_date != 0).then_some(status.end_date),
            unreviewed_since: state.last_reviewed(&user.id).unwrap_or(user.created),
            ..credentials(&user.name)
        });
    }
    Ok(users)
}

fn latest_review(state: &AccountState, scope: Scope) -> Option<Review> {
    let reviews = state.reviews();
    let latest = reviews
        .filter(|review| review.state() == ReviewState::SignedOff && review.scope().covers(scope))
        .max_by_key(|review| review.closed)?;
    Some(Review {
        id: latest.id.to_string(),
        signed_off: latest.closed,
        signed_off_by: latest.closed_by.clone(),
    })
}

/// Returns the users and keys that have been unused for longer than the standard allows, whatever
/// the account's own limit is.
fn inactive(activity: &AccountActivity<'_>, state: &AccountState) -> Vec<FindingIdentity> {
    let limit = Controls { inactive_days: INACTIVE_DAYS_MAX, ..Controls::default() };
    let describe = |Inactive { user, key, idle_since, .. }: Inactive<'_>| {
        let key = key.map_or_default(|key| format!("key {} ", key.id));
        FindingIdentity {
            arn: state.arn(EntityKind::User, &user.path, &user.name),
            detail: format!("{key}unused since {}", UnixMillis(idle_since)),
        }
    };
    let all = activity.inactive(limit).into_iter();
    all.filter(|entry| entry.stage != Stage::Excepted).map(describe).collect()
}

/// Returns a message if the last-used data cannot show who is inactive.
fn activity_gap(coverage: &Coverage, created: u64, now: u64) -> Option<String> {
    let start = now.saturating_sub(u64::from(INACTIVE_DAYS_MAX) * DAY_MILLIS);
    // Nobody in a younger account can be overdue, whatever was lost.
    coverage.describe_gap(if created <= start { start } else { u64::MAX })
}
