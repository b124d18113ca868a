//! The formats of the names, IDs and ARNs of new resources. `identifiers.txt` has the notation.

use super::instance::Instance;
use super::value::Json;

const TABLE: &str = include_str!("identifiers.txt");
/// The types whose identifiers can be more than a name: an account, or an arbitrary object key.
const ARBITRARY: [&str; 4] =
    ["aws_organizations_account", "aws_s3_bucket_object", "aws_s3_object", "aws_s3_object_copy"];
/// The parts of an argument that AWS omits from an ARN.
const OMISSIONS: [(&str, &str); 3] = [
    (":oidc-provider/https://", ":oidc-provider/"),
    (":parameter//", ":parameter/"),
    (":rule/default/", ":rule/"),
];

fn row(kind: &str) -> Option<&'static str> {
    let kind = kind.strip_prefix("aws_")?;
    TABLE.lines().find_map(|line| line.strip_prefix(kind)?.strip_prefix(' '))
}

/// Returns the attribute that holds the name of a resource.
pub(super) fn name_attribute(kind: &str) -> &'static str {
    let listed = row(kind).and_then(|row| row.split(' ').find(|field| !field.contains('=')));
    listed.unwrap_or(if kind.ends_with("_permission") { "statement_id" } else { "name" })
}

/// Returns `true` if the identifiers of an instance cannot contain wildcards or JSON syntax.
pub(super) fn has_identifiers(instance: &Instance) -> bool {
    let after = instance.after();
    match instance.resource.kind.as_str() {
        _ if instance.resource.is_data => false,
        "random_id" | "random_pet" | "random_uuid" => ["prefix", "separator"]
            .iter()
            .all(|name| !after.at(name).has_unknown() && is_plain(after.at(name).text())),
        "random_string" => *after.at("special") == false && *after.at("min_special") == 0,
        kind => kind.starts_with("aws_") && !ARBITRARY.contains(&kind),
    }
}

fn is_plain(text: &str) -> bool {
    !text.contains(['*', '?', '"', '\\', '$'])
}

/// Returns the format of an unknown attribute, if it is an identifier.
pub(super) fn format(instance: &Instance, name: &str) -> Option<String> {
    let (kind, after) = (instance.resource.kind.as_str(), instance.after());
    if !has_identifiers(instance) {
        return None;
    }
    let prefixed = |prefix: &str| {
        let is_known = after.at(prefix).is_string() && !after.at(prefix).has_unknown();
        Some(if is_known { format!("{{{prefix}}}*") } else { "*".into() })
    };
    if name == name_attribute(kind) {
        return prefixed(&format!("{name}_prefix"));
    }
    if instance.resource.configured.contains(name) {
        return None;
    }
    let row = row(kind);
    let mut fields = row.unwrap_or_default().split(' ');
    let listed = fields.find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
    // The ID of an unlisted type can repeat any of its arguments.
    let is_safe = row.is_some() || after.fields().all(|(_, value)| is_plain(value.text()));
    match (kind, name) {
        ("random_id", "hex" | "dec" | "b64_url") | ("random_pet", "id") => prefixed("prefix"),
        ("random_string" | "random_uuid", "result") => Some("{id}".into()),
        _ if listed.is_some() => listed.map(expand),
        _ if is_safe || name == "arn" => generic_format(name),
        _ => None,
    }
}

/// Returns the format that an attribute has in any type.
pub(super) fn generic_format(name: &str) -> Option<String> {
    let format = match (name, name.rsplit('_').next()?) {
        _ if name.contains("account") || name.contains("owner") => return None,
        ("region", _) => "{region}",
        ("secret_arn", _) => "~secretsmanager:secret:*",
        ("issuer", _) | (_, "url") => "https://*",
        (_, "arn") => "~*:*",
        (_, "id" | "name") => "*",
        _ => return None,
    };
    Some(expand(format))
}

fn expand(format: &str) -> String {
    let region = if format.starts_with('~') { "{region}" } else { "" };
    match format.strip_prefix(['~', '^']).and_then(|rest| rest.split_once(':')) {
        Some((service, rest)) => format!("arn:{{partition}}:{service}:{region}:{{account}}:{rest}"),
        None => format.replace('+', " "),
    }
}

/// Replaces each `{name}` in a format with `part(name)`, and each `*` with `generated`.
pub(super) fn render(
    format: &str,
    generated: &str,
    mut part: impl FnMut(&str) -> String,
) -> String {
    let pieces = format.split(['{', '}']).enumerate();
    let text: String = pieces
        .map(|(i, piece)| if i % 2 == 1 { part(piece) } else { piece.replace('*', generated) })
        .collect();
    OMISSIONS.iter().fold(text, |text, (from, to)| text.replace(from, to))
}
