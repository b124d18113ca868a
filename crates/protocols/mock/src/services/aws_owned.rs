//! The SSM parameters and documents that AWS publishes. Their ARNs have no account.

use tidegate_gateway_protocol::{Permission, Scope};

use super::{names, request::Request, value::Value};

/// Returns whether the name of a document is reserved for AWS.
pub(super) fn is_document(name: &str) -> bool {
    name.starts_with("AWS") || name.starts_with("Amazon")
}

/// Returns the name of one of AWS's resources, given the last field of its ARN.
fn name_in(resource: &str) -> Option<&str> {
    if let Some(name) = resource.strip_prefix("document/") {
        return is_document(name).then_some(name);
    }
    let name = resource.strip_prefix("parameter")?;
    let is_public = name == "/aws/service" || name.starts_with("/aws/service/");
    is_public.then_some(name)
}

/// Replaces the ARNs of AWS's resources with their names, because moto knows only those.
pub(super) fn replace_arns(request: &mut Request, scope: Scope<'_>) {
    if request.service() != "ssm" {
        return;
    }
    let Value::Map(members) = &mut request.body else { return };

    let prefix = names::arn(Scope { account: "", ..scope }, "ssm", "");
    for member in ["DocumentName", "Name", "Names"] {
        let values = match members.get_mut(member) {
            Some(Value::List(values)) => values.as_mut_slice(),
            Some(value) => std::slice::from_mut(value),
            None => continue,
        };
        for value in values {
            if let Value::String(text) = value
                && let Some(name) = text.strip_prefix(&prefix).and_then(name_in)
            {
                *text = name.to_owned();
            }
        }
    }
}

/// Removes the caller's account from the ARNs of AWS's resources. A change to a parameter keeps
/// the account, because moto would apply it to that account's copy.
pub(super) fn remove_account(permissions: &mut [Permission], caller: Scope<'_>) {
    let prefix = names::arn(caller, "ssm", "");
    for Permission { action, resource: arn, .. } in permissions {
        let Some(resource) = arn.strip_prefix(&prefix) else { continue };
        let is_read = action.starts_with("ssm:Get") || action.starts_with("ssm:List");
        if name_in(resource).is_some() && (is_read || resource.starts_with("document/")) {
            *arn = names::arn(Scope { account: "", ..caller }, "ssm", resource);
        }
    }
}
