//! An account's control settings, and the cluster-wide minimum that they can only tighten.
//!
//! The minimum is copied into each account, so enforcement reads only the account's state.

use prost::Message;

use super::{ControlMinimum, Controls};
use crate::{
    AccountState, ResourceKind,
    resource::{Resource, ResourceBody, messages},
};

/// Maximum number of changes in an account's history. The audit log has the older ones.
pub const CONTROL_HISTORY_MAX: usize = 50;
/// Resource name of an account's [`ControlSettings`].
const SETTINGS_NAME: &str = "controls";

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
    pub(crate) fn strictness(self, control: Control) -> u32 {
        match control {
            // Negation keeps 0 and reverses the order of all other values.
            Control::Inactivity => self.inactive_days.wrapping_neg(),
            Control::KeyAge => self.key_age_days_max.wrapping_neg(),
            Control::Mfa => self.require_mfa.into(),
            Control::RootReason => self.require_root_reason.into(),
            Control::ServiceSignIn => 1,
        }
    }
}

messages! {
    /// The body of a [`ResourceKind::ControlSettings`].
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

impl AccountState {
    /// Returns the stored settings, or `None` if no control has ever been set.
    pub fn control_settings(&self) -> Option<&ControlSettings> {
        // This runs for every request. Unlike a lookup by name, it does not build a key.
        match &self.resources(ResourceKind::ControlSettings).next()?.value.body {
            Some(ResourceBody::ControlSettings(settings)) => Some(settings),
            _ => None,
        }
    }

    /// Returns the effective controls: the stricter of the account's own and the minimum.
    pub fn controls(&self) -> Controls {
        self.control_settings().map(ControlSettings::effective).unwrap_or_default()
    }

    /// Returns the time since which the effective value of `control` has applied, in milliseconds
    /// since the Unix epoch, or `None` if the control is off.
    pub fn control_since(&self, control: Control) -> Option<u64> {
        if control == Control::ServiceSignIn {
            return self.account().map(|account| account.created);
        }
        let settings = self.control_settings().filter(|s| s.effective().is_on(control))?;
        settings.since.get(control as usize - 1).copied()
    }
}
