//! The tokens of `tidegate login`: a file beside the profile, refreshed when it is read.

use std::{
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidegate_client::Credentials;

use crate::Failure;

/// Credentials are refreshed when so many seconds are left, as the AWS CLI does.
const MARGIN_SECONDS: u64 = 300;

pub(crate) fn now() -> Duration {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// 256 random bits in hexadecimal.
pub(crate) fn random() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}

/// A cluster's console.
#[derive(Deserialize, Serialize)]
pub(crate) struct Console {
    /// Its origin.
    pub(crate) url: String,
    /// An authority to trust beside those of the system.
    pub(crate) ca: Option<PathBuf>,
}

impl Console {
    /// Posts a body with one header, and reads the JSON answer.
    pub(crate) async fn post(
        &self,
        path: &str,
        header: (&str, &str),
        body: String,
    ) -> Result<Value, Failure> {
        let authorities = reqwest::Certificate::from_pem_bundle(
            &self.ca.as_ref().map(fs::read).transpose()?.unwrap_or_default(),
        )?;
        let client = reqwest::Client::builder()
            .tls_certs_merge(authorities)
            .redirect(reqwest::redirect::Policy::none())
            .timeout(Duration::from_secs(30))
            .build()?;
        let answer = client
            .post(format!("{}{path}", self.url))
            .header(header.0, header.1)
            .body(body)
            .send()
            .await?;
        let status = answer.status();
        let answer: Value = serde_json::from_slice(&answer.bytes().await?).map_err(|_| {
            format!("{} answered {status}: is it the console's own address?", self.url)
        })?;
        if status.is_success() { Ok(answer) } else { Err(text(&answer, "/message").into()) }
    }
}

/// The text at a JSON pointer; empty where there is none.
pub(crate) fn text(value: &Value, pointer: &str) -> String {
    value.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
}

/// The content of the file.
#[derive(Deserialize, Serialize)]
pub(crate) struct Login {
    pub(crate) console: Console,
    pub(crate) client_id: String,
    /// The key that the tokens are bound to: PKCS #8 in hexadecimal.
    pub(crate) key: String,
    /// The last answer of the token endpoint.
    pub(crate) tokens: Value,
    /// The end of its credentials, in seconds since the Unix epoch.
    pub(crate) expires: u64,
}

impl Login {
    /// Trades a grant for tokens, and replaces the file.
    pub(crate) async fn exchange(&mut self, grant: Value, path: &Path) -> Result<(), Failure> {
        // The old token is used up by the call, so the place for the new one comes first.
        let mut file =
            tempfile::NamedTempFile::new_in(path.parent().ok_or("the tokens have no folder")?)?;
        let url = format!("{}/v1/token", self.console.url);
        let proof =
            tidegate_authn::sign_dpop(&hex::decode(&self.key)?, &url, &random(), now().as_secs())
                .ok_or("the key of the tokens can't be read")?;
        self.tokens = self.console.post("/v1/token", ("dpop", &proof), grant.to_string()).await?;
        self.expires = now().as_secs()
            + self.tokens.get("expiresIn").and_then(Value::as_u64).unwrap_or_default();
        file.write_all(&serde_json::to_vec(self)?)?;
        file.persist(path)?;
        Ok(())
    }
}

/// The credentials in a file of tokens.
pub(crate) async fn credentials(path: &Path) -> Result<Credentials, Failure> {
    let mut login: Login = serde_json::from_slice(&fs::read(path)?)?;
    if login.expires <= now().as_secs() + MARGIN_SECONDS {
        let grant = json!({ "clientId": login.client_id, "grantType": "refresh_token", "refreshToken": login.tokens.get("refreshToken") });
        let refreshed = login.exchange(grant, path).await;
        // The home may be away. Each node refuses the old credentials if their session has ended.
        if login.expires <= now().as_secs() {
            refreshed?;
        }
    }
    Ok(Credentials {
        access_key_id: text(&login.tokens, "/accessToken/accessKeyId"),
        secret_access_key: text(&login.tokens, "/accessToken/secretAccessKey"),
        session_token: Some(text(&login.tokens, "/accessToken/sessionToken")),
    })
}
