//! Lets only those in who proved who they are: the signature, its scope, its time, and the body that it covers.

use std::net::IpAddr;

use bytes::Bytes;
use http::request::Parts;
use tidegate_authn::{AuthnError, HttpRequest, Presented, Session};
use tidegate_aws_protocol::{AwsError, Service};
use tidegate_policy::Context;
use tidegate_proto::peer::v1::{CarriedCall, Door};
use tidegate_service::{Caller, ServiceError, authenticate, unknown_key};

use crate::ops::cloudtrail;
use crate::{condition_keys, forward};
use tidegate_audit_log::log;
use tidegate_cluster::cluster::Cluster;
use tidegate_net::connection_limiter::Slot;

/// The region of IAM, which in AWS is global.
pub(crate) const GLOBAL: &str = "us-east-1";

/// Reads the signature of a request and says whose service it names.
///
/// # Errors
/// Those of [`Presented::read_http`] and of a scope that names another service or region.
///
/// `carrier`: the region of the node that brought the call; else it is this node's own.
pub(super) fn scope(
    cluster: &Cluster,
    presented: &Presented,
    carrier: Option<&str>,
) -> Result<Service, AuthnError> {
    let own = carrier.map_or_else(|| cluster.region.to_string(), str::to_owned);
    let service =
        if presented.service == Service::Sts.scope() { Service::Sts } else { Service::Iam };
    // IAM is global, and so is one of the endpoints of STS: this address is both.
    presented.check_scope(service.scope(), &[&own, GLOBAL])?;
    Ok(service)
}

/// A request as it came, here or to the node that carried it here.
#[derive(Clone, Copy)]
pub(super) struct Came<'a> {
    pub(super) parts: &'a Parts,
    pub(super) body: &'a Bytes,
    pub(super) address: IpAddr,
    /// The place of its connection; `None`: another node brought it.
    pub(super) place: Option<&'a Slot>,
    /// The region of the node that carried it.
    pub(super) carrier: Option<&'a str>,
}

impl Came<'_> {
    /// Begins its audit record.
    pub(super) fn record<'c>(&self, cluster: &'c Cluster, request_id: &str) -> log::Call<'c> {
        log::Call::begin(
            cluster,
            self.parts,
            Some(self.address),
            self.carrier.unwrap_or(cluster.region.as_str()),
            request_id,
        )
    }

    /// The same, to be carried to a voter.
    pub(super) fn kept(&self) -> CarriedCall {
        forward::kept(Door::Aws, self.parts, self.body.clone(), Some(self.address))
    }
}

/// What a use of a key is noted as: the service, in the form in which gRPC's paths name it.
fn noted_as(service: Service) -> &'static str {
    match service {
        Service::Iam => "/tidegate.iam.v1",
        Service::Sts => "/tidegate.sts.v1",
    }
}

/// The value of a header; where it came more than once, the values joined by commas.
pub(super) fn header(parts: &Parts, name: &str) -> Option<String> {
    let authority = parts.uri.authority().map(http::uri::Authority::as_str);
    if let ("host", Some(authority)) = (name, authority) {
        return Some(authority.to_owned());
    }
    let values: Option<Vec<&str>> =
        parts.headers.get_all(name).iter().map(|v| v.to_str().ok()).collect();
    values.filter(|v| !v.is_empty()).map(|v| v.join(","))
}

/// The circumstances of a call at this door.
pub(super) fn context(cluster: &Cluster, parts: &Parts, address: IpAddr, region: &str) -> Context {
    circumstances(cluster, &|name| header(parts, name), Some(address), region)
}

/// The caller of a signed request, and the service that the signature names.
pub(super) async fn caller(
    cluster: &Cluster,
    came: &Came<'_>,
) -> Result<(Service, Caller), AwsError> {
    let (service, _, mut caller) = known(cluster, came).await?;
    log::call::identify(cluster, &mut caller)
        .map_err(|e| AwsError::new(tidegate_aws_protocol::Code::Throttling, e.message))?;
    let path = if cloudtrail::is_meant(came.parts) {
        "/tidegate.cloudtrail.v1"
    } else {
        noted_as(service)
    };
    cluster.uses.note(&caller, path, cluster.platform.wall());
    Ok((service, caller))
}

/// A request as signatures cover it.
fn as_signed<'a>(
    parts: &'a Parts,
    body: &'a [u8],
    header: &'a dyn Fn(&str) -> Option<String>,
) -> HttpRequest<'a> {
    HttpRequest {
        method: parts.method.as_str(),
        path: parts.uri.path(),
        query: parts.uri.query().unwrap_or_default(),
        header,
        body,
    }
}

/// Whom the header of a request names, before anything is proven.
pub(super) enum Named {
    /// An access key that there is: reason enough to wait for the body.
    Key,
    /// An access key that there is not.
    Unknown(ServiceError),
    Nobody,
}

/// Whom a request names. `covers`: consistency tokens came along, and the key may arrive with what they cover.
pub(super) fn named(cluster: &Cluster, parts: &Parts, covers: bool) -> Named {
    let id = header(parts, "authorization").and_then(|text| {
        let (_, credential) = text.split_once("Credential=")?;
        credential.split('/').next().map(ToOwned::to_owned)
    });
    let Some(id) = id else { return Named::Nobody };
    let view = cluster.views.load();
    let state = view.directory.account_of_key(&id).and_then(|account| view.account(account).ok());
    // Of a session there is no table, and its token says whether there is one.
    let token = parts.headers.get("x-amz-security-token").and_then(|token| token.to_str().ok());
    let begun =
        |token| Session::open_issued(&cluster.cluster_key, token, cluster.platform.wall().0);
    if state.is_some_and(|state| state.access_key(&id).is_some())
        || token.is_some_and(|token| begun(token).is_ok())
    {
        return Named::Key;
    }
    // A node that is not ready says so, and not that a key is unknown.
    if covers || cluster.check_ready().is_err() {
        return Named::Nobody;
    }
    Named::Unknown(unknown_key(&id))
}

/// The signature of a request, which is yet to be verified.
pub(super) fn presented(came: &Came<'_>) -> Result<Presented, AuthnError> {
    Presented::read_http(&as_signed(came.parts, came.body, &|name| header(came.parts, name)))
}

/// The signature of a request, verified, the service that it names, and who made it.
pub(super) async fn known(
    cluster: &Cluster,
    came: &Came<'_>,
) -> Result<(Service, Presented, Caller), AwsError> {
    let Came { parts, body, address, carrier, .. } = *came;
    let presented = presented(came)?;
    let service = if cloudtrail::is_meant(parts) {
        cloudtrail::check_scope(cluster, &presented)?;
        // It is regional, as STS is.
        Service::Sts
    } else {
        scope(cluster, &presented, carrier)?
    };
    let now = cluster.platform.wall();
    // Whichever of its regions was signed for, a call of IAM has one.
    let region = if service == Service::Iam { GLOBAL } else { &presented.region };
    let context = context(cluster, parts, address, region);
    let find = |context| {
        let view = cluster.views.load();
        authenticate(&view, &cluster.cluster_key, &cluster.signing_keys, &presented, now, context)
    };
    let (caller, key) = match find(context.clone()) {
        Err(e) if forward::is_unverifiable(&presented, &e) => {
            forward::ask_grant(cluster, &presented, came.kept()).await?;
            find(context)?
        }
        found => found?,
    };
    let lookup = |name: &str| header(parts, name);
    let request = as_signed(parts, body, &lookup);
    presented.verify_http(&key.key, &request, cluster.platform.real_wall())?;
    cluster.signing_keys.keep(key);
    Ok((service, presented, caller))
}
