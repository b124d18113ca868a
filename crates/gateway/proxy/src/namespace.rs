//! The accounts and regions that an upstream keeps apart.

use bytes::Bytes;
use http::{HeaderValue, Request};
use tidegate_base::Timeout;
use tidegate_gateway_protocol::{Error, ErrorKind, s3::Profile, signature::Destination};

use crate::{UpstreamConfig, upstream::Upstream};

/// The header that selects one of moto's accounts.
pub(crate) const ACCOUNT_HEADER: &str = "x-moto-account-id";
/// Two accounts, because `MOTO_ACCOUNT_ID` could be one of them.
const TEST_ACCOUNTS: [&str; 2] = ["000000000001", "000000000002"];
const DETECTION_TIMEOUT: Timeout = Timeout::from_secs(30);

/// The accounts and regions in which services other than S3 are available.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Namespace {
    /// The upstream has separate resources for each account and region.
    Separate,
    /// The upstream has one account. It also has only one region, if that is set.
    Shared { account: String, region: Option<String> },
    /// The upstream has one account, which is not assigned to any of Tidegate's.
    Unassigned,
}

impl Namespace {
    pub(crate) async fn detect(upstream: &Upstream, config: &UpstreamConfig) -> Self {
        let shared = |account: Option<String>, region| {
            account.map_or(Self::Unassigned, |account| Self::Shared { account, region })
        };
        if upstream.profile != Profile::Moto {
            return shared(config.account.clone(), Some(upstream.region.clone()));
        }
        for requested in TEST_ACCOUNTS {
            let actual =
                tokio::time::timeout(DETECTION_TIMEOUT.get(), moto_account(upstream, requested));
            match actual.await.ok().flatten() {
                Some(actual) if actual == requested => {}
                Some(actual) => return shared(config.account.clone().or(Some(actual)), None),
                None => return shared(config.account.clone(), Some(upstream.region.clone())),
            }
        }
        Self::Separate
    }

    /// Denies a request that would reach the resources of another account or region.
    pub(crate) fn check(&self, account: &str, region: &str) -> Result<(), Error> {
        let message = match self {
            Self::Shared { account: served, .. } if served != account => {
                format!("This gateway does not provide the service for the account {account}")
            }
            Self::Shared { region: Some(served), .. } if served != region => {
                format!("This gateway provides the service only in the region {served}")
            }
            Self::Separate | Self::Shared { .. } => return Ok(()),
            Self::Unassigned => return Err(only_s3()),
        };
        Err(Error::new(ErrorKind::AccessDenied, message))
    }
}

/// Returns the error for a request that needs another service than S3, if the upstream has none.
pub(crate) fn only_s3() -> Error {
    let message = "This gateway provides only S3, because --upstream-account is not set";
    Error::new(ErrorKind::AccessDenied, message)
}

/// Makes moto run a request in `account`.
pub(crate) fn in_account<B>(mut request: Request<B>, account: &str) -> Result<Request<B>, Error> {
    let invalid = |_| Error::new(ErrorKind::InvalidRequest, "The account ID is not valid");
    request.headers_mut().insert(ACCOUNT_HEADER, HeaderValue::from_str(account).map_err(invalid)?);
    Ok(request)
}

/// Returns the account in which moto runs a request that asks for `requested`.
async fn moto_account(upstream: &Upstream, requested: &str) -> Option<String> {
    let request = Request::post("/")
        .header(ACCOUNT_HEADER, requested)
        .header(http::header::CONTENT_TYPE, "application/x-www-form-urlencoded")
        .body(Bytes::from_static(b"Action=GetCallerIdentity&Version=2011-06-15"));
    let destination = Destination { service: "sts", ..upstream.s3() };
    let response = upstream.fetch_from(request.ok()?, destination).await.ok()?;
    let (_, rest) = str::from_utf8(response.body()).ok()?.split_once("<Account>")?;
    Some(rest.split_once('<')?.0.to_owned())
}
