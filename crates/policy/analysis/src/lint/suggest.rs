//! Suggestions for misspelled names.

use tidegate_policy::{catalog::Service, internals::is_typo};

/// Shorter names are one edit away from too many others.
const LENGTH_MIN: usize = 4;
/// Lines of the form `service:Operation Action`.
const API_NAMES: &str = include_str!("../../data/api-names.txt");

/// Returns the action of `service` that the unknown `name` stands for: the one that authorizes the
/// API operation of that name, or else the [`nearest`].
pub(crate) fn intended_action<'a>(service: &'a Service<'_>, name: &str) -> Option<&'a str> {
    operation_action(service.prefix, name)
        .or_else(|| nearest(name, service.actions().iter().map(|action| action.name)))
}

/// Returns the action that authorizes an API operation which is not itself an action.
pub(crate) fn operation_action(prefix: &str, name: &str) -> Option<&'static str> {
    let mut rows = API_NAMES
        .lines()
        .filter_map(|line| line.strip_prefix(prefix)?.strip_prefix(':')?.split_once(' '));
    rows.find(|(operation, _)| operation.eq_ignore_ascii_case(name)).map(|(_, action)| action)
}

/// Returns the known name that is one typo away from `name`, ignoring case, if there is exactly
/// one.
///
/// Allowing two edits would match distinct names, such as `ValidateSource` and `ValidateResource`,
/// or `CreateConnector` and `CreateConnectorV2`.
pub(crate) fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    if name.len() < LENGTH_MIN {
        return None;
    }
    let name = name.to_ascii_lowercase();
    let mut candidates = known.filter(|known| {
        known.len().abs_diff(name.len()) <= 1
            && is_typo(name.as_bytes(), known.to_ascii_lowercase().as_bytes())
    });
    let first = candidates.next()?;
    candidates.all(|other| other.eq_ignore_ascii_case(first)).then_some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn api_names_are_not_actions() {
        let catalog = tidegate_policy::catalog::Catalog::built_in();
        for line in API_NAMES.lines().filter(|line| !line.starts_with('#')) {
            let (operation, action) = line.split_once(' ').unwrap();
            let (service, _) = operation.split_once(':').unwrap();
            assert!(catalog.action(operation).is_none(), "{line}");
            assert!(catalog.action(&format!("{service}:{action}")).is_some(), "{line}");
        }
    }

    #[test]
    fn suggests_only_unambiguous_matches() {
        let known = ["GetObject", "GetObjects", "ListBucket", "s3"];
        for (name, expected) in [
            ("listbuckets", Some("ListBucket")),
            ("ListBukcet", Some("ListBucket")),
            ("GetObjectx", None),
            ("DeleteBucket", None),
            ("s4", None),
        ] {
            assert_eq!(nearest(name, known.into_iter()), expected, "{name}");
        }
    }
}
