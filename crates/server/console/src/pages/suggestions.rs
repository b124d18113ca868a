//! Autocomplete suggestions for form fields.

use askama::Template;
use tidegate_policy::catalog::{Catalog, Service};

use super::listing;
use crate::{
    context::PageContext, humanize::short_name, kind::Kind, layout::Page, node::ConsoleError,
};

/// Maximum number of suggestions per kind.
const SUGGESTIONS_MAX: usize = 20;

#[derive(Template)]
#[template(path = "suggestions.html")]
struct Suggestions {
    names: Vec<String>,
}

async fn entities(ctx: &PageContext<'_>, kind: Kind) -> Result<Vec<String>, ConsoleError> {
    let operation = kind.list_operation();
    if !ctx.is_allowed(&format!("iam:{operation}"), &ctx.arn(&format!("{}/*", kind.as_str()))) {
        return Ok(Vec::new());
    }
    let snapshot = ctx.node.snapshot(operation, Some(kind.collection())).await?;
    let found = listing::find(&snapshot.account, kind, short_name(ctx.query("q")));
    Ok(found.take(SUGGESTIONS_MAX).map(|entry| entry.identifier(ctx, kind)).collect())
}

/// Suggests service prefixes before the colon, and that service's actions after it. Actions that
/// start with the input come before those that only contain it.
fn actions(catalog: &Catalog<'_>, input: &str) -> Vec<String> {
    let input = input.to_ascii_lowercase();
    let Some((prefix, part)) = input.split_once(':') else {
        let services = catalog.services().filter(|s| s.prefix.starts_with(&input));
        let mut services: Vec<_> = services.collect();
        services.sort_by_key(|service| service.prefix);
        return services.iter().take(SUGGESTIONS_MAX).map(|s| format!("{}:", s.prefix)).collect();
    };
    let all = catalog.service(prefix).into_iter().flat_map(Service::actions);
    let mut found: Vec<_> = all
        .filter_map(|action| Some((action.name.to_ascii_lowercase().find(part)? > 0, action.name)))
        .collect();
    found.sort_unstable();
    found.iter().take(SUGGESTIONS_MAX).map(|(_, name)| format!("{prefix}:{name}")).collect()
}

pub(crate) async fn page(ctx: &PageContext<'_>) -> Result<Page, ConsoleError> {
    let names = match (ctx.query("kind"), Kind::parse(ctx.query("kind"))) {
        (_, Some(kind)) => entities(ctx, kind).await?,
        ("principal", _) => {
            let mut names = entities(ctx, Kind::User).await?;
            names
                .extend(entities(ctx, Kind::Role).await?.iter().map(|name| format!("role/{name}")));
            names
        }
        _ if ctx.is_allowed("tidegate:ListServiceDefinitions", "*") => {
            actions(&Catalog::new(&ctx.viewer.services), ctx.query("q"))
        }
        _ => actions(Catalog::built_in(), ctx.query("q")),
    };
    Ok(Page::new("Suggestions", &Suggestions { names }))
}
