//! Requires the folders of `crates/` to depend on each other in one order (ADR 44).

use std::path::Path;

use super::cargo::Package;

/// The folders of `crates/`. A crate may depend only on its own folder and on earlier ones.
const LAYERS: [&str; 13] = [
    "base",
    "policy",
    "iam",
    "protocols",
    "net",
    "replication",
    "audit",
    "sdk",
    "server",
    "gateway",
    "cli",
    "dev",
    "tidegate",
];

/// Returns the position of a package's folder in [`LAYERS`].
fn layer(package: &Package) -> Option<usize> {
    LAYERS.iter().position(|folder| package.manifest.starts_with(Path::new("crates").join(folder)))
}

/// Reports crates in unknown folders, and dependencies on a later layer or on a test harness.
pub(super) fn check(packages: &[Package]) -> Vec<String> {
    let mut violations = Vec::new();
    for package in packages.iter().filter(|package| package.manifest.starts_with("crates")) {
        let path = package.manifest.display();
        let Some(own) = layer(package) else {
            violations.push(format!("{path}: the folder is not a layer; see ARCHITECTURE.md"));
            continue;
        };
        for used in packages.iter().filter(|other| package.dependencies.contains(&other.name)) {
            if layer(used).is_none_or(|position| position > own) {
                let name = &used.name;
                violations.push(format!("{path}: `{name}` is not in this layer or an earlier one"));
            }
        }
    }
    violations
}

/// Requires the tree of folders in ARCHITECTURE.md to list exactly [`LAYERS`], in order.
pub(super) fn documented(architecture: &str) -> Option<String> {
    let tree = architecture.lines().skip_while(|line| *line != "crates/").skip(1);
    let folders = tree
        .map_while(|line| line.strip_prefix("  "))
        .filter(|line| !line.starts_with(' '))
        .filter_map(|line| line.split([' ', '/']).next());
    folders
        .ne(LAYERS)
        .then(|| format!("ARCHITECTURE.md: list the folders as {}", LAYERS.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn package(folder: &str, dependency: &str) -> Package {
        Package {
            name: folder.to_owned(),
            manifest: Path::new(folder).join("Cargo.toml"),
            dependencies: [dependency.to_owned()].into(),
        }
    }

    #[test]
    fn a_crate_may_use_only_its_own_and_earlier_layers() {
        for (user, used, expected) in [
            ("crates/net", "crates/base/types", 0),
            ("crates/iam/service", "crates/iam/model", 0),
            ("tests/sim", "crates/server/node", 0),
            ("crates/net", "crates/replication/store", 1),
            ("crates/tidegate", "tests/sim", 1),
        ] {
            let found = check(&[package(user, used), package(used, "serde")]);
            assert_eq!(found.len(), expected, "{user} uses {used}: {found:?}");
        }
    }

    #[test]
    fn reports_an_unknown_folder() {
        assert_eq!(
            check(&[package("crates/network", "serde")]),
            ["crates/network/Cargo.toml: the folder is not a layer; see ARCHITECTURE.md"]
        );
    }

    #[test]
    fn the_documented_order_must_match() {
        let page = |folders: &[&str]| format!("crates/\n  {}\n", folders.join("/\n    a\n  "));
        let mut folders = LAYERS;
        assert_eq!(documented(&page(&folders)), None);
        folders.swap(1, 2);
        assert!(documented(&page(&folders)).is_some());
    }
}
