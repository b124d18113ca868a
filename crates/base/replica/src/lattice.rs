//! The lattices (state-based CRDTs) by which replicated data is merged.
//!
//! Property tests check the laws of [`Lattice`] for each lattice and for each replicated
//! composition. Only `LWWReg` is used from the `crdts` crate, because its maps, multi-value
//! registers and lists diverged in tests.

mod lww_record;
mod map;
mod max_reg;
mod two_phase_set;

pub use lww_record::LwwRecord;
pub use max_reg::MaxReg;
pub use two_phase_set::TwoPhaseSet;

/// A join-semilattice: replicas that have merged the same writes have the same value.
///
/// # Laws
///
/// For all `a`, `b` and `c`, where `a ∨ b` is `a` after `a.merge(&b)`:
///
/// - commutative: `a ∨ b = b ∨ a`
/// - associative: `(a ∨ b) ∨ c = a ∨ (b ∨ c)`
/// - idempotent: `a ∨ a = a`
/// - monotone: `(a ∨ b) ∨ b = a ∨ b`, so a value never moves down in the order that `merge` defines
///
/// Messages may therefore be retried, duplicated and reordered. Every write must also move the
/// value up, or the next merge undoes it.
pub trait Lattice {
    /// Sets `self` to the least upper bound of both values.
    fn merge(&mut self, other: &Self);
}

#[cfg(test)]
mod tests;
