//! Reads the code of a Terraform project. It shows what a plan hides, and the acceptance of an
//! unknown value is bound to it.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use serde::Deserialize;
use tidegate_files::InputDir;
use tidegate_terraform::ModuleFiles;

use super::second_plan::read_module_manifest;
use crate::files::{self, read_error, sorted_entries};

/// The endings of the files that are always code.
const CODE_SUFFIXES: [&str; 5] = [".tf", ".tf.json", ".tftpl", ".tpl", ".tmpl"];
/// The endings of the files that are code only if the code names them. A plan, an export and the
/// accepted findings are JSON too, and differ between runs.
const DATA_SUFFIXES: [&str; 3] = [".json", ".yaml", ".yml"];

/// The list of installed modules that `terraform init` writes.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Manifest {
    modules: Vec<Module>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Module {
    /// The path of module calls, which is empty for the root module.
    key: String,
    dir: PathBuf,
}

impl Manifest {
    /// Returns the modules that `project` calls, at any depth.
    fn called_modules(project: &Path) -> Vec<Module> {
        let manifest: Self =
            serde_json::from_str(&read_module_manifest(project)).unwrap_or_default();
        manifest.modules.into_iter().filter(|module| !module.key.is_empty()).collect()
    }
}

/// Returns the `.tf` files of `project` and of its modules, or `None` if some code cannot be read
/// or is in JSON.
pub(super) fn read_modules(project: &Path) -> Option<ModuleFiles> {
    let mut modules = ModuleFiles::from([(String::new(), read_module(project)?)]);
    for module in Manifest::called_modules(project) {
        let dir = project.join(&module.dir);
        // The list can keep a module that was removed.
        if files::exists(&dir) {
            modules.insert(module.key, read_module(&dir)?);
        }
    }
    Some(modules)
}

fn read_module(dir: &Path) -> Option<Vec<String>> {
    let mut texts = Vec::new();
    for (name, path) in sorted_entries(&InputDir::open(dir).ok()?, dir).ok()? {
        if has_suffix(&name, &[".tf"]) {
            texts.push(files::read(&path).ok()?);
        } else if has_suffix(&name, &[".tf.json", ".tofu", ".tofu.json"]) {
            return None;
        }
    }
    Some(texts)
}

/// Returns the names and contents of the code files in `project` and in its modules. The result
/// does not depend on where the project is.
pub(super) fn read(project: &Path) -> Result<String, String> {
    let mut paths = BTreeMap::new();
    list_files("", project, &mut paths)?;
    for module in Manifest::called_modules(project) {
        list_files(&module.key, &project.join(&module.dir), &mut paths)?;
    }

    let mut contents = BTreeMap::new();
    for (name, path) in &paths {
        if has_suffix(name, &CODE_SUFFIXES) {
            contents.insert(name, files::read(path)?);
        }
    }
    let code: String = contents.values().map(String::as_str).collect();
    for (name, path) in &paths {
        let file_name = name.rsplit('/').next().unwrap_or(name);
        if has_suffix(name, &DATA_SUFFIXES) && code.contains(file_name) {
            contents.insert(name, files::read(path)?);
        }
    }
    serde_json::to_string(&contents).map_err(|error| error.to_string())
}

fn has_suffix(name: &str, suffixes: &[&str]) -> bool {
    suffixes.iter().any(|suffix| name.ends_with(suffix))
}

/// Adds the files below `root` to `paths`, by their relative path after `prefix`. It skips hidden
/// directories and links to directories.
fn list_files(
    prefix: &str,
    root: &Path,
    paths: &mut BTreeMap<String, PathBuf>,
) -> Result<(), String> {
    let input = InputDir::open(root).map_err(read_error(root))?;
    let mut pending = vec![(prefix.to_owned(), root.to_owned())];
    while let Some((dir_name, dir)) = pending.pop() {
        for (file_name, path) in sorted_entries(&input, &dir)? {
            let name = format!("{dir_name}/{file_name}");
            if path.is_file() {
                paths.insert(name, path);
            } else if path.is_dir() && !path.is_symlink() && file_name != "node_modules" {
                pending.push((name, path));
            }
        }
    }
    Ok(())
}
