//! Parses resources (AWS, "AWS JSON policy elements: Resource").

use super::{Grammar, SyntaxError, invalid_value, string};
use crate::{
    LintCode,
    document::{ResourceBlock, StatementEffect, Version},
    global_keys,
    json::{Json, Located},
};

/// Number of field separators in a complete ARN.
const COLONS: usize = 5;

pub(super) fn resources(
    node: Located<'_, '_>,
    grammar: Grammar,
) -> Result<Vec<Box<str>>, SyntaxError> {
    let expected = "a resource as an ARN, or `*`";
    let items = node.one_or_many();
    let mut resources = Vec::with_capacity(items.clone().count());
    let is_list = matches!(node.value(), Json::Array);
    for item in items {
        // AWS ignores `null` entries.
        if is_list && matches!(item.value(), Json::Null) {
            continue;
        }
        let text = string(item, expected)?;
        let only_stars = !text.is_empty() && text.bytes().all(|b| b == b'*');
        // A trailing `*` covers the missing fields of a truncated ARN.
        let arn = text.starts_with("arn:")
            && (text.matches(':').count() >= COLONS
                || text.ends_with('*')
                || is_valid_truncated_arn(text));
        if !only_stars && !arn {
            let code = if text.starts_with("arn:") {
                LintCode::MissingArnField
            } else {
                LintCode::InvalidArnPrefix
            };
            return invalid_value(code, item, expected, text);
        }
        let variables = grammar.version == Version::V2012 && text.contains('$');
        if variables && !has_valid_variable_positions(text) {
            return invalid_value(
                LintCode::VariableUnsupportedInElement,
                item,
                "variables only after the fifth colon of a resource",
                text,
            );
        }
        resources.push(text.into());
    }
    Ok(resources)
}

/// Returns `true` for a truncated ARN that has a service and no empty field, which AWS accepts.
fn is_valid_truncated_arn(text: &str) -> bool {
    text.matches(':').count() >= 2 && !text.contains("::") && !text.ends_with(':')
}

/// Pads truncated ARNs with `*` fields, as AWS's error messages do. AWS does not document what a
/// truncated ARN matches, so only lists that remove access are padded. In lists that grant access,
/// it matches nothing.
pub(super) fn pad_truncated_arns(resources: &mut ResourceBlock, effect: StatementEffect) {
    let ((ResourceBlock::Resource(list), StatementEffect::Deny)
    | (ResourceBlock::NotResource(list), StatementEffect::Allow)) = (resources, effect)
    else {
        return;
    };
    for resource in list.iter_mut().filter(|resource| !resource.ends_with('*')) {
        let missing = COLONS.saturating_sub(resource.matches(':').count());
        if missing > 0 {
            *resource = format!("{resource}{}", ":*".repeat(missing)).into();
        }
    }
}

/// Returns `true` if variables appear only where they are allowed.
///
/// A request must not control the first five fields of an ARN (AWS, "Where you can use policy
/// variables"). There are two exceptions. The principal and resource account IDs are allowed
/// because `AmazonTimestreamInfluxDBServiceRolePolicy` uses
/// `arn:*:kms:*:${aws:PrincipalAccount}:key/*`. AWS also substitutes variables in the region field.
fn has_valid_variable_positions(resource: &str) -> bool {
    let (mut colons, mut rest) = (0, resource);
    while let Some((before, tail)) = rest.split_once("${") {
        colons += before.bytes().filter(|b| *b == b':').count();
        let (key, after) = tail.split_once('}').unwrap_or((tail, ""));
        let known = [global_keys::PRINCIPAL_ACCOUNT, global_keys::RESOURCE_ACCOUNT];
        let is_region = colons == 3;
        if colons < COLONS
            && !is_region
            && !known.iter().any(|known| known.eq_ignore_ascii_case(key))
        {
            return false;
        }
        rest = after;
    }
    true
}
