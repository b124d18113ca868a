//! Tests of lookups, and of the classes of keys that other code relies on.

use std::collections::BTreeSet;

use super::*;
use crate::key::Key;

fn names_where(predicate: impl Fn(&GlobalKey) -> bool) -> Vec<&'static str> {
    all().iter().filter(|global| predicate(global)).map(|global| global.name).collect()
}

#[test]
fn every_constant_has_one_row() {
    let constants: Vec<&str> = include_str!("names.rs")
        .lines()
        .filter(|line| line.starts_with("pub const"))
        .filter_map(|line| line.split('"').nth(1))
        .collect();
    assert_eq!(constants, names_where(|_| true));

    let distinct: BTreeSet<String> = constants.iter().map(|name| name.to_lowercase()).collect();
    assert_eq!(distinct.len(), constants.len());
}

#[test]
fn lookup_agrees_with_matching_each_key() {
    for name in names_where(|_| true) {
        for key in [name.to_uppercase(), name.to_owned(), format!("{name}é")] {
            let expected = all().iter().find(|global| global.condition_key().matches(&key));
            assert_eq!(lookup(&key), expected, "{key}");
        }
    }
}

#[test]
fn compares_keys_with_constants() {
    assert!(is("AWS:SOURCEVPC", SOURCE_VPC));
    assert!(!is("aws:SourceVpce", SOURCE_VPC));
    assert!(is("aws:resourcetag/a", RESOURCE_TAG));
    assert!(!is("aws:ResourceTag", RESOURCE_TAG));
    assert!(!is("aws:ResourceTagé", RESOURCE_TAG));
}

#[test]
fn classes_have_the_expected_members() {
    assert_eq!(
        names_where(|global| is_service_source(global.name)),
        [SOURCE_ACCOUNT, SOURCE_ARN, SOURCE_ORG_ID, SOURCE_ORG_PATHS, SOURCE_OWNER]
    );
    assert_eq!(
        names_where(|global| global.identifies_caller),
        [PRINCIPAL_ARN, PRINCIPAL_TAG, USER_ID, USERNAME]
    );
    assert_eq!(
        names_where(|global| global.influence() == Influence::Chosen),
        [REFERER, REQUESTED_REGION, REQUEST_TAG, TAG_KEYS, SECURE_TRANSPORT, USER_AGENT]
    );
    assert!(names_where(|g| g.origin.is_some() && g.influence() == Influence::Chosen).is_empty());
}

#[test]
fn the_evaluator_agrees_with_the_table() {
    for global in all() {
        let name = if global.is_tag() { tag_key(global.name, "a") } else { global.name.to_owned() };
        let key = Key::new(&name);
        assert_eq!(key.global(), Some(global));
        assert!(key.to_string().eq_ignore_ascii_case(&name), "{name}");
        assert_eq!(matches!(key, Key::Session(_)), global.source == Source::Session, "{name}");
    }
}
