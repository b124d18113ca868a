//! Requires the integration tier's binary to have the same features as the shipped one.
//!
//! That tier builds `tidegate` and `tidegate-sim` together, and Cargo unifies their features. A
//! feature that only the simulator enables could hide a bug that the release has.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
};

use super::cargo;

/// Reports each package of the shipped binary whose features the simulator changes.
pub(super) fn check(root: &Path) -> io::Result<Vec<String>> {
    let tree = |selection: &[&str]| {
        let mut args = vec!["tree", "--locked", "--prefix", "none", "-f", "{p} [{f}]"];
        args.extend_from_slice(selection);
        cargo::run(root, &args)
    };
    let shipped = tree(&["-e", "normal,build", "-p", "tidegate"])?;
    let together = tree(&["-e", "normal,build", "-p", "tidegate", "-p", "tidegate-sim"])?;
    // This needs its own command, or `dev` would also select the dev-dependencies of `tidegate`.
    let simulator = tree(&["-e", "normal,build,dev", "-p", "tidegate-sim"])?;
    Ok(compare(&shipped, &together, &simulator))
}

/// Parses the output of `cargo tree` into each package's feature sets. A package can have two: one
/// for the binary, and one for build scripts and procedural macros.
fn parse(tree: &str) -> BTreeMap<&str, BTreeSet<BTreeSet<&str>>> {
    let mut packages: BTreeMap<_, BTreeSet<BTreeSet<_>>> = BTreeMap::new();
    let lines = tree.lines().filter_map(|line| line.rsplit_once(']')?.0.rsplit_once(" ["));
    for (package, features) in lines {
        packages.entry(package).or_default().insert(features.split_terminator(',').collect());
    }
    packages
}

/// Requires the shipped feature sets in `together`, and no further features in `simulator`.
fn compare(shipped: &str, together: &str, simulator: &str) -> Vec<String> {
    let (together, simulator) = (parse(together), parse(simulator));
    let mut violations = Vec::new();
    for (package, expected) in parse(shipped) {
        let is_covered = |set: &BTreeSet<&str>| expected.iter().any(|all| set.is_subset(all));
        let changed = together.get(package).filter(|sets| **sets != expected);
        let extended = simulator.get(package).filter(|sets| !sets.iter().all(is_covered));
        if let Some(found) = changed.or(extended) {
            violations.push(format!(
                "{package}: ships with the features {expected:?}, but has {found:?} with \
                 `tidegate-sim`; make both builds enable the same features"
            ));
        }
    }
    violations
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_features_that_the_simulator_changes() {
        for (shipped, together, simulator, expected) in [
            ("a v1 [x]", "a v1 [x]\n\na v1 [x] (*)", "a v1 []", 0),
            // Packages and versions that are not shipped do not matter.
            ("a v1 []", "a v1 []\na v2 [x]\nb v1 [x]", "b v1 [x]", 0),
            ("a v1 [x]", "a v1 [x,y] (*)", "", 1),
            // The binary gains a feature that only build scripts had.
            ("a v1 []\na v1 [x]", "a v1 [x]", "", 1),
            // A dev-dependency of the simulator enables a feature.
            ("a v1 [x]", "a v1 [x]", "a v1 [y]", 1),
        ] {
            let found = compare(shipped, together, simulator);
            assert_eq!(found.len(), expected, "{together:?} and {simulator:?}: {found:?}");
        }
    }
}
