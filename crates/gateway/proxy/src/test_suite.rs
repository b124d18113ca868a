//! The changes to a gateway that serves one test suite, whose access keys are well known.

use std::net::IpAddr;

use bytes::Bytes;
use http::{
    header::{HOST, USER_AGENT},
    request::Parts,
    uri::Authority,
};
use tidegate_gateway_protocol::{Error, ErrorKind, access_log::Outcome};

use crate::{
    Config,
    body::{self, Response},
    state::RequestContext,
};

/// The path at which moto deletes its data. It is also the operation in the access log.
pub const MOTO_RESET: &str = "/moto-api/reset";

/// Serves `POST /moto-api/reset`, which has no signature.
pub(crate) async fn reset(cx: &mut RequestContext) -> Result<Response, Error> {
    let Some(suite) = cx.gateway.config.test_suite.clone() else {
        let message = "The gateway forwards moto's reset only under `tidegate dev run --as`. Run \
             `tidegate dev reset`, or send POST /reset to the development cluster's admin \
             endpoint. Both also reset moto.";
        return Err(Error::new(ErrorKind::InvalidRequest, message));
    };
    suite.reset().await.map_err(|cause| Error::new(ErrorKind::Unavailable, cause))?;
    MOTO_RESET.clone_into(&mut cx.record.operation);
    cx.record.outcome = Outcome::Forwarded;
    Ok(body::buffered(http::Response::new(Bytes::from_static(br#"{"status": "ok"}"#))))
}

/// Rejects a browser's request, because any web page can sign with a well-known key.
///
/// A page can change `User-Agent` only after a preflight request, which is rejected too, or for its
/// own origin, whose name it would have to resolve to this machine.
pub(crate) fn reject_browsers(config: &Config, head: &Parts) -> Result<(), Error> {
    if config.test_suite.is_none() {
        return Ok(());
    }
    let agent = head.headers.get(USER_AGENT);
    let is_browser = head.headers.contains_key("sec-fetch-site")
        || agent.is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"));
    let host = head.headers.get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let host = head.uri.authority().or(host.as_ref()).map(Authority::host);
    if is_browser || !host.is_some_and(|host| is_own_host(config, host)) {
        let message = "With `tidegate dev run --as`, the gateway accepts well-known keys, so it \
             rejects browsers, and host names other than localhost and those in --domain.";
        return Err(Error::new(ErrorKind::InvalidRequest, message));
    }
    Ok(())
}

fn is_own_host(config: &Config, host: &str) -> bool {
    let is_under = |domain: &String| {
        let prefix = host.strip_suffix(domain.as_str());
        prefix.is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('.'))
    };
    host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || config.url.as_ref().is_some_and(|url| url.host() == Some(host))
        || config.domains.iter().any(is_under)
}
