//! Timeouts that a development cluster can lengthen, so that it keeps working on a busy machine.
//!
//! The factor describes the machine, so it applies to the whole process. Only `tidegate dev` sets
//! it. In a production node and in the simulator, it is always 1. See
//! `docs/adr/0046-scale-timeouts-by-type.md`.

use std::{sync::OnceLock, time::Duration};

static FACTOR: OnceLock<TimeoutFactor> = OnceLock::new();

/// How long to wait for work or for a peer before giving up.
///
/// Use this type only if waiting longer is always safe. Expiry, staleness limits, clock tolerance,
/// rate limits, periods and timeouts that a client asked for are a plain [`Duration`].
#[derive(Clone, Copy, Debug)]
pub struct Timeout(Duration);

impl Timeout {
    /// Creates a timeout of `seconds` before scaling.
    pub const fn from_secs(seconds: u64) -> Self {
        Self(Duration::from_secs(seconds))
    }

    /// Creates a timeout of `millis` before scaling.
    pub const fn from_millis(millis: u64) -> Self {
        Self(Duration::from_millis(millis))
    }

    /// Returns the time to wait, which includes the process's [`TimeoutFactor`].
    pub fn get(self) -> Duration {
        self.0.saturating_mul(TimeoutFactor::current().0)
    }
}

/// The multiplier of every [`Timeout`]: a whole number from 1 to 20.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeoutFactor(u32);

impl TimeoutFactor {
    /// The default, which changes nothing.
    pub const ONE: Self = Self(1);
    const MAX: u32 = 20;

    /// Returns the factor of this process.
    pub fn current() -> Self {
        FACTOR.get().copied().unwrap_or(Self::ONE)
    }

    /// Makes this the factor of the process. Call it before any node starts. Later calls have no
    /// effect, so nested timeouts keep their proportions.
    pub fn install(self) {
        FACTOR.get_or_init(|| self);
    }
}

impl std::str::FromStr for TimeoutFactor {
    type Err = TimeoutFactorError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.parse::<u32>() {
            Ok(factor @ 1..=Self::MAX) => Ok(Self(factor)),
            _ => Err(TimeoutFactorError),
        }
    }
}

/// Text that is not a valid [`TimeoutFactor`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a whole number from 1 to {max}", max = TimeoutFactor::MAX)]
pub struct TimeoutFactorError;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn factor_is_a_whole_number_in_range() {
        assert_eq!("1".parse::<TimeoutFactor>(), Ok(TimeoutFactor::ONE));
        assert_eq!("20".parse::<TimeoutFactor>(), Ok(TimeoutFactor(20)));
        for text in ["", "0", "21", "-1", "1.5"] {
            assert_eq!(text.parse::<TimeoutFactor>(), Err(TimeoutFactorError), "{text}");
        }
    }

    #[test]
    fn first_installed_factor_scales_timeouts() {
        let timeout = Timeout::from_secs(2);
        assert_eq!(timeout.get(), Duration::from_secs(2));
        TimeoutFactor(3).install();
        TimeoutFactor(5).install();
        assert_eq!(timeout.get(), Duration::from_secs(6));
        assert_eq!(Timeout::from_secs(u64::MAX).get(), Duration::MAX);
    }
}
