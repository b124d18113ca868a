//! `ListBuckets`: all buckets of the caller's account, or only those that the caller can list.

use std::collections::BTreeSet;

use bytes::Bytes;
use tidegate_base::Timeout;
use tidegate_gateway_protocol::{
    Error, ErrorKind, Permission,
    access_log::Outcome as Logged,
    s3::{
        Forward, Outcome, Request, bucket,
        store::{Inventory, Status},
    },
    signature::Signature,
};

use super::{registry, signer};
use crate::{
    authorize::{self, Signer},
    body::{self, Response},
    config::s3_arn,
    limits::overloaded,
    moto,
    namespace::Namespace,
    s3_replies::{access_denied, denial},
    state::{Gateway, RequestContext, tenant_lock},
    store::status_in,
};

/// The most buckets that are decided for one request.
const CANDIDATES_MAX: usize = 10_000;
/// The buckets in one request to a node. Each can need a look-up of its tags.
const BATCH_SIZE: usize = crate::missing_keys::KEY_LOOKUPS_MAX;
/// Time that a filtered listing waits for those of its tenant that came before it.
const TURN_WAIT: Timeout = Timeout::from_secs(5);

/// The upstream's response, and the buckets in it that the signer's account owns.
struct Listing {
    response: http::Response<Bytes>,
    names: BTreeSet<String>,
}

impl Listing {
    async fn fetch(gateway: &Gateway, forward: &Forward, signer: &Signer) -> Result<Self, Error> {
        let Gateway { nodes, upstream, .. } = gateway;
        let consistency = authorize::consistency(gateway);
        let owned = registry::list(nodes, &signer.account_id, consistency).await;
        let mut owned = owned.map_err(|error| nodes.unavailable(&error))?;
        let mut response = upstream.fetch(forward.upstream_request()?).await?;
        if gateway.namespace == Namespace::Separate {
            // The first listing has only the buckets in moto's default account, such as adopted
            // ones.
            let request = moto::in_account(forward.upstream_request()?, &signer.account_id)?;
            let created = upstream.fetch(request).await?;
            let merged = bucket::merge_listings(&response, &created)?;
            *response.body_mut() = merged;
            *response.body_mut() = moto::with_reassigned(upstream, &response, &owned).await?;
        }
        let mut inventory = Inventory::new(upstream.profile);
        if response.status().is_success() {
            inventory.add(&response)?;
        }
        owned.retain(|_, found| status_in(&inventory, found) == Status::Bound);
        Ok(Self { response, names: owned.into_keys().collect() })
    }

    /// Returns the requested page of `names`. Its continuation token is its own last name.
    fn into_page(self, forward: &Forward, signer: &Signer) -> Result<http::Response<Bytes>, Error> {
        let (head, listing) = self.response.into_parts();
        let is_listed = |name: &str| self.names.contains(name);
        let page = forward.filter_response(head.status, listing, &signer.account_id, is_listed)?;
        Ok(http::Response::from_parts(head, page))
    }
}

/// Serves a caller that has `s3:ListAllMyBuckets`.
pub(super) async fn list_all(
    gateway: &Gateway,
    forward: &Forward,
    signer: &Signer,
) -> Result<http::Response<Bytes>, Error> {
    Listing::fetch(gateway, forward, signer).await?.into_page(forward, signer)
}

/// Serves a `ListBuckets` request if it is signed, no policy allows or denies it, and the gateway
/// lists accessible buckets. Otherwise returns `None`, and the request must be decided as usual.
///
/// The decisions that select the buckets are optional ones, so that nodes record no denials.
pub(crate) async fn list_accessible(
    cx: &mut RequestContext,
    request: &Request,
    signature: Option<&Signature>,
) -> Result<Option<Response>, Error> {
    let gateway = cx.gateway.clone();
    if !gateway.config.list_accessible_buckets || signature.is_none() {
        return Ok(None);
    }
    let usual: Vec<_> = request.permissions().cloned().collect();
    let decisions = authorize::decide_all(cx, signature, &[], &usual).await?;
    if !usual.iter().all(|permission| decisions.lacks_only_allow(permission)) {
        cx.record.permissions.clear();
        return Ok(None);
    }
    let signer = signer(&decisions)?;
    let Outcome::Forward(forward) = request.clone().authorize(|_| true) else {
        return Err(access_denied());
    };
    // Any valid key can cause this work without a permission, so a tenant's listings take turns.
    let lock = tenant_lock("accessible buckets", cx.tenancy);
    let work = async {
        let mut listing = Listing::fetch(&gateway, &forward, signer).await?;
        listing.names = select(cx, signature, &forward, &listing.names).await?;
        Ok::<_, Error>(listing)
    };
    let listing =
        gateway.locks.run(&lock, TURN_WAIT.get(), work).await.ok_or_else(overloaded)??;

    // This decision is the request's record in the audit log and the access log.
    cx.record.outcome = Logged::Forwarded;
    let count = forward.bucket_limit().min(BATCH_SIZE);
    let listed: Vec<_> = listing.names.iter().take(count).map(|name| to_list(name)).collect();
    let recorded = authorize::decide(cx, signature, &listed, None).await?;
    if let Some(revoked) = listed.iter().find(|permission| !recorded.permits(permission)) {
        return Err(denial(&recorded, revoked));
    }
    listing.into_page(&forward, signer).map(body::buffered).map(Some)
}

/// Returns the requested buckets that the caller can list. In an account with too many buckets, it
/// stops once there are more than fit the page, which shows that the page needs a token.
///
/// A request with too many candidates fails, because a token for resuming the search would name a
/// bucket that the caller must not see.
async fn select(
    cx: &mut RequestContext,
    signature: Option<&Signature>,
    forward: &Forward,
    owned: &BTreeSet<String>,
) -> Result<BTreeSet<String>, Error> {
    // If only the requested buckets were decided, the duration would show whether a hidden bucket
    // has the prefix, and so reveal its name one character at a time.
    let decides_all = owned.len() <= CANDIDATES_MAX;
    let is_candidate = |name: &str| decides_all || forward.requests_bucket(name);
    let mut candidates: Vec<_> = owned.iter().filter(|name| is_candidate(name)).collect();
    if decides_all {
        // In sorted batches, a bucket that the caller creates would show how many names precede it.
        candidates.sort_by_cached_key(|_| rand::random::<u64>());
    }
    let (mut selected, logged) = (BTreeSet::new(), cx.record.permissions.len());
    for (index, names) in candidates.chunks(BATCH_SIZE).enumerate() {
        if !decides_all && selected.len() > forward.bucket_limit() {
            break;
        }
        if index * BATCH_SIZE >= CANDIDATES_MAX {
            let message = "The account has too many buckets to filter. Specify a prefix.";
            return Err(Error::new(ErrorKind::InvalidRequest, message));
        }
        let permissions: Vec<_> = names.iter().map(|name| to_list(name)).collect();
        let decisions = authorize::decide_all(cx, signature, &[], &permissions).await;
        cx.record.permissions.truncate(logged);
        let decisions = decisions?;
        let allowed = names.iter().zip(&permissions).filter(|(_, p)| decisions.permits(p));
        let requested = allowed.filter(|(name, _)| forward.requests_bucket(name));
        selected.extend(requested.map(|(name, _)| String::clone(name)));
    }
    Ok(selected)
}

/// Returns the permission to list the top level of a bucket, as a file browser does.
fn to_list(bucket: &str) -> Permission {
    let mut permission = Permission::new("s3:ListBucket", s3_arn(bucket));
    for (key, value) in [("s3:prefix", ""), ("s3:delimiter", "/")] {
        permission.context.insert(key.into(), vec![value.into()]);
    }
    permission
}
