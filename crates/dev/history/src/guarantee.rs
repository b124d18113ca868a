//! The consistency guarantees, named as in docs/concepts/consistency.md.

/// A consistency guarantee that Tidegate makes to clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Guarantee {
    /// Every acknowledged write is eventually present on every node.
    AcknowledgedWritesSurvive,
    /// An account's writes have a total order that respects real time.
    AccountOrder,
    /// A strong read sees every write acknowledged before it began.
    StrongReads,
    /// A read with a token never uses state older than the token.
    TokenFloor,
    /// A session that sends its tokens sees its own writes.
    ReadYourWrites,
    /// A node's responses, positions and tokens never regress.
    MonotonicReads,
    /// An explicit deny persists until a later write removes it.
    DenyPersists,
    /// A deleted entity never reappears.
    DeletedStaysDeleted,
    /// Staleness bounds are never understated, and bounded reads respect their bound.
    StalenessBound,
    /// A change that is reported as propagated is visible.
    PropagatedIsVisible,
    /// Reads return only values that were written.
    NoPhantomValues,
    /// Equal positions imply equal states, and all nodes converge once faults stop.
    Convergence,
    /// No node or follower shows a part of a change set, or anything of a rejected one.
    ChangeSetsAreAtomic,
    /// A watch has reported every change that a checkpoint covers.
    WatchMissesNothing,
}

impl Guarantee {
    /// All guarantees.
    pub const ALL: [Self; 14] = [
        Self::AcknowledgedWritesSurvive,
        Self::AccountOrder,
        Self::StrongReads,
        Self::TokenFloor,
        Self::ReadYourWrites,
        Self::MonotonicReads,
        Self::DenyPersists,
        Self::DeletedStaysDeleted,
        Self::StalenessBound,
        Self::PropagatedIsVisible,
        Self::NoPhantomValues,
        Self::Convergence,
        Self::ChangeSetsAreAtomic,
        Self::WatchMissesNothing,
    ];

    /// Returns the name used in reports and documentation.
    pub const fn name(self) -> &'static str {
        match self {
            Self::AcknowledgedWritesSurvive => "acknowledged-writes-survive",
            Self::AccountOrder => "account-order",
            Self::StrongReads => "strong-reads",
            Self::TokenFloor => "token-floor",
            Self::ReadYourWrites => "read-your-writes",
            Self::MonotonicReads => "monotonic-reads",
            Self::DenyPersists => "deny-persists",
            Self::DeletedStaysDeleted => "deleted-stays-deleted",
            Self::StalenessBound => "staleness-bound",
            Self::PropagatedIsVisible => "propagated-is-visible",
            Self::NoPhantomValues => "no-phantom-values",
            Self::Convergence => "convergence",
            Self::ChangeSetsAreAtomic => "change-sets-are-atomic",
            Self::WatchMissesNothing => "watch-misses-nothing",
        }
    }

    /// Returns a one-sentence description.
    pub const fn description(self) -> &'static str {
        match self {
            Self::AcknowledgedWritesSurvive => {
                "Every acknowledged write is eventually present on every node."
            }
            Self::AccountOrder => {
                "An account's writes have distinct revisions, and a write that starts after \
                 another was acknowledged has a higher revision."
            }
            Self::StrongReads => {
                "A strong read sees every write that was acknowledged before it began."
            }
            Self::TokenFloor => "A read with a token never uses state older than the token.",
            Self::ReadYourWrites => {
                "A session that sends its tokens sees its own writes on every node."
            }
            Self::MonotonicReads => {
                "A node's responses, positions and tokens never regress, even across restarts."
            }
            Self::DenyPersists => {
                "An explicit deny observed on a node persists there until a later write removes it."
            }
            Self::DeletedStaysDeleted => "A deleted entity never reappears.",
            Self::StalenessBound => {
                "Staleness bounds are never understated, and a bounded read respects the \
                 requested bound."
            }
            Self::PropagatedIsVisible => {
                "Once a change is reported as propagated to a node, every later read there sees it."
            }
            Self::NoPhantomValues => "Reads return only values that were written.",
            Self::Convergence => {
                "Equal positions have equal digests, and all nodes converge once faults stop."
            }
            Self::ChangeSetsAreAtomic => {
                "No node or follower shows a part of a change set, or anything of a rejected one."
            }
            Self::WatchMissesNothing => {
                "A watch reports every change before the checkpoint that covers it, even if it \
                 resumes at another node."
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_unique() {
        let names: BTreeSet<_> = Guarantee::ALL.iter().map(|g| g.name()).collect();
        assert_eq!(names.len(), Guarantee::ALL.len());
    }
}
