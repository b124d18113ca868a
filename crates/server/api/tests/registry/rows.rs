//! The golden list of all rows, and the rules that every row must satisfy.

use std::{fmt::Write as _, fs, path::Path};

use tidegate_api::{
    Flag, Kind, Operation,
    registry::{access_analyzer, authzen, aws, browser, cloudtrail, organizations, proxies, rpc},
};

/// Returns every row with the name of its table.
fn rows() -> Vec<(&'static str, Operation)> {
    let aws = aws::ROUTES.iter().map(|route| ("aws", route.operation));
    let cloudtrail = cloudtrail::ROUTES.iter().map(|route| ("json", route.operation));
    let organizations = organizations::ROUTES.iter().map(|route| ("json", route.operation));
    let rest = access_analyzer::ROUTES.iter().map(|route| ("rest", route.operation));
    let rpc = rpc::ROUTES.iter().map(|(_, route)| ("rpc", route.operation));
    let browser = browser::OPERATIONS.iter().map(|operation| ("browser", *operation));
    let proxies = proxies::OPERATIONS.iter().map(|operation| ("proxy", *operation));
    let authzen = authzen::OPERATIONS.iter().map(|operation| ("authzen", *operation));
    aws.chain(cloudtrail)
        .chain(organizations)
        .chain(rest)
        .chain(rpc)
        .chain(browser)
        .chain(proxies)
        .chain(authzen)
        .collect()
}

#[test]
fn golden_list_of_operations_is_current() {
    let mut listed = String::new();
    for (table, Operation { service, name, kind, flags, .. }) in rows() {
        write!(listed, "{table} {}:{name} {kind:?}", service.name()).unwrap();
        for flag in flags {
            write!(listed, " {flag:?}").unwrap();
        }
        listed.push('\n');
    }
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/operations.txt");
    if std::env::var_os("TIDEGATE_GOLDEN").is_some_and(|value| value == "update") {
        fs::write(&file, &listed).unwrap();
    }
    let golden = fs::read_to_string(&file).unwrap();
    let changed: Vec<_> = listed.lines().filter(|row| !golden.lines().any(|g| g == *row)).collect();
    assert!(listed == golden, "rerun with TIDEGATE_GOLDEN=update and review the diff: {changed:?}");
}

#[test]
fn flags_are_consistent() {
    for (_, row) in rows() {
        let changes_nothing = matches!(row.kind, Kind::Read | Kind::Decision);
        assert!(changes_nothing || !row.has(Flag::UnsignedPayload), "{row:?}");
        // Queues are per account, and a stream cannot be buffered for forwarding.
        assert!(row.queue().is_none() || !row.has(Flag::Unsigned), "{row:?}");
        assert!(changes_nothing || !row.has(Flag::StreamingInput), "{row:?}");
        // A new or restored store must not authenticate anyone.
        assert!(row.has(Flag::Unsigned) || !row.has(Flag::Recovery), "{row:?}");
        // Nothing would limit the body of a stream from an unauthenticated client.
        assert!(!row.has(Flag::StreamingInput) || !row.has(Flag::Unsigned), "{row:?}");
        assert!(!changes_nothing || !row.has(Flag::CrossAccount), "{row:?}");
        // A step skips the parts of the pipeline that other flags select.
        let is_plain = |flag: &Flag| {
            matches!(
                flag,
                Flag::Step
                    | Flag::Revocation
                    | Flag::OmitResponse
                    | Flag::ChangesIdentityPolicies
                    | Flag::ChangesPolicyDocument
            )
        };
        let is_plain_write = row.kind == Kind::Write && row.flags.iter().all(is_plain);
        assert!(is_plain_write || !row.has(Flag::Step), "{row:?}");
    }
}

/// Invariant 23. Unlike the golden list, this one is never updated by a tool.
#[test]
fn only_decisions_and_waits_accept_a_bearer_token() {
    let accepting = rows().into_iter().filter(|(_, row)| row.has(Flag::Bearer));
    let names: Vec<_> = accepting.map(|(_, row)| row.name).collect();
    let grpc = ["Authorize", "BatchAuthorize", "AuthorizeStream", "WaitForPropagation"];
    assert_eq!(names, [&grpc[..], &["AccessEvaluation", "AccessEvaluations"]].concat());
}
