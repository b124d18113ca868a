//! Looks up the tags and other condition keys of resources outside S3.

use tidegate_gateway_protocol::{Error, condition_keys::Values};
use tidegate_mock_protocol::key_lookup::{KeyLookup, LookupTarget, Progress};

use super::place::Place;
use crate::{
    missing_keys::{MissingKeys, lookup_failed},
    state::Gateway,
};

/// Supplies the missing keys that the mock knows. The others remain unknown.
pub(super) async fn supply(gateway: &Gateway, mut missing: MissingKeys<'_>) -> Result<(), Error> {
    let account = missing.response.signer.as_ref().map_or("", |signer| signer.account_id.as_str());
    let lookups = missing.lookups(|permission, pattern| {
        KeyLookup::new(permission, pattern).map(|lookup| lookup.for_caller(account))
    });
    for (lookup, slots) in lookups {
        if let Some(values) = run(gateway, lookup).await? {
            missing.supply(&slots, &values);
        }
    }
    Ok(())
}

/// Returns the result of a look-up, or `None` if the mock's responses do not determine it.
async fn run(gateway: &Gateway, mut lookup: KeyLookup) -> Result<Option<Values>, Error> {
    while let Some(request) = lookup.request() {
        let Ok(request) = request else { return Ok(None) };
        let LookupTarget { service, region, account } = lookup.target();
        if gateway.namespace.check(account, region).is_err() {
            return Ok(None);
        }
        let response = Place { gateway, account, region }.look_up(service, request).await?;
        if response.status().is_server_error() {
            return Err(lookup_failed());
        }
        match lookup.resume(response.status(), response.body()) {
            Progress::More => {}
            Progress::Done => break,
            Progress::Failed => return Ok(None),
        }
    }
    Ok(Some(lookup.into_values()))
}
