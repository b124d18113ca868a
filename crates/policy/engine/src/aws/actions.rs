//! Validates action names.

use super::{CheckResult, reject};
use crate::{LintCode, json::Located};

/// Rejects an action that AWS cannot parse.
pub(super) fn check(action: &str, node: Located<'_, '_>) -> CheckResult {
    let Err(message) = validate(action) else { return Ok(()) };
    let expected = "an action as `service:Name`, or `*`";
    reject(message, LintCode::InvalidAction, node.span(), expected, action)
}

fn validate(action: &str) -> Result<(), String> {
    if action == "*" {
        return Ok(());
    }
    let Some((service, name)) = action.split_once(':') else {
        let message = "Actions/Conditions must be prefaced by a vendor, e.g., iam, sdb, ec2, etc.";
        return Err(message.to_owned());
    };
    let is_valid_byte = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'.');
    let is_service = !service.is_empty() && service.bytes().all(is_valid_byte);
    if name.bytes().any(|b| b == b':') {
        return Err("Actions/Condition can contain only one colon.".to_owned());
    }
    if is_service {
        return Ok(());
    }
    if service.contains(['*', '?']) {
        let message = "Action vendors (e.g., aws, ec2, etc.) must not contain wildcards.";
        return Err(message.to_owned());
    }
    Err(format!("Vendor {service} is not valid"))
}
