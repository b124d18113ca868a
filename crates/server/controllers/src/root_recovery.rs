//! Recovers a root user without the waiting period, for the owner of a cluster's only voter.
//!
//! `tidegate recover-root --offline` leaves a signed [`Request`] in the data directory of a stopped
//! node. The node reads it only while it starts, before it listens, so nothing on the network can
//! start this recovery or change the voters during it.
//!
//! A request is deleted once it has been applied or rejected. After a crash before that, the next
//! start finds that the account has already recorded its time.

pub(crate) mod request;

use std::{fs, io, path::Path};

use futures::future::BoxFuture;
use tidegate_audit::{Event, Identity, OutboxEvent, alarms};
use tidegate_audit_log::AuditLog;
use tidegate_base::Timeout;
use tidegate_cluster::Cluster;
use tidegate_consensus::ENTRY_MAX;
use tidegate_files::{InputDir, Limits};
use tidegate_model::{
    AccountState, Command, Envelope, TargetResource,
    sign_in::{RecoverRootOffline, SignIn, SignInStep},
};
use tidegate_replica::GroupId;
use tidegate_service::ServiceError;

pub use self::request::{InvalidRequest, Request, file_name};
use crate::{
    proposal::{confirmed_view, system_envelope},
    upgrade,
};

/// The timeout of an election, or of a proposal.
const STEP_TIMEOUT: Timeout = Timeout::from_secs(30);
/// The limits on reading the data directory.
const LIMITS: Limits = Limits { file_bytes: 1 << 20, total_bytes: 64 << 20, entries: 100_000 };

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Invalid(#[from] InvalidRequest),
    #[error("the request has already been used, or a later one has")]
    Used,
    #[error("the request is unusable: {0}")]
    Unusable(String),
    /// The only failure after which the request is kept.
    #[error(transparent)]
    Unavailable(#[from] ServiceError),
}

fn unusable(error: impl core::fmt::Display) -> Failure {
    Failure::Unusable(error.to_string())
}

/// Applies the requests in the data directory. Failures are only logged, because a bad file must
/// not stop the node. The Raft groups must be running.
pub fn apply_requests<'a>(cluster: &'a Cluster, audit_log: &'a AuditLog) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        if cluster.untrusted().is_some() {
            return;
        }
        let data = &cluster.config.data;
        // A diskless node has no such directory.
        let Ok(input) = InputDir::with_limits(data, LIMITS) else { return };
        let entries = input.entries(data).unwrap_or_default();
        for entry in entries.iter().filter(|entry| request::is_file_name(&entry.name)) {
            let file = entry.path.display();
            let result = match input.read(&entry.path) {
                Ok(contents) => apply(cluster, audit_log, &contents).await,
                Err(error) => Err(unusable(error)),
            };
            match result {
                Ok(()) => tracing::warn!(%file, "recovered a root user"),
                Err(Failure::Unavailable(error)) => {
                    tracing::error!(%file, %error, "root user recovery failed; restart to retry");
                    return;
                }
                Err(error) => tracing::error!(%file, %error, "rejected a root user recovery"),
            }
            if let Err(error) = delete(data, &entry.path) {
                tracing::warn!(%file, %error, "failed to delete a recovery request");
            }
        }
    })
}

fn delete(directory: &Path, file: &Path) -> io::Result<()> {
    fs::remove_file(file)?;
    fs::File::open(directory)?.sync_all()
}

async fn apply(cluster: &Cluster, audit_log: &AuditLog, contents: &[u8]) -> Result<(), Failure> {
    let key = cluster.recovery_key().ok_or(InvalidRequest::WrongKey)?;
    let request = Request::verify(contents, &key)?;
    let now = cluster.platform.real_wall().0;
    let check = || request.check(&cluster.views.load().directory, cluster.me, now);
    // One voter of several would wait in vain for a quorum, so this is also checked first.
    check()?;
    // After a crash, the store can lag behind the log.
    confirmed_view(cluster, GroupId::DIRECTORY, STEP_TIMEOUT.get()).await?;
    let id = check()?;
    let group = cluster.views.load().group_of(id)?;

    let view = confirmed_view(cluster, group, STEP_TIMEOUT.get()).await?;
    let account = view.account(id)?;
    let latest = account.sign_in_state("").map_or(0, |root| root.recovery.requested_at);
    if request.step.requested_at <= latest {
        return Err(Failure::Used);
    }
    // The node may have stopped after it raised the directory's version, and before this group's.
    upgrade::raise_if_due(cluster, &view, group).await?;
    let event = event(cluster, audit_log, account, &request.step.key_id);
    let step = SignInStep::RecoverRootOffline(reseal(cluster, &request.step)?);
    let command = Command::SignIn(Box::new(SignIn { step: Some(step) }));
    let audit = OutboxEvent::to_entry(&event, cluster.me.0, ENTRY_MAX / 2);
    let envelope = Envelope {
        audit: audit.ok_or_else(|| unusable("its audit event is too large"))?,
        ..system_envelope(request.account, command)
    };
    let (index, _) = match cluster.propose(group, &envelope, STEP_TIMEOUT.get()).await {
        Err(rejection) if rejection.kind.is_some() => return Err(unusable(rejection)),
        result => result?,
    };
    audit_log.append_service_event(&event);
    let _published = cluster.wait_for_entry(group, index, STEP_TIMEOUT.get()).await;
    Ok(())
}

/// Seals the new secret under the key in use, which standbys have too.
fn reseal(cluster: &Cluster, step: &RecoverRootOffline) -> Result<RecoverRootOffline, Failure> {
    let secret = cluster.cluster_key().open_secret(&step.key_id, &step.sealed_secret);
    let sealed_secret = cluster.seal_secret(&step.key_id, &secret.map_err(unusable)?)?;
    Ok(RecoverRootOffline { sealed_secret, ..step.clone() })
}

/// Returns the same event as a recovery over the network has. It raises the `RootRecovery` alarm.
fn event(cluster: &Cluster, audit_log: &AuditLog, account: &AccountState, key_id: &str) -> Event {
    let id = account.id();
    let identity = Identity {
        kind: "Root".to_owned(),
        name: "root".to_owned(),
        principal_id: id.to_string(),
        arn: TargetResource::user(account, "").arn().to_owned(),
        account: id.as_u64(),
        ..Identity::default()
    };
    let mut event = Event {
        service: "signin".to_owned(),
        identity,
        is_report: false,
        ..audit_log.service_event(id.as_u64(), "PasswordRecoveryCompleted")
    };
    event.set_fact(alarms::RECOVERY_SOURCE, format!("the data directory of {}", cluster.me));
    event.set_fact("accessKeyId", key_id);
    event
}
