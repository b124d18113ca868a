//! A browser's request: its form fields and cookies, and the secrets that are derived from them.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use http::{HeaderMap, HeaderValue, Method, header, request::Parts};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use tidegate_authn::{ClusterKey, Mac, Session as Credentials, merkle};
use tidegate_base::AccountId;
use tidegate_cluster::{Cluster, config::NodeConfig};
use tidegate_model::{AccountState, ResourceKind};
use tidegate_net::platform::random_id;
use tidegate_service::{ServiceError, sign_in};

use super::{input, reply::invalid};
use crate::{
    consistency::{parse_tokens, wait_for_positions},
    request::Source,
    state::Api,
    text::before,
};

/// A cookie's name, and its attributes besides the common ones.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cookie(&'static str, &'static str);

impl Cookie {
    pub(super) const SESSION: Self = Self("__Host-tidegate-session", "SameSite=Lax");
    /// Unlocks the role that the session has switched to.
    pub(super) const ROLE: Self = Self("__Host-tidegate-role", "SameSite=Lax");
    /// The roles that the user has switched to recently.
    pub(super) const RECENT_ROLES: Self =
        Self("__Host-tidegate-recent-roles", "SameSite=Lax; Max-Age=31536000");
    /// Marks a browser that a user has signed in from.
    pub(super) const DEVICE: Self =
        Self("__Host-tidegate-device", "SameSite=Strict; Max-Age=31536000");
    /// Binds the steps of a sign-in to one browser. It must accompany an identity provider's POST.
    pub(super) const FLOW: Self = Self("__Host-tidegate-flow", "SameSite=None");
    /// The account of the last sign-in, to prefill the form.
    pub(super) const ACCOUNT: Self =
        Self("__Host-tidegate-account", "SameSite=Lax; Max-Age=31536000");
    /// The page to show after the sign-in.
    pub(super) const NEXT: Self = Self("__Host-tidegate-next", "SameSite=None; Max-Age=600");
    /// The sealed seed of an authenticator app that is being added, so that a reload keeps it.
    pub(super) const NEW_APP: Self = Self("__Host-tidegate-new-app", "SameSite=Lax; Max-Age=300");

    /// Adds a `Set-Cookie` header. An empty value deletes the cookie.
    pub(super) fn set(self, headers: &mut HeaderMap, value: &str) {
        let Self(name, attributes) = self;
        let attributes = if value.is_empty() { "Max-Age=0" } else { attributes };
        let line = format!("{name}={value}; Path=/; Secure; HttpOnly; {attributes}");
        if let Ok(line) = HeaderValue::try_from(line) {
            headers.append(header::SET_COOKIE, line);
        }
    }
}

/// Hashes strings of which one is a long random secret.
pub(super) fn hash(parts: &[&str]) -> Vec<u8> {
    merkle::leaf(parts.iter().map(|part| part.as_bytes())).to_vec()
}

fn derive_key(secret: &str) -> Result<ClusterKey, ServiceError> {
    ClusterKey::new(&merkle::leaf([b"key", secret.as_bytes()])).map_err(ServiceError::internal)
}

/// Reverses [`Request::encrypt`].
pub(super) fn decrypt(secret: &str, sealed: &[u8]) -> Option<String> {
    String::from_utf8(derive_key(secret).ok()?.open("", sealed).ok()?).ok()
}

fn origin(config: &NodeConfig, parts: &Parts) -> String {
    let scheme = before(&config.console.url, [':']);
    format!("{scheme}://{}", crate::request::header(parts, "host").unwrap_or_default())
}

/// Rejects any host but the one in this node's configuration, even in a forwarded request.
pub fn check_host(config: &NodeConfig, parts: &Parts) -> Result<(), ServiceError> {
    if config.console.is_own_origin(&origin(config, parts)) {
        return Ok(());
    }
    Err(invalid("The request's host does not match the console.url setting."))
}

pub(super) struct Request<'a> {
    pub(super) api: &'a Arc<Api>,
    pub(super) cluster: &'a Cluster,
    pub(super) parts: &'a Parts,
    pub(super) body: &'a [u8],
    pub(super) address: IpAddr,
    source: &'a Source,
    /// The region that the browser called.
    pub(super) region: &'a str,
    /// The value of [`Cookie::FLOW`], or a new one.
    flow: String,
    fields: BTreeMap<String, String>,
    /// The cookies to set, whatever the outcome.
    cookies: Mutex<HeaderMap>,
}

impl<'a> Request<'a> {
    pub(super) fn new(
        api: &'a Arc<Api>,
        parts: &'a Parts,
        body: &'a [u8],
        source: &'a Source,
        region: &'a str,
    ) -> Self {
        let fields = input::fields(parts.uri.query().unwrap_or_default(), body);
        let request = Self {
            api,
            cluster: &api.cluster,
            parts,
            body,
            address: source.address,
            source,
            region,
            flow: String::new(),
            fields,
            cookies: Mutex::default(),
        };
        Self { flow: request.current_or_new_flow(), ..request }
    }

    /// Returns the browser's flow, or a new one. A flow starts with the id of its cluster key, so
    /// that nodes with different active keys derive the same values from it. The first page of a
    /// sign-in replaces a flow whose key is not the active one.
    fn current_or_new_flow(&self) -> String {
        let active = format!("{:08x}", self.cluster.cluster_key().active_id());
        let mut flow = self.cookie_or_random(Cookie::FLOW);
        let is_first_page = !self.is_post() && self.parts.uri.path() == "/signin";
        if is_first_page || self.cookie(Cookie::FLOW) != Some(flow.as_str()) {
            flow.replace_range(..active.len(), &active);
        }
        flow
    }

    pub(super) fn is_post(&self) -> bool {
        self.parts.method == Method::POST
    }

    /// Returns a field of the form or the query; empty if it is missing.
    pub(super) fn field(&self, name: &str) -> &str {
        self.fields.get(name).map_or("", String::as_str)
    }

    /// Returns the `next` field if it is a path of this console.
    pub(super) fn next_page(&self) -> Option<&str> {
        Some(self.field("next")).filter(|next| input::is_local_path(next))
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.parts.headers.get(name)?.to_str().ok()
    }

    /// Returns the `User-Agent` header; empty if it is missing.
    pub(super) fn user_agent(&self) -> &str {
        self.header("user-agent").unwrap_or_default()
    }

    pub(super) fn cookie(&self, cookie: Cookie) -> Option<&str> {
        input::cookie(&self.parts.headers, cookie.0)
    }

    /// Returns the value of a cookie that contains a [`Self::random_secret`], or else a new one.
    pub(super) fn cookie_or_random(&self, cookie: Cookie) -> String {
        let is_valid =
            |value: &&str| value.len() == 64 && value.bytes().all(|b| b.is_ascii_hexdigit());
        self.cookie(cookie).filter(is_valid).map_or_else(|| self.random_secret(), str::to_owned)
    }

    /// Sets a cookie even if the request fails. An empty value deletes it.
    pub(super) fn set_cookie(&self, cookie: Cookie, value: &str) {
        cookie.set(&mut self.cookies.lock(), value);
    }

    pub(super) fn take_cookies(&self) -> HeaderMap {
        core::mem::take(&mut self.cookies.lock())
    }

    /// Returns the console's origin, as the browser called it.
    pub(super) fn origin(&self) -> String {
        origin(&self.cluster.config, self.parts)
    }

    /// Returns the cluster's time, in milliseconds since the Unix epoch.
    pub(super) fn now(&self) -> u64 {
        self.cluster.platform.wall().0
    }

    /// Like [`Self::now`], on the machine's clock, which development mode cannot set.
    pub(super) fn real_now(&self) -> u64 {
        self.cluster.platform.real_wall().0
    }

    /// Returns the request's condition keys, with `region` as `aws:RequestedRegion`.
    pub(super) fn condition_keys(&self, region: &str) -> tidegate_policy::Context {
        self.api.global_keys.for_request(self.cluster, self.parts, self.source, region)
    }

    /// Returns 256 random bits in hexadecimal.
    pub(super) fn random_secret(&self) -> String {
        hex::encode([(); 2].map(|()| random_id(self.cluster.platform.as_ref())).concat())
    }

    fn nonce(&self) -> [u8; 12] {
        let mut nonce = [0; 12];
        self.cluster.platform.entropy(&mut nonce);
        nonce
    }

    /// Returns a hash that only nodes can compute.
    pub(super) fn keyed_hash(&self, parts: &[&str]) -> Vec<u8> {
        self.hash_with_key(self.cluster.cluster_key().active_id(), parts)
    }

    fn hash_with_key(&self, key_id: u32, parts: &[&str]) -> Vec<u8> {
        let mac = Mac::new(self.cluster.cluster_key(), "sign-in v1");
        hash(&[&mac.encode_with_key(key_id, &hash(parts))])
    }

    /// Returns a [`Self::keyed_hash`] that differs for each browser. A page that contains one must
    /// call [`Self::begin_flow`].
    pub(super) fn flow_hash(&self, parts: &[&str]) -> Vec<u8> {
        let key_id = self.flow.get(..8).and_then(|id| u32::from_str_radix(id, 16).ok());
        self.hash_with_key(key_id.unwrap_or_default(), &[&[&*self.flow], parts].concat())
    }

    pub(super) fn begin_flow(&self) {
        self.set_cookie(Cookie::FLOW, &self.flow);
    }

    /// Seals a value for a client to send back. Any node can forge one, so it is not proof of
    /// identity.
    pub(super) fn seal(
        &self,
        purpose: &str,
        value: &impl Serialize,
    ) -> Result<String, ServiceError> {
        let plain = serde_json::to_vec(value).map_err(ServiceError::internal)?;
        let sealed = self.cluster.cluster_key().seal(purpose, &plain, self.nonce());
        Ok(URL_SAFE_NO_PAD.encode(sealed.map_err(ServiceError::internal)?))
    }

    /// Reverses [`Self::seal`].
    pub(super) fn open<T: DeserializeOwned>(&self, purpose: &str, text: &str) -> Option<T> {
        let sealed = URL_SAFE_NO_PAD.decode(text).ok()?;
        serde_json::from_slice(&self.cluster.cluster_key().open(purpose, &sealed).ok()?).ok()
    }

    /// Returns the session token of `credentials`.
    pub(super) fn seal_token(&self, credentials: &Credentials) -> Result<String, ServiceError> {
        credentials.seal(self.cluster.cluster_key(), self.nonce()).map_err(ServiceError::internal)
    }

    /// Reverses [`Self::seal_token`], if this node accepts the token's issuer.
    pub(super) fn open_token(&self, token: &str) -> Result<Credentials, ServiceError> {
        let view = self.cluster.views.load();
        sign_in::open(&view, self.cluster.cluster_key(), &self.api.credentials.signing_keys, token)
    }

    /// Encrypts text for a record. A node can read it only while a client presents `secret`.
    pub(super) fn encrypt(&self, secret: &str, text: &str) -> Result<Vec<u8>, ServiceError> {
        derive_key(secret)?.seal("", text.as_bytes(), self.nonce()).map_err(ServiceError::internal)
    }

    /// Resolves an account ID or alias that a user has typed.
    pub(super) fn resolve_account(&self, text: &str) -> Option<u64> {
        let (view, text) = (self.cluster.views.load(), text.trim().to_ascii_lowercase());
        let digits = text.replace('-', "");
        // An alias stays reserved for a while after its account has released it.
        let has_alias = |account_id: &u64| {
            self.account(*account_id)
                .is_some_and(|state| state.resource(ResourceKind::AccountAlias, &text).is_some())
        };
        let id = digits.parse().ok().filter(|_| digits.len() == 12);
        id.or_else(|| view.directory.alias(&text).filter(has_alias))
    }

    /// Returns an account in this node's current view.
    pub(super) fn account(&self, account: u64) -> Option<Arc<AccountState>> {
        self.cluster.views.load().account(AccountId::from_u64(account).ok()?).ok().cloned()
    }

    /// Waits until this node's view covers a consistency token. The change is committed either
    /// way, so a timeout is not an error.
    pub(super) async fn wait_for(&self, token: &str) {
        if let Ok(positions) = parse_tokens(self.cluster, [token]) {
            let timeout = self.cluster.config.wait_max();
            let _timed_out = wait_for_positions(self.cluster, &positions, timeout).await;
        }
    }
}
