//! The fixed access keys of a test suite, which stand for principals of a development cluster.
//!
//! They are not stored. A node verifies a signature with the dummy secret, and then authenticates
//! the request with real credentials of the principal, so that all of the usual checks apply.

use std::sync::OnceLock;

use tidegate_authn::{AuthnError, RequestSignature, Secret, SigningKey};
use tidegate_cluster::Cluster;
use tidegate_service::{
    AuthenticationError, Impersonation, ServiceError, impersonate, unknown_key_error,
};

/// An access key that stands for a principal. Several can have the same ID.
#[derive(Clone, Debug)]
pub struct DummyKey {
    /// The access key ID.
    pub id: String,
    /// The secret access key.
    pub secret: Secret,
    /// The ARN of a root user, user or role. Unless it is a role, it needs an active access key.
    pub principal: String,
}

/// A node's dummy keys, if it has any.
pub type DummyKeys = OnceLock<Vec<DummyKey>>;

fn with_id<'a>(keys: &'a DummyKeys, id: &'a str) -> impl Iterator<Item = &'a DummyKey> {
    keys.get().into_iter().flatten().filter(move |key| key.id == id)
}

/// Returns whether a dummy key has this ID.
pub(crate) fn contains(keys: &DummyKeys, id: &str) -> bool {
    with_id(keys, id).next().is_some()
}

/// Verifies a dummy key's signature, and returns a copy that names real credentials, which must not
/// be verified again. Returns `None` for any other key. A session token is ignored.
pub(crate) fn exchange(
    keys: &DummyKeys,
    cluster: &Cluster,
    presented: &RequestSignature,
    verify: impl Fn(&SigningKey) -> Result<(), AuthnError>,
) -> Result<Option<Box<RequestSignature>>, AuthenticationError> {
    let mut failure = None;
    for key in with_id(keys, &presented.access_key_id) {
        match verify(&SigningKey::derive(&key.secret, presented)) {
            Ok(()) => return Ok(Some(Box::new(with_real_credentials(cluster, key, presented)?))),
            Err(error) => failure = Some(AuthenticationError::Signature(error)),
        }
    }
    failure.map_or(Ok(None), Err)
}

/// Fails outside development mode. A role gets a new session each time, so none can expire.
fn with_real_credentials(
    cluster: &Cluster,
    key: &DummyKey,
    presented: &RequestSignature,
) -> Result<RequestSignature, ServiceError> {
    let (view, platform) = (cluster.views.load(), cluster.platform.as_ref());
    let mut entropy = |bytes: &mut [u8]| platform.entropy(bytes);
    let cluster_key = cluster.cluster_key();
    let mut real = presented.clone();
    match impersonate(&view, &key.principal, platform.wall(), &mut entropy, cluster_key)? {
        Impersonation::Session(issued) => {
            real.access_key_id.clone_from(&issued.session.access_key_id);
            real.session_token = Some(issued.token);
        }
        Impersonation::AccessKey(account, user) => {
            let stored = view.account(account)?.own_access_keys(&user).find(|found| found.active);
            real.access_key_id.clone_from(&stored.ok_or_else(|| unknown_key_error(&key.id))?.id);
            real.session_token = None;
        }
    }
    Ok(real)
}
