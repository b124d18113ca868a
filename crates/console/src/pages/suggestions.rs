//! The names that a field suggests while the person types.

use askama::Template;
use tidegate_policy::catalogue;

use super::list;
use crate::{frame::Page, kind::Kind, node::Refusal, visit::Visit, words::short};

/// Suggestions of one kind.
const SUGGESTIONS_MAX: usize = 20;

#[derive(Template)]
#[template(path = "suggestions.html")]
struct Suggestions {
    names: Vec<String>,
}

async fn entities(visit: &Visit<'_>, kind: Kind) -> Result<Vec<String>, Refusal> {
    let operation = kind.list_operation();
    if !visit.may(&format!("iam:{operation}"), &visit.arn(&format!("{}/*", kind.word()))) {
        return Ok(Vec::new());
    }
    let snapshot = visit.node.snapshot(operation, Some(kind.collection())).await?;
    let found = list::find(&snapshot.account, kind, short(visit.query("q")));
    Ok(found.iter().take(SUGGESTIONS_MAX).map(|listed| listed.reference(visit, kind)).collect())
}

/// Suggests services up to the colon, and then the actions of the service.
fn actions(typed: &str) -> Vec<String> {
    let typed = typed.to_ascii_lowercase();
    let Some((prefix, part)) = typed.split_once(':') else {
        let services = catalogue::services().iter().filter(|s| s.prefix.starts_with(&typed));
        return services.take(SUGGESTIONS_MAX).map(|s| format!("{}:", s.prefix)).collect();
    };
    let all = catalogue::service(prefix).into_iter().flat_map(catalogue::Service::actions);
    let found = all.filter(|action| action.name.to_ascii_lowercase().starts_with(part));
    found.take(SUGGESTIONS_MAX).map(|action| format!("{prefix}:{}", action.name)).collect()
}

pub(crate) async fn page(visit: &Visit<'_>) -> Result<Page, Refusal> {
    let names = match (visit.query("kind"), Kind::named(visit.query("kind"))) {
        (_, Some(kind)) => entities(visit, kind).await?,
        ("principal", _) => {
            let mut names = entities(visit, Kind::User).await?;
            names.extend(
                entities(visit, Kind::Role).await?.iter().map(|name| format!("role/{name}")),
            );
            names
        }
        _ => actions(visit.query("q")),
    };
    Ok(Page::new("Suggestions", &Suggestions { names }))
}
