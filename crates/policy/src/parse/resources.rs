//! Reads the resources of a statement (AWS, "AWS JSON policy elements: Resource").

use super::{Grammar, Wrong, string, wrong};
use crate::{
    LintCode,
    document::{ResourceBlock, StatementEffect, Version},
    json::{Json, Located},
};

/// The colons of a whole ARN.
const COLONS: usize = 5;

pub(super) fn resources(at: Located<'_, '_>, grammar: Grammar) -> Result<Vec<Box<str>>, Wrong> {
    let expected = "a resource as an ARN, or `*`";
    let items = at.one_or_many();
    let mut resources = Vec::with_capacity(items.clone().count());
    let is_list = matches!(at.value(), Json::Array);
    for item in items {
        // AWS passes over a `null` in the list.
        if is_list && matches!(item.value(), Json::Null) {
            continue;
        }
        let text = string(item, expected)?;
        let only_stars = !text.is_empty() && text.bytes().all(|b| b == b'*');
        // An ARN of fewer parts is completed by its last star.
        let arn = text.starts_with("arn:")
            && (text.matches(':').count() >= COLONS
                || text.ends_with('*')
                || names_a_service(text));
        if !only_stars && !arn {
            let code = if text.starts_with("arn:") {
                LintCode::MissingArnField
            } else {
                LintCode::InvalidArnPrefix
            };
            return wrong(code, item.span(), expected, format!("`{text}`"));
        }
        let variables = grammar.version == Version::V2012 && text.contains('$');
        if variables && !variables_stand_where_they_may(text) {
            return wrong(
                LintCode::VariableUnsupportedInElement,
                item.span(),
                "variables only behind the fifth colon of a resource",
                format!("`{text}`"),
            );
        }
        resources.push(text.into());
    }
    Ok(resources)
}

/// True for an ARN that ends early, has a service and has no empty part. AWS takes such an ARN.
fn names_a_service(text: &str) -> bool {
    text.matches(':').count() >= 2 && !text.contains("::") && !text.ends_with(':')
}

/// Adds stars for the missing parts of an ARN, as AWS's error messages do. AWS does not document
/// what a short ARN matches. So only lists that deny get the stars. A list that allows keeps the
/// short ARN, which matches nothing.
pub(super) fn complete(resources: &mut ResourceBlock, effect: StatementEffect) {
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

/// The first five parts of an ARN say where a resource is. A request must not choose that (AWS,
/// "Where you can use policy variables"), so that only the caller's and the resource's account may
/// stand there: a policy of AWS's own, `AmazonTimestreamInfluxDBServiceRolePolicy`, has
/// `arn:*:kms:*:${aws:PrincipalAccount}:key/*`, whatever that page says. AWS also fills in a
/// variable that stands for the region.
fn variables_stand_where_they_may(resource: &str) -> bool {
    let (mut colons, mut rest) = (0, resource);
    while let Some((before, behind)) = rest.split_once("${") {
        colons += before.bytes().filter(|b| *b == b':').count();
        let (key, after) = behind.split_once('}').unwrap_or((behind, ""));
        let known = ["aws:PrincipalAccount", "aws:ResourceAccount"];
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
