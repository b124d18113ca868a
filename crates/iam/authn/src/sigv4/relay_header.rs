//! The header in which a gateway reports the client of an AWS request that it passes to a node.
//!
//! ```text
//! x-tidegate-relay: ADDRESS|TLS|BODY_HASH|DATE|SESSION_TOKEN|AUTHORIZATION
//! ```
//!
//! The last three fields are the gateway's signature of a gRPC request to [`RELAY_PATH`], whose
//! payload is the first three fields and the head of the client's request. A node can therefore
//! verify it like any other signature, even on a read replica, and before it reads the body.

use std::{fmt, net::IpAddr};

use tidegate_base::UnixMillis;

use super::{AuthnError, GRPC_SERVICE, HttpRequest, Query, RequestSigner, amz_date, payload_hash};
use crate::Secret;

/// The name of the header. In a response, it marks a rejection of the gateway's header.
pub const RELAY_HEADER: &str = "x-tidegate-relay";
/// The path that a gateway signs. No RPC has it, so the signature is valid for nothing else.
pub const RELAY_PATH: &str = "/tidegate.Relay";
/// The region of the gateway's gRPC signatures, so that a read replica needs only one signing key.
const REGION: &str = "us-east-1";

/// A gateway's signed, but not yet verified, description of a client.
pub struct RelayHeader {
    /// The client's address.
    pub address: IpAddr,
    /// The TLS version and cipher suite of the client's connection; empty without TLS.
    pub tls: String,
    body_hash: String,
    amz_date: String,
    session_token: String,
    authorization: String,
}

impl fmt::Debug for RelayHeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RelayHeader").field("address", &self.address).finish_non_exhaustive()
    }
}

impl RelayHeader {
    /// Signs the client's address and TLS details together with `request`.
    pub fn sign(
        (address, tls): (IpAddr, &str),
        request: &HttpRequest<'_>,
        (access_key_id, secret, session_token): (&str, &Secret, Option<&str>),
        now: UnixMillis,
    ) -> Self {
        let mut header = Self {
            address: address.to_canonical(),
            tls: tls.to_owned(),
            body_hash: payload_hash(request.body),
            amz_date: amz_date(now),
            session_token: session_token.unwrap_or_default().to_owned(),
            authorization: String::new(),
        };
        let signer = RequestSigner { access_key_id, secret, region: REGION, service: GRPC_SERVICE };
        let hash = header.payload_hash(request);
        let signed = header.signed_headers(&hash);
        header.authorization =
            signer.authorization("POST", RELAY_PATH, &Query::default(), &signed, &hash, now);
        header
    }

    /// Parses the header's value.
    ///
    /// # Errors
    /// `IncompleteSignature` if it is malformed.
    pub fn parse(value: &str) -> Result<Self, AuthnError> {
        let malformed = || AuthnError::IncompleteSignature("the header is malformed");
        let fields: Vec<&str> = value.splitn(7, '|').collect();
        let [address, tls, body_hash, amz_date, session_token, authorization] = *fields else {
            return Err(malformed());
        };
        Ok(Self {
            address: address.parse().map_err(|_| malformed())?,
            tls: tls.to_owned(),
            body_hash: body_hash.to_owned(),
            amz_date: amz_date.to_owned(),
            session_token: session_token.to_owned(),
            authorization: authorization.to_owned(),
        })
    }

    /// Returns the header's value.
    pub fn encode(&self) -> String {
        let Self { address, tls, body_hash, amz_date, session_token, authorization } = self;
        format!("{address}|{tls}|{body_hash}|{amz_date}|{session_token}|{authorization}")
    }

    /// Returns the headers of the gRPC request that the gateway must have signed for `request`.
    /// The body is not read: check it with [`Self::matches_body`].
    pub fn grpc_headers(&self, request: &HttpRequest<'_>) -> Vec<(&'static str, String)> {
        let hash = self.payload_hash(request);
        let mut headers = self.signed_headers(&hash);
        headers.push(("authorization", &self.authorization));
        headers.into_iter().map(|(name, value)| (name, value.to_owned())).collect()
    }

    /// Returns true if `body` is the one that the gateway signed.
    pub fn matches_body(&self, body: &[u8]) -> bool {
        self.body_hash == payload_hash(body)
    }

    fn signed_headers<'a>(&'a self, hash: &'a str) -> Vec<(&'static str, &'a str)> {
        let mut headers =
            vec![("host", "relay"), ("x-amz-content-sha256", hash), ("x-amz-date", &self.amz_date)];
        if !self.session_token.is_empty() {
            headers.push(("x-amz-security-token", &self.session_token));
        }
        headers
    }

    fn payload_hash(&self, request: &HttpRequest<'_>) -> String {
        let Self { address, tls, body_hash, .. } = self;
        let HttpRequest { method, path, query, header, .. } = request;
        let signature = header("authorization").unwrap_or_default();
        let signature = signature.trim();
        let payload =
            format!("{address}\n{tls}\n{body_hash}\n{method}\n{path}\n{query}\n{signature}");
        payload_hash(payload.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{RequestSignature, SigningKey};

    const NOW: UnixMillis = UnixMillis(1_795_467_600_123);

    fn verify(value: &str, request: &HttpRequest<'_>, secret: &Secret) -> Result<(), AuthnError> {
        let headers = RelayHeader::parse(value)?.grpc_headers(request);
        let header = |name: &str| Some(headers.iter().find(|found| found.0 == name)?.1.as_str());
        let signature = RequestSignature::parse(&header)?;
        signature.verify(&SigningKey::derive(secret, &signature), RELAY_PATH, &header, NOW)
    }

    #[test]
    fn the_signature_covers_the_client_and_the_request() {
        let (alice, bob) = (|_: &str| Some("alice".to_owned()), |_: &str| Some("bob".to_owned()));
        let request =
            HttpRequest { method: "POST", path: "/", query: "", header: &alice, body: b"a" };
        let (secret, client) = (Secret::new("s".to_owned()), (IpAddr::from([192, 0, 2, 7]), ""));
        let header = RelayHeader::sign(client, &request, ("ASIA1", &secret, Some("token")), NOW);
        assert!(header.matches_body(b"a") && !header.matches_body(b"b"));
        let value = header.encode();
        assert_eq!(verify(&value, &request, &secret), Ok(()));

        let mismatch = Err(AuthnError::SignatureDoesNotMatch);
        for changed in [
            value.replace("192.0.2.7", "10.0.0.1"),
            value.replace("||", "|TLSv1.3|"),
            value.replace(&payload_hash(b"a"), &payload_hash(b"b")),
        ] {
            assert_eq!(verify(&changed, &request, &secret), mismatch, "{changed}");
        }
        for changed in [
            HttpRequest { method: "GET", ..request },
            HttpRequest { path: "/strong", ..request },
            HttpRequest { query: "Action=DeleteUser", ..request },
            HttpRequest { header: &bob, ..request },
        ] {
            assert_eq!(verify(&value, &changed, &secret), mismatch);
        }
        assert!(RelayHeader::parse(&format!("{value}|")).is_err());
    }
}
