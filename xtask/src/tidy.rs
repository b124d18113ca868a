//! Repository conventions that the compiler does not check. Each check returns its violations.

mod cycles;
mod docs;
mod imports;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

/// Lines of a file. A file that is longer does more than one thing.
const LINES_MAX: usize = 600;

/// What pure crates may not depend on: whatever waits, touches the disk, or knows the time.
const IMPURE: [&str; 6] = ["tokio", "tonic", "sled", "openraft", "hyper-util", "tempfile"];

/// The code that `cargo xtask generate` writes. No convention holds for it.
const GENERATED: &str = "crates/proto/src/generated";

/// The crates that make up a running node.
const SERVER_CRATES: [&str; 7] =
    ["net", "cluster", "audit-log", "controllers", "api", "frontend", "node"];

/// A file of the tree, its path relative to the root.
struct Source {
    path: PathBuf,
    text: String,
}

fn walk(folder: &Path, found: &mut Vec<PathBuf>) -> io::Result<()> {
    let mut entries: Vec<PathBuf> =
        fs::read_dir(folder)?.map(|e| e.map(|e| e.path())).collect::<Result<_, _>>()?;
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

/// The Rust files that people write.
fn rust(sources: &[Source]) -> impl Iterator<Item = &Source> {
    let written = |s: &&Source| !s.path.starts_with(GENERATED);
    sources.iter().filter(|s| s.path.extension().is_some_and(|e| e == "rs")).filter(written)
}

/// Every file says in its first line what it is for, and is short enough to do one thing.
fn shape(sources: &[Source]) -> Vec<String> {
    let mut broken = Vec::new();
    for source in rust(sources) {
        let path = source.path.display();
        if !source.text.starts_with("//!") && !source.text.starts_with("#![") {
            broken.push(format!(
                "{path}: the first line must be a `//!` sentence on what the file is for"
            ));
        }
        let lines = source.text.lines().count();
        if lines > LINES_MAX {
            broken.push(format!(
                "{path}: {lines} lines are more than {LINES_MAX}: split it by purpose"
            ));
        }
    }
    broken
}

/// Nothing is left for later without a place where it is kept.
fn left_over(sources: &[Source]) -> Vec<String> {
    let words = [concat!("TO", "DO"), concat!("FIX", "ME"), concat!("dbg", "!(")];
    let mut broken = Vec::new();
    for source in rust(sources) {
        for (number, line) in source.text.lines().enumerate() {
            if let Some(word) = words.iter().find(|w| line.contains(**w)) {
                broken.push(format!(
                    "{}:{}: `{word}` is left over",
                    source.path.display(),
                    number + 1
                ));
            }
        }
    }
    broken
}

/// Rejects task-local state: per-request state is passed explicitly.
fn task_locals(sources: &[Source]) -> Vec<String> {
    // Matching the name alone also catches a renaming import.
    const MACRO: &str = concat!("task", "_local");
    let mut broken = Vec::new();
    for source in rust(sources) {
        for (number, line) in (1..).zip(source.text.lines()) {
            let mut words = line.split(|c: char| !c.is_alphanumeric() && c != '_');
            if !line.trim_start().starts_with("//") && words.any(|word| word == MACRO) {
                let path = source.path.display();
                broken.push(format!("{path}:{number}: pass state explicitly, not by `{MACRO}!`"));
            }
        }
    }
    broken
}

/// The module that a line declares.
fn module(line: &str) -> Option<&str> {
    let line = line.trim_start();
    let line = line.strip_prefix("pub(crate) ").or(line.strip_prefix("pub ")).unwrap_or(line);
    line.strip_prefix("mod ")?.strip_suffix(';')
}

/// No file lies in a crate's `src` that no module names.
fn dead_files(sources: &[Source]) -> Vec<String> {
    let texts: BTreeMap<&Path, &str> =
        rust(sources).map(|s| (s.path.as_path(), s.text.as_str())).collect();
    let mut broken = Vec::new();
    for path in texts.keys().filter(|p| p.components().any(|c| c.as_os_str() == "src")) {
        let stem = path.file_stem().and_then(|s| s.to_str()).unwrap_or_default();
        let Some(folder) = path.parent() else { continue };
        if folder.ends_with("bin") || ["lib", "main"].contains(&stem) {
            continue;
        }
        let (name, folder) = if stem == "mod" {
            (
                folder.file_name().and_then(|n| n.to_str()).unwrap_or_default(),
                folder.parent().unwrap_or(folder),
            )
        } else {
            (stem, folder)
        };
        let parents = [
            folder.join("lib.rs"),
            folder.join("main.rs"),
            folder.join("mod.rs"),
            folder.with_extension("rs"),
        ];
        let known = parents
            .iter()
            .filter_map(|p| texts.get(p.as_path()))
            .any(|t| t.lines().any(|line| module(line) == Some(name)));
        if !known {
            broken.push(format!("{}: no module names it", path.display()));
        }
    }
    broken
}

/// The rows of the table of crates in docs/reference/crates.md: name, kind, and what it may import.
fn table(text: &str) -> Vec<(String, String, String)> {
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

/// Direct dependencies of each crate, without those of its tests.
fn dependencies(root: &Path) -> Option<BTreeMap<String, BTreeSet<String>>> {
    let answer = Command::new("cargo")
        .args(["metadata", "--no-deps", "--format-version", "1"])
        .current_dir(root)
        .output()
        .ok()?;
    let metadata: serde_json::Value = serde_json::from_slice(&answer.stdout).ok()?;
    let mut all = BTreeMap::new();
    for package in metadata.get("packages")?.as_array()? {
        let name = package.get("name")?.as_str()?;
        let kept = package
            .get("dependencies")?
            .as_array()?
            .iter()
            .filter(|d| d.get("kind").is_some_and(serde_json::Value::is_null));
        let names = kept.filter_map(|d| d.get("name")?.as_str().map(str::to_owned)).collect();
        all.insert(name.strip_prefix("tidegate-").unwrap_or(name).to_owned(), names);
    }
    Some(all)
}

/// The crates depend on each other just as docs/reference/crates.md says, and pure ones on nothing that waits.
fn crate_graph(root: &Path, architecture: &str) -> Vec<String> {
    let Some(real) = dependencies(root) else {
        return vec!["`cargo metadata` gave no answer".to_owned()];
    };
    let rows = table(architecture);
    let known: BTreeSet<String> = rows.iter().map(|(name, ..)| name.clone()).collect();
    let mut broken = Vec::new();
    for name in
        real.keys().filter(|n| !known.contains(*n) && !["xtask", "tests"].contains(&n.as_str()))
    {
        broken.push(format!("docs/reference/crates.md: the crate `{name}` is not in the table"));
    }
    let mut above = BTreeSet::new();
    for (name, kind, imports) in rows {
        let Some(depends) = real.get(&name) else {
            broken.push(format!("docs/reference/crates.md: there is no crate `{name}`"));
            continue;
        };
        let ours: BTreeSet<String> =
            depends.iter().filter_map(|d| d.strip_prefix("tidegate-").map(str::to_owned)).collect();
        let allowed: BTreeSet<String> = match imports.as_str() {
            "none" => BTreeSet::new(),
            "all above" => above.clone(),
            list => list.split(", ").map(str::to_owned).collect(),
        };
        for import in ours.difference(&allowed) {
            broken.push(format!(
                "crates/{name}: it imports `{import}`, which docs/reference/crates.md does not allow"
            ));
        }
        for import in allowed.difference(&ours).filter(|_| imports != "all above") {
            broken.push(format!("docs/reference/crates.md: `{name}` does not import `{import}`"));
        }
        for bad in IMPURE.iter().filter(|bad| kind == "pure" && depends.contains(**bad)) {
            broken.push(format!("crates/{name}: it is pure and can't depend on `{bad}`"));
        }
        above.insert(name);
    }
    broken
}

/// Every metric and every setting is explained to whoever operates a node.
fn documented(sources: &[Source]) -> Vec<String> {
    let text = |path: &str| {
        sources.iter().find(|s| s.path == Path::new(path)).map_or("", |s| s.text.as_str())
    };
    let operations = text("docs/guides/operations.md");
    let metrics = text("crates/net/src/telemetry/metrics.rs").split("r.register(").skip(1);
    let metrics =
        metrics.filter_map(|m| m.split('"').nth(1)).map(|m| ("metric", format!("tidegate_{m}")));
    let field = |line: &str| {
        let (name, _) = line.strip_prefix("    pub ")?.split_once(": ")?;
        (!name.contains(' ')).then(|| name.to_owned())
    };
    // What a file can't say is a matter of the command line.
    let file = text("crates/cluster/src/config.rs").replace("#[serde(skip)]\n    pub ", "");
    let tls = text("crates/net/src/tls.rs").split("pub struct TlsFiles").nth(1).unwrap_or_default();
    let file = file + tls.split("\n}").next().unwrap_or_default();
    let settings = file.lines().filter_map(field).map(|s| ("setting", s));
    let missing =
        metrics.chain(settings).filter(|(_, name)| !operations.contains(&format!("`{name}`")));
    missing
        .map(|(what, name)| {
            format!("docs/guides/operations.md: the {what} `{name}` is not explained")
        })
        .collect()
}

/// Requires every `*_MAX` count in [`SERVER_CRATES`] to be listed in `docs/reference/limits.md`, with its
/// name and its file. `crates/net/src/tls.rs` is written as `net/tls.rs` there.
fn limited(sources: &[Source]) -> Vec<String> {
    let page = sources.iter().find(|s| s.path == Path::new("docs/reference/limits.md"));
    let page = page.map_or("", |page| page.text.as_str());
    let constant = |line: &str| {
        let (_, rest) = line.split_once("const ")?;
        let (name, rest) = rest.split_once(": ")?;
        let counts = ["usize", "u32", "(usize"].iter().any(|kind| rest.starts_with(kind));
        (counts && name.ends_with("_MAX")).then(|| name.to_owned())
    };
    let told = |file: &str, name: &str| {
        page.lines()
            .any(|row| row.contains(&format!("`{file}`")) && row.contains(&format!("`{name}`")))
    };
    let of_node = rust(sources).filter_map(|source| {
        let (name, file) = source.path.to_str()?.strip_prefix("crates/")?.split_once("/src/")?;
        let is_test = file.contains("tests") || file == "registry/coverage.rs";
        (SERVER_CRATES.contains(&name) && !is_test).then(|| (format!("{name}/{file}"), source))
    });
    let all = of_node
        .flat_map(|(file, s)| s.text.lines().filter_map(constant).map(move |n| (file.clone(), n)));
    all.filter(|(file, name)| !told(file, name))
        .map(|(file, name)| format!("docs/reference/limits.md: `{name}` of `{file}` is missing"))
        .collect()
}

/// Requires code excerpts in Markdown to match their source. An excerpt is a Rust block whose first
/// line is a comment with the file's path; indentation is ignored.
fn excerpts(sources: &[Source]) -> Vec<String> {
    let normalize = |code: &str| code.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    let mut broken = Vec::new();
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
                broken.push(format!("{}: an excerpt differs from {path}", page.path.display()));
            }
        }
    }
    broken
}

/// Each message of the peer door has its row in the table that says whom to believe.
fn believed(sources: &[Source]) -> Vec<String> {
    const TABLE: &str = "docs/adr/0015-authorize-every-peer-rpc.md";
    let text = |path: &str| {
        let found = sources.iter().find(|s| s.path == Path::new(path));
        found.map_or("", |source| source.text.as_str())
    };
    let method =
        |line: &str| line.trim().strip_prefix("rpc ")?.split('(').next().map(str::to_owned);
    let methods = text("proto/tidegate/peer/v1/peer.proto").lines().filter_map(method);
    let missing = methods.filter(|m| !text(TABLE).contains(&format!("\n| `{m}` | ")));
    missing.map(|m| format!("{TABLE}: who may send `{m}`, and what proves it?")).collect()
}

/// Each crate takes the workspace's lints, but for the one that is generated and those that stand outside the workspace.
fn lints(sources: &[Source]) -> Vec<String> {
    let manifests =
        sources.iter().filter(|s| s.path.ends_with("Cargo.toml") && s.text.contains("[package]"));
    let loose = manifests.filter(|s| {
        !s.text.contains("[lints]\nworkspace = true")
            && !["fuzz", "peers", "crates/proto"].iter().any(|p| s.path.starts_with(p))
    });
    loose.map(|s| format!("{}: it does not take the workspace's lints", s.path.display())).collect()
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
    let mut broken = Vec::new();
    for manifest in sources.iter().filter(|s| s.path.ends_with("Cargo.toml")) {
        for section in manifest.text.split("\n[") {
            let path = section.lines().find_map(|l| l.strip_prefix("path = \"")?.strip_suffix('"'));
            let scope = match path.map(Path::new) {
                _ if section.starts_with("lib]") => Path::new("src"),
                // A binary owns its folder, unless it shares `src` with the library.
                Some(path) => {
                    path.parent().filter(|folder| !folder.ends_with("src")).unwrap_or(path)
                }
                None => continue,
            };
            let scope = manifest.path.with_file_name(scope);
            for source in rust(sources).filter(|s| s.path.starts_with(&scope)) {
                let disables = |key: &str| section.contains(&format!("\n{key} = false"));
                let path = source.path.display();
                if disables("test") && has_unit_test(&source.text) {
                    broken.push(format!("{path}: tests never run; remove `test = false`"));
                }
                if disables("doctest") && has_doctest(&source.text) {
                    broken.push(format!("{path}: examples never run; remove `doctest = false`"));
                }
            }
        }
    }
    broken
}

/// Everything that breaks a convention, a line each.
fn broken(root: &Path) -> io::Result<Vec<String>> {
    let sources = sources(root)?;
    let architecture = fs::read_to_string(root.join("docs/reference/crates.md"))?;
    let mut all = shape(&sources);
    all.extend(left_over(&sources));
    all.extend(dead_files(&sources));
    all.extend(docs::links(root, &sources));
    all.extend(docs::summary(&sources));
    all.extend(excerpts(&sources));
    all.extend(crate_graph(root, &architecture));
    all.extend(cycles::check(&sources, cycles::EXCEPTIONS));
    all.extend(task_locals(&sources));
    all.extend(documented(&sources));
    all.extend(limited(&sources));
    all.extend(believed(&sources));
    all.extend(lints(&sources));
    all.extend(disabled_tests(&sources));
    Ok(all)
}

/// Prints what breaks a convention; whether nothing does.
pub(crate) fn report(root: &Path) -> bool {
    match broken(root) {
        Ok(all) => {
            for line in &all {
                println!("{line}");
            }
            all.is_empty()
        }
        Err(error) => {
            println!("the tree can't be read: {error}");
            false
        }
    }
}

#[cfg(test)]
mod tests;
