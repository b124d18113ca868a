//! Commands that change controls and exceptions.

use prost::{Message, Oneof};

use super::{Control, ControlMinimum, Controls};
use crate::{AccountState, Command, Rejection, resource::messages, sign_in::SignInChange};

/// Longest inactivity period and maximum key age.
pub const CONTROL_DAYS_MAX: u32 = 3_650;
/// Days of warning if the inactivity control is turned on without specifying them.
const WARNING_DAYS_DEFAULT: u32 = 14;

messages! {
    /// A change to [`Controls`]. Fields that are `None` are left unchanged.
    ControlUpdate {
        inactive_days: Option<u32> = (uint32, optional, tag = "1");
        inactive_warning_days: Option<u32> = (uint32, optional, tag = "2");
        key_age_days_max: Option<u32> = (uint32, optional, tag = "3");
        require_mfa: Option<bool> = (bool, optional, tag = "4");
        require_root_reason: Option<bool> = (bool, optional, tag = "5");
        /// `pci-dss` or empty. A preset is applied before the other fields, and weakens nothing.
        preset: String = (string, tag = "6");
    }
    /// Changes an account's controls or exceptions.
    ChangeControls {
        change: Option<ControlOperation> = (oneof = "ControlOperation", tags = "1, 2, 3, 4");
    }
    /// Creates an exception that the caller approves.
    NewException {
        /// Unique ID (`ex-...`).
        id: String = (string, tag = "1");
        /// The name of a [`Control`].
        control: String = (string, tag = "2");
        /// User name, or empty for the root user.
        user: String = (string, tag = "3");
        reason: String = (string, tag = "4");
        /// Milliseconds until it expires, or 0 if `expires` is set.
        duration: u64 = (uint64, tag = "5");
        /// Expiry in milliseconds since the Unix epoch, or 0 if `duration` is set.
        expires: u64 = (uint64, tag = "6");
    }
    /// Changes the cluster-wide minimum in the directory.
    SetControlMinimum {
        update: ControlUpdate = (message, required, tag = "1");
        /// The [`ControlMinimum::version`] that the serving node checked the change against.
        version: u64 = (uint64, tag = "2");
    }
}

/// The payload of a [`ChangeControls`] command.
#[derive(Clone, PartialEq, Eq, Oneof)]
pub enum ControlOperation {
    /// Changes the account's own values.
    #[prost(message, tag = "1")]
    Update(ControlUpdate),
    /// Stores a copy of the cluster-wide minimum. Only the cluster itself can propose this.
    #[prost(message, tag = "2")]
    CopyMinimum(ControlMinimum),
    #[prost(message, tag = "3")]
    CreateException(NewException),
    /// Revokes the exception with this ID.
    #[prost(string, tag = "4")]
    RevokeException(String),
}

impl From<ControlOperation> for Command {
    fn from(change: ControlOperation) -> Self {
        Self::ChangeControls(ChangeControls { change: Some(change) })
    }
}

impl ControlUpdate {
    /// Returns `old` with this update applied.
    ///
    /// # Errors
    ///
    /// Fails if the update is empty, or if a value is out of range or weaker than `minimum`.
    pub fn apply(&self, old: Controls, minimum: Controls) -> Result<Controls, Rejection> {
        if *self == Self::default() {
            return Err(Rejection::invalid("Specify a preset or at least one value."));
        }
        let base = match self.preset.as_str() {
            "" => old,
            "pci-dss" => old.stricter(Controls::PCI_DSS),
            _ => return Err(Rejection::invalid("Unknown preset. The only preset is pci-dss.")),
        };
        let inactive_days = self.inactive_days.unwrap_or(base.inactive_days);
        let longest_warning = inactive_days.saturating_sub(1);
        let implied_warning = match self.inactive_days {
            None => base.inactive_warning_days,
            Some(_) if base.inactive_days == 0 => WARNING_DAYS_DEFAULT.min(longest_warning),
            Some(_) => base.inactive_warning_days.min(longest_warning),
        };
        let new = Controls {
            inactive_days,
            inactive_warning_days: self.inactive_warning_days.unwrap_or(implied_warning),
            key_age_days_max: self.key_age_days_max.unwrap_or(base.key_age_days_max),
            require_mfa: self.require_mfa.unwrap_or(base.require_mfa),
            require_root_reason: self.require_root_reason.unwrap_or(base.require_root_reason),
        };
        self.check(new, minimum)?;
        Ok(new)
    }

    fn check(&self, new: Controls, minimum: Controls) -> Result<(), Rejection> {
        if new.inactive_days.max(new.key_age_days_max) > CONTROL_DAYS_MAX {
            return Err(Rejection::invalid(format!(
                "A period can be at most {CONTROL_DAYS_MAX} days. Use 0 to turn the control off."
            )));
        }
        if let Some(control) = minimum.stricter_than(new).find(|control| self.sets(*control)) {
            return Err(Rejection::invalid(format!(
                "The cluster-wide minimum for {} is \"{}\". An account can only tighten it.",
                control.name(),
                minimum.describe(control)
            )));
        }
        let effective = new.stricter(minimum);
        match self.inactive_warning_days {
            Some(days) if days != 0 && days >= effective.inactive_days => {
                Err(Rejection::invalid(format!(
                    "The warning ({days} days) must be shorter than the inactivity period ({}).",
                    effective.describe(Control::Inactivity)
                )))
            }
            Some(days) if days < effective.inactive_warning_days => {
                Err(Rejection::invalid(format!(
                    "The cluster-wide minimum requires {} days of warning.",
                    effective.inactive_warning_days
                )))
            }
            _ => Ok(()),
        }
    }

    fn sets(&self, control: Control) -> bool {
        match control {
            Control::Inactivity => self.inactive_days.is_some(),
            Control::KeyAge => self.key_age_days_max.is_some(),
            Control::Mfa => self.require_mfa.is_some(),
            Control::RootReason => self.require_root_reason.is_some(),
            Control::ServiceSignIn => false,
        }
    }
}

impl Controls {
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
}

impl AccountState {
    /// Returns the account's copy of the cluster-wide minimum.
    pub fn control_minimum(&self) -> ControlMinimum {
        self.control_settings().map(|settings| settings.minimum.clone()).unwrap_or_default()
    }

    /// Returns the values that the account has chosen.
    pub fn own_controls(&self) -> Controls {
        self.control_settings().map(|settings| settings.own).unwrap_or_default()
    }

    /// Describes how `command` weakens the account's controls, or returns `None` if it does not.
    pub fn weakening_by(&self, command: &Command) -> Option<String> {
        match command {
            Command::ChangeControls(c) => match c.change.as_ref()? {
                ControlOperation::Update(update) => {
                    let own = self.own_controls();
                    own.weakening(update.apply(own, self.control_minimum().controls).ok()?)
                }
                ControlOperation::CreateException(new) => {
                    let user = if new.user.is_empty() { "the root user" } else { &new.user };
                    Some(format!("{} with an exception for {user}", new.control))
                }
                ControlOperation::CopyMinimum(_) | ControlOperation::RevokeException(_) => None,
            },
            Command::ChangeSignIn(c) if self.is_pci() => {
                matches!(c.change, Some(SignInChange::SetPci(false)))
                    .then(|| "the sign-in rules from pci to modern".to_owned())
            }
            _ => None,
        }
    }
}
