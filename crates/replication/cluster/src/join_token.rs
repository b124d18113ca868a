//! Tokens with which a node registers itself.
//!
//! A token is a session of the operator's account that may only register one new node id in one
//! region, and give it the role that the operator chose. It is therefore single-use, expires, and
//! can be quarantined like any other session.

use std::fmt;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use serde::{Deserialize, Serialize};

/// The prefix of every token, which makes a leaked one recognizable.
const PREFIX: &str = "tidegate-join-";

/// The addresses and credentials that a node needs to join a cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JoinToken {
    /// Client addresses of existing nodes, as `host:port`.
    pub addresses: Vec<String>,
    /// The session's access key ID.
    pub access_key_id: String,
    /// The session's secret access key.
    pub secret_access_key: String,
    /// The session token.
    pub session_token: String,
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The other fields are secret.
        f.debug_struct("JoinToken").field("addresses", &self.addresses).finish_non_exhaustive()
    }
}

/// The error for a malformed join token.
#[derive(Debug, thiserror::Error)]
#[error("invalid join token")]
pub struct InvalidJoinToken;

impl JoinToken {
    /// Encodes the token as text.
    pub fn to_text(&self) -> String {
        let payload = serde_json::to_vec(self).unwrap_or_default();
        format!("{PREFIX}{}", BASE64.encode(payload))
    }

    /// Parses a token.
    ///
    /// # Errors
    ///
    /// Fails if the text is malformed or lists no addresses.
    pub fn from_text(text: &str) -> Result<Self, InvalidJoinToken> {
        let payload = text.trim().strip_prefix(PREFIX).ok_or(InvalidJoinToken)?;
        let payload = BASE64.decode(payload).map_err(|_| InvalidJoinToken)?;
        let token: Self = serde_json::from_slice(&payload).map_err(|_| InvalidJoinToken)?;
        if token.addresses.is_empty() { Err(InvalidJoinToken) } else { Ok(token) }
    }
}

/// Returns the resource ARN against which a node's registration is authorized.
pub fn new_node_arn(id: u64, region: &str) -> String {
    format!("arn:aws:tidegate:{region}::new-node/{id}")
}

/// Returns the resource ARN against which the replacement of `voter` by `replacement` is
/// authorized.
pub fn replacement_arn(voter: u64, replacement: u64) -> String {
    format!("arn:aws:tidegate:::replacement/{voter}/{replacement}")
}

/// The role that a new node takes once it is registered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Assignment {
    /// The node only joins.
    Member,
    /// The node becomes a spare.
    Spare,
    /// The node takes the place of this voter.
    Replace(u64),
}

/// Returns the session policy of a join token.
pub fn policy(id: u64, region: &str, assignment: Assignment) -> String {
    fn allow(action: &str, resource: &str) -> serde_json::Value {
        serde_json::json!({ "Effect": "Allow", "Action": action, "Resource": resource })
    }
    let node = new_node_arn(id, region);
    let mut statements =
        vec![allow("tidegate:RegisterNode", &node), allow("tidegate:DescribeCluster", "*")];
    match assignment {
        Assignment::Member => {}
        Assignment::Spare => statements.push(allow("tidegate:SetSpare", &node)),
        Assignment::Replace(voter) => {
            let replacement = replacement_arn(voter, id);
            statements.push(allow("tidegate:RetireNode", &replacement));
            statements.push(allow("tidegate:ChangeVoters", &replacement));
        }
    }
    serde_json::json!({ "Version": "2012-10-17", "Statement": statements }).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_and_rejects_malformed_tokens() {
        let token = JoinToken {
            addresses: vec!["127.0.0.1:7401".to_owned()],
            access_key_id: "ASIAEXAMPLE".to_owned(),
            secret_access_key: "secret".to_owned(),
            session_token: "session".to_owned(),
        };
        let text = token.to_text();
        assert!(JoinToken::from_text(&format!(" {text}\n")).is_ok_and(|read| read == token));
        let no_addresses = JoinToken { addresses: Vec::new(), ..token };
        for bad in ["", "tidegate-join-", "tidegate-join-e30", &text[1..], &no_addresses.to_text()]
        {
            assert!(JoinToken::from_text(bad).is_err(), "{bad}");
        }
    }
}
