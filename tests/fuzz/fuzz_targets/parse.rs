//! Fuzzes the policy parser. It must not panic, and accepted policies must round-trip through JSON.

#![no_main]

use libfuzzer_sys::fuzz_target;
use tidegate_policy::{CompiledPolicy, PolicyDocument, PolicyKind, PolicySource, Statement};

const KINDS: [PolicyKind; 7] = [
    PolicyKind::Identity,
    PolicyKind::Resource,
    PolicyKind::Trust,
    PolicyKind::Boundary,
    PolicyKind::Session,
    PolicyKind::ServiceControl,
    PolicyKind::ResourceControl,
];

/// Splits the input into a policy kind (first byte) and the policy text.
fn split(data: &[u8]) -> Option<(PolicyKind, &str)> {
    let (first, text) = data.split_first()?;
    let kind = KINDS[usize::from(*first) % KINDS.len()];
    Some((kind, std::str::from_utf8(text).ok()?))
}

fn are_equivalent(left: &[Statement], right: &[Statement]) -> bool {
    left.len() == right.len() && left.iter().zip(right).all(|(a, b)| a.eq_ignoring_span(b))
}

fuzz_target!(|data: &[u8]| {
    let Some((kind, text)) = split(data) else { return };
    let document = match PolicyDocument::parse(text, kind) {
        Ok(document) => document,
        Err(error) => {
            // Formatting the error must not panic either.
            assert!(!error.to_string().is_empty());
            return;
        }
    };
    let printed = document.to_json();
    let reparsed = PolicyDocument::parse(&printed, kind)
        .unwrap_or_else(|error| panic!("the printed policy does not parse: {error}\n{printed}"));
    assert_eq!(reparsed.version(), document.version(), "{printed}");
    assert_eq!(reparsed.id(), document.id(), "{printed}");
    assert!(are_equivalent(reparsed.statements(), document.statements()), "{printed}");
    assert_eq!(reparsed.to_json(), printed);
    // Every accepted policy must compile.
    let compiled = CompiledPolicy::compile(PolicySource::Session(0), &document);
    assert_eq!(compiled.len(), document.statements().len());
});
