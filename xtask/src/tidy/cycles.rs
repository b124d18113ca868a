//! Rejects import cycles between the top-level modules of a crate.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    path::Path,
};

use super::{
    Source,
    imports::{self, Graph},
    rust_sources,
};

/// A set of modules that may import each other.
pub(super) struct Exception {
    /// The crate's directory.
    directory: &'static str,
    /// Exactly the modules of one strongly connected component, so that the cycle cannot grow.
    modules: &'static [&'static str],
    justification: &'static str,
}

/// The cycles that are tolerated. Prefer moving a definition down to adding an entry.
pub(super) const EXCEPTIONS: &[Exception] = &[
    Exception {
        directory: "crates/replication/consensus",
        modules: &[
            "durability",
            "entry_rows",
            "history",
            "machine",
            "stored",
            "tail",
            "types",
            "wire",
        ],
        justification: "openraft's type configuration names the state machine's snapshot type, \
            which every other module is generic over; `history` also reads the state machine's \
            applied position",
    },
    Exception {
        directory: "crates/policy/engine",
        modules: &["action", "action_matcher"],
        justification: "an `Action` caches the prefix that action patterns are matched against",
    },
    Exception {
        directory: "crates/policy/engine",
        modules: &[
            "aws",
            "catalog",
            "condition",
            "context",
            "document",
            "error",
            "global_keys",
            "json",
            "key",
            "parse",
            "principal",
            "print",
            "request",
            "session",
            "template",
        ],
        justification: "`PolicyDocument` has `parse` and `Display` but the parser and printer \
            are built on it; the parser reuses the evaluator's value syntax; `Context` consults \
            the catalog, which checks values with `condition` and shares its types with \
            `global_keys`",
    },
    Exception {
        directory: "crates/policy/engine",
        modules: &["compile", "index"],
        justification: "a compiled policy owns its index, whose candidates refer back to \
            compiled policies",
    },
    Exception {
        directory: "crates/iam/service",
        modules: &[
            "authenticate",
            "claims",
            "decide",
            "federation",
            "quarantine",
            "quarantine_status",
            "sts",
        ],
        justification: "authentication checks quarantines and federated sessions, while \
            creating either requires an authenticated `Caller`; `Caller` and its checks could \
            move down",
    },
];

/// Returns a shortest path of at least one import from `start` to each module that it reaches.
fn paths_from<'g>(graph: &'g Graph, start: &'g str) -> BTreeMap<&'g str, Vec<&'g str>> {
    let mut paths = BTreeMap::new();
    let mut queue = VecDeque::from([(start, vec![start])]);
    while let Some((module, path)) = queue.pop_front() {
        for next in graph.get(module).into_iter().flat_map(BTreeMap::keys) {
            paths.entry(next.as_str()).or_insert_with(|| {
                let path = [path.as_slice(), &[next.as_str()]].concat();
                queue.push_back((next, path.clone()));
                path
            });
        }
    }
    paths
}

/// Returns each strongly connected component that has a cycle, with its shortest cycle.
fn components(graph: &Graph) -> BTreeMap<BTreeSet<&str>, Vec<&str>> {
    let paths: BTreeMap<&str, _> =
        graph.keys().map(|module| (module.as_str(), paths_from(graph, module))).collect();
    let mut components = BTreeMap::new();
    for (module, reached) in &paths {
        let Some(cycle) = reached.get(module) else { continue };
        let leads_back = |other: &&str| paths.get(other).is_some_and(|to| to.contains_key(module));
        let members: BTreeSet<&str> = reached.keys().copied().filter(leads_back).collect();
        let shortest = components.entry(members).or_insert_with(|| cycle.clone());
        if cycle.len() < shortest.len() {
            shortest.clone_from(cycle);
        }
    }
    components
}

/// Formats a cycle with one importing file per edge.
fn describe(directory: &Path, graph: &Graph, members: &BTreeSet<&str>, cycle: &[&str]) -> String {
    let mut lines = vec![format!("{}: import cycle among {members:?}", directory.display())];
    for (from, to) in cycle.iter().zip(cycle.iter().skip(1)) {
        let file = graph.get(*from).and_then(|imports| imports.get(*to));
        lines.extend(file.map(|file| format!("    {from} -> {to} in {}", file.display())));
    }
    lines.join("\n")
}

/// Reports cycles without an exception, and exceptions without a cycle.
pub(super) fn check(sources: &[Source], exceptions: &[Exception]) -> Vec<String> {
    let files: BTreeMap<&Path, &str> =
        rust_sources(sources).map(|source| (source.path.as_path(), source.text.as_str())).collect();
    let roots = files.keys().filter(|f| f.ends_with("src/lib.rs") || f.ends_with("src/main.rs"));
    let mut unused: Vec<&Exception> = exceptions.iter().collect();
    let mut errors = Vec::new();
    for root in roots {
        let directory = root.parent().and_then(Path::parent).unwrap_or(root);
        let graph = imports::graph(&files, root).unwrap_or_else(|syntax_errors| {
            errors.extend(syntax_errors);
            Graph::new()
        });
        for (members, cycle) in components(&graph) {
            let matching = unused.iter().position(|exception| {
                Path::new(exception.directory) == directory
                    && members == exception.modules.iter().copied().collect()
            });
            match matching {
                Some(index) => _ = unused.remove(index),
                None => errors.push(describe(directory, &graph, &members, &cycle)),
            }
        }
    }
    errors.extend(unused.into_iter().map(|Exception { directory, modules, justification }| {
        format!("{}: stale exception for {modules:?} in {directory} ({justification})", file!())
    }));
    errors
}

#[cfg(test)]
mod tests;
