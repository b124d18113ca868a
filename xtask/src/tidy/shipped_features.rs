//! Requires the integration tier's binary to have the same features as the shipped one.
//!
//! That tier builds the whole workspace, and Cargo unifies its features. A feature that only a test
//! dependency enables could hide a bug that the release has.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
};

use super::cargo;

/// Packages, and the prefixes of their features that tests may add.
const HARMLESS: [(&str, &str); 6] = [
    // These only add functions.
    ("prost-reflect", "miette"),
    ("prost-reflect", "text-format"),
    ("tidegate-policy", "mutation-testing"),
    // A test of `tidegate-aws-protocol` rejects a pattern that needs a table which is not shipped.
    ("regex", "unicode"),
    ("regex-automata", "unicode"),
    ("regex-syntax", "unicode"),
];

/// Reports each package of the shipped binary whose features the test build changes.
pub(super) fn check(root: &Path) -> io::Result<Vec<String>> {
    let tree = |selection: &[&str]| {
        let mut args = vec!["tree", "--locked", "--prefix", "none", "-f", "{p} [{f}]"];
        args.extend_from_slice(selection);
        cargo::run(root, &args)
    };
    let shipped = tree(&["-e", "normal,build", "-p", "tidegate"])?;
    let tested = tree(&["-e", "normal,build,dev", "--workspace"])?;
    Ok(compare(&shipped, &tested))
}

/// Parses the output of `cargo tree` into each package's feature sets. A package can have two: one
/// for the binary, and one for build scripts and procedural macros.
fn parse(tree: &str) -> BTreeMap<&str, BTreeSet<BTreeSet<&str>>> {
    let mut packages: BTreeMap<_, BTreeSet<BTreeSet<_>>> = BTreeMap::new();
    let lines = tree.lines().filter_map(|line| line.rsplit_once(']')?.0.rsplit_once(" ["));
    for (package, features) in lines {
        let features = features.split_terminator(',').filter(|feature| matters(package, feature));
        packages.entry(package).or_default().insert(features.collect());
    }
    packages
}

/// Returns whether a feature can change what a package does. `package` is a name and a version.
fn matters(package: &str, feature: &str) -> bool {
    let name = package.split(' ').next();
    let is_harmless =
        |(owner, prefix): &(&str, &str)| name == Some(owner) && feature.starts_with(prefix);
    // `default` only enables other features, which are listed too.
    feature != "default" && !HARMLESS.iter().any(is_harmless)
}

/// Requires every shipped package to have each of its feature sets in `tested`.
fn compare(shipped: &str, tested: &str) -> Vec<String> {
    let tested = parse(tested);
    let mut violations = Vec::new();
    for (package, expected) in parse(shipped) {
        if let Some(found) = tested.get(package).filter(|sets| !expected.is_subset(sets)) {
            violations.push(format!(
                "{package}: ships with the features {expected:?}, but has {found:?} in the \
                 integration tier; make both builds enable the same features"
            ));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_features_that_the_test_build_changes() {
        for (shipped, tested, expected) in [
            ("a v1 [x]", "a v1 [x]\n\na v1 [x] (*)", 0),
            // Packages and versions that are not shipped do not matter.
            ("a v1 []", "a v1 []\na v2 [x]\nb v1 [x]", 0),
            ("a v1 [x]", "a v1 [x,y] (*)", 1),
            ("a v1 [x]", "a v1 [default,x]", 0),
            ("a v1 [x]", "a v1 [default,x,y]", 1),
            ("regex v1 [std]", "regex v1 [std,unicode-case]", 0),
            ("regex v1 [std]", "regex v1 [perf,std]", 1),
            // Only a test's build script or macro has the second set.
            ("a v1 [x]", "a v1 [x]\na v1 [x,y]", 0),
            // The binary gains a feature that only build scripts had.
            ("a v1 []\na v1 [x]", "a v1 [x]", 1),
        ] {
            let found = compare(shipped, tested);
            assert_eq!(found.len(), expected, "{tested:?}: {found:?}");
        }
    }
}
