//! A request as a front end hands it to the pipeline.

use std::{
    any::Any,
    borrow::Cow,
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderName, header::AUTHORIZATION, request::Parts, uri::Authority};
use tidegate_base::percent_decode;
use tidegate_cluster::Cluster;
use tidegate_net::{connection::PeerIdentity, slot::Slot};
use tidegate_proto::peer::v1::IngressInfo;
use tidegate_service::{Caller, View};

use crate::{operation::Operation, text::before};

/// In a request, consistency tokens that the response must cover, separated by commas. In a
/// response, the token that covers it.
pub const TOKEN_HEADER: HeaderName = HeaderName::from_static("x-tidegate-token");
/// The name that gRPC clients use for [`TOKEN_HEADER`] in a request.
pub const AT_LEAST_HEADER: HeaderName = HeaderName::from_static("x-tidegate-at-least");

/// The wire protocol of a request. It determines what a signature covers and which front end
/// receives the request if it is forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// The AWS Query and JSON protocols.
    Aws,
    /// gRPC.
    Grpc,
    /// Sign-in forms and console pages.
    Browser,
}

/// Where a request came from.
#[derive(Clone, Debug)]
pub struct Source {
    /// The client's address.
    pub address: IpAddr,
    /// The TLS version and cipher suite; empty without TLS.
    pub tls: Arc<str>,
    /// True if a proxy or gateway reports that the client did not use TLS.
    pub is_plaintext: bool,
    /// The request's slot in the memory budget.
    pub slot: Option<Arc<Slot>>,
    /// The listener's permits for this request, which it keeps even if its client disconnects.
    pub permits: Option<Arc<dyn Any + Send + Sync>>,
    /// Set if another node forwarded the request.
    pub forwarded: Option<Forwarded>,
}

/// Request metadata supplied by the forwarding node.
#[derive(Clone, Debug)]
pub struct Forwarded {
    /// The region of the node that the client called.
    pub region: String,
    /// The event id, time and TLS details at that node.
    pub arrival: Option<IngressInfo>,
    /// The time that was left until the request's deadline at that node.
    pub timeout: Option<Duration>,
    /// How long this node may try to commit a command, before that node tries another voter.
    pub proposal_timeout: Option<Duration>,
}

impl Source {
    /// Describes a client that called this node, directly or through a trusted proxy.
    pub fn direct(peer: Option<&PeerIdentity>) -> Self {
        Self {
            address: peer.map_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED), |peer| peer.address),
            tls: peer.map_or_default(|peer| Arc::clone(&peer.tls)),
            is_plaintext: peer.is_some_and(PeerIdentity::is_plaintext_behind_proxy),
            slot: peer.and_then(|peer| peer.slot.clone()),
            permits: None,
            forwarded: None,
        }
    }
}

/// A request extension: an authorized gateway relayed the request, or it is a Kubernetes token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Relayed;

/// Everything about a request except its body.
#[derive(Clone, Debug)]
pub struct RequestHead {
    /// The wire protocol.
    pub protocol: Protocol,
    /// The operation's registry row.
    pub operation: Operation,
    /// The HTTP method, URI and headers.
    pub parts: Parts,
    /// The client's connection details.
    pub source: Source,
    /// The request id that the response reports; empty if the protocol has none.
    pub request_id: String,
    /// The client's timeout, if it specified one. The node's own limit also applies.
    pub timeout: Option<Duration>,
    /// The caller of a console session, whose cookie replaces a signature.
    pub session: Option<Box<Caller>>,
    /// Replaces the node's current view. Only a [`History`](crate::history::History) sets it.
    pub view: Option<Arc<View>>,
}

impl RequestHead {
    /// Creates a request without a request id, timeout or console session.
    pub fn new(protocol: Protocol, operation: Operation, parts: Parts, source: Source) -> Self {
        Self {
            protocol,
            operation,
            parts,
            source,
            request_id: String::new(),
            timeout: None,
            session: None,
            view: None,
        }
    }

    /// Returns the view that the request reads, unless it asks for a more recent one.
    pub(crate) fn load_view(&self, cluster: &Cluster) -> Arc<View> {
        self.view.clone().unwrap_or_else(|| cluster.views.load())
    }

    /// Returns true if another node forwarded the request. It is never forwarded again.
    pub fn is_forwarded(&self) -> bool {
        self.source.forwarded.is_some()
    }

    /// Returns the region of the endpoint that the client called. `own` is this node's region.
    pub(crate) fn endpoint_region<'a>(&'a self, own: &'a str) -> &'a str {
        self.source.forwarded.as_ref().map_or(own, |from| &from.region)
    }
}

/// The body of a request.
#[derive(Debug)]
pub enum Payload {
    /// Received completely.
    Buffered(Bytes),
    /// Still arriving. The pipeline reads it after verifying the headers, so a codec sees this
    /// variant only for an operation with streaming input.
    Streaming(tonic::body::Body),
}

impl Payload {
    /// Returns the buffered body; empty for a stream.
    pub fn bytes(&self) -> Bytes {
        match self {
            Self::Buffered(bytes) => bytes.clone(),
            Self::Streaming(_) => Bytes::new(),
        }
    }
}

/// Returns the first value of a header. In HTTP/2, the host is the URI's authority.
pub fn header<'p>(parts: &'p Parts, name: &str) -> Option<&'p str> {
    let authority = parts.uri.authority().filter(|_| name == "host").map(Authority::as_str);
    authority.or_else(|| parts.headers.get(name)?.to_str().ok())
}

/// Returns the values of a header joined by commas, as Signature Version 4 covers them.
pub fn joined_header(parts: &Parts, name: &str) -> Option<String> {
    if let ("host", Some(authority)) = (name, parts.uri.authority()) {
        return Some(authority.as_str().to_owned());
    }
    let mut values = parts.headers.get_all(name).into_iter().map(|value| value.to_str().ok());
    let first = values.next()??.to_owned();
    values.try_fold(first, |joined, value| Some(joined + "," + value?))
}

/// Splits the path of an AWS request into the consistency mode that the endpoint selects, as in
/// `https://host:port/strong`, and the rest.
pub fn split_endpoint_path(path: &str) -> (&'static str, &str) {
    let split = |mode: &'static str| {
        let rest = path.trim_start_matches('/').strip_prefix(mode)?;
        (rest.is_empty() || rest.starts_with('/')).then_some((mode, rest))
    };
    let modes = ["eventual", "strong", "read-your-writes"];
    modes.into_iter().find_map(split).unwrap_or(("eventual", path))
}

/// Returns the access key id that a request claims, without verifying it; empty if there is none.
pub fn claimed_access_key(parts: &Parts) -> Cow<'_, str> {
    let header = parts.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    // Most clients begin the header this way, and a prefix is cheaper than a search.
    let usual = header.and_then(|text| text.strip_prefix("AWS4-HMAC-SHA256 Credential="));
    let other = || Some(header.or(parts.uri.query())?.split_once("Credential=")?.1);
    let credential = usual.or_else(other).unwrap_or_default();
    let id = before(credential, ['/', '&']);
    if !id.contains('%') {
        return id.into();
    }
    // A query encodes the slashes, and the `@` and `+` of an imported ID.
    let decoded = percent_decode(id).unwrap_or_default();
    before(&decoded, ['/']).to_owned().into()
}
