//! A copy of the user's project for one run, so that local state neither leaks nor is damaged.

use std::{
    collections::BTreeSet,
    ffi::{OsStr, OsString},
    fs::{self, File},
    io,
    os::unix::{ffi::OsStrExt as _, fs::symlink},
    path::{Path, PathBuf},
    time::SystemTime,
};

use tidegate_files::{Access, InputDir, OutputDir};

/// The size of the files that are copied for one run.
const PROJECT_BYTES_MAX: u64 = 1 << 30;
/// The ends of the paths of directories that hold only downloads. A copy links to them.
const SHARED_DIRECTORIES: [&str; 3] = ["node_modules", ".git/objects", ".terraform/providers"];
/// The entries that mark a directory as a Python environment.
const ENVIRONMENT_MARKERS: [&str; 2] = ["pyvenv.cfg", "conda-meta"];
/// The directories of such an environment that a copy links to. It can also contain a project.
const ENVIRONMENT_DIRECTORIES: [&str; 4] = ["bin", "include", "lib", "share"];

/// An entry of a project, by its path below the root.
#[derive(Debug)]
enum Item {
    Directory(PathBuf),
    File(PathBuf),
    /// A link, with its target as an absolute path.
    Link(PathBuf, PathBuf),
    /// A directory that the copy links to.
    Shared(PathBuf),
    /// Terraform's state. It can describe real resources, so the copy starts without it.
    State(PathBuf),
}

/// The directory tree that a command runs in.
#[derive(Debug)]
pub(crate) struct Project {
    /// The enclosing Git working tree, or else the current directory.
    root: PathBuf,
    current: PathBuf,
    items: Vec<Item>,
}

/// A copy of a [`Project`].
#[derive(Debug)]
pub(crate) struct Workspace<'a> {
    project: &'a Project,
    root: PathBuf,
}

impl Project {
    /// Lists the project that contains the directory `current`, whose path must be canonical.
    pub(crate) fn find(current: &Path) -> Result<Self, String> {
        let open = |root: &Path| {
            let items = list(root, current)?;
            Ok(Self { root: root.to_owned(), current: current.to_owned(), items })
        };
        // A script often uses the files of a parent directory, such as a Terraform module.
        let repository = current.ancestors().find(|dir| dir.join(".git").exists());
        if let Some(Ok(project)) = repository.map(open) {
            return Ok(project);
        }
        open(current).map_err(|error: io::Error| {
            format!(
                "failed to copy `{}`: {error}. Each run needs its own copy of the current \
                 directory, so start in one that contains only the project",
                current.display()
            )
        })
    }

    /// Returns the modification time of each of Terraform's state files in the original.
    pub(crate) fn state_files(&self) -> io::Result<BTreeSet<(PathBuf, SystemTime)>> {
        let mut files = BTreeSet::new();
        for item in list(&self.root, &self.current)? {
            if let Item::State(path) = item {
                let path = self.root.join(path);
                let modified = path.symlink_metadata()?.modified()?;
                files.insert((path, modified));
            }
        }
        Ok(files)
    }

    /// Copies the project to a new directory in `parent`.
    pub(crate) fn copy_to(&self, parent: &Path) -> Result<Workspace<'_>, String> {
        // Some tools derive names from that of the directory.
        let root = parent.join(self.root.file_name().unwrap_or(OsStr::new("root")));
        let workspace = Workspace { project: self, root };
        let failed = |error| format!("failed to copy `{}`: {error}", self.root.display());
        let output = OutputDir::open(&workspace.root, Access::Private).map_err(failed)?;
        for item in &self.items {
            match workspace.copy(item, &output) {
                // The file has been deleted since the project was listed.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                result => result.map_err(failed)?,
            }
        }
        Ok(workspace)
    }
}

impl Workspace<'_> {
    /// Returns the copy of the current directory.
    pub(crate) fn current_dir(&self) -> PathBuf {
        self.translate(self.project.current.as_os_str()).into()
    }

    /// Replaces each path to the project in an argument or a variable with the path to the copy.
    pub(crate) fn translate(&self, text: &OsStr) -> OsString {
        let original = self.project.root.as_os_str().as_bytes();
        let is_name_byte = |byte: &u8| !b"/:=,; \t\n'\"()".contains(byte);
        let mut translated = Vec::new();
        let mut rest = text.as_bytes();
        while let Some((first, others)) = rest.split_first() {
            match rest.strip_prefix(original) {
                Some(after)
                    if !translated.last().is_some_and(is_name_byte)
                        && !after.first().is_some_and(is_name_byte) =>
                {
                    translated.extend(self.root.as_os_str().as_bytes());
                    rest = after;
                }
                _ => {
                    translated.push(*first);
                    rest = others;
                }
            }
        }
        OsStr::from_bytes(&translated).to_owned()
    }

    fn copy(&self, item: &Item, output: &OutputDir) -> io::Result<()> {
        let original = &self.project.root;
        match item {
            Item::Directory(path) => fs::create_dir(self.root.join(path)),
            Item::File(path) => {
                let mut source = File::open(original.join(path))?;
                let metadata = source.metadata()?;
                let mut copy = output.create(path)?;
                io::copy(&mut source, &mut copy)?;
                copy.set_permissions(metadata.permissions())?;
                // Build tools compare these times.
                copy.set_modified(metadata.modified()?)
            }
            Item::Link(path, target) => {
                symlink(self.translate(target.as_os_str()), self.root.join(path))
            }
            Item::Shared(path) => symlink(original.join(path), self.root.join(path)),
            Item::State(_) => Ok(()),
        }
    }
}

/// Lists the tree at `root`, with each directory before its entries. `current` is never shared.
fn list(root: &Path, current: &Path) -> io::Result<Vec<Item>> {
    let input = InputDir::open(root)?;
    let mut items = Vec::new();
    let mut bytes = 0;
    let mut unlisted = vec![root.to_owned()];
    while let Some(dir) = unlisted.pop() {
        for entry in input.entries(&dir)? {
            let path = entry.path.strip_prefix(root).map_err(io::Error::other)?.to_owned();
            // In a linked working tree or a submodule, this leads Git to the original repository.
            if entry.name == ".git" && !entry.file_type.is_dir() {
                continue;
            }
            if is_terraform_state(&path) {
                items.push(Item::State(path));
            } else if entry.file_type.is_symlink() {
                let target = dir.join(fs::read_link(&entry.path)?);
                items.push(Item::Link(path, target.canonicalize().unwrap_or(target)));
            } else if entry.file_type.is_dir()
                && is_shared(&entry.path)
                && !current.starts_with(&entry.path)
            {
                items.push(Item::Shared(path));
            } else if entry.file_type.is_dir() {
                items.push(Item::Directory(path));
                unlisted.push(entry.path);
            } else if entry.file_type.is_file() {
                bytes += entry.path.metadata().map_or(0, |metadata| metadata.len());
                items.push(Item::File(path));
            }
        }
        if bytes > PROJECT_BYTES_MAX {
            let limit = PROJECT_BYTES_MAX >> 30;
            return Err(io::Error::other(format!("it has more than {limit} GiB of files")));
        }
    }
    Ok(items)
}

fn is_terraform_state(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // This one is not state, but the settings that `terraform init` wrote.
    !path.ends_with(".terraform/terraform.tfstate")
        && (name.ends_with(".tfstate") || name.ends_with(".tfstate.backup"))
}

/// Returns true for a directory of dependencies or build outputs, which is too large to copy.
fn is_shared(dir: &Path) -> bool {
    let is_installed = ENVIRONMENT_DIRECTORIES.iter().any(|name| dir.ends_with(name))
        && ENVIRONMENT_MARKERS.iter().any(|marker| dir.with_file_name(marker).exists());
    let is_cargo_output = dir.ends_with("target") && dir.join("CACHEDIR.TAG").exists();
    is_installed || is_cargo_output || SHARED_DIRECTORIES.iter().any(|end| dir.ends_with(end))
}

#[cfg(test)]
mod tests;
