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
    NodesNeverGoBack,
    /// An explicit deny persists until a later write removes it.
    DenyStays,
    /// A deleted entity never reappears.
    DeletedStaysDeleted,
    /// Staleness bounds are never understated, and bounded reads respect their bound.
    StalenessBound,
    /// A change that is reported as propagated is visible.
    ArrivedIsVisible,
    /// Reads return only values that were written.
    NothingInvented,
    /// Equal positions imply equal states, and all nodes converge once faults stop.
    Convergence,
}

impl Guarantee {
    /// All guarantees.
    pub const ALL: [Self; 12] = [
        Self::AcknowledgedWritesSurvive,
        Self::AccountOrder,
        Self::StrongReads,
        Self::TokenFloor,
        Self::ReadYourWrites,
        Self::NodesNeverGoBack,
        Self::DenyStays,
        Self::DeletedStaysDeleted,
        Self::StalenessBound,
        Self::ArrivedIsVisible,
        Self::NothingInvented,
        Self::Convergence,
    ];

    /// Returns the name used in reports and documentation.
    pub const fn name(self) -> &'static str {
        match self {
            Self::AcknowledgedWritesSurvive => "acknowledged-writes-survive",
            Self::AccountOrder => "account-order",
            Self::StrongReads => "strong-reads",
            Self::TokenFloor => "token-floor",
            Self::ReadYourWrites => "read-your-writes",
            Self::NodesNeverGoBack => "nodes-never-go-back",
            Self::DenyStays => "deny-stays",
            Self::DeletedStaysDeleted => "deleted-stays-deleted",
            Self::StalenessBound => "staleness-bound",
            Self::ArrivedIsVisible => "arrived-is-visible",
            Self::NothingInvented => "nothing-invented",
            Self::Convergence => "convergence",
        }
    }

    /// Returns a one-sentence description.
    pub const fn description(self) -> &'static str {
        match self {
            Self::AcknowledgedWritesSurvive => {
                "What was acknowledged is there at the end, at every node."
            }
            Self::AccountOrder => {
                "No two writes of an account have one revision, and a write that began after another was acknowledged has a higher one."
            }
            Self::StrongReads => {
                "A strong read sees every write that was acknowledged before it began."
            }
            Self::TokenFloor => "An answer at a token uses no older state than the token.",
            Self::ReadYourWrites => {
                "A session that carries its tokens sees its own writes, at every node."
            }
            Self::NodesNeverGoBack => {
                "No node goes back, over restarts as well: neither its answers, nor its positions, nor the tokens that it gave."
            }
            Self::DenyStays => {
                "An explicit deny that was seen at a node stays there until a later write takes it away."
            }
            Self::DeletedStaysDeleted => "What was deleted does not come back.",
            Self::StalenessBound => {
                "A staleness bound is never below the truth, and a bounded answer is within the bound that was asked for."
            }
            Self::ArrivedIsVisible => {
                "Where a change was said to have arrived, every later answer sees it."
            }
            Self::NothingInvented => "Nobody sees what nobody wrote.",
            Self::Convergence => {
                "Equal positions mean equal digests, and once the faults are over all nodes become equal."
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
