//! MFA device records and TOTP time steps.

use core::ops::RangeInclusive;

use super::resource::{Resource, ResourceBody};

/// Length of a TOTP time step in milliseconds. Authenticator apps use 30 seconds.
pub const MFA_STEP_MILLIS: u64 = 30_000;
/// Allowed clock drift in steps, in either direction. RFC 6238 recommends one.
const DRIFT_STEPS_MAX: u64 = 1;
/// Allowed clock drift during a resync: ten minutes in either direction.
const RESYNC_STEPS_MAX: u64 = 20;
/// Maximum number of MFA devices per user, including the root user.
pub const MFA_DEVICES_PER_USER_MAX: usize = 8;
/// The resource of a hardware token is named by this prefix and its serial number. The name of a
/// virtual device has no colon after its path, so the two never collide.
const HARDWARE_PREFIX: &str = "hardware:";
/// Valid lengths of a hardware token's serial number. AWS requires at least nine characters.
const HARDWARE_SERIAL_CHARS: RangeInclusive<usize> = 9..=64;

messages! {
    /// A virtual MFA device or a hardware token.
    MfaDevice {
        /// The TOTP seed, sealed with a cluster key and bound to the device's ARN.
        sealed_seed: Vec<u8> = (bytes = "vec", tag = "1");
        /// Lowercase name of the assigned user. Empty for the root user, and `None` if unassigned.
        user: Option<String> = (string, optional, tag = "2");
        /// Time the device was enabled, in milliseconds since the Unix epoch.
        enabled: u64 = (uint64, tag = "3");
        /// Time step of the last code used.
        last_step: u64 = (uint64, tag = "4");
        /// Number of steps by which the device's clock is ahead.
        drift: i64 = (sint64, tag = "5");
    }
}

/// Returns the time step that contains `time`, in milliseconds since the Unix epoch.
fn step_at(time: u64) -> u64 {
    time / MFA_STEP_MILLIS
}

impl MfaDevice {
    fn step_window(&self, time: u64, tolerance: u64) -> RangeInclusive<u64> {
        let middle = step_at(time).saturating_add_signed(self.drift);
        // Exclude the last used step and all earlier ones.
        let first = middle.saturating_sub(tolerance).max(self.last_step.saturating_add(1));
        first..=middle.saturating_add(tolerance)
    }

    /// Returns the steps whose codes are valid at `time`, in milliseconds since the Unix epoch.
    pub fn valid_steps(&self, time: u64) -> RangeInclusive<u64> {
        self.step_window(time, DRIFT_STEPS_MAX)
    }

    /// Returns the steps to search when resynchronizing the device at `time`.
    pub fn resync_steps(&self, time: u64) -> RangeInclusive<u64> {
        Self { drift: 0, ..self.clone() }.step_window(time, RESYNC_STEPS_MAX)
    }

    /// Returns the drift, in steps, of a device that shows the code for `step` at `time`.
    pub(crate) fn drift_at(step: u64, time: u64) -> i64 {
        let drift = i128::from(step) - i128::from(step_at(time));
        i64::try_from(drift).unwrap_or_default()
    }
}

/// Returns the resource's body if it is an MFA device.
pub fn as_mfa_device(resource: &Resource) -> Option<&MfaDevice> {
    match &resource.body {
        Some(ResourceBody::MfaDevice(device)) => Some(device),
        _ => None,
    }
}

fn is_hardware_serial(serial: &str) -> bool {
    HARDWARE_SERIAL_CHARS.contains(&serial.len())
        && serial.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
}

/// Returns the resource name of a hardware token, or `None` if no token can have this serial.
pub fn hardware_name(serial: &str) -> Option<String> {
    is_hardware_serial(serial).then(|| format!("{HARDWARE_PREFIX}{serial}"))
}

/// Returns the serial number in a hardware token's resource name, or `None` for a virtual device.
pub fn hardware_serial(name: &str) -> Option<&str> {
    let (prefix, serial) = name.split_at_checked(HARDWARE_PREFIX.len())?;
    // Resource lookups are case-insensitive, so the prefix check must be too.
    (prefix.eq_ignore_ascii_case(HARDWARE_PREFIX) && is_hardware_serial(serial)).then_some(serial)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn valid_steps_are_near_now_and_after_last_used() {
        let device = |last_step, drift| MfaDevice { last_step, drift, ..MfaDevice::default() };
        let time = 100 * MFA_STEP_MILLIS + 29_999;
        assert_eq!(device(0, 0).valid_steps(time), 99..=101);
        assert_eq!(device(99, 0).valid_steps(time), 100..=101);
        assert!(device(101, 0).valid_steps(time).is_empty());
        assert_eq!(device(0, -3).valid_steps(time), 96..=98);
        assert_eq!(device(0, 0).valid_steps(0), 1..=1);
        assert_eq!(device(95, -9).resync_steps(time), 96..=120);
        assert_eq!(MfaDevice::drift_at(96, time), -4);
        assert!(device(u64::MAX, i64::MAX).valid_steps(u64::MAX).count() <= 1);
    }
}
