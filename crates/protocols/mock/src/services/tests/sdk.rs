//! Runs the cases in `testdata/sdk.txt`, which describes its own format.

use tidegate_gateway_protocol::{Error, Permission};
use tidegate_policy::wildcard_matches;

use super::{ErrorFormat, Services, expand, request, resolve_with, upstream};

/// Returns whether a permission matches patterns of the form `ACTION RESOURCE [KEY=VALUE]...`.
fn is_match(patterns: &str, permission: &Permission) -> bool {
    let words: Vec<&str> = patterns.split(' ').collect();
    let has_key = |word: &&str| {
        let (key, pattern) = word.split_once('=').unwrap();
        let values = permission.context.get(key);
        values.is_some_and(|values| values.iter().all(|value| wildcard_matches(pattern, value)))
    };
    wildcard_matches(words[0], &permission.action)
        && wildcard_matches(words[1], &permission.resource)
        && words[2..].iter().all(has_key)
}

fn meets(expected: &[String], permissions: &[Permission]) -> bool {
    let mut within = Vec::new();
    for line in expected {
        match line.split_once(' ') {
            Some(("within", patterns)) => within.push(patterns),
            Some(("needs", patterns)) if permissions.iter().any(|p| is_match(patterns, p)) => {}
            _ => return false,
        }
    }
    let is_within = |p: &Permission| within.iter().any(|patterns| is_match(patterns, p));
    within.is_empty() || permissions.iter().all(is_within)
}

/// Returns whether the client receives the error that the only expectation describes.
fn fails_as(expected: &[String], error: &Error, format: ErrorFormat) -> bool {
    let [line] = expected else { return false };
    let Some(description) = line.strip_prefix("fails ") else { return false };
    let (code, text) = description.split_once(' ').unwrap_or((description, ""));
    let response = format.encode(error, "id");
    let mut fields = vec![response.status().to_string()];
    fields.extend(response.headers().values().map(|value| value.to_str().unwrap().to_owned()));
    fields.push(str::from_utf8(response.body()).unwrap().to_owned());
    let mut words = fields.iter().flat_map(|field| field.split(|c: char| !c.is_alphanumeric()));
    words.any(|word| word == code) && error.message.contains(text)
}

#[test]
fn requests_need_their_permissions_or_fail() {
    let mut services = Services::default();
    services.enable_all();
    let mut failures = Vec::new();
    for case in include_str!("../../../testdata/sdk.txt").split("\n\n") {
        let mut lines = case.lines().filter(|line| !line.starts_with('#'));
        let Some(text) = lines.next() else { continue };
        let expected: Vec<String> = lines.map(|line| expand(line.trim_start())).collect();
        assert!(!expected.is_empty(), "nothing is expected of {text}");
        let sent = request(text);
        let result = resolve_with(&services, &sent, upstream);
        let is_met = match &result {
            Ok(plan) => meets(&expected, &plan.permissions),
            Err(error) => fails_as(&expected, error, ErrorFormat::new(&sent.0, &sent.1)),
        };
        if !is_met {
            failures.push(format!("{}\nbut got {result:?}", case.trim_end()));
        }
    }
    assert!(failures.is_empty(), "unexpected outcomes:\n{}", failures.join("\n\n"));
}
