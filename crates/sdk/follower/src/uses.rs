//! The principals that a follower has decided for, until a node has received them.

use std::{collections::BTreeSet, sync::Arc};

use tidegate_service::follower::USES_PER_MESSAGE_MAX;

/// The number of uses beyond which services are left out. A principal is never left out, because
/// the inactivity control would disable it, so the size of the account bounds the rest.
const DETAILED_USES_MAX: usize = 65_536;

/// A principal's unique ID, and a service in the catalog or an empty string.
pub(crate) type Use = (Arc<str>, &'static str);

/// A set of uses to report.
#[derive(Debug, Default)]
pub(crate) struct Uses(BTreeSet<Use>);

impl Uses {
    pub(crate) fn insert(&mut self, (entity, service): Use) {
        self.0.insert((entity, if self.0.len() < DETAILED_USES_MAX { service } else { "" }));
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes as many uses as fit in one message.
    pub(crate) fn take(&mut self) -> Vec<Use> {
        core::iter::from_fn(|| self.0.pop_first()).take(USES_PER_MESSAGE_MAX).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_set_keeps_principals_but_not_services() {
        let mut uses = Uses::default();
        for number in 0..DETAILED_USES_MAX {
            uses.insert((format!("B{number}").into(), "s3"));
        }
        uses.insert(("A".into(), "s3"));
        uses.insert(("A".into(), "sqs"));
        let taken = uses.take();
        assert_eq!(taken[..2], [("A".into(), ""), ("B0".into(), "s3")]);
        assert_eq!(taken.len(), USES_PER_MESSAGE_MAX);
        assert_eq!(uses.len(), DETAILED_USES_MAX + 1 - USES_PER_MESSAGE_MAX);
    }
}
