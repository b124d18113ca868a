//! Lets only those in who proved who they are: the signature, its scope, its time, and the body that it covers.

use std::net::IpAddr;

use bytes::Bytes;
use http::request::Parts;
use tidegate_authn::{AuthnError, HttpRequest, Presented, Session};
use tidegate_policy::Context;
use tidegate_proto::peer::v1::{CarriedCall, Door};
use tidegate_query::{Refusal, Service};
use tidegate_service::{Caller, ServiceError, authenticate, unknown_key};

use super::cloudtrail;
use crate::{audit, carrying, core::Core, operations::circumstances, places::Place};

/// The region of IAM, which in AWS is global.
pub(crate) const GLOBAL: &str = "us-east-1";

/// Reads the signature of a request and says whose service it names.
///
/// # Errors
/// Those of [`Presented::read_http`] and of a scope that names another service or region.
///
/// `carrier`: the region of the node that brought the call; else it is this node's own.
pub(super) fn scope(
    core: &Core,
    presented: &Presented,
    carrier: Option<&str>,
) -> Result<Service, AuthnError> {
    let own = carrier.map_or_else(|| core.region.to_string(), str::to_owned);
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
    pub(super) place: Option<&'a Place>,
    /// The region of the node that carried it.
    pub(super) carrier: Option<&'a str>,
}

impl Came<'_> {
    /// Begins its audit record.
    pub(super) fn record<'c>(&self, core: &'c Core, request_id: &str) -> audit::Call<'c> {
        audit::Call::begin(
            core,
            self.parts,
            Some(self.address),
            self.carrier.unwrap_or(core.region.as_str()),
            request_id,
        )
    }

    /// The same, to be carried to a voter.
    pub(super) fn kept(&self) -> CarriedCall {
        carrying::kept(Door::Aws, self.parts, self.body.clone(), Some(self.address))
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
pub(super) fn context(core: &Core, parts: &Parts, address: IpAddr, region: &str) -> Context {
    circumstances(core, &|name| header(parts, name), Some(address), region)
}

/// The caller of a signed request, and the service that the signature names.
pub(super) async fn caller(core: &Core, came: &Came<'_>) -> Result<(Service, Caller), Refusal> {
    let (service, _, mut caller) = known(core, came).await?;
    audit::call::identify(core, &mut caller)
        .map_err(|e| Refusal::new(tidegate_query::Code::Throttling, e.message))?;
    let path = if cloudtrail::is_meant(came.parts) {
        "/tidegate.cloudtrail.v1"
    } else {
        noted_as(service)
    };
    core.uses.note(&caller, path, core.platform.wall());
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
pub(super) fn named(core: &Core, parts: &Parts, covers: bool) -> Named {
    let id = header(parts, "authorization").and_then(|text| {
        let (_, credential) = text.split_once("Credential=")?;
        credential.split('/').next().map(ToOwned::to_owned)
    });
    let Some(id) = id else { return Named::Nobody };
    let view = core.views.load();
    let state = view.directory.account_of_key(&id).and_then(|account| view.account(account).ok());
    // Of a session there is no table, and its token says whether there is one.
    let token = parts.headers.get("x-amz-security-token").and_then(|token| token.to_str().ok());
    let begun = |token| Session::open_issued(&core.cluster_key, token, core.platform.wall().0);
    if state.is_some_and(|state| state.access_key(&id).is_some())
        || token.is_some_and(|token| begun(token).is_ok())
    {
        return Named::Key;
    }
    // A node that is not ready says so, and not that a key is unknown.
    if covers || core.check_standing().is_err() {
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
    core: &Core,
    came: &Came<'_>,
) -> Result<(Service, Presented, Caller), Refusal> {
    let Came { parts, body, address, carrier, .. } = *came;
    let presented = presented(came)?;
    let service = if cloudtrail::is_meant(parts) {
        cloudtrail::check_scope(core, &presented)?;
        // It is regional, as STS is.
        Service::Sts
    } else {
        scope(core, &presented, carrier)?
    };
    let now = core.platform.wall();
    // Whichever of its regions was signed for, a call of IAM has one.
    let region = if service == Service::Iam { GLOBAL } else { &presented.region };
    let context = context(core, parts, address, region);
    let find = |context| {
        let view = core.views.load();
        authenticate(&view, &core.cluster_key, &core.signing_keys, &presented, now, context)
    };
    let (caller, key) = match find(context.clone()) {
        Err(e) if carrying::is_unverifiable(&presented, &e) => {
            carrying::ask_grant(core, &presented, came.kept()).await?;
            find(context)?
        }
        found => found?,
    };
    let lookup = |name: &str| header(parts, name);
    let request = as_signed(parts, body, &lookup);
    presented.verify_http(&key.key, &request, core.platform.real_wall())?;
    core.signing_keys.keep(key);
    Ok((service, presented, caller))
}
