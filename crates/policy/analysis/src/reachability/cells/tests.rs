//! Checks that the cell of every short string has a representative.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;

const NO_FILTER: CellFilter<'_> = CellFilter { must_match: None, allows_char: |_| true };

fn glob(text: &str) -> Matcher {
    Matcher::glob(&Glob::new(text))
}

#[test]
fn finds_every_cell() {
    let patterns = ["arn:aws:s3:::b/*", "arn:aws:s3:::*/k", "*"].map(glob);
    let found = cells(&patterns, [], NO_FILTER, &|| true);
    assert_eq!(found.texts, ["", "arn:aws:s3:::/k", "arn:aws:s3:::b/", "arn:aws:s3:::b/k"]);
    assert!(found.complete);
    let found = cells(&patterns, ["arn:aws:s3:::b/photo".to_owned()], NO_FILTER, &|| true);
    assert!(found.texts.contains(&"arn:aws:s3:::b/photo".to_owned()));
    assert!(!found.texts.contains(&"arn:aws:s3:::b/".to_owned()));
}

#[test]
fn filters_actions_and_arns() {
    let any = Matcher::any_action();
    let filter =
        CellFilter { must_match: Some(&any), allows_char: |c| c.is_ascii_lowercase() || c == ':' };
    let found = cells(&["*", "iam:get*", "*user"].map(glob), [], filter, &|| true);
    assert_eq!(found.texts, ["x:x", "x:user", "iam:get", "iam:getuser"]);
    for (text, arn, strict) in [
        ("arn:aws:s3:::b", true, true),
        ("x:aws:s3:::b", true, false),
        (":::::", true, false),
        ("arn:aws:s3", false, false),
        ("arn:aws:s3:::", true, false),
    ] {
        assert_eq!(Matcher::any_arn().matches(text), arn, "{text}");
        assert_eq!(Matcher::well_formed_arn().matches(text), strict, "{text}");
    }
}

fn all_short_strings() -> Vec<String> {
    let mut all = vec![String::new()];
    let mut last = all.clone();
    for _ in 0..4 {
        last = last
            .iter()
            .flat_map(|text| ["a", "A", "b", ":"].map(|c| format!("{text}{c}")))
            .collect();
        all.extend(last.iter().cloned());
    }
    all
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn every_cell_has_a_representative(
        globs in prop::collection::vec("[ab:*?]{0,4}", 1..4),
        cased in "[aAb]{0,3}",
        arn in "[ab*?]{0,2}:{3,5}[a*]{0,2}",
    ) {
        let mut patterns: Vec<Matcher> = globs.iter().map(|text| glob(text)).collect();
        patterns.push(Matcher::literal_ignore_case(&cased));
        patterns.extend(Matcher::arn(&Glob::new(&arn)));
        patterns.push(Matcher::any_arn());
        let found = cells(&patterns, [], NO_FILTER, &|| true);
        prop_assert!(found.complete);
        let signatures: BTreeSet<_> =
            found.texts.iter().map(|text| signature(&patterns, text)).collect();
        prop_assert_eq!(signatures.len(), found.texts.len());
        for text in all_short_strings() {
            prop_assert!(signatures.contains(&signature(&patterns, &text)), "{}", text);
        }
        for (text, pattern) in globs.iter().zip(&patterns) {
            for other in all_short_strings() {
                prop_assert_eq!(
                    pattern.matches(&other),
                    tidegate_policy::wildcard_matches(text, &other)
                );
            }
        }
    }
}

mod release {
    use super::*;

    #[test]
    #[ignore = "release check"]
    fn reports_incomplete_search() {
        let patterns: Vec<Matcher> =
            ('a'..='p').map(|c| glob(&format!("*{c}*{}*", c.to_ascii_uppercase()))).collect();
        assert!(!cells(&patterns, [], NO_FILTER, &|| true).complete);
    }
}

#[test]
fn stops_soon_after_it_is_canceled() {
    let found = cells(&[glob("*a????????????????????")], [], NO_FILTER, &|| false);
    assert!(!found.complete && found.steps < 2 * POLL_STEPS);
}
