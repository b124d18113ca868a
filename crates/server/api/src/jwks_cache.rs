//! Fetches and caches the public keys of OIDC providers.
//!
//! [`JwksCacheEntry`] decides when to fetch; this module does the I/O. Keys are cached per account,
//! because each account's thumbprints determine which certificates it trusts.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidegate_authn::{Discovery, JwkSet, JwksAction, JwksCacheEntry, JwksCachePolicy, Jws};
use tokio::sync::Semaphore;

use tidegate_base::Tenancy;
use tidegate_cluster::config;
use tidegate_net::{
    egress::{Credentials, FetchError, Fetcher, is_loopback},
    fair_limiter::FairLimiter,
    platform::Platform,
    tls::{Reloader, TlsError},
};

use crate::text::before;

/// Maximum cached issuers per node. Beyond it, the tenant with the most loses its oldest one.
const ISSUERS_MAX: usize = 4_096;

/// Maximum requests waiting for keys, per issuer and in total.
const WAITERS_MAX: (usize, usize) = (32, 256);
/// At most this fraction (1/n) of `limits.requests_max` may wait for keys, so that slow providers
/// cannot block the node. One tenant may use the same fraction of those places.
const WAITERS_FRACTION: usize = 4;
/// Maximum concurrent fetches per tenant, so that its slow providers cannot block other tenants.
const FETCHES_PER_TENANT_MAX: usize = 4;
/// Maximum concurrent fetches of keys, and of sign-in requests. Together they fit the limit of the
/// [`Fetcher`], which has no reserve for the operator.
const FETCHES_MAX: usize = 16;
/// Maximum cached issuers per account.
const ISSUERS_PER_ACCOUNT_MAX: usize = 128;

/// An account ID and an issuer URL as it appears in tokens.
type IssuerKey = (u64, String);

/// Returns a provider's name: its issuer URL without the scheme. Plain HTTP is accepted only for
/// loopback addresses in development mode.
pub fn provider_name(issuer: &str, development: bool) -> Option<&str> {
    let (scheme, rest) = issuer.split_once("://")?;
    let host = before(rest, ['/', '?', '#']);
    let hostname = host.rsplit_once(':').map_or(host, |(hostname, _)| hostname);
    let allows_http = development && scheme == "http" && is_loopback(hostname);
    (scheme == "https" || allows_http).then_some(rest)
}

/// The cache entry for one provider of one account.
#[derive(Debug)]
struct IssuerEntry {
    /// The sponsor of the account.
    sponsor: u64,
    cache: Mutex<JwksCacheEntry>,
    /// The error of the last fetch, if it failed.
    last_error: Mutex<Option<FetchError>>,
    /// Held while fetching, so that concurrent requests share the result.
    fetch_lock: tokio::sync::Mutex<()>,
    waiters: Semaphore,
}

impl IssuerEntry {
    fn new(sponsor: u64) -> Self {
        Self {
            sponsor,
            cache: Mutex::default(),
            last_error: Mutex::default(),
            fetch_lock: tokio::sync::Mutex::default(),
            waiters: Semaphore::new(WAITERS_MAX.0),
        }
    }
}

/// The cached keys of all providers.
#[derive(Debug)]
pub struct JwksCache {
    fetcher: Arc<Fetcher>,
    times: JwksCachePolicy,
    platform: Arc<dyn Platform>,
    entries: Mutex<BTreeMap<IssuerKey, Arc<IssuerEntry>>>,
    waiters: FairLimiter,
    fetches: FairLimiter,
    /// Unauthenticated clients can cause sign-in requests, so those must not delay key fetches.
    sign_in_requests: FairLimiter,
}

impl JwksCache {
    /// Creates an empty cache.
    pub(crate) fn new(
        settings: &config::FederationConfig,
        proxy: &config::ProxyConfig,
        requests_max: usize,
        platform: Arc<dyn Platform>,
        reloader: &Reloader,
    ) -> Result<Self, TlsError> {
        let times = JwksCachePolicy {
            refresh_after: Duration::from_millis(settings.keys_fresh_ms),
            max_age: Duration::from_millis(settings.keys_age_ms_max),
            retry_interval: Duration::from_millis(settings.keys_retry_ms),
        };
        let fetcher = Fetcher::new(
            settings.ca.as_deref(),
            settings.private_providers,
            Arc::clone(&platform),
            reloader,
        )?;
        // A single place would be reserved for the operator.
        let waiters_max = (requests_max / WAITERS_FRACTION).clamp(2, WAITERS_MAX.1);
        Ok(Self {
            fetcher: Arc::new(fetcher.with_proxy(proxy)),
            times,
            platform,
            entries: Mutex::default(),
            waiters: FairLimiter::with_total(waiters_max / WAITERS_FRACTION, waiters_max),
            fetches: FairLimiter::with_total(FETCHES_PER_TENANT_MAX, FETCHES_MAX),
            sign_in_requests: FairLimiter::with_total(FETCHES_PER_TENANT_MAX, FETCHES_MAX),
        })
    }

    fn entry(&self, name: &IssuerKey, sponsor: u64) -> Arc<IssuerEntry> {
        let mut entries = self.entries.lock();
        if let Some(issuer) = entries.get(name) {
            return Arc::clone(issuer);
        }
        let account_entries = entries.range((name.0, String::new())..(name.0 + 1, String::new()));
        let oldest = if account_entries.clone().count() >= ISSUERS_PER_ACCOUNT_MAX {
            account_entries.min_by_key(|(_, issuer)| issuer.cache.lock().last_updated())
        } else if entries.len() >= ISSUERS_MAX {
            let mut counts = BTreeMap::<u64, usize>::new();
            for issuer in entries.values() {
                *counts.entry(issuer.sponsor).or_default() += 1;
            }
            let most = counts.values().max();
            let largest = entries.iter().filter(|(_, issuer)| counts.get(&issuer.sponsor) == most);
            largest.min_by_key(|(_, issuer)| issuer.cache.lock().last_updated())
        } else {
            None
        };
        if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
            entries.remove(&oldest);
        }
        Arc::clone(entries.entry(name.clone()).or_insert(Arc::new(IssuerEntry::new(sponsor))))
    }

    /// Returns the signing keys of `issuer` if verifying `jws` needs no fetch.
    pub(crate) fn cached(&self, account: u64, issuer: &str, jws: &Jws) -> Option<Arc<JwkSet>> {
        let entry = Arc::clone(self.entries.lock().get(&(account, issuer.to_owned()))?);
        match self.step(&entry, jws) {
            JwksAction::Use(keys) => Some(keys),
            JwksAction::Fetch(_) | JwksAction::Reject => None,
        }
    }

    /// Returns the signing keys of `issuer` for verifying `jws`, fetching them if necessary.
    ///
    /// `thumbprints` identify additional certificates that the account trusts. If `development` is
    /// set, a loopback provider may be reached without TLS.
    pub async fn keys(
        &self,
        tenancy: Tenancy,
        issuer: &str,
        thumbprints: Vec<String>,
        development: bool,
        jws: &Jws,
    ) -> Result<Arc<JwkSet>, FetchError> {
        let entry = self.entry(&(tenancy.account, issuer.to_owned()), tenancy.sponsor);
        if let JwksAction::Use(keys) = self.step(&entry, jws) {
            return Ok(keys);
        }
        let _issuer_permit = entry.waiters.try_acquire().map_err(|_| FetchError::Throttled)?;
        let _permit = self.waiters.try_acquire(tenancy).ok_or(FetchError::Throttled)?;
        let (fetcher, entry) = (Arc::clone(&self.fetcher), Arc::clone(&entry));
        let (platform, times) = (Arc::clone(&self.platform), self.times);
        let (issuer, jws) = (issuer.to_owned(), jws.clone());
        let fetches = self.fetches.clone();
        // Spawned so that one caller disconnecting does not cancel the fetch for the others.
        let task = tokio::spawn(async move {
            let _guard = entry.fetch_lock.lock().await;
            let step = entry
                .cache
                .lock()
                .next_action(&times, platform.monotonic(), |keys| keys.has_key_for(&jws));
            let stale = match step {
                JwksAction::Use(keys) => return Ok(keys),
                JwksAction::Reject => {
                    return Err(entry.last_error.lock().unwrap_or(FetchError::Throttled));
                }
                JwksAction::Fetch(stale) => stale,
            };
            let _permit = fetches.try_acquire(tenancy).ok_or(FetchError::Throttled)?;
            entry.cache.lock().record_fetch(platform.monotonic());
            match fetch_keys(&fetcher, &issuer, &thumbprints, development).await {
                Ok(keys) => {
                    let keys = Arc::new(keys);
                    entry.cache.lock().put(Arc::clone(&keys), platform.monotonic());
                    *entry.last_error.lock() = None;
                    Ok(keys)
                }
                Err(error) => {
                    tracing::warn!(%issuer, %error, "failed to fetch identity provider keys");
                    *entry.last_error.lock() = Some(error);
                    stale.ok_or(error)
                }
            }
        });
        task.await.unwrap_or(Err(FetchError::Throttled))
    }

    /// Sends one request to a provider for a sign-in.
    pub(crate) async fn sign_in_request(
        &self,
        tenancy: Tenancy,
        url: &str,
        credentials: Credentials,
        thumbprints: &[String],
        development: bool,
    ) -> Result<http::Response<Vec<u8>>, FetchError> {
        let _permit = self.sign_in_requests.try_acquire(tenancy).ok_or(FetchError::Throttled)?;
        self.fetcher.request(url, credentials, thumbprints, development).await
    }

    fn step(&self, issuer: &IssuerEntry, jws: &Jws) -> JwksAction {
        issuer
            .cache
            .lock()
            .next_action(&self.times, self.platform.monotonic(), |keys| keys.has_key_for(jws))
    }
}

/// Fetches an issuer's keys through its discovery document.
async fn fetch_keys(
    fetcher: &Fetcher,
    issuer: &str,
    thumbprints: &[String],
    development: bool,
) -> Result<JwkSet, FetchError> {
    let base = issuer.trim_end_matches('/');
    let url = format!("{base}/.well-known/openid-configuration");
    let document = fetcher.get(&url, thumbprints, development).await?;
    let discovery = Discovery::parse(&document, issuer).ok_or(FetchError::Content)?;
    let keys = fetcher.get(&discovery.jwks_uri, thumbprints, development).await?;
    JwkSet::parse(&keys).ok_or(FetchError::Content)
}

#[cfg(test)]
mod tests;
