//! Checks that every IAM and STS operation is implemented, excluded on purpose, or planned.

use std::collections::BTreeSet;

use tidegate_api::{Service, registry::aws::ROUTES};
use tidegate_aws_protocol::Service as AwsService;

/// Operations that are not served on purpose, each with the reason.
const EXCEPTIONS: &str = include_str!("coverage/exceptions.txt");
/// Operations that are planned but not implemented.
const NOT_YET: &str = include_str!("coverage/not-yet.txt");

type Names = BTreeSet<(Service, String)>;

/// Maximum number of permanently excluded operations.
const EXCEPTIONS_MAX: usize = 26;

/// Parses lines of the form `iam CreateUser: reason`.
fn parse_list(list: &str) -> Vec<(Service, String, String)> {
    let line = |line: &str| {
        let (name, reason) = line.split_once(':').unwrap_or((line, ""));
        let (service, name) = name.split_once(' ').unwrap();
        let service = AwsService::ALL.into_iter().find(|s| s.scope() == service).unwrap();
        (service.into(), name.trim().to_owned(), reason.trim().to_owned())
    };
    list.lines().filter(|l| !l.is_empty() && !l.starts_with('#')).map(line).collect()
}

fn names(list: &[(Service, String, String)]) -> Names {
    list.iter().map(|(service, name, _)| (*service, name.clone())).collect()
}

#[test]
fn accounts_for_every_operation() {
    let published: Names = AwsService::ALL
        .into_iter()
        .flat_map(|s| s.api().operations().map(move |o| (s.into(), o.name.clone())))
        .collect();
    let served: Names = ROUTES
        .iter()
        .map(|route| (route.operation.service, route.operation.name.to_owned()))
        .collect();
    let (exceptions, not_yet) = (parse_list(EXCEPTIONS), parse_list(NOT_YET));
    let (excluded, planned) = (names(&exceptions), names(&not_yet));
    println!(
        "{} operations: {} served, {} excluded, {} planned",
        published.len(),
        served.len(),
        excluded.len(),
        planned.len()
    );
    assert_eq!(published.len(), 191);
    assert_eq!(served.len(), ROUTES.len(), "an operation is served twice");
    assert!(exceptions.iter().all(|(.., reason)| reason.len() > 20), "a reason is missing");
    assert!(excluded.len() <= EXCEPTIONS_MAX);
    let overlap = |a: &Names, b: &Names| a.intersection(b).cloned().collect::<Vec<_>>();
    assert_eq!(overlap(&served, &excluded), []);
    assert_eq!(overlap(&served, &planned), []);
    assert_eq!(overlap(&excluded, &planned), []);
    let all: Names = served.iter().chain(&excluded).chain(&planned).cloned().collect();
    assert_eq!(published.difference(&all).collect::<Vec<_>>(), Vec::<&(Service, String)>::new());
    assert_eq!(all.difference(&published).collect::<Vec<_>>(), Vec::<&(Service, String)>::new());
}
