//! The data directory of `tidegate serve`: the layout of a one-node cluster, and the credentials
//! that its first start creates (ADR 51).
//!
//! The first start can be killed at any point. It writes the layout to `STAGING`, renames that to
//! `SETUP`, and moves its parts into place. The empty `SETUP` directory remains until all
//! credentials exist. Without it, nothing here creates or changes a credential.

mod credentials;
mod gateway_key;
mod origins;
pub mod saved;

use std::{
    fs::{self, File, TryLockError},
    os::unix::fs::MetadataExt as _,
    path::{self, Path, PathBuf},
    time::Duration,
};

use tidegate_files::{Access, OutputDir};

pub use self::{gateway_key::replace_gateway_key, origins::Origins};
use super::{
    Layout,
    ca::{self, Ca},
    files::replace,
    render,
    topology::{Description, Node, Topology},
};
use crate::{
    BoxError,
    files::{exists, read_in, write_error},
    ports::free_ports,
    profile::{self, Endpoint, Profile},
};

const STAGING: &str = ".first-start.part";
/// A resumed first start can delete the storage account, so no user's file may have this name.
const SETUP: &str = ".first-start";
/// The files of an unfinished restore, and those of one that only has to move them into place.
pub(super) const RESTORE_STAGING: &str = ".restore.part";
pub(super) const RESTORE_READY: &str = ".restore";
const LAYOUT_DIRECTORIES: [&str; 3] = ["safe", "admin", "n1"];
pub(super) const GATEWAY_USER: &str = "gateway";
pub(super) const GATEWAY_PROFILE: &str = "gateway.toml";
pub(super) const STORAGE_PROFILE: &str = "storage.toml";
const PASSWORD: &str = "storage.password";
const CREDENTIALS: [&str; 3] = [GATEWAY_PROFILE, STORAGE_PROFILE, PASSWORD];
const CERTIFICATE: &str = "n1/node.pem";
/// Nobody may be there to rotate the CA, and a new certificate for the same key would add nothing.
const CA_DAYS: u32 = 36_500;
/// The remaining lifetime at which the node's certificate is renewed.
const RENEWAL_MARGIN: Duration = Duration::from_secs(90 * 86_400);

/// A locked data directory.
#[expect(missing_debug_implementations, reason = "never logged")]
pub struct Standalone {
    layout: Layout,
    origins: Origins,
    _lock: File,
}

/// Returns the names in the directory that belong to a cluster.
pub(super) fn own_names() -> impl Iterator<Item = &'static str> {
    CREDENTIALS.into_iter().chain(LAYOUT_DIRECTORIES).chain([SETUP, saved::SETTINGS, saved::FILES])
}

/// Fails if another user could have supplied the cluster's keys, or can read or replace them.
fn check_permissions(dir: &Path) -> Result<(), String> {
    let user = rustix::process::geteuid().as_raw();
    if !dir.metadata().is_ok_and(|found| found.uid() == user && found.mode() & 0o022 == 0) {
        let name = dir.display();
        return Err(format!("`{name}` must belong to this user, and nobody else may write to it"));
    }
    // The directory may have been writable earlier, and it can be swapped through a parent.
    // Only a restore reserves the name of the settings' files.
    let is_restored = exists(&dir.join(saved::SETTINGS));
    let names = own_names().filter(|name| is_restored || *name != saved::FILES);
    let names = names.chain([RESTORE_READY]);
    let entries: Vec<_> = names.map(|name| dir.join(name)).collect();
    let paths = entries.iter().map(PathBuf::as_path).chain([dir]);
    let paths: Vec<_> =
        paths.flat_map(|path| [path::absolute(path), path.canonicalize()]).flatten().collect();
    // In a user namespace, root's files have another ID.
    let trusted = [user, 0, fs::metadata("/").map_or(0, |root| root.uid())];
    let is_foreign = |path: &&Path| {
        path.symlink_metadata().is_ok_and(|found| {
            // With the sticky bit, as in `/tmp`, only an entry's owner can rename it.
            let is_public = found.is_dir() && found.mode() & 0o1002 == 0o002;
            is_public || !trusted.contains(&found.uid())
        })
    };
    if let Some(path) = paths.iter().flat_map(|path| path.ancestors()).find(is_foreign) {
        return Err(format!(
            "another user controls `{}`, and could supply the cluster's keys: choose a directory \
             that only this user and root control",
            path.display()
        ));
    }
    let is_open = |path: &&PathBuf| path.metadata().is_ok_and(|found| found.mode() & 0o077 != 0);
    if let Some(path) = entries.iter().find(is_open) {
        let name = path.display();
        return Err(format!("`{name}` contains secrets, so only its owner may have access to it"));
    }
    Ok(())
}

/// Creates the directory if necessary, and locks it.
pub(super) fn lock(dir: &Path) -> Result<File, BoxError> {
    OutputDir::open(dir, Access::Private).map_err(write_error(dir))?;
    check_permissions(dir)?;
    let (file, name) = (File::open(dir)?, dir.display());
    match file.try_lock() {
        Ok(()) => Ok(file),
        Err(TryLockError::WouldBlock) => {
            Err(format!("another `tidegate serve` is using `{name}`, or a restore is").into())
        }
        Err(TryLockError::Error(error)) => Err(write_error(dir)(error).into()),
    }
}

/// Writes a complete layout to `SETUP`, or nothing.
fn stage(layout: &Layout, origins: &Origins, base_port: Option<u16>) -> Result<(), BoxError> {
    let names = CREDENTIALS.into_iter().chain(LAYOUT_DIRECTORIES);
    if let Some(path) = names.map(|name| layout.path(name)).find(|path| exists(path)) {
        let (found, missing) = (path.display(), layout.path("n1/node.toml"));
        return Err(format!(
            "`{found}` exists, but `{}` does not: restore it, or choose an empty directory",
            missing.display()
        )
        .into());
    }
    let staging = Layout::new(layout.path(STAGING));
    if exists(&staging.dir) {
        fs::remove_dir_all(&staging.dir).map_err(write_error(&staging.dir))?;
    }
    let console_url = Some(origins.console.clone());
    let description = Description { base_port, console_url, ..Description::default() };
    let (topology, _) = description.resolve("prod", &mut free_ports)?;
    let (ca, key) = Ca::generate(&topology.cluster, CA_DAYS)?;
    staging.create(&topology, Some(ca))?;
    replace(&staging.dir, "safe/ca.key", &key)?;
    for name in LAYOUT_DIRECTORIES.into_iter().chain(["n1/data"]) {
        File::open(staging.path(name))?.sync_all()?;
    }
    move_into(&layout.dir, &staging.dir, SETUP)
}

/// Durably moves `from` to `name` in `dir`.
pub(super) fn move_into(dir: &Path, from: &Path, name: &str) -> Result<(), BoxError> {
    let to = dir.join(name);
    Ok(fs::rename(from, &to)
        .and_then(|()| File::open(dir)?.sync_all())
        .map_err(write_error(&to))?)
}

fn own_node(topology: &Topology) -> Result<&Node, BoxError> {
    let node = topology.nodes.iter().find(|node| node.id == 1);
    Ok(node.ok_or("n1 was removed from the cluster: run `tidegate gateway` instead")?)
}

impl Standalone {
    /// Opens a data directory, and creates the cluster's files if it has none.
    pub fn open(dir: &Path, origins: Origins, base_port: Option<u16>) -> Result<Self, BoxError> {
        let this = Self { _lock: lock(dir)?, layout: Layout::new(dir.to_owned()), origins };
        if [RESTORE_STAGING, RESTORE_READY].iter().any(|name| exists(&this.layout.path(name))) {
            let name = dir.display();
            return Err(format!("a restore into `{name}` was interrupted: repeat it").into());
        }
        if !this.is_new() && !exists(&this.node_config()) {
            stage(&this.layout, &this.origins, base_port)?;
        }
        for name in LAYOUT_DIRECTORIES {
            let staged = this.layout.path(SETUP).join(name);
            if exists(&staged) {
                move_into(dir, &staged, name)?;
            }
        }
        this.update_addresses()?;
        Ok(this)
    }

    /// Returns true until the first start has created all credentials.
    pub fn is_new(&self) -> bool {
        exists(&self.layout.path(SETUP))
    }

    /// Returns the path of the node's settings.
    pub fn node_config(&self) -> PathBuf {
        self.layout.path("n1/node.toml")
    }

    /// Returns the gateway's key, with the cluster's current nodes.
    pub fn gateway_profile(&self) -> Result<Profile, BoxError> {
        let path = self.layout.path(GATEWAY_PROFILE);
        if !exists(&path) {
            return Err(format!("the gateway's profile `{}` does not exist", path.display()).into());
        }
        let ca = Some(self.layout.path("n1/ca.pem"));
        Ok(Profile { endpoints: self.endpoints()?, ca, ..profile::read(&path)? })
    }

    /// Returns the ID of the key in the gateway's profile, or `None` if that cannot be read.
    pub fn gateway_key_id(&self) -> Option<String> {
        gateway_key::current(&self.layout)
    }

    /// Returns a profile with the cluster's current nodes, and without credentials.
    pub fn anonymous_profile(&self) -> Result<Profile, BoxError> {
        let ca = Some(self.layout.path("n1/ca.pem"));
        Ok(Profile { endpoints: self.endpoints()?, ca, ..Profile::default() })
    }

    fn endpoints(&self) -> Result<Vec<Endpoint>, BoxError> {
        let topology = self.layout.topology()?;
        let endpoint = |node| Endpoint {
            gateway: self.origins.s3.clone(),
            ..render::endpoint(&topology, node)
        };
        Ok(topology.nodes.iter().map(endpoint).collect())
    }

    /// Records the current URLs for nodes that are added later, and in the storage profile.
    fn update_addresses(&self) -> Result<(), BoxError> {
        let mut topology = self.layout.topology()?;
        if topology.console_url(own_node(&topology)?) != self.origins.console {
            topology.set_console_url(&self.origins.console)?;
            replace(&self.layout.dir, super::TOPOLOGY, &toml::to_string(&topology)?)?;
        }
        // The profile is the user's, who may have moved or replaced it.
        let Ok(old) = self.layout.profile(STORAGE_PROFILE) else { return Ok(()) };
        let new = toml::to_string(&Profile { endpoints: self.endpoints()?, ..old.clone() })?;
        if new != toml::to_string(&old)? {
            replace(&self.layout.dir, STORAGE_PROFILE, &new)?;
        }
        Ok(())
    }

    /// Replaces the node's certificate if it is invalid or expires soon. Returns whether it did.
    pub fn renew_certificate(&self) -> Result<bool, BoxError> {
        let read = |name: &str| read_in(&self.layout.dir, &self.layout.path(name));
        if ca::is_valid_for(&read(CERTIFICATE)?, RENEWAL_MARGIN) {
            return Ok(false);
        }
        let key = self.layout.path("safe/ca.key");
        let ca = Ca::load(&self.layout.path("n1/ca.pem"), &key)?;
        let (topology, key) = (self.layout.topology()?, read("n1/node.key")?);
        let certificate =
            ca.issue(&topology, own_node(&topology)?, &rcgen::KeyPair::from_pem(&key)?)?;
        replace(&self.layout.dir, CERTIFICATE, &certificate)?;
        Ok(true)
    }

    /// Returns the instructions for signing in. They contain no secret.
    pub fn instructions(&self) -> Result<String, BoxError> {
        let path = |name| self.layout.path(name).display().to_string();
        let mut lines = vec![
            format!("S3:       {}", self.origins.s3),
            format!("Console:  {}", self.origins.console),
        ];
        if exists(&self.layout.path(PASSWORD)) {
            let (email, file) = (credentials::email(&self.layout.topology()?), path(PASSWORD));
            lines.push(format!("Sign in as the root user {email}, with the password in {file}."));
            lines.push("Then change the password, and delete that file.".to_owned());
        }
        let key = self.layout.profile(STORAGE_PROFILE).map(|profile| profile.access_key_id);
        if let Some(account) = key.ok().and_then(|id| tidegate_model::ids::account_of_key(&id)) {
            let file = path(STORAGE_PROFILE);
            lines.push(format!("To manage the storage account {account}, pass --profile {file}."));
        }
        Ok(lines.join("\n"))
    }
}
