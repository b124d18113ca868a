//! Tests of pattern relations, by example and against brute force.

use proptest::prelude::*;

use super::*;
use tidegate_policy::wildcard_matches;

#[test]
fn covers_and_intersects() {
    for (first, second, covers, intersects) in [
        ("*", "", true, true),
        ("s3:*", "s3:Get*", true, true),
        ("s3:Get*", "s3:*", false, true),
        ("s3:Get*", "s3:*Acl", false, true),
        ("s3:Get*", "s3:Put*", false, false),
        ("*?", "?*", true, true),
        ("?", "", false, false),
        ("a?c", "abc", true, true),
        ("a*b*c", "a*c", false, true),
        ("a*c", "a*b*c", true, true),
        ("??", "???", false, false),
        ("?*", "???", true, true),
    ] {
        let (a, b) = (Glob::new(first), Glob::new(second));
        assert_eq!((a.covers(&b), a.intersects(&b)), (covers, intersects), "{first} {second}");
    }
    let star = Glob::from_steps([Step::Char('*')]);
    assert!(!star.covers(&Glob::new("*")) && Glob::new("*").covers(&star));
    assert_eq!(star.to_string(), "${*}");
    assert_eq!(Glob::new("a?*?*b").to_string(), "a??*b");
}

fn all_short_strings() -> Vec<String> {
    let mut all = vec![String::new()];
    let mut last = all.clone();
    for _ in 0..5 {
        last = last.iter().flat_map(|text| ["a", "b", "c"].map(|c| format!("{text}{c}"))).collect();
        all.extend(last.iter().cloned());
    }
    all
}

proptest! {
    #[test]
    fn agrees_with_brute_force(first in "[ab*?]{0,4}", second in "[ab*?]{0,4}") {
        let (a, b) = (Glob::new(&first), Glob::new(&second));
        let texts = all_short_strings();
        let matches = |pattern: &str| -> Vec<bool> {
            texts.iter().map(|t| wildcard_matches(pattern, t)).collect()
        };
        let (first_matches, second_matches) = (matches(&first), matches(&second));
        let nested = first_matches.iter().zip(&second_matches).all(|(a, b)| *a || !b);
        let overlap = first_matches.iter().zip(&second_matches).any(|(a, b)| *a && *b);
        prop_assert!(!a.covers(&b) || nested);
        prop_assert!(!overlap || a.intersects(&b));
    }
}
