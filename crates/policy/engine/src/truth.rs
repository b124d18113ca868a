//! Three-valued logic for comparisons with unparsable values.

/// A truth value in Kleene's strong logic. OR is `max` and AND is `min`.
///
/// A comparison with an unparsable value is unknown. An allow applies only if all its conditions
/// are true, and a deny applies unless one is false, so errors fail closed (AWS, "Policy evaluation
/// logic").
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the variant and field names are self-explanatory")]
pub enum Truth {
    False,
    Unknown,
    True,
}

impl Truth {
    /// Short-circuiting OR.
    pub(crate) fn any(truths: impl IntoIterator<Item = Self>) -> Self {
        let mut any = Self::False;
        for truth in truths {
            any = any.max(truth);
            if any == Self::True {
                break;
            }
        }
        any
    }

    /// Short-circuiting AND.
    pub(crate) fn all(truths: impl IntoIterator<Item = Self>) -> Self {
        let mut all = Self::True;
        for truth in truths {
            all = all.min(truth);
            if all == Self::False {
                break;
            }
        }
        all
    }

    /// Negates the value if `negated` is set.
    pub(crate) fn not_if(self, negated: bool) -> Self {
        match (self, negated) {
            (Self::False, true) => Self::True,
            (Self::True, true) => Self::False,
            (truth, _) => truth,
        }
    }
}

impl From<bool> for Truth {
    fn from(known: bool) -> Self {
        if known { Self::True } else { Self::False }
    }
}

#[cfg(test)]
mod tests {
    use super::Truth::{self, False, True, Unknown};

    #[test]
    fn follows_kleene_logic() {
        assert_eq!(Truth::any([False, Unknown]), Unknown);
        assert_eq!(Truth::any([Unknown, True, False]), True);
        assert_eq!(Truth::any([]), False);
        assert_eq!(Truth::all([True, Unknown]), Unknown);
        assert_eq!(Truth::all([Unknown, False, True]), False);
        assert_eq!(Truth::all([]), True);
        assert_eq!([False, Unknown, True].map(|t| t.not_if(true)), [True, Unknown, False]);
        assert_eq!([False, Unknown, True].map(|t| t.not_if(false)), [False, Unknown, True]);
    }
}
