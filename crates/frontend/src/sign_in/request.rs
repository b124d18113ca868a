//! One request at the sign-in door, and the steps that all its handlers share.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, header, request::Parts};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use tidegate_authn::{ClusterKey, Mac, merkle};
use tidegate_model::{
    AccountState, CallerRef, Command, Envelope,
    command::caller_kind,
    sign_in::{SignIn, SignInStep},
};
use tidegate_policy::{AccountId, Context};
use tidegate_replica::GroupId;
use tidegate_service::{Reason, ServiceError};

use super::{TOKEN, internal, invalid, reply::Reply};
use tidegate_api::{context, forward};
use tidegate_audit_log::log;
use tidegate_cluster::cluster::Cluster;

/// Fields of a form that are read.
const FIELDS_MAX: usize = 32;
/// A voter waits this long for its group.
const QUORUM_WAIT: Duration = Duration::from_millis(2_500);

/// A cookie's name, and its attributes beside those that all have.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cookie(&'static str, &'static str);

impl Cookie {
    pub(super) const SESSION: Self = Self("__Host-tidegate-session", "SameSite=Lax");
    /// Marks a browser that somebody has signed in from.
    pub(super) const DEVICE: Self =
        Self("__Host-tidegate-device", "SameSite=Strict; Max-Age=31536000");
    /// Ties the steps of a sign-in to one browser. It must come along when a provider's page posts.
    pub(super) const FLOW: Self = Self("__Host-tidegate-flow", "SameSite=None");
    /// The account of the last sign-in, to fill in the form.
    pub(super) const ACCOUNT: Self =
        Self("__Host-tidegate-account", "SameSite=Lax; Max-Age=31536000");
    /// The page to show after the sign-in.
    pub(super) const NEXT: Self = Self("__Host-tidegate-next", "SameSite=None; Max-Age=600");
}

/// Hashes texts of which one is a long random secret.
pub(super) fn hash(parts: &[&str]) -> Vec<u8> {
    merkle::leaf(parts.iter().map(|part| part.as_bytes())).to_vec()
}

fn key_of(secret: &str) -> Result<ClusterKey, ServiceError> {
    ClusterKey::new(1, &merkle::leaf([b"key", secret.as_bytes()])).map_err(internal)
}

/// Reverses [`Request::encrypt`].
pub(super) fn decrypt(secret: &str, sealed: &[u8]) -> Option<String> {
    String::from_utf8(key_of(secret).ok()?.open("", sealed).ok()?).ok()
}

pub(super) struct Request<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) parts: &'a Parts,
    pub(super) body: &'a Bytes,
    pub(super) address: IpAddr,
    /// The region that the browser called.
    pub(super) region: &'a str,
    /// The value of [`Cookie::FLOW`], or a new one.
    flow: String,
    fields: BTreeMap<String, String>,
    /// Headers for the reply.
    headers: Mutex<HeaderMap>,
}

impl<'a> Request<'a> {
    pub(super) fn new(
        cluster: &'a Cluster,
        parts: &'a Parts,
        body: &'a Bytes,
        address: IpAddr,
        region: &'a str,
    ) -> Self {
        // Anybody can write the query of a link. It must neither replace nor crowd out a typed field.
        let texts = [parts.uri.query().unwrap_or_default().as_bytes(), body];
        let fields = texts
            .into_iter()
            .flat_map(|text| url::form_urlencoded::parse(text).into_owned().take(FIELDS_MAX))
            .collect();
        let request = Self {
            cluster,
            parts,
            body,
            address,
            region,
            flow: String::new(),
            fields,
            headers: Mutex::default(),
        };
        Self { flow: request.kept_or_drawn(Cookie::FLOW), ..request }
    }

    pub(super) fn is_post(&self) -> bool {
        self.parts.method == Method::POST
    }

    /// A field of the form or the query; empty where there is none.
    pub(super) fn field(&self, name: &str) -> &str {
        self.fields.get(name).map_or("", String::as_str)
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.parts.headers.get(name)?.to_str().ok()
    }

    pub(super) fn cookie(&self, cookie: Cookie) -> Option<&str> {
        let lines = self
            .parts
            .headers
            .get_all(header::COOKIE)
            .into_iter()
            .filter_map(|line| line.to_str().ok());
        lines
            .flat_map(|line| line.split(';'))
            .find_map(|pair| pair.trim().strip_prefix(cookie.0)?.strip_prefix('='))
    }

    /// The value of a cookie that holds random bits, or a new value.
    pub(super) fn kept_or_drawn(&self, cookie: Cookie) -> String {
        let is_drawn =
            |value: &&str| value.len() == 64 && value.bytes().all(|b| b.is_ascii_hexdigit());
        self.cookie(cookie).filter(is_drawn).map_or_else(|| self.draw(), str::to_owned)
    }

    /// An empty value deletes the cookie.
    pub(super) fn set_cookie(&self, Cookie(name, attributes): Cookie, value: &str) {
        let attributes = if value.is_empty() { "Max-Age=0" } else { attributes };
        if let Ok(line) =
            HeaderValue::try_from(format!("{name}={value}; Path=/; Secure; HttpOnly; {attributes}"))
        {
            self.headers.lock().append(header::SET_COOKIE, line);
        }
    }

    pub(super) fn finish(&self, mut reply: Reply) -> Reply {
        reply.headers_mut().extend(self.headers.lock().clone());
        reply
    }

    /// The console's origin, as the browser called it.
    pub(super) fn origin(&self) -> String {
        let scheme = self.cluster.config.console.url.split(':').next().unwrap_or_default();
        let host =
            self.parts.uri.authority().map(http::uri::Authority::as_str).or(self.header("host"));
        format!("{scheme}://{}", host.unwrap_or_default())
    }

    /// Refuses every name but that of this node's settings, also where another node brought the request.
    pub(super) fn check_host(&self) -> Result<(), ServiceError> {
        if self.cluster.config.console.is_own_origin(&self.origin()) {
            return Ok(());
        }
        Err(invalid("This address is not the one in the setting console.url."))
    }

    /// The cluster's time, in milliseconds since the Unix epoch.
    pub(super) fn now(&self) -> u64 {
        self.cluster.platform.wall().0
    }

    pub(super) fn context(&self, region: &str) -> Context {
        context::circumstances(
            self.cluster,
            &|name| self.header(name).map(str::to_owned),
            Some(self.address),
            region,
        )
    }

    /// 256 random bits in hexadecimal.
    pub(super) fn draw(&self) -> String {
        hex::encode([context::draw(self.cluster), context::draw(self.cluster)].concat())
    }

    pub(super) fn nonce(&self) -> [u8; 12] {
        let mut nonce = [0; 12];
        self.cluster.platform.entropy(&mut nonce);
        nonce
    }

    /// A hash that only nodes can compute.
    pub(super) fn keyed(&self, parts: &[&str]) -> Vec<u8> {
        hash(&[&Mac::new(&self.cluster.cluster_key, "sign-in v1").write(&hash(parts))])
    }

    /// The same, and another one for each browser. Pages that show one call [`Self::begin_flow`].
    pub(super) fn bound(&self, parts: &[&str]) -> Vec<u8> {
        self.keyed(&[&[&*self.flow], parts].concat())
    }

    pub(super) fn begin_flow(&self) {
        self.set_cookie(Cookie::FLOW, &self.flow);
    }

    /// Seals a value for a client to bring back. Every node can forge one, so it proves no person.
    pub(super) fn seal(
        &self,
        purpose: &str,
        value: &impl Serialize,
    ) -> Result<String, ServiceError> {
        let plain = serde_json::to_vec(value).map_err(internal)?;
        Ok(URL_SAFE_NO_PAD.encode(
            self.cluster.cluster_key.seal(purpose, &plain, self.nonce()).map_err(internal)?,
        ))
    }

    pub(super) fn open<T: DeserializeOwned>(&self, purpose: &str, text: &str) -> Option<T> {
        serde_json::from_slice(
            &self.cluster.cluster_key.open(purpose, &URL_SAFE_NO_PAD.decode(text).ok()?).ok()?,
        )
        .ok()
    }

    /// Encrypts a text for a record. Only a node that is shown the secret can read it.
    pub(super) fn encrypt(&self, secret: &str, text: &str) -> Result<Vec<u8>, ServiceError> {
        key_of(secret)?.seal("", text.as_bytes(), self.nonce()).map_err(internal)
    }

    /// The account that people name by its number or alias.
    pub(super) fn account_named(&self, text: &str) -> Option<u64> {
        let (view, text) = (self.cluster.views.load(), text.trim().to_ascii_lowercase());
        let digits = text.replace('-', "");
        // An alias stays reserved for a while after its account has given it up.
        let has_alias = |number: &u64| {
            self.state(*number).is_some_and(|state| {
                state.resource(tidegate_model::ResourceKind::AccountAlias, &text).is_some()
            })
        };
        digits
            .parse()
            .ok()
            .filter(|_| digits.len() == 12)
            .or_else(|| view.directory.alias(&text).filter(has_alias))
    }

    /// An account in this node's present view.
    pub(super) fn state(&self, account: u64) -> Option<Arc<AccountState>> {
        self.cluster.views.load().account(AccountId::from_u64(account).ok()?).ok().cloned()
    }

    /// Goes on only at a voter of the account, and gives its newest state. An account that does not
    /// exist takes the same way.
    pub(super) async fn home(
        &self,
        account: u64,
    ) -> Result<Option<Arc<AccountState>>, ServiceError> {
        let (cluster, view) = (self.cluster, self.cluster.views.load());
        let group = AccountId::from_u64(account).ok().and_then(|id| view.group_of(id).ok());
        let group = group.or(view.directory.group_for(account)).unwrap_or(GroupId::DIRECTORY);
        if cluster.group(group).is_none() {
            forward::want(group);
            return Err(forward::elsewhere());
        }
        context::covering(cluster, &cluster.read_index(group, QUORUM_WAIT).await?).await?;
        Ok(self.state(account))
    }

    /// Waits until this node shows a change, names it in the reply, and gives its token.
    pub(super) async fn settle(
        &self,
        account: AccountId,
        (group, index): (GroupId, u64),
    ) -> Result<String, ServiceError> {
        let token = context::token_of(self.cluster, account, group, index)?;
        super::wait_for(self.cluster, &token).await;
        self.headers.lock().insert(TOKEN, token.parse().map_err(internal)?);
        Ok(token)
    }

    /// Has the account's log judge a step. Gives its place there, or `None` if it was refused.
    pub(super) async fn propose(
        &self,
        account: AccountId,
        step: SignInStep,
    ) -> Result<Option<(GroupId, u64)>, ServiceError> {
        // Strangers must not push the account's own request ids out of its memory.
        let is_unproven = matches!(&step, SignInStep::Attempt(attempt) if attempt.session.is_none() && attempt.factor.is_none());
        let envelope = Envelope {
            request_id: if is_unproven { String::new() } else { self.draw() },
            account: account.as_u64(),
            caller: Some(CallerRef { kind: caller_kind::SIGN_IN_DOOR, ..CallerRef::default() }),
            command: Some(Command::SignIn(Box::new(SignIn { step: Some(step) }))),
            ..Envelope::default()
        };
        match Box::pin(self.cluster.propose_for(account, &envelope, self.cluster.patience())).await
        {
            Ok((group, index, done)) => {
                Ok((done.reply == Some(tidegate_model::Reply::Done(true)))
                    .then_some((group, index)))
            }
            Err(error) if error.reason == Reason::AccessDenied => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The same for a step that the next request must see. Gives its token.
    pub(super) async fn commit(
        &self,
        account: AccountId,
        step: SignInStep,
    ) -> Result<Option<String>, ServiceError> {
        let Some(place) = self.propose(account, step).await? else { return Ok(None) };
        self.settle(account, place).await.map(Some)
    }

    pub(super) fn record(&self) -> log::Call<'a> {
        log::Call::begin(self.cluster, self.parts, Some(self.address), self.region, "")
    }

    /// Runs `work` as one event of the audit trail. `event` is `SERVICE:NAME`.
    pub(super) async fn recorded<T>(
        &self,
        event: &str,
        work: impl Future<Output = Result<T, ServiceError>>,
    ) -> Result<T, ServiceError> {
        let (record, (service, name)) = (self.record(), event.split_once(':').unwrap_or_default());
        let named = async {
            log::call::name(service, name);
            work.await
        };
        let done = record.scope(Box::pin(named)).await;
        if let Err(error) = &done {
            record.refuse(error.clone().into());
        }
        record.finish(done.is_ok(), &mut HeaderMap::new()).await?;
        done
    }
}
