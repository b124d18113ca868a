//! A register that keeps the maximum value.

use super::Lattice;

/// A register that keeps the maximum value. Used for last-used times, session revocation times and
/// the last time step of an MFA device.
///
/// Callers must bound untrusted input, because a far-future time would win forever.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MaxReg<T>(pub T);

impl<T: Ord> MaxReg<T> {
    /// Raises the register to `value`, unless it is already greater.
    pub fn raise(&mut self, value: T) {
        if value > self.0 {
            self.0 = value;
        }
    }
}

impl<T: Ord + Clone> Lattice for MaxReg<T> {
    fn merge(&mut self, other: &Self) {
        if other.0 > self.0 {
            self.0.clone_from(&other.0);
        }
    }
}
