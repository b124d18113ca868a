//! Raises a Raft group's apply version. See [`crate::version`].

use tidegate_replica::GroupId;

use super::{ApplyToGroup, Changes, GroupResult, LogEntry, origin, records};
use crate::{
    DirectoryState, GroupState, Key, LocalPlacement, Rejection, Reply,
    command::authorize::cluster_only, record::ApplyVersion,
};

messages! {
    /// Raises a Raft group's apply version. The cluster itself proposes this once every voter
    /// supports the version.
    #[derive(Copy)]
    RaiseVersion {
        /// The new version, which must be the next one.
        version: u32 = (uint32, tag = "1");
    }
}

impl ApplyToGroup for RaiseVersion {
    fn apply(&self, group: &GroupState, entry: LogEntry<'_>) -> GroupResult {
        raise_version(entry, self.version, group.version(), group.group)
    }

    fn apply_to_directory(&self, directory: &DirectoryState, entry: LogEntry<'_>) -> GroupResult {
        raise_version(entry, self.version, directory.version(), GroupId::DIRECTORY)
    }

    fn clear_generated(&mut self) {}
}

/// Returns the records that raise a Raft group's apply version; none if it is already raised.
fn raise_version(entry: LogEntry<'_>, to: u32, from: u32, group: GroupId) -> GroupResult {
    if !entry.envelope.is_from_cluster() {
        return Err(cluster_only());
    }
    if to > from.saturating_add(1) {
        let message = format!("{group} is at apply version {from} and cannot skip to {to}.");
        return Err(Rejection::invalid(message));
    }
    let mut changes = Changes::default();
    if to > from {
        changes.put(Key::ApplyVersion(group.0), &ApplyVersion { version: to });
    }
    let placement = LocalPlacement::default();
    Ok((records(origin(group), entry.index, &placement, changes.writes), Reply::Done(true)))
}
