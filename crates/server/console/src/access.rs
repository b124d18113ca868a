//! Predicts whether the user can open a link, so that pages omit those that can only fail.

use url::form_urlencoded;

use crate::{context::PageContext, kind::Kind, menu};

/// Returns false if the page at `url` is certain to deny the user, or to miss its entity.
pub(crate) fn can_open(ctx: &PageContext<'_>, url: &str) -> bool {
    let (path, query) = url.split_once('?').unwrap_or((url, ""));
    let field = |name: &str| {
        let found = form_urlencoded::parse(query.as_bytes()).find(|(key, _)| key == name);
        found.map_or_default(|(_, value)| value.into_owned())
    };
    // Checks an operation, in which `*` is the kind, on the entity with this name.
    let may_on = |action: &str, kind: Kind, name: &str| {
        let arn = match kind {
            Kind::Policy => Some(name.to_owned()),
            _ => ctx.node.entity_arn(kind.collection(), name),
        };
        arn.is_some_and(|arn| ctx.may(&kind.operation(action), &arn))
    };
    if let Some(kind) = path.strip_prefix('/').and_then(Kind::parse) {
        return may_on("iam:Get*", kind, &field("name"));
    }
    match path {
        "/edit" if !field("inline").is_empty() => Kind::parse(&field("kind")).is_some_and(|kind| {
            ["iam:Get*", "iam:Get*Policy"].iter().all(|action| may_on(action, kind, &field("name")))
        }),
        "/versions" => ctx.may("iam:GetPolicyVersion", &field("name")),
        "/resource" => ctx.may("tidegate:GetResource", "*"),
        "/services" => ctx.may("tidegate:ListServiceDefinitions", "*"),
        "/service" => ctx.is_offered("tidegate:GetServiceDefinition"),
        "/users/new" => ctx.is_offered("iam:CreateUser"),
        "/roles/new" => ctx.is_offered("iam:CreateRole"),
        "/simulator" => {
            let principal = field("principal");
            match principal.split_once('/').map(|(kind, name)| (Kind::parse(kind), name)) {
                Some((Some(kind), name)) => may_on("tidegate:Explain", kind, name),
                _ if principal.starts_with("arn:") => ctx.may("tidegate:Explain", &principal),
                _ if principal.is_empty() => ctx.is_offered("tidegate:Explain"),
                _ => ctx.may("tidegate:Explain", "*"),
            }
        }
        _ => !menu::has_entry(path) || menu::is_offered(ctx, path),
    }
}

/// Returns `url` if the user can open it. Otherwise returns an empty string, which means no link.
pub(crate) fn link_if_open(ctx: &PageContext<'_>, url: String) -> String {
    if can_open(ctx, &url) { url } else { String::new() }
}
