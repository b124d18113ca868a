//! Lets a read replica verify signatures without holding secrets.
//!
//! A voter or standby verifies one request for the replica and returns the signing keys derived for
//! that access key, region and service. They expire within a few days.

use std::{collections::BTreeSet, time::Duration};

use futures::future::BoxFuture;
use tidegate_audit_log::DAY_MILLIS;
use tidegate_authn::{RequestSignature, Secret, SigningKey, amz_date};
use tidegate_base::UnixMillis;
use tidegate_cluster::{
    Cluster, ClusterHandle,
    forwarding::{Attempt, Doubt, Effect, Policy, Request, Turn},
    peers::PeerCallError,
};
use tidegate_decision_protocol::status_message;
use tidegate_proto::peer::v1::{DayKey, ForwardedCall, GrantRequest};
use tidegate_replica::{GroupId, NodeId};
use tidegate_service::{Reason, RejectionKind, ServiceError};
use tonic::Status;

use super::secret_holders;
use crate::state::Api;

/// The number of days after today for which a replica gets signing keys.
const DAYS_AHEAD: u64 = 2;

/// The metadata entry of a rejection that has the number of its [`Reason`].
const REASON_KEY: &str = "tidegate-reason";
/// The metadata entry that has the number of its [`RejectionKind`], if it has one.
const KIND_KEY: &str = "tidegate-kind";
/// The details that a rejection can have. Each has a metadata entry of the same name.
const DETAIL_KEYS: [&str; 2] = ["quarantine", "until"];

/// Encodes the error that the client would have received from this node. Without the secret, the
/// replica cannot tell whether the client may learn of a quarantine.
pub fn rejection_to_status(error: &ServiceError) -> Status {
    let mut status = Status::unauthenticated(status_message(&error.message));
    status.metadata_mut().insert(REASON_KEY, (error.reason as i32).into());
    if let Some(kind) = error.kind {
        status.metadata_mut().insert(KIND_KEY, (kind as i32).into());
    }
    for (key, value) in error.details.iter().filter(|(key, _)| DETAIL_KEYS.contains(key)) {
        if let Ok(value) = value.parse() {
            status.metadata_mut().insert(*key, value);
        }
    }
    status
}

/// Reverses [`rejection_to_status`].
fn rejection_from_status(status: &Status) -> ServiceError {
    let entry = |key: &str| status.metadata().get(key)?.to_str().ok();
    let number = |key: &str| entry(key)?.parse::<i32>().ok();
    let Some(reason) = number(REASON_KEY).and_then(Reason::from_number) else {
        // Without a known reason, the message may not be meant for the client.
        let message = "the signature does not match the request";
        return ServiceError::new(Reason::SignatureDoesNotMatch, message);
    };
    let mut error = ServiceError::new(reason, status.message());
    error.kind = number(KIND_KEY).and_then(|kind| RejectionKind::try_from(kind).ok());
    for key in DETAIL_KEYS {
        if let Some(value) = entry(key) {
            error = error.with_detail(key, value);
        }
    }
    error
}

/// Derives the signing keys for a verified signature: those of its date, today and the next days.
/// Returns `None` if this node does not hold the secret either.
pub fn derive(cluster: &Cluster, signature: &RequestSignature) -> Option<Vec<DayKey>> {
    let (view, id) = (cluster.views.load(), &signature.access_key_id);
    let stored = view.account(view.directory.account_of_key(id)?).ok()?.access_key(id)?;
    let secret = cluster.cluster_key().open_secret(id, &stored.sealed_secret).ok()?;
    let secret = Secret::new(String::from_utf8(secret).ok()?);
    let now = cluster.platform.real_wall().0;
    let date = |days: u64| amz_date(UnixMillis(now + days * DAY_MILLIS)).chars().take(8).collect();
    let mut dates: BTreeSet<String> = (0..=DAYS_AHEAD).map(date).collect();
    dates.insert(signature.date.clone());
    let key = |date: String| {
        let key = SigningKey::derive_bytes(&secret, &date, &signature.region, &signature.service);
        DayKey { date, key: key.into(), secret_version: stored.secret_version() }
    };
    Some(dates.into_iter().map(key).collect())
}

/// Returns the Raft group of an access key's account.
fn locate(cluster: &ClusterHandle, id: &str) -> Option<GroupId> {
    let view = cluster.views.load();
    view.group_of(view.directory.account_of_key(id)?).ok()
}

/// Has a voter or standby verify `request`, and caches the signing keys that it returns.
pub(crate) async fn fetch(
    api: &Api,
    signature: &RequestSignature,
    request: ForwardedCall,
    timeout: Duration,
) -> Result<(), ServiceError> {
    let cluster = &api.cluster;
    let group = locate(cluster, &signature.access_key_id).unwrap_or_default();
    let mut grant = Grant { cluster, group, request, cause: "no voter was reached".to_owned() };
    let answer = cluster.forward(&mut grant, timeout, &mut Doubt::default()).await?;
    if let Some(keys) = answer {
        for key in &keys? {
            api.credentials.signing_keys.grant(signature, &key.date, key.secret_version, &key.key);
        }
        return Ok(());
    }
    let cause = grant.cause;
    let message = format!(
        "this node stores no secrets, has no cached signing key for access key {}, and cannot \
         reach a voter or standby: {cause}",
        signature.access_key_id
    );
    Err(ServiceError::new(Reason::NotReady, message).with_detail("node", cluster.me))
}

/// A request for signing keys, on its way to a node that has the secret.
struct Grant<'a> {
    cluster: &'a Cluster,
    group: GroupId,
    request: ForwardedCall,
    /// Why the last attempt failed.
    cause: String,
}

/// The signing keys, or the reason why the signature was rejected.
type Granted = Result<Vec<DayKey>, ServiceError>;

impl Request<Granted> for Grant<'_> {
    fn policy(&self) -> Policy {
        Policy { is_one_round: true, ..Policy::new(Effect::None) }
    }

    fn group(&self) -> GroupId {
        self.group
    }

    fn candidates(&self) -> Vec<NodeId> {
        secret_holders(self.cluster, self.group)
    }

    fn attempt(&mut self, turn: Turn) -> BoxFuture<'_, Attempt<Granted>> {
        let Turn { node, timeout, .. } = turn;
        let peers = self.cluster.peers();
        let request = GrantRequest { call: Some(self.request.clone()) };
        // This remains if the attempt is abandoned.
        self.cause = format!("{node}: {}", PeerCallError::Timeout);
        Box::pin(async move {
            let grant =
                peers.transfer(node, timeout, |mut c| async move { c.grant(request).await });
            match grant.await {
                Ok(response) => Attempt::Done(Ok(response.keys)),
                Err(PeerCallError::Status(status))
                    if status.code() == tonic::Code::Unauthenticated =>
                {
                    Attempt::Done(Err(rejection_from_status(&status)))
                }
                Err(error) => {
                    self.cause = format!("{node}: {error}");
                    Attempt::Declined
                }
            }
        })
    }
}
