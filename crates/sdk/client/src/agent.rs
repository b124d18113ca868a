//! Connects to a local `tidegate agent`, which needs no AWS credentials.

use std::{
    fmt,
    net::SocketAddr,
    path::{Path, PathBuf},
    str::FromStr,
};

use tidegate_base::text::trim_credential;
use tonic::{metadata::AsciiMetadataValue, transport::Endpoint};

use crate::{Client, ClientError, Node, sign::Identity, with_deadlines};

/// The address of an agent: `unix:PATH` or `http://127.0.0.1:PORT`. Connections to an agent are not
/// encrypted, so parsing rejects any host but a loopback address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentAddress {
    /// A Unix domain socket.
    Unix(PathBuf),
    /// A TCP port on a loopback address.
    Loopback(SocketAddr),
}

impl FromStr for AgentAddress {
    type Err = ClientError;

    fn from_str(text: &str) -> Result<Self, ClientError> {
        if let Some(path) = text.strip_prefix("unix:").filter(|path| !path.is_empty()) {
            return Ok(Self::Unix(path.into()));
        }
        let host = text.strip_prefix("http://").map(|host| host.trim_end_matches('/'));
        match host.map(SocketAddr::from_str) {
            Some(Ok(address)) if address.ip().is_loopback() => Ok(Self::Loopback(address)),
            _ => Err(ClientError::AgentAddress(text.to_owned())),
        }
    }
}

impl fmt::Display for AgentAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix:{}", path.display()),
            Self::Loopback(address) => write!(f, "http://{address}"),
        }
    }
}

/// Returns the `authorization` value for the token in a file.
fn read_token(path: &Path) -> Result<AsciiMetadataValue, ClientError> {
    let fail = |reason: String| ClientError::AgentToken { path: path.to_owned(), reason };
    let text = std::fs::read_to_string(path).map_err(|error| fail(error.to_string()))?;
    let token = trim_credential(&text);
    let is_token = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_graphic());
    let value = AsciiMetadataValue::try_from(format!("Bearer {token}")).ok().filter(|_| is_token);
    let mut value = value.ok_or_else(|| fail("it does not contain a token".to_owned()))?;
    value.set_sensitive(true);
    Ok(value)
}

impl Client {
    /// Connects to a local agent, which serves only the decision API. `token_file` is the agent's
    /// `--token-file`, if it has one.
    ///
    /// # Errors
    ///
    /// Fails if the address is not local, the token cannot be read or the agent is unreachable.
    pub async fn connect_agent(
        address: &AgentAddress,
        token_file: Option<&Path>,
    ) -> Result<Self, ClientError> {
        let text = address.to_string();
        text.parse::<AgentAddress>()?;
        let token = token_file.map(read_token).transpose()?;
        let fail = |source| ClientError::Connect { address: text.clone(), source };
        let endpoint = with_deadlines(Endpoint::from_shared(text.clone()).map_err(fail)?);
        let channel = endpoint.connect().await.map_err(fail)?;
        let node = Node::new(text, String::new(), channel);
        Ok(Self::new(vec![node], Identity::Agent(token)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_addresses_are_accepted() {
        for text in ["unix:/run/a.sock", "unix:a.sock", "http://127.0.0.1:1", "http://[::1]:1"] {
            assert_eq!(text.parse::<AgentAddress>().unwrap().to_string(), text);
        }
        for text in [
            "unix:",
            "http://0.0.0.0:1",
            "http://192.0.2.1:1",
            "http://127.0.0.1.example.com:1",
            "http://127.0.0.1:1@example.com",
            "https://127.0.0.1:1",
        ] {
            assert!(text.parse::<AgentAddress>().is_err(), "{text}");
        }
    }
}
