//! Looks up tags and other condition keys that only the upstream knows.

use bytes::Bytes;
use http::{Request, StatusCode, Uri};
use tidegate_gateway_protocol::{
    Error, Permission,
    condition_keys::{
        PermissionKeys, Values,
        tags::{OBJECT_TAGS, TagLookup},
    },
    s3::Profile,
};
use tidegate_proto::gateway::v1::AuthorizeSignedRequestResponse;

use crate::{
    missing_keys::{MissingKeys, lookup_failed},
    moto,
    state::Gateway,
    upstream::Upstream,
};

/// Adds the response's missing keys that the upstream knows to `keys`, which has an entry for each
/// permission. The others remain unknown.
pub(crate) async fn supply(
    gateway: &Gateway,
    permissions: &[&Permission],
    keys: &mut [PermissionKeys],
    response: &AuthorizeSignedRequestResponse,
) -> Result<(), Error> {
    let profile = gateway.upstream.profile;
    let mut missing = MissingKeys { permissions, keys, response };
    let lookups =
        missing.lookups(|permission, pattern| TagLookup::new(permission, pattern, profile));
    for (lookup, slots) in lookups {
        if let Some(values) = run(gateway, lookup).await? {
            missing.supply(&slots, &values);
        }
    }
    if let Some(mock) = &gateway.mock {
        mock.supply_keys(gateway, missing).await?;
    }
    Ok(())
}

/// Returns the tags of the object that `permission` reads, or `None` if they are unknown.
pub(crate) async fn of_object(
    gateway: &Gateway,
    permission: &Permission,
) -> Result<Option<Values>, Error> {
    match TagLookup::new(permission, OBJECT_TAGS, gateway.upstream.profile) {
        Some(lookup) => run(gateway, lookup).await,
        None => Ok(None),
    }
}

/// Returns the result of a look-up, or `None` if the upstream's response does not determine it.
async fn run(gateway: &Gateway, lookup: TagLookup) -> Result<Option<Values>, Error> {
    let TagLookup::Get { bucket, target } = lookup else { return Ok(Some(Values::new())) };
    let Ok(request) = Request::get(target).body(Bytes::new()) else { return Ok(None) };
    let (upstream, uri) = (&gateway.upstream, request.uri().clone());
    let request = moto::route(gateway, &bucket, request).await?;
    let response = upstream.fetch(request).await?;
    if !response.status().is_server_error() {
        Ok(TagLookup::read(response.status(), response.body()))
    } else if is_missing_object(upstream, &uri).await? {
        Ok(Some(Values::new()))
    } else {
        Err(lookup_failed())
    }
}

/// Returns whether a request for tags failed because the key does not exist, which `SeaweedFS`
/// reports as an internal error. `HEAD` would miss an object that is also a directory.
async fn is_missing_object(upstream: &Upstream, tagging: &Uri) -> Result<bool, Error> {
    if upstream.profile != Profile::SeaweedFs || tagging.query() != Some("tagging=") {
        return Ok(false);
    }
    let request = Request::get(tagging.path()).body(Bytes::new());
    let request = request.map_err(|error| upstream.failed(&error))?;
    Ok(upstream.send(request).await?.status() == StatusCode::NOT_FOUND)
}
