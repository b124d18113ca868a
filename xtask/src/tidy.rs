//! Repository conventions that the compiler does not check. Each check returns its violations.

mod cargo;
mod cycles;
mod docs;
mod file_access;
mod global_keys;
mod imports;
mod layers;
mod public_docs;
mod shipped_features;
mod wording;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

use cargo::Package;

/// Maximum lines per file. A longer file probably does more than one thing.
const LINES_MAX: usize = 600;

/// Crates that pure crates must not depend on, because they do I/O or read the clock.
const IMPURE: [&str; 7] =
    ["tidegate-files", "tokio", "tonic", "sled", "openraft", "hyper-util", "tempfile"];

/// The output of `cargo xtask generate`, which is exempt from all checks.
const GENERATED: &str = "crates/base/proto/src/generated";

/// A file in the repository. The path is relative to the root.
struct Source {
    path: PathBuf,
    text: String,
}

fn walk(dir: &Path, found: &mut Vec<PathBuf>) -> io::Result<()> {
    let mut entries: Vec<PathBuf> =
        fs::read_dir(dir)?.map(|e| e.map(|e| e.path())).collect::<Result<_, _>>()?;
    entries.sort();
    for path in entries {
        let name = path.file_name().and_then(|n| n.to_str()).unwrap_or_default();
        if path.is_dir() {
            if !name.starts_with('.') && name != "target" && name != "node_modules" {
                walk(&path, found)?;
            }
        } else {
            found.push(path);
        }
    }
    Ok(())
}

fn sources(root: &Path) -> io::Result<Vec<Source>> {
    let mut paths = Vec::new();
    walk(root, &mut paths)?;
    let read = |path: PathBuf| {
        let text = fs::read_to_string(&path).ok()?;
        Some(Source { path: path.strip_prefix(root).ok()?.to_path_buf(), text })
    };
    Ok(paths.into_iter().filter_map(read).collect())
}

/// Returns the handwritten Rust files.
fn rust_sources(sources: &[Source]) -> impl Iterator<Item = &Source> {
    let is_handwritten = |s: &&Source| !s.path.starts_with(GENERATED);
    sources.iter().filter(|s| s.path.extension().is_some_and(|e| e == "rs")).filter(is_handwritten)
}

/// Requires every file to start with a module doc comment and to stay within the line limit.
fn file_headers_and_length(sources: &[Source]) -> Vec<String> {
    let mut violations = Vec::new();
    for source in rust_sources(sources) {
        let path = source.path.display();
        if !source.text.starts_with("//!") && !source.text.starts_with("#![") {
            violations.push(format!(
                "{path}: the first line must be a `//!` comment that describes the file"
            ));
        }
        let lines = source.text.lines().count();
        if lines > LINES_MAX {
            violations.push(format!(
                "{path}: {lines} lines exceeds the limit of {LINES_MAX}; split the file"
            ));
        }
    }
    violations
}

/// Rejects to-do markers and debugging macros.
fn leftover_markers(sources: &[Source]) -> Vec<String> {
    let markers = [concat!("TO", "DO"), concat!("FIX", "ME"), concat!("dbg", "!(")];
    let mut violations = Vec::new();
    for source in rust_sources(sources) {
        for (number, line) in source.text.lines().enumerate() {
            if let Some(word) = markers.iter().find(|w| line.contains(**w)) {
                violations.push(format!(
                    "{}:{}: leftover `{word}`",
                    source.path.display(),
                    number + 1
                ));
            }
        }
    }
    violations
}

/// Rejects task-local state: per-request state is passed explicitly.
fn task_locals(sources: &[Source]) -> Vec<String> {
    // Matching the name alone also catches a renaming import.
    const MACRO: &str = concat!("task", "_local");
    let mut violations = Vec::new();
    for source in rust_sources(sources) {
        for (number, line) in (1..).zip(source.text.lines()) {
            let mut words = line.split(|c: char| !c.is_alphanumeric() && c != '_');
            if !line.trim_start().starts_with("//") && words.any(|word| word == MACRO) {
                let path = source.path.display();
                violations
                    .push(format!("{path}:{number}: pass state explicitly, not by `{MACRO}!`"));
            }
        }
    }
    violations
}

/// Returns the name of the module that a line declares.
fn declared_module(line: &str) -> Option<&str> {
    let line = line.trim_start();
    let visibilities = ["pub(crate) ", "pub(super) ", "pub "];
    let line = visibilities.iter().find_map(|prefix| line.strip_prefix(prefix)).unwrap_or(line);
    line.strip_prefix("mod ")?.strip_suffix(';')
}

/// Reports files in a crate's `src` that no `mod` declaration includes.
fn dead_files(sources: &[Source]) -> Vec<String> {
    let texts: BTreeMap<&Path, &str> =
        rust_sources(sources).map(|s| (s.path.as_path(), s.text.as_str())).collect();
    let mut violations = Vec::new();
    for path in texts.keys().filter(|p| p.components().any(|c| c.as_os_str() == "src")) {
        let stem = path.file_stem().and_then(|s| s.to_str()).unwrap_or_default();
        let Some(dir) = path.parent() else { continue };
        if dir.ends_with("bin") || ["lib", "main"].contains(&stem) {
            continue;
        }
        let (name, dir) = if stem == "mod" {
            (
                dir.file_name().and_then(|n| n.to_str()).unwrap_or_default(),
                dir.parent().unwrap_or(dir),
            )
        } else {
            (stem, dir)
        };
        let parents =
            [dir.join("lib.rs"), dir.join("main.rs"), dir.join("mod.rs"), dir.with_extension("rs")];
        let known = parents
            .iter()
            .filter_map(|p| texts.get(p.as_path()))
            .any(|t| t.lines().any(|line| declared_module(line) == Some(name)));
        if !known {
            violations.push(format!("{}: not declared as a module", path.display()));
        }
    }
    violations
}

/// Parses the table in docs/reference/crates.md into name, kind and allowed imports.
fn parse_crate_table(text: &str) -> Vec<(String, String, String)> {
    let row = |line: &str| {
        let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
        match cells.as_slice() {
            [name, kind, _, imports] if name.starts_with('`') => {
                Some((name.trim_matches('`').to_owned(), (*kind).to_owned(), (*imports).to_owned()))
            }
            _ => None,
        }
    };
    text.lines().filter_map(row).collect()
}

/// Requires the crate graph to match docs/reference/crates.md, and pure crates to avoid I/O
/// dependencies.
fn crate_graph(packages: &[Package], table: &str) -> Vec<String> {
    let actual: BTreeMap<String, &BTreeSet<String>> = packages
        .iter()
        .map(|p| (p.name.trim_start_matches("tidegate-").to_owned(), &p.dependencies))
        .collect();
    let rows = parse_crate_table(table);
    let known: BTreeSet<String> = rows.iter().map(|(name, ..)| name.clone()).collect();
    let mut violations = Vec::new();
    for name in
        actual.keys().filter(|n| !known.contains(*n) && !["xtask", "bench"].contains(&n.as_str()))
    {
        violations
            .push(format!("docs/reference/crates.md: the crate `{name}` is not in the table"));
    }
    let mut above = BTreeSet::new();
    for (name, kind, imports) in rows {
        let Some(depends) = actual.get(&name) else {
            violations.push(format!("docs/reference/crates.md: crate `{name}` does not exist"));
            continue;
        };
        let internal: BTreeSet<String> =
            depends.iter().filter_map(|d| d.strip_prefix("tidegate-").map(str::to_owned)).collect();
        let allowed: BTreeSet<String> = match imports.as_str() {
            "none" => BTreeSet::new(),
            "all above" => above.clone(),
            list => list.split(", ").map(str::to_owned).collect(),
        };
        for import in internal.difference(&allowed) {
            violations.push(format!(
                "{name}: imports `{import}`, which docs/reference/crates.md does not allow"
            ));
        }
        for import in allowed.difference(&internal).filter(|_| imports != "all above") {
            violations
                .push(format!("docs/reference/crates.md: `{name}` does not import `{import}`"));
        }
        for impure in IMPURE.iter().filter(|impure| kind == "pure" && depends.contains(**impure)) {
            violations.push(format!("{name}: a pure crate cannot depend on `{impure}`"));
        }
        above.insert(name);
    }
    violations
}

/// Requires every metric and setting to be documented in the monitoring or operations guide.
fn undocumented_metrics_and_settings(sources: &[Source]) -> Vec<String> {
    let text = |path: &str| {
        sources.iter().find(|s| s.path == Path::new(path)).map_or("", |s| s.text.as_str())
    };
    // Prometheus adds a suffix to the name of a counter.
    let is_listed = |page: &str, name: &str| {
        page.contains(&format!("`{name}`")) || page.contains(&format!("`{name}_total`"))
    };
    let metrics = rust_sources(sources)
        .filter(|s| s.path.starts_with("crates/net/src/telemetry"))
        .filter_map(|s| s.text.split_once("\nmetric_set! {"))
        .flat_map(|(_, fields)| fields.split("=> \"").skip(1))
        .filter_map(|rest| rest.split('"').next())
        .map(|name| ("metric", format!("tidegate_{name}")));
    let field = |line: &str| {
        let (name, _) = line.strip_prefix("    pub ")?.split_once(": ")?;
        (!name.contains(' ')).then(|| name.to_owned())
    };
    // Fields that serde skips are set on the command line, not in the config file.
    let file =
        text("crates/replication/cluster/src/config.rs").replace("#[serde(skip)]\n    pub ", "");
    let tls = text("crates/net/src/tls.rs").split("pub struct TlsFiles").nth(1).unwrap_or_default();
    let file = file + tls.split("\n}").next().unwrap_or_default();
    let settings = file.lines().filter_map(field).map(|s| ("setting", s));
    let metrics = metrics.map(|metric| ("docs/guides/monitoring.md", metric));
    let settings = settings.map(|setting| ("docs/guides/operations.md", setting));
    metrics
        .chain(settings)
        .filter(|(page, (_, name))| !is_listed(text(page), name))
        .map(|(page, (kind, name))| format!("{page}: the {kind} `{name}` is not documented"))
        .collect()
}

/// Requires code excerpts in Markdown to match their source. An excerpt is a Rust block whose first
/// line is a comment with the file's path; indentation is ignored.
fn excerpts(sources: &[Source]) -> Vec<String> {
    let normalize = |code: &str| code.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    let mut violations = Vec::new();
    for page in sources.iter().filter(|s| s.path.extension().is_some_and(|e| e == "md")) {
        for block in page.text.split("```rust\n").skip(1) {
            let block = block.split("```").next().unwrap_or_default();
            let Some((comment, code)) = block.trim().split_once('\n') else { continue };
            let Some(path) = comment.strip_prefix("// ").filter(|p| p.starts_with("crates/"))
            else {
                continue;
            };
            let source = sources.iter().find(|source| source.path == Path::new(path));
            if !source.is_some_and(|source| normalize(&source.text).contains(&normalize(code))) {
                violations.push(format!("{}: an excerpt differs from {path}", page.path.display()));
            }
        }
    }
    violations
}

/// Requires every peer RPC to have a row in the authorization table of ADR 0015.
fn undocumented_peer_rpcs(sources: &[Source]) -> Vec<String> {
    const TABLE: &str = "docs/adr/0015-authorize-every-peer-rpc.md";
    let text = |path: &str| {
        let found = sources.iter().find(|s| s.path == Path::new(path));
        found.map_or("", |source| source.text.as_str())
    };
    let method =
        |line: &str| line.trim().strip_prefix("rpc ")?.split('(').next().map(str::to_owned);
    let methods = text("proto/tidegate/peer/v1/peer.proto").lines().filter_map(method);
    let missing = methods.filter(|m| !text(TABLE).contains(&format!("\n| `{m}` | ")));
    missing
        .map(|m| {
            format!(
                "{TABLE}: add a row for `{m}` with its allowed senders and how they are verified"
            )
        })
        .collect()
}

/// Requires every handwritten workspace crate to inherit the workspace lints.
fn lints(sources: &[Source]) -> Vec<String> {
    let manifests =
        sources.iter().filter(|s| s.path.ends_with("Cargo.toml") && s.text.contains("[package]"));
    let unlinted = manifests.filter(|s| {
        !s.text.contains("[lints]\nworkspace = true")
            && !["tests/fuzz", "tests/engine-comparison", "crates/base/proto"]
                .iter()
                .any(|p| s.path.starts_with(p))
    });
    unlinted
        .map(|s| format!("{}: does not inherit the workspace lints", s.path.display()))
        .collect()
}

/// Returns whether a file contains a `#[test]` or `#[tokio::test]` function.
fn has_unit_test(text: &str) -> bool {
    text.lines().map(str::trim).any(|line| line == "#[test]" || line.starts_with("#[tokio::test"))
}

/// Returns whether a file's doc comments contain a fenced block that rustdoc would compile.
fn has_doctest(text: &str) -> bool {
    let docs = text
        .lines()
        .map(str::trim)
        .filter_map(|line| line.strip_prefix("///").or(line.strip_prefix("//!")));
    // Every second fence closes a block.
    let mut tags = docs.filter_map(|line| line.trim().strip_prefix("```")).step_by(2);
    let rust_tags = ["rust", "no_run", "should_panic", "compile_fail"];
    tags.any(|tag| tag.is_empty() || rust_tags.iter().any(|known| tag.starts_with(known)))
}

/// Reports tests that never run because their target sets `test = false` or `doctest = false`.
fn disabled_tests(sources: &[Source]) -> Vec<String> {
    let mut violations = Vec::new();
    for manifest in sources.iter().filter(|s| s.path.ends_with("Cargo.toml")) {
        for section in manifest.text.split("\n[") {
            let path = section.lines().find_map(|l| l.strip_prefix("path = \"")?.strip_suffix('"'));
            let scope = match path.map(Path::new) {
                _ if section.starts_with("lib]") => Path::new("src"),
                // A binary owns its directory, unless it shares `src` with the library.
                Some(path) => path.parent().filter(|dir| !dir.ends_with("src")).unwrap_or(path),
                None => continue,
            };
            let scope = manifest.path.with_file_name(scope);
            for source in rust_sources(sources).filter(|s| s.path.starts_with(&scope)) {
                let disables = |key: &str| section.contains(&format!("\n{key} = false"));
                let path = source.path.display();
                if disables("test") && has_unit_test(&source.text) {
                    violations.push(format!("{path}: tests never run; remove `test = false`"));
                }
                if disables("doctest") && has_doctest(&source.text) {
                    violations
                        .push(format!("{path}: examples never run; remove `doctest = false`"));
                }
            }
        }
    }
    violations
}

/// Reports slow tests that are outside the targets which their tier's steps run.
fn unselected_tests(sources: &[Source]) -> Vec<String> {
    let mut violations = Vec::new();
    for (reason, folders) in crate::tiers::TEST_FOLDERS {
        let attribute = format!("#[ignore = \"{reason}\"]");
        let is_unselected = |source: &&Source| {
            source.text.contains(&attribute) && !folders.iter().any(|f| source.path.starts_with(f))
        };
        violations.extend(rust_sources(sources).filter(is_unselected).map(|source| {
            format!("{}: no step in xtask/src/tiers.rs runs this {reason}", source.path.display())
        }));
    }
    violations
}

/// Runs all checks and returns one line per violation.
fn violations(root: &Path) -> io::Result<Vec<String>> {
    let sources = sources(root)?;
    let packages = cargo::packages(root)?;
    let crate_table = fs::read_to_string(root.join("docs/reference/crates.md"))?;
    let mut all = file_headers_and_length(&sources);
    all.extend(leftover_markers(&sources));
    all.extend(dead_files(&sources));
    all.extend(docs::links(root, &sources));
    all.extend(docs::summary(&sources));
    all.extend(public_docs::undocumented_items(&sources));
    all.extend(wording::retired_words(&sources));
    all.extend(wording::long_lines(&sources));
    all.extend(excerpts(&sources));
    all.extend(crate_graph(&packages, &crate_table));
    all.extend(layers::check(&packages));
    all.extend(layers::documented(&fs::read_to_string(root.join("ARCHITECTURE.md"))?));
    all.extend(cycles::check(&sources, cycles::EXCEPTIONS));
    all.extend(task_locals(&sources));
    all.extend(file_access::check(&sources));
    all.extend(global_keys::check(&sources));
    all.extend(undocumented_metrics_and_settings(&sources));
    all.extend(undocumented_peer_rpcs(&sources));
    all.extend(lints(&sources));
    all.extend(disabled_tests(&sources));
    all.extend(unselected_tests(&sources));
    all.extend(shipped_features::check(root)?);
    Ok(all)
}

/// Prints all violations. Returns `true` if there are none.
pub(crate) fn report(root: &Path) -> bool {
    match violations(root) {
        Ok(all) => {
            for line in &all {
                println!("{line}");
            }
            all.is_empty()
        }
        Err(error) => {
            println!("failed to read the repository: {error}");
            false
        }
    }
}

#[cfg(test)]
mod tests;
