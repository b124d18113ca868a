//! Authorizes the KMS calls that a service would make for an authorized request.

use std::sync::Arc;

use tidegate_gateway_protocol::{Error, ErrorKind, signature::Signature};
use tidegate_mock_protocol::services::kms::{KeyName, KeyProblem, KeySearch, KeyUse};

use crate::{
    authorize,
    mock::place::Place,
    state::{Gateway, RequestContext},
};

/// The most pages of an account's aliases that are read for one key. A page has 100.
const ALIAS_PAGES_MAX: usize = 20;

/// The key that a name refers to.
#[derive(Debug)]
pub(crate) enum Key {
    /// An AWS managed key, which needs no permission.
    AwsManaged,
    /// Any other key. If it is missing, `arn` can be any other name.
    Customer { arn: String, problem: Option<KeyProblem> },
}

/// Runs a search in an account and region that the upstream serves.
pub(crate) async fn search<'a>(
    gateway: &Gateway,
    mut search: KeySearch<'a>,
) -> Result<Vec<KeyUse<'a>>, Error> {
    let place = Place::new(gateway, search.scope);
    while let Some(request) = search.request()? {
        search.resume(&place.look_up(search.service, request).await?)?;
    }
    Ok(search.into_uses())
}

/// Looks up a key for a caller in the account `caller`. The problem of another account's key must
/// stay hidden unless the key's policy allows the caller.
pub(crate) async fn resolve(
    gateway: &Gateway,
    key: &KeyUse<'_>,
    caller: &str,
) -> Result<Key, Error> {
    let missing = |arn| Ok(Key::Customer { arn, problem: Some(KeyProblem::Missing) });
    let Some(mut name) = key.name() else { return missing(key.key.clone()) };
    let scope = name.scope;
    let place = Place::new(gateway, scope);
    let is_served = gateway.namespace.check(scope.account, scope.region).is_ok();
    let is_visible = [caller, key.scope.account].contains(&scope.account);
    // The denial would show whether the alias exists, and its key.
    if name.is_alias() && !is_visible {
        let message = "A KMS key of another account must be given by its key ARN";
        return Err(Error::new(ErrorKind::AccessDenied, message));
    }
    let given = name.clone();
    if is_served && is_visible && !name.is_aws_managed() {
        let mut marker = None;
        for _ in 0..ALIAS_PAGES_MAX {
            let request = KeyName::aliases_request(marker.as_deref())?;
            marker = name.read_aliases(&place.look_up("kms", request).await?)?;
            if marker.is_none() {
                break;
            }
        }
    }
    if name.is_aws_managed() {
        // A template can give a reserved alias to any key, but only a customer's is registered.
        if given.is_alias() || gateway.nodes.resource(&given.arn(), false).await?.is_none() {
            return Ok(Key::AwsManaged);
        }
        name = given;
    }
    if name.is_alias() || !is_served {
        return missing(name.arn());
    }
    let description = place.look_up("kms", name.describe_request()?).await?;
    Ok(Key::Customer { arn: name.arn(), problem: KeyName::read_problem(&description)? })
}

/// Fails unless the client, whose account is `caller`, may use a key and the key is usable. Returns
/// its ARN, or `None` for an AWS managed key.
pub(crate) async fn authorize(
    cx: &mut RequestContext,
    signature: &Signature,
    caller: &str,
    key: &KeyUse<'_>,
) -> Result<Option<String>, Error> {
    let gateway = Arc::clone(&cx.gateway);
    let Key::Customer { arn, problem } = resolve(&gateway, key, caller).await? else {
        return Ok(None);
    };
    // A missing key of another account has no policy, so it is denied like one that exists.
    let is_foreign =
        key.name().is_some_and(|name| !name.is_alias() && name.scope.account != caller);
    if problem != Some(KeyProblem::Missing) || is_foreign {
        for action in key.actions {
            let permissions = [key.permission(action, &arn)];
            let [permission] = &permissions;
            // As in AWS, the condition keys and the audit record are those of a call to KMS.
            let name = action.trim_start_matches("kms:").to_owned();
            let operation = std::mem::replace(&mut cx.record.operation, name);
            let decisions = authorize::decide(cx, Some(signature), &permissions, None).await;
            cx.record.operation = operation;
            let decisions = decisions?;
            if !decisions.permits(permission) {
                let message = decisions.message(permission);
                return Err(key.denial(if message.is_empty() { "Access Denied" } else { message }));
            }
        }
    }
    problem.map_or(Ok(()), |problem| Err(key.failure(problem, &arn)))?;
    Ok(Some(arn))
}
