//! An account's control settings, and the cluster-wide minimum that they can only tighten.
//!
//! The minimum is copied into each account, so enforcement reads only the account's state.

use crate::record::{
    AccessKey, ControlMinimum, Controls, InactivityWarning,
    resource::{Resource, ResourceBody},
    sign_in::DAY_MILLIS,
};

/// Maximum number of changes in an account's history. The audit log has the older ones.
pub const CONTROL_HISTORY_MAX: usize = 50;
/// Resource name of an account's [`ControlSettings`].
const SETTINGS_NAME: &str = "controls";

/// How far a warning's time can be ahead of a correct clock.
const WARNING_AHEAD_MILLIS_MAX: u64 = 120_000;

/// A rule that Tidegate enforces on an account's identities. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Control {
    /// Unused users and access keys are disabled.
    Inactivity = 1,
    /// Access keys have a maximum age.
    KeyAge = 2,
    /// Signing in requires a second factor.
    Mfa = 3,
    /// The root user must give a reason to sign in.
    RootReason = 4,
    /// Service users cannot sign in interactively. This control is always on.
    ServiceSignIn = 5,
}

impl Control {
    /// All controls.
    pub const ALL: [Self; 5] =
        [Self::Inactivity, Self::KeyAge, Self::Mfa, Self::RootReason, Self::ServiceSignIn];

    /// Returns the name used in the API and the CLI, such as `key-age`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Inactivity => "inactivity",
            Self::KeyAge => "key-age",
            Self::Mfa => "mfa",
            Self::RootReason => "root-reason",
            Self::ServiceSignIn => "service-sign-in",
        }
    }

    /// Returns the control with the given [name](Self::name).
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|control| control.name() == name)
    }

    /// Returns the control encoded as `number`, or `None` if it is unknown.
    pub fn from_number(number: u32) -> Option<Self> {
        Self::ALL.into_iter().find(|control| *control as u32 == number)
    }
}

impl Controls {
    /// Values that meet PCI DSS 4.0.1. The standard leaves the key age to a risk analysis.
    pub const PCI_DSS: Self = Self {
        inactive_days: 90,
        inactive_warning_days: 14,
        key_age_days_max: 365,
        require_mfa: true,
        require_root_reason: true,
    };

    /// Returns the stricter value of each control. The longer warning applies, as far as it fits.
    #[must_use]
    pub fn stricter(self, other: Self) -> Self {
        let shorter = |a: u32, b: u32| if a == 0 || b == 0 { a.max(b) } else { a.min(b) };
        let inactive_days = shorter(self.inactive_days, other.inactive_days);
        let warning = self.inactive_warning_days.max(other.inactive_warning_days);
        Self {
            inactive_days,
            inactive_warning_days: warning.min(inactive_days.saturating_sub(1)),
            key_age_days_max: shorter(self.key_age_days_max, other.key_age_days_max),
            require_mfa: self.require_mfa || other.require_mfa,
            require_root_reason: self.require_root_reason || other.require_root_reason,
        }
    }

    /// Returns `true` if `control` is on.
    pub fn is_on(self, control: Control) -> bool {
        self.strictness(control) != 0
    }

    /// Returns the controls that are stricter in `self` than in `other`.
    pub fn stricter_than(self, other: Self) -> impl Iterator<Item = Control> {
        Control::ALL.into_iter().filter(move |c| self.strictness(*c) > other.strictness(*c))
    }

    /// Ranks the value of `control`: 0 is off, and higher is stricter.
    fn strictness(self, control: Control) -> u32 {
        match control {
            // Negation keeps 0 and reverses the order of all other values.
            Control::Inactivity => self.inactive_days.wrapping_neg(),
            Control::KeyAge => self.key_age_days_max.wrapping_neg(),
            Control::Mfa => self.require_mfa.into(),
            Control::RootReason => self.require_root_reason.into(),
            Control::ServiceSignIn => 1,
        }
    }

    /// Describes the value of `control`, such as `90 days` or `off`.
    pub fn describe(self, control: Control) -> String {
        let days = match control {
            _ if !self.is_on(control) => return "off".to_owned(),
            Control::Inactivity => self.inactive_days,
            Control::KeyAge => self.key_age_days_max,
            Control::Mfa | Control::RootReason | Control::ServiceSignIn => return "on".to_owned(),
        };
        if days == 1 { "1 day".to_owned() } else { format!("{days} days") }
    }

    /// Describes the controls that are weaker in `new`, or returns `None` if there are none.
    pub fn weakening(self, new: Self) -> Option<String> {
        let describe = |control: Control| {
            let (from, to) = (self.describe(control), new.describe(control));
            format!("{} from {from} to {to}", control.name())
        };
        let changes: Vec<String> = self.stricter_than(new).map(describe).collect();
        (!changes.is_empty()).then(|| changes.join(", "))
    }

    /// Returns the time at which `key` reaches the maximum age, in milliseconds since the Unix
    /// epoch, or `None` if there is no limit. Does not consider exceptions.
    pub fn key_expiration(self, key: &AccessKey) -> Option<u64> {
        let days = u64::from(self.key_age_days_max);
        (days > 0).then(|| key.created.saturating_add(days * DAY_MILLIS))
    }

    /// Returns when a warning is due for something that has been unused since `idle_since`.
    pub fn warning_time(self, idle_since: u64) -> u64 {
        after_days(idle_since, self.inactive_days.saturating_sub(self.inactive_warning_days))
    }

    /// Returns the warning to record at `now`.
    pub fn new_warning(self, idle_since: u64, now: u64) -> InactivityWarning {
        let deadline = self.deadline(idle_since, InactivityWarning { time: now, deadline: 0 });
        InactivityWarning { time: now, deadline }
    }

    /// Returns `true` if nothing has been used since `warning`, and a warning is still due. A
    /// warning from a clock that was ahead is not upheld, so that a correct one replaces it.
    pub fn upholds(self, warning: InactivityWarning, idle_since: u64, now: u64) -> bool {
        self.inactive_days != 0
            && idle_since < warning.time
            && warning.time <= now.saturating_add(WARNING_AHEAD_MILLIS_MAX)
            && self.warning_time(idle_since) <= now
    }

    /// Returns the earliest time at which the subject of `warning` can be disabled.
    pub fn deadline(self, idle_since: u64, warning: InactivityWarning) -> u64 {
        after_days(idle_since, self.inactive_days)
            .max(after_days(warning.time, self.inactive_warning_days))
            .max(warning.deadline)
    }
}

messages! {
    /// The body of a `ResourceKind::ControlSettings`.
    ControlSettings {
        /// The values that the account has chosen.
        own: Controls = (message, required, tag = "1");
        /// The account's copy of the cluster-wide minimum.
        minimum: ControlMinimum = (message, required, tag = "2");
        /// Time that each effective value last changed, in the order of [`Control::ALL`] and in
        /// milliseconds since the Unix epoch.
        since: Vec<u64> = (uint64, repeated, tag = "3");
        /// The latest changes to the effective values, oldest first.
        history: Vec<ControlChange> = (message, repeated, tag = "4");
    }

    /// A change to an account's effective controls.
    ControlChange {
        /// Time of the change, in milliseconds since the Unix epoch.
        time: u64 = (uint64, tag = "1");
        /// ARN of the caller, or empty if the cluster made the change, as for a new minimum.
        by: String = (string, tag = "2");
        /// The effective values after the change.
        effective: Controls = (message, required, tag = "3");
    }
}

impl ControlSettings {
    /// Returns the stricter of the account's own values and the minimum.
    pub fn effective(&self) -> Controls {
        self.own.stricter(self.minimum.controls)
    }

    /// Returns `true` if the MFA control was on at `time`, or if the history no longer tells.
    pub(crate) fn may_have_required_mfa(&self, time: u64) -> bool {
        match self.history.iter().rfind(|change| change.time <= time) {
            Some(change) => change.effective.require_mfa,
            None => self.history.len() >= CONTROL_HISTORY_MAX,
        }
    }

    /// Returns the settings with new values, and records any change to the effective ones.
    pub(crate) fn changed(
        &self,
        own: Controls,
        minimum: ControlMinimum,
        time: u64,
        by: String,
    ) -> Self {
        let mut new = Self { own, minimum, ..self.clone() };
        let (before, effective) = (self.effective(), new.effective());
        new.since.resize(Control::ALL.len(), 0);
        for (control, since) in Control::ALL.into_iter().zip(&mut new.since) {
            if before.strictness(control) != effective.strictness(control) {
                *since = time;
            }
        }
        if before != effective {
            new.history.push(ControlChange { time, by, effective });
            new.history.drain(..new.history.len().saturating_sub(CONTROL_HISTORY_MAX));
        }
        new
    }
}

impl From<ControlSettings> for Resource {
    fn from(settings: ControlSettings) -> Self {
        let body = Some(ResourceBody::ControlSettings(Box::new(settings)));
        Self { name: SETTINGS_NAME.to_owned(), body, ..Self::default() }
    }
}

fn after_days(time: u64, days: u32) -> u64 {
    time.saturating_add(u64::from(days) * DAY_MILLIS)
}
