//! Reports an archive that has lost records or is corrupt. The file is never deleted or moved.

use tidegate_archive::Archive;
use tidegate_audit::alarms::Rule;

use crate::log::AuditLog;

/// The largest archive that is verified at each start. Verification takes seconds per GiB, and
/// blocks checkpoints.
const VERIFIED_BYTES_MAX: u64 = 1 << 30;

/// Raises the alarm for an archive that is behind the store's high-water mark.
pub(crate) fn report_behind(log: &AuditLog) {
    let message = format!(
        "{}: `{}` was deleted, damaged or replaced with an older copy; its missing records are \
         fetched from other nodes, if they have them",
        log.cluster.me,
        log.archive_path().display()
    );
    log.report(Rule::RecordsLost, log.operator(), message);
}

/// Verifies the archive unless it is too large, and raises an alarm if it is damaged.
pub(crate) async fn verify(log: &AuditLog) {
    if log.folder.is_none() {
        return;
    }
    let file = log.archive_path();
    let verify = move |archive: &Archive| {
        if archive.size().is_ok_and(|size| size > VERIFIED_BYTES_MAX) {
            return Ok(Ok(()));
        }
        Ok(Archive::verify(&file))
    };
    match log.with_archive(verify).await {
        Ok(Ok(())) => tracing::info!("finished checking the audit log"),
        Ok(Err(error)) => log.report_archive_error(&error),
        Err(error) => tracing::warn!(%error, "failed to verify the audit log"),
    }
}
