//! Determines which users and access keys a change to an account's controls would affect.

use tidegate_base::UnixMillis;
use tidegate_model::{
    AccountState,
    compliance::{Control, Controls},
    node_local::ROOT_ENTITY,
    sign_in::DAY_MILLIS,
};

use crate::{
    View,
    inactivity::{AccountActivity, Inactive, Stage},
};

/// Keys that expire within this time count as affected.
const KEY_NOTICE_MILLIS: u64 = 14 * DAY_MILLIS;

/// The effect of a control on one user or access key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Impact {
    /// The control that causes it.
    pub control: Control,
    /// The ARN of the user or root user.
    pub subject: String,
    /// The access key ID, or empty if the user is affected.
    pub access_key: String,
    /// A description of the effect.
    pub effect: String,
}

fn date(millis: u64) -> String {
    UnixMillis(millis).to_string().chars().take("YYYY-MM-DD".len()).collect()
}

fn describe_inactive(entry: &Inactive<'_>) -> Option<String> {
    let used = match entry.activity.last_used {
        Some(time) if entry.activity.is_complete => format!("last used on {}", date(time)),
        Some(time) => format!("last used on {} or later", date(time)),
        None if entry.activity.is_complete => "no recorded use".to_owned(),
        None => "last use unknown".to_owned(),
    };
    match entry.stage {
        Stage::Excepted => None,
        Stage::LastAdministrator => Some(format!("{used}; kept as the last administrator")),
        Stage::WarningDue | Stage::Warned | Stage::Overdue => {
            Some(format!("{used}; will be disabled on {} unless used", date(entry.deadline)))
        }
    }
}

/// Returns the effects of the controls that are stricter in `after` than they are now, ordered by
/// control. Users with an exception are left out.
pub fn impacts(view: &View, account: &AccountState, after: Controls, now: u64) -> Vec<Impact> {
    let mut all = Vec::new();
    for control in after.stricter_than(account.controls()) {
        let mut add = |user: &str, access_key: &str, effect: String| {
            let subject = account.user_id(user).and_then(|id| account.subject_arn(id));
            let subject = subject.unwrap_or_else(|| "unknown".to_owned());
            all.push(Impact { control, subject, access_key: access_key.to_owned(), effect });
        };
        match control {
            Control::Inactivity => {
                for entry in AccountActivity::new(view, account, now).inactive(after) {
                    if let Some(effect) = describe_inactive(&entry) {
                        add(&entry.user.name, entry.key.map_or("", |key| &key.id), effect);
                    }
                }
            }
            Control::KeyAge => {
                for key in account.expired_keys(after, now + KEY_NOTICE_MILLIS) {
                    let effect = if account.is_key_expired(key, after, now) {
                        "stops working immediately".to_owned()
                    } else if let Some(expiration) = after.key_expiration(key).filter(|t| *t > now)
                    {
                        format!("stops working on {}", date(expiration))
                    } else {
                        "stops working when its exception expires".to_owned()
                    };
                    add(&key.user, &key.id, format!("created on {}; {effect}", date(key.created)));
                }
            }
            Control::Mfa => {
                for user in account.users_without_mfa(now) {
                    add(user, "", "is signed out, and must enroll an MFA device".to_owned());
                }
            }
            Control::RootReason => {
                if account.password("").is_some()
                    && !account.has_exception(control, ROOT_ENTITY, now)
                {
                    add("", "", "must give a reason at each sign-in".to_owned());
                }
            }
            Control::ServiceSignIn => {}
        }
    }
    all
}
