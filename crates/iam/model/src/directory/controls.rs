//! The cluster-wide minimum for accounts' controls.

use super::DirectoryState;
use crate::{
    Key, Rejection, RejectionKind, Reply,
    apply::Changes,
    compliance::{ControlMinimum, Controls, SetControlMinimum},
    record::Cluster,
};

impl DirectoryState {
    /// Returns the cluster-wide minimum. Its version is 0 if it has never been set.
    pub fn control_minimum(&self) -> ControlMinimum {
        self.cluster().and_then(|cluster| cluster.control_minimum.clone()).unwrap_or_default()
    }

    pub(super) fn set_control_minimum(
        &self,
        time: u64,
        c: &SetControlMinimum,
        changes: &mut Changes,
    ) -> Result<Reply, Rejection> {
        let cluster = self.cluster();
        let cluster =
            cluster.ok_or_else(|| Rejection::invalid("The cluster does not exist yet."))?;
        let old = self.control_minimum();
        if c.version != old.version {
            let message = "The minimum was changed by another request. Try again.";
            return Err(Rejection::new(RejectionKind::ConcurrentModification, message));
        }
        let control_minimum = Some(ControlMinimum {
            controls: c.update.apply(old.controls, Controls::default())?,
            // Uses the time, so that a version that was lost in a recovery is not used again.
            version: time.max(old.version + 1),
        });
        changes.put(Key::Cluster, &Cluster { control_minimum, ..cluster.clone() });
        Ok(Reply::Done(true))
    }
}
