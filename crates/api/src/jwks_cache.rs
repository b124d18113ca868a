//! Fetches and caches the public keys of OIDC providers.
//!
//! [`KeyShelf`] decides when to fetch; this module does the I/O. Keys are cached per account,
//! because each account's thumbprints determine which certificates it trusts.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tidegate_authn::{Discovery, JwkSet, Jws, KeyShelf, KeyStep, KeyTimes};
use tokio::sync::Semaphore;

use tidegate_cluster::config;
use tidegate_net::{
    egress::{FetchError, Fetcher, Post},
    fair_limiter::FairLimiter,
    platform::Platform,
};

/// Providers of accounts whose keys a node keeps. Past it the one goes that was of use longest ago.
const ISSUERS_MAX: usize = 4_096;

/// Calls that may wait for the keys of one provider, and for those of all together: a slow one must not take the places of everybody else's
/// calls, of which a node has about a thousand.
const WAITING_MAX: (usize, usize) = (32, 256);
/// The same for all providers of one account.
const WAITING_OF_ACCOUNT_MAX: usize = 64;
/// Providers of one account that are asked at once: slow ones must not keep others' from being asked.
const ASKED_OF_ACCOUNT_MAX: usize = 4;
/// Providers of one account whose keys a node keeps.
const ISSUERS_OF_ACCOUNT_MAX: usize = 128;

/// Whose provider: the account's number, and the issuer as its tokens have it.
type Name = (u64, String);

/// One provider of one account.
#[derive(Debug)]
struct Issuer {
    shelf: Mutex<KeyShelf>,
    /// Why the provider's keys could not be had the last time.
    failed: Mutex<Option<FetchError>>,
    /// Whoever asks the provider; the others wait for what he brings.
    turn: tokio::sync::Mutex<()>,
    places: Semaphore,
}

impl Default for Issuer {
    fn default() -> Self {
        Self {
            shelf: Mutex::default(),
            failed: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            places: Semaphore::new(WAITING_MAX.0),
        }
    }
}

/// The cached keys of all providers.
#[derive(Debug)]
pub struct JwksCache {
    fetcher: Arc<Fetcher>,
    times: KeyTimes,
    platform: Arc<dyn Platform>,
    known: Mutex<BTreeMap<Name, Arc<Issuer>>>,
    places: Semaphore,
    waiting: Arc<FairLimiter>,
    asked: Arc<FairLimiter>,
    /// Requests for people who sign in. Strangers can cause them, so they never delay the keys.
    sign_ins: (Arc<FairLimiter>, Semaphore),
}

impl JwksCache {
    /// Creates an empty cache.
    pub(crate) fn new(
        settings: &config::Federation,
        platform: Arc<dyn Platform>,
    ) -> Result<Self, tidegate_net::tls::TlsError> {
        let times = KeyTimes {
            fresh: Duration::from_millis(settings.keys_fresh_ms),
            age_max: Duration::from_millis(settings.keys_age_ms_max),
            retry: Duration::from_millis(settings.keys_retry_ms),
        };
        let places = Semaphore::new(WAITING_MAX.1);
        let fetcher = Arc::new(Fetcher::trusting(
            settings.ca.as_deref(),
            settings.private_providers,
            Arc::clone(&platform),
        )?);
        Ok(Self {
            fetcher,
            times,
            platform,
            known: Mutex::default(),
            places,
            waiting: FairLimiter::new(WAITING_OF_ACCOUNT_MAX),
            asked: FairLimiter::new(ASKED_OF_ACCOUNT_MAX),
            sign_ins: (
                FairLimiter::new(ASKED_OF_ACCOUNT_MAX),
                Semaphore::new(4 * ASKED_OF_ACCOUNT_MAX),
            ),
        })
    }

    fn issuer(&self, name: &Name) -> Arc<Issuer> {
        let mut known = self.known.lock();
        if let Some(issuer) = known.get(name) {
            return Arc::clone(issuer);
        }
        let own = known.range((name.0, String::new())..(name.0 + 1, String::new()));
        if own.clone().count() >= ISSUERS_OF_ACCOUNT_MAX {
            let oldest = own.min_by_key(|(_, issuer)| issuer.shelf.lock().touched());
            if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
                known.remove(&oldest);
            }
        } else if known.len() >= ISSUERS_MAX {
            let oldest = known.iter().min_by_key(|(_, issuer)| issuer.shelf.lock().touched());
            if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
                known.remove(&oldest);
            }
        }
        Arc::clone(known.entry(name.clone()).or_default())
    }

    /// The keys with which a token of `issuer` may be signed, for an account that trusts the provider's certificates by `thumbprints`, too.
    /// `development`: a provider on this machine may be asked without TLS.
    pub async fn keys(
        &self,
        account: u64,
        issuer: &str,
        thumbprints: Vec<String>,
        development: bool,
        jws: &Jws,
    ) -> Result<Arc<JwkSet>, FetchError> {
        let known = self.issuer(&(account, issuer.to_owned()));
        if let KeyStep::Use(keys) = self.step(&known, jws) {
            return Ok(keys);
        }
        let places = (known.places.try_acquire(), self.places.try_acquire());
        let (Ok(_one), Ok(_all)) = places else { return Err(FetchError::Soon) };
        let _waits = self.waiting.take(account).ok_or(FetchError::Soon)?;
        let (fetcher, known) = (Arc::clone(&self.fetcher), Arc::clone(&known));
        let (platform, times) = (Arc::clone(&self.platform), self.times);
        let (issuer, jws) = (issuer.to_owned(), jws.clone());
        let asked = Arc::clone(&self.asked);
        // On a task of its own: a caller who hangs up takes the answer from nobody else.
        let asking = tokio::spawn(async move {
            let _turn = known.turn.lock().await;
            let step =
                known.shelf.lock().step(&times, platform.monotonic(), |keys| keys.knows(&jws));
            let held = match step {
                KeyStep::Use(keys) => return Ok(keys),
                KeyStep::Refuse => {
                    return Err(known.failed.lock().unwrap_or(FetchError::Soon));
                }
                KeyStep::Ask(held) => held,
            };
            let _share = asked.take(account).ok_or(FetchError::Soon)?;
            known.shelf.lock().asking(platform.monotonic());
            match fetched(&fetcher, &issuer, &thumbprints, development).await {
                Ok(keys) => {
                    let keys = Arc::new(keys);
                    known.shelf.lock().put(Arc::clone(&keys), platform.monotonic());
                    *known.failed.lock() = None;
                    Ok(keys)
                }
                Err(error) => {
                    tracing::warn!(%issuer, %error, "the keys of an identity provider can't be fetched");
                    *known.failed.lock() = Some(error);
                    held.ok_or(error)
                }
            }
        });
        asking.await.unwrap_or(Err(FetchError::Soon))
    }

    /// Sends one request to a provider for a sign-in.
    pub async fn ask(
        &self,
        account: u64,
        url: &str,
        post: Option<Post>,
        thumbprints: &[String],
        development: bool,
    ) -> Result<Vec<u8>, FetchError> {
        let (shares, places) = &self.sign_ins;
        let _place = shares.take(account).zip(places.try_acquire().ok()).ok_or(FetchError::Soon)?;
        self.fetcher.request(url, post, thumbprints, development).await
    }

    fn step(&self, issuer: &Issuer, jws: &Jws) -> KeyStep {
        issuer.shelf.lock().step(&self.times, self.platform.monotonic(), |keys| keys.knows(jws))
    }
}

/// The keys that an issuer publishes, by way of its discovery document.
async fn fetched(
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
