//! Remembers the Raft groups that this node leads because an operator said so.

use tidegate_replica::GroupId;

use super::Cluster;

/// The conditions of an operator's transfer. It holds until either of them changes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct OperatorChoice {
    term: u64,
    home: String,
}

impl Cluster {
    /// Records that an operator wants this node to keep leading `group`. Returns false if it is not
    /// the leader.
    pub fn note_operator_choice(&self, group: GroupId) -> bool {
        let Some(choice) = self.current_choice(group) else { return false };
        self.operator_choices.lock().insert(group, choice);
        true
    }

    /// Returns true if this node still leads `group` by an operator's choice.
    pub fn is_operator_choice(&self, group: GroupId) -> bool {
        let choices = self.operator_choices.lock();
        choices.get(&group).is_some_and(|noted| self.current_choice(group).as_ref() == Some(noted))
    }

    fn current_choice(&self, group: GroupId) -> Option<OperatorChoice> {
        let status = self.group(group)?.status();
        let home = self.views.load().directory.placement(group)?.region.clone();
        status.leading.then_some(OperatorChoice { term: status.term, home })
    }
}
