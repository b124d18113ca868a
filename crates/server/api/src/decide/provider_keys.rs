//! Fetches the keys that verify the web identity tokens of a batch, so that its evaluation needs no
//! I/O.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use tidegate_authn::IdentityToken;
use tidegate_base::Timeout;
use tidegate_cluster::Cluster;
use tidegate_policy::WorkLimit;
use tidegate_service::{
    Caller, ProviderKeys, Reason, ServiceError, View, check_can_query, find_oidc_provider,
};

use super::AuthorizationRequest;
use crate::{jwks_cache::provider_name, state::Api};

/// How long a batch waits for providers. The fetch continues in the background.
const WAIT_MAX: Timeout = Timeout::from_secs(5);
/// The work that checking the caller's permissions may take for a whole batch.
const PERMISSION_STEPS: u64 = 20_000_000;

/// The keys for the tokens of a batch.
#[derive(Debug, Default)]
pub(super) struct Fetched {
    pub(super) keys: ProviderKeys,
    /// True if a provider was contacted. The view may then no longer be fresh enough.
    pub(super) has_waited: bool,
}

/// Returns the keys for the tokens in `requests`, using at most half of `timeout`.
///
/// Contacts each provider at most once, and only for a token that it may have issued and a
/// principal that the caller has `permission` on. Requests that are skipped fail when they are
/// evaluated.
pub(super) async fn fetch(
    api: &Api,
    view: &View,
    caller: &Caller,
    requests: &[AuthorizationRequest],
    permission: &str,
    timeout: Duration,
) -> Fetched {
    let mut fetched = Fetched::default();
    let mut caller = caller.without_check_log();
    if caller.revalidate(view, api.cluster.platform.wall()).is_ok() {
        let work = fetch_into(&mut fetched, api, view, &caller, requests, permission);
        // Keys that arrived in time are kept.
        let _ = tokio::time::timeout(WAIT_MAX.get().min(timeout / 2), work).await;
    }
    fetched
}

async fn fetch_into(
    fetched: &mut Fetched,
    api: &Api,
    view: &View,
    caller: &Caller,
    requests: &[AuthorizationRequest],
    permission: &str,
) {
    let (account, development) = (caller.account.as_u64(), Cluster::is_development(view));
    let limit = WorkLimit::new(PERMISSION_STEPS);
    // Cached keys come first, because waiting for a provider can use up the time.
    let mut uncached = Vec::new();
    for request in requests.iter().filter(|request| request.has_web_identity()) {
        tokio::task::coop::consume_budget().await;
        let Ok(token) = IdentityToken::parse(&request.web_identity_token) else { continue };
        let issuer = token.issuer().to_owned();
        let Some(name) = provider_name(&issuer, development) else {
            // No key is trusted without TLS.
            fetched.keys.insert(request.web_identity_token.clone(), Ok(Arc::default()));
            continue;
        };
        if let Some(keys) = api.jwks.cached(account, &issuer, token.jws()) {
            fetched.keys.insert(request.web_identity_token.clone(), Ok(keys));
        } else {
            uncached.push((request, name.to_owned(), token));
        }
    }
    let mut contacted = BTreeMap::new();
    for (request, name, token) in uncached {
        tokio::task::coop::consume_budget().await;
        let Some((name, provider)) = find_oidc_provider(&caller.state, &name) else { continue };
        let issuer = token.issuer().to_owned();
        if let Some(keys) = contacted.get(&issuer).cloned() {
            fetched.keys.insert(request.web_identity_token.clone(), keys);
            continue;
        }
        if check_can_query(view, caller, &request.principal, permission, limit.budget()).is_err() {
            continue;
        }
        let Ok(token) = token.check(name, &provider.client_ids, api.cluster.platform.wall()) else {
            continue;
        };
        fetched.has_waited = true;
        let thumbprints = provider.thumbprints.clone();
        let tenancy = view.directory.tenancy(account);
        let keys = api.jwks.keys(tenancy, &issuer, thumbprints, development, token.jws()).await;
        let keys = keys.map_err(|error| {
            let message = format!("cannot fetch the keys of the identity provider {name}: {error}");
            ServiceError::new(Reason::NotReady, message)
        });
        contacted.insert(issuer, keys.clone());
        fetched.keys.insert(request.web_identity_token.clone(), keys);
    }
}
