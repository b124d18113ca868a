//! The node's support for `tidegate serve`: its status, and the credentials of its backups.

use std::{sync::Arc, time::Duration};

use tidegate_api::serve_status::ServeStatus;
use tidegate_base::UnixMillis;
use tidegate_service::ServiceError;

use crate::{
    node::Node,
    service_session::{self, ServiceSession},
};

/// The federated user that the audit log shows for scheduled backups.
const BACKUP_USER: &str = "scheduled-backup";
const BACKUP_POLICY: &str = r#"{
    "Version": "2012-10-17",
    "Statement": {
        "Effect": "Allow",
        "Action": ["tidegate:CreateBackup", "tidegate:DescribeCluster"],
        "Resource": "*"
    }
}"#;

impl Node {
    /// Makes `DescribeNode` report `status`. Only the first call counts.
    pub fn report_serve_status(&self, status: Arc<ServeStatus>) {
        self.api.serve_status.get_or_init(|| status);
    }

    /// Returns the time of the cluster's last complete backup.
    pub fn last_backup(&self) -> Option<UnixMillis> {
        let time = self.cluster.views.load().directory.cluster()?.last_backup;
        (time > 0).then_some(UnixMillis(time))
    }

    /// Issues a session that can only back up the cluster. It depends on no access key.
    ///
    /// # Errors
    /// This node cannot issue sessions yet.
    pub fn backup_session(&self, lifetime: Duration) -> Result<ServiceSession, ServiceError> {
        let expires = self.cluster.platform.wall().0 + lifetime.as_secs() * 1_000;
        service_session::issue(&self.cluster, None, BACKUP_USER, BACKUP_POLICY, expires)
    }
}
