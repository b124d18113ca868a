//! The token cache of `tidegate login`: a file next to the profile that is refreshed on read.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidegate_client::Credentials;

use crate::{BoxError, clock};

/// Credentials are refreshed this long before they expire. Matches the AWS CLI.
const REFRESH_MARGIN_SECONDS: u64 = 300;
/// Time to connect to the console, including the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

fn now_seconds() -> u64 {
    clock::now().0 / 1_000
}

/// Returns 256 random bits in hex.
pub(crate) fn random_hex() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}

/// An HTTP client for a cluster's console.
#[derive(Deserialize, Serialize)]
pub(crate) struct ConsoleClient {
    /// The console's origin.
    pub(crate) url: String,
    /// A CA certificate to trust in addition to the system roots.
    pub(crate) ca: Option<PathBuf>,
}

impl ConsoleClient {
    fn http(&self) -> Result<reqwest::Client, BoxError> {
        let roots = reqwest::Certificate::from_pem_bundle(
            &self.ca.as_ref().map(fs::read).transpose()?.unwrap_or_default(),
        )?;
        Ok(reqwest::Client::builder()
            .tls_certs_merge(roots)
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(Duration::from_secs(30))
            .build()?)
    }

    /// Returns whether the console responds, with any status.
    pub(crate) async fn responds(&self) -> Result<bool, BoxError> {
        Ok(self.http()?.head(&self.url).timeout(CONNECT_TIMEOUT).send().await.is_ok())
    }

    /// Posts `body` with one header and parses the JSON response.
    pub(crate) async fn post(
        &self,
        path: &str,
        header: (&str, &str),
        body: String,
    ) -> Result<Value, BoxError> {
        let response = self
            .http()?
            .post(format!("{}{path}", self.url))
            .header(header.0, header.1)
            .body(body)
            .send()
            .await?;
        let status = response.status();
        let response: Value = serde_json::from_slice(&response.bytes().await?).map_err(|_| {
            format!(
                "unexpected {status} response from {}: check that this is the console URL",
                self.url
            )
        })?;
        if status.is_success() {
            Ok(response)
        } else {
            let message = string_at(&response, "/message");
            Err(message.unwrap_or_else(|_| format!("{status} response from {}", self.url)).into())
        }
    }
}

/// Returns the string at a JSON pointer in a response from the console. Fails if there is none.
pub(crate) fn string_at(value: &Value, pointer: &str) -> Result<String, String> {
    let text = value.pointer(pointer).and_then(Value::as_str).map(str::to_owned);
    text.ok_or_else(|| format!("the console's response has no `{pointer}`"))
}

/// The contents of the token cache file.
#[derive(Deserialize, Serialize)]
pub(crate) struct LoginSession {
    pub(crate) console: ConsoleClient,
    pub(crate) client_id: String,
    /// The key that the tokens are bound to, as hex-encoded PKCS #8.
    pub(crate) key: String,
    /// The last response from the token endpoint.
    pub(crate) tokens: Value,
    /// When the credentials expire, in seconds since the Unix epoch.
    pub(crate) expires: u64,
}

impl LoginSession {
    fn read(path: &Path) -> Result<Self, BoxError> {
        Ok(serde_json::from_slice(&fs::read(path)?)?)
    }

    fn expires_within(&self, seconds: u64) -> bool {
        self.expires <= now_seconds() + seconds
    }

    /// Refreshes the credentials, unless another process does. A failure leaves the old token in
    /// the file, so the next command retries with it.
    async fn refresh(&mut self, path: &Path) -> Result<(), BoxError> {
        let Some(_lock) = lock(path, self.expires_within(0)).await? else { return Ok(()) };
        *self = Self::read(path)?;
        if !self.expires_within(REFRESH_MARGIN_SECONDS) {
            return Ok(());
        }
        let grant = json!({
            "clientId": self.client_id,
            "grantType": "refresh_token",
            "refreshToken": self.tokens.get("refreshToken"),
        });
        self.exchange(grant, path).await
    }

    /// Exchanges a grant for tokens and atomically replaces the file.
    pub(crate) async fn exchange(&mut self, grant: Value, path: &Path) -> Result<(), BoxError> {
        // The request consumes the old token, so create the new file first.
        let file = tidegate_files::Replacement::new(path)?;
        let url = format!("{}/v1/token", self.console.url);
        let key = hex::decode(&self.key)?;
        let proof = tidegate_authn::sign_dpop(&key, &url, &random_hex(), now_seconds())
            .ok_or("the token file contains an invalid key")?;
        self.tokens = self.console.post("/v1/token", ("dpop", &proof), grant.to_string()).await?;
        self.expires = now_seconds()
            + self.tokens.get("expiresIn").and_then(Value::as_u64).unwrap_or_default();
        Ok(file.commit(&serde_json::to_vec(self)?)?)
    }
}

/// Takes the lock that serializes refreshes, so that a slow process cannot overwrite the file with
/// a token that has been invalidated. Returns `None` if it is taken and `should_wait` is false.
async fn lock(path: &Path, should_wait: bool) -> Result<Option<fs::File>, BoxError> {
    // The token file itself is replaced by each refresh.
    let file = tidegate_files::open_lock(&path.with_added_extension("lock"))?;
    if should_wait {
        return Ok(Some(tokio::task::spawn_blocking(move || file.lock().map(|()| file)).await??));
    }
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(fs::TryLockError::WouldBlock) => Ok(None),
        Err(fs::TryLockError::Error(error)) => Err(error.into()),
    }
}

/// Returns the credentials in a token cache file, refreshing them if they expire soon.
pub(crate) async fn credentials(path: &Path) -> Result<Credentials, BoxError> {
    let mut login = LoginSession::read(path)?;
    if login.expires_within(REFRESH_MARGIN_SECONDS) {
        let refreshed = login.refresh(path).await;
        // The home region may be unreachable, so ignore refresh errors until expiry. Nodes still
        // reject the old credentials if the session was revoked.
        if login.expires_within(0) {
            refreshed?;
        }
    }
    Ok(Credentials {
        access_key_id: string_at(&login.tokens, "/accessToken/accessKeyId")?,
        secret_access_key: string_at(&login.tokens, "/accessToken/secretAccessKey")?,
        session_token: Some(string_at(&login.tokens, "/accessToken/sessionToken")?),
    })
}
