//! Sessions that a node issues to services in its own process, which then call the ordinary API.

use tidegate_authn::{Secret, Session, SessionAttributes, SessionKind};
use tidegate_base::AccountId;
use tidegate_cluster::Cluster;
use tidegate_model::{ids, node_local::ROOT_ENTITY};
use tidegate_net::platform::random_id;
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError};

/// The credentials of a service in the node's own process.
pub struct ServiceSession {
    /// The access key ID.
    pub access_key_id: String,
    /// The secret access key.
    pub secret_access_key: String,
    /// The session token.
    pub session_token: String,
    /// A consistency token. A node that covers it accepts the session.
    pub consistency_token: String,
}

impl core::fmt::Debug for ServiceSession {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("ServiceSession").field("id", &self.access_key_id).finish_non_exhaustive()
    }
}

/// Issues a session that is limited to `policy`. It is one of the root user of `root`, or else of a
/// federated user of the operator's account. `expires` is in milliseconds since the Unix epoch.
pub(crate) fn issue(
    cluster: &Cluster,
    root: Option<AccountId>,
    name: &str,
    policy: &str,
    expires: u64,
) -> Result<ServiceSession, ServiceError> {
    if !cluster.cluster_key().can_issue() {
        let message = "the node's signing key is not registered with the cluster";
        return Err(ServiceError::new(Reason::NotReady, message));
    }
    let view = cluster.views.load();
    let operator = view.directory.cluster().and_then(|c| AccountId::from_u64(c.operator).ok());
    let Some(operator) = operator else {
        return Err(ServiceError::new(Reason::NotReady, "this node has no cluster yet"));
    };
    let owner = root.unwrap_or(operator);
    let account = view.account(owner)?;
    let platform = cluster.platform.as_ref();
    let secret = hex::encode(random_id(platform));
    let session = Session {
        kind: if root.is_some() { SessionKind::Role } else { SessionKind::Federated },
        account: owner.as_u64(),
        role_id: root.map_or_default(|_| ROOT_ENTITY.to_owned()),
        name: name.to_owned(),
        access_key_id: ids::session_key_id(owner.as_u64(), &random_id(platform)),
        secret: Secret::new(secret.clone()),
        issued: platform.wall().0.max(account.created()),
        expires,
        policies: Some(vec![policy.to_owned()]),
        lineage: Vec::new(),
        federation: None,
        attributes: SessionAttributes {
            time_resets: account.time_resets().len() as u64,
            ..SessionAttributes::default()
        },
    };
    let mut nonce = [0; 12];
    platform.entropy(&mut nonce);
    let sealed = session.seal(cluster.cluster_key(), nonce);
    Ok(ServiceSession {
        session_token: sealed.map_err(ServiceError::internal)?,
        access_key_id: session.access_key_id,
        secret_access_key: secret,
        consistency_token: cluster.token(&view, view.positions_of(&[GroupId::DIRECTORY]))?,
    })
}
