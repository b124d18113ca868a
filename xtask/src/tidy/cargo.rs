//! Runs Cargo commands that describe the workspace.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;

/// Runs Cargo in `root` and returns its output. The error includes Cargo's own message.
pub(super) fn run(root: &Path, args: &[&str]) -> io::Result<String> {
    let output =
        Command::new("cargo").arg("--color=never").args(args).current_dir(root).output()?;
    if !output.status.success() {
        let message = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("`cargo {}` failed: {message}", args.join(" "))));
    }
    String::from_utf8(output.stdout).map_err(io::Error::other)
}

/// A member of the workspace.
pub(super) struct Package {
    pub(super) name: String,
    /// The path of its manifest, relative to the root.
    pub(super) manifest: PathBuf,
    /// Its direct dependencies, excluding dev-dependencies.
    pub(super) dependencies: BTreeSet<String>,
}

/// Returns the members of the workspace.
pub(super) fn packages(root: &Path) -> io::Result<Vec<Package>> {
    let text = run(root, &["metadata", "--no-deps", "--format-version", "1"])?;
    parse_packages(&serde_json::from_str(&text)?)
        .ok_or_else(|| io::Error::other("unexpected output from `cargo metadata`"))
}

fn parse_packages(metadata: &Value) -> Option<Vec<Package>> {
    let root = metadata.get("workspace_root")?.as_str()?;
    let name = |value: &Value| value.get("name")?.as_str().map(str::to_owned);
    let parse = |package: &Value| {
        let manifest = Path::new(package.get("manifest_path")?.as_str()?);
        let all = package.get("dependencies")?.as_array()?;
        let required = all.iter().filter(|d| d.get("kind").and_then(Value::as_str) != Some("dev"));
        Some(Package {
            name: name(package)?,
            manifest: manifest.strip_prefix(root).ok()?.to_path_buf(),
            dependencies: required.map(name).collect::<Option<_>>()?,
        })
    };
    metadata.get("packages")?.as_array()?.iter().map(parse).collect()
}
