//! Builds the graph of imports between the top-level modules of a crate.
//!
//! An import is any path that starts with `crate` or `super`, in a `use` item, in code or in a
//! macro's tokens. Names that the crate root imports or re-exports count as the module that defines
//! them. Items defined in the root itself, `#[cfg(test)]` code and doc comments are ignored.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use proc_macro2::{TokenStream, TokenTree};
use syn::{
    Attribute, Item, UseTree,
    visit::{self, Visit},
};

/// For each top-level module, the modules that it imports, each with one file that does so.
pub(super) type Graph = BTreeMap<String, BTreeMap<String, PathBuf>>;

/// The last segment of a glob import.
const GLOB: &str = "*";

/// A path as written in the source.
struct Reference {
    file: PathBuf,
    /// The module that contains the path.
    module: Vec<String>,
    segments: Vec<String>,
}

impl Reference {
    /// Returns the name in the crate root that the path starts with, if it explicitly goes there.
    fn root_name(&self) -> Option<&String> {
        if self.segments.first()? == "crate" {
            return self.segments.get(1);
        }
        let supers = self.segments.iter().take_while(|segment| *segment == "super").count();
        self.segments.get(supers).filter(|_| supers == self.module.len())
    }
}

/// Walks a crate's module tree and collects its paths.
struct Collector<'a> {
    files: &'a BTreeMap<&'a Path, &'a str>,
    /// The directory of the crate root.
    src: &'a Path,
    file: PathBuf,
    module: Vec<String>,
    references: Vec<Reference>,
    /// The top-level module behind each name in the crate root.
    root_names: BTreeMap<String, String>,
    /// The modules that the crate root imports with a glob.
    root_globs: Vec<Vec<String>>,
    /// The public names of each module.
    exports: BTreeMap<Vec<String>, Vec<String>>,
    errors: Vec<String>,
}

/// Returns whether the attributes contain `#[cfg(test)]` or `#[cfg(all(test, ...))]`.
fn is_test_only(attributes: &[Attribute]) -> bool {
    let conditions = attributes.iter().filter(|attribute| attribute.path().is_ident("cfg"));
    conditions.filter_map(|attribute| attribute.meta.require_list().ok()).any(|list| {
        let condition = list.tokens.to_string().replace(' ', "");
        condition == "test" || condition.starts_with("all(test,")
    })
}

/// Returns an item's attributes, and its name if other modules can import it.
fn describe(item: &Item) -> (&[Attribute], Option<&syn::Ident>) {
    let (attributes, visibility, name) = match item {
        Item::Const(node) => (&node.attrs, &node.vis, &node.ident),
        Item::Enum(node) => (&node.attrs, &node.vis, &node.ident),
        Item::Fn(node) => (&node.attrs, &node.vis, &node.sig.ident),
        Item::Mod(node) => (&node.attrs, &node.vis, &node.ident),
        Item::Static(node) => (&node.attrs, &node.vis, &node.ident),
        Item::Struct(node) => (&node.attrs, &node.vis, &node.ident),
        Item::Trait(node) => (&node.attrs, &node.vis, &node.ident),
        Item::Type(node) => (&node.attrs, &node.vis, &node.ident),
        Item::Impl(node) => return (&node.attrs, None),
        Item::Macro(node) => return (&node.attrs, None),
        Item::Use(node) => return (&node.attrs, None),
        _ => return (&[], None),
    };
    (attributes, (!matches!(visibility, syn::Visibility::Inherited)).then_some(name))
}

/// Flattens a `use` tree into its paths, each with the name that it binds.
fn flatten(tree: &UseTree, prefix: &[String]) -> Vec<(Vec<String>, String)> {
    let with = |last: String| [prefix, &[last]].concat();
    match tree {
        UseTree::Path(node) => flatten(&node.tree, &with(node.ident.to_string())),
        UseTree::Group(node) => node.items.iter().flat_map(|tree| flatten(tree, prefix)).collect(),
        UseTree::Name(node) if node.ident == "self" => {
            vec![(prefix.to_vec(), prefix.last().cloned().unwrap_or_default())]
        }
        UseTree::Name(node) => vec![(with(node.ident.to_string()), node.ident.to_string())],
        UseTree::Rename(node) => vec![(with(node.ident.to_string()), node.rename.to_string())],
        UseTree::Glob(_) => vec![(with(GLOB.to_owned()), GLOB.to_owned())],
    }
}

impl Collector<'_> {
    fn read(&mut self, file: PathBuf) {
        let Some(text) = self.files.get(file.as_path()) else { return };
        match syn::parse_file(text) {
            Ok(parsed) if is_test_only(&parsed.attrs) => {}
            Ok(parsed) => {
                let outer = core::mem::replace(&mut self.file, file);
                self.visit_file(&parsed);
                self.file = outer;
            }
            Err(error) => self.errors.push(format!("{}: syntax error: {error}", file.display())),
        }
    }

    fn add(&mut self, segments: Vec<String>) {
        let (file, module) = (self.file.clone(), self.module.clone());
        self.references.push(Reference { file, module, segments });
    }

    /// Finds the paths in a macro's tokens, which need not be valid Rust.
    fn scan(&mut self, tokens: TokenStream) {
        let (mut segments, mut colons) = (Vec::new(), 0);
        for token in tokens {
            match token {
                TokenTree::Punct(punct) if punct.as_char() == ':' => colons += 1,
                TokenTree::Ident(ident) => {
                    if core::mem::take(&mut colons) != "::".len() {
                        self.add(core::mem::take(&mut segments));
                    }
                    segments.push(ident.to_string());
                }
                TokenTree::Group(group) => self.scan(group.stream()),
                TokenTree::Punct(_) | TokenTree::Literal(_) => colons = 0,
            }
        }
        self.add(segments);
    }

    /// Records that the crate root binds `name` to `path`.
    fn bind_in_root(&mut self, path: &[String], name: String) {
        let local = path.iter().skip_while(|segment| *segment == "crate" || *segment == "self");
        let local: Vec<String> = local.filter(|segment| *segment != GLOB).cloned().collect();
        if name == GLOB {
            self.root_globs.push(local);
        } else if let Some(module) = local.into_iter().next() {
            self.root_names.entry(name).or_insert(module);
        }
    }

    fn into_graph(mut self) -> Graph {
        for module in &self.root_globs {
            let Some(top) = module.first() else { continue };
            for name in self.exports.get(module).into_iter().flatten() {
                self.root_names.entry(name.clone()).or_insert_with(|| top.clone());
            }
        }
        // After `use crate::*`, any path may start with a name from the root.
        let globs =
            self.references.iter().filter(|node| node.root_name().is_some_and(|n| n == GLOB));
        let globbing: Vec<&Vec<String>> = globs.map(|node| &node.module).collect();
        let mut graph = Graph::new();
        for reference in &self.references {
            let has_glob = globbing.contains(&&reference.module);
            let name = reference.root_name().or(reference.segments.first().filter(|_| has_glob));
            let to = name.and_then(|name| self.root_names.get(name));
            if let Some((from, to)) = reference.module.first().zip(to).filter(|(a, b)| a != b) {
                let imports = graph.entry(from.clone()).or_default();
                imports.entry(to.clone()).or_insert_with(|| reference.file.clone());
            }
        }
        graph
    }
}

impl<'ast> Visit<'ast> for Collector<'_> {
    fn visit_item(&mut self, item: &'ast Item) {
        let (attributes, name) = describe(item);
        if !is_test_only(attributes) {
            let exports = self.exports.entry(self.module.clone()).or_default();
            exports.extend(name.map(ToString::to_string));
            visit::visit_item(self, item);
        }
    }

    fn visit_impl_item_fn(&mut self, function: &'ast syn::ImplItemFn) {
        if !is_test_only(&function.attrs) {
            visit::visit_impl_item_fn(self, function);
        }
    }

    fn visit_item_mod(&mut self, module: &'ast syn::ItemMod) {
        let name = module.ident.to_string();
        if self.module.is_empty() {
            self.root_names.insert(name.clone(), name.clone());
        }
        self.module.push(name);
        if module.content.is_some() {
            visit::visit_item_mod(self, module);
        } else {
            let directory = self.src.join(self.module.join("/"));
            self.read(directory.with_extension("rs"));
            self.read(directory.join("mod.rs"));
        }
        self.module.pop();
    }

    fn visit_item_use(&mut self, item: &'ast syn::ItemUse) {
        for (path, name) in flatten(&item.tree, &[]) {
            if self.module.is_empty() {
                self.bind_in_root(&path, name);
            } else if !matches!(item.vis, syn::Visibility::Inherited) {
                self.exports.entry(self.module.clone()).or_default().push(name);
            }
            self.add(path);
        }
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        self.add(path.segments.iter().map(|segment| segment.ident.to_string()).collect());
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, invocation: &'ast syn::Macro) {
        self.visit_path(&invocation.path);
        self.scan(invocation.tokens.clone());
    }
}

/// Returns the import graph of the crate whose root is the file `root`, or its syntax errors.
pub(super) fn graph(files: &BTreeMap<&Path, &str>, root: &Path) -> Result<Graph, Vec<String>> {
    let mut collector = Collector {
        files,
        src: root.parent().unwrap_or(root),
        file: PathBuf::new(),
        module: Vec::new(),
        references: Vec::new(),
        root_names: BTreeMap::new(),
        root_globs: Vec::new(),
        exports: BTreeMap::new(),
        errors: Vec::new(),
    };
    collector.read(root.to_path_buf());
    if collector.errors.is_empty() { Ok(collector.into_graph()) } else { Err(collector.errors) }
}
