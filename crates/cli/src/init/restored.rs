//! The directory that `tidegate restore` writes: that of `init` or `serve`, with the first voter's
//! store (ADR 13).
//!
//! A restore can be killed at any point. It writes everything to [`RESTORE_STAGING`], renames that
//! to [`RESTORE_READY`], and moves its parts into place. The next attempt discards the former, and
//! finishes the latter.

mod plan;
mod safe;
mod settings;

use std::{
    fs::{self, File},
    io::BufReader,
    path::Path,
};

use serde::{Deserialize, Serialize};
use tidegate_base::text::escape;
use tidegate_cluster::config::{BackupSettings, NodeConfig, PeerConfig};
use tidegate_controllers::backup::{self, Backup, BackupError, Blocks, RestoreOptions, WorkingKey};
use tidegate_files::InputDir;
use tidegate_model::DirectoryState;
use tidegate_net::platform::TokioPlatform;

pub(crate) use self::safe::Safe;
use self::{plan::Plan, settings::Importer};
use super::{
    Layout, PROFILE, TARGETS, TOPOLOGY, add_node_files,
    files::NewFiles,
    render,
    standalone::{
        self, GATEWAY_PROFILE, GATEWAY_USER, RESTORE_READY, RESTORE_STAGING, STORAGE_PROFILE,
        move_into,
    },
    topology::Description,
};
use crate::{
    BoxError,
    files::{exists, read_error, read_in, write_error},
    ports::free_ports,
    profile::Profile,
};

const REPORT: &str = "admin/restore.json";

/// The inputs of a restore.
pub(crate) struct Request {
    /// The backup, which was read from `file`.
    pub(crate) backup: Backup,
    pub(crate) file: File,
    pub(crate) safe: Safe,
    /// The differences from the backup's topology.
    pub(crate) description: Description,
    pub(crate) allow_unreadable: bool,
    pub(crate) blocks: Blocks,
    /// Identifies the blocks. It is empty if there are none.
    pub(crate) blocks_fingerprint: String,
}

/// The access key in a profile that a restore wrote.
#[derive(Deserialize, Serialize)]
pub(crate) struct ProfileKey {
    pub(crate) profile: String,
    pub(crate) access_key_id: String,
    /// False if the key is from the backup.
    pub(crate) created: bool,
}

/// The outcome of a restore. It is stored, so that a repeated restore can show it.
#[derive(Default, Deserialize, Serialize)]
pub(crate) struct Report {
    backup_id: String,
    #[serde(default)]
    blocks_fingerprint: String,
    /// The node that has the restored store.
    pub(crate) first_node: u64,
    /// True for the directory of `tidegate serve`.
    pub(crate) is_serve: bool,
    pub(crate) keys: Vec<ProfileKey>,
    /// Sentences for the operator.
    pub(crate) notes: Vec<String>,
}

/// The files of a restored cluster, before they are written.
struct Draft<'a> {
    request: &'a Request,
    plan: &'a Plan,
    files: NewFiles,
    options: RestoreOptions,
    report: Report,
}

/// Returns the storage account, if the first start of `tidegate serve` created the cluster.
fn storage_account(backup: &Backup, directory: &DirectoryState) -> Result<Option<u64>, BoxError> {
    let Some(cluster) = directory.cluster() else { return Ok(None) };
    let operator = backup.account(cluster.operator)?;
    if operator.is_none_or(|account| account.user(GATEWAY_USER).is_none()) {
        return Ok(None);
    }
    // A drill or an earlier restore may have renamed the cluster.
    let emails = [cluster.name.as_str(), "prod"].map(|name| format!("storage@{name}.tidegate"));
    Ok(emails.iter().find_map(|email| directory.email(email)))
}

impl Draft<'_> {
    /// Adds every node's directory. Returns the first node's settings.
    fn add_nodes(&mut self, saved: Option<&BackupSettings>) -> Result<NodeConfig, BoxError> {
        let (plan, safe) = (self.plan, &self.request.safe);
        // `serve` sets the console's name when it starts.
        let mut passkey_hosts = self.request.backup.passkey_hosts()?;
        passkey_hosts.retain(|_| !self.report.is_serve);
        let mut first = None;
        for node in &plan.topology.nodes {
            let (config, text) = settings::node_config(plan, node, |config| {
                let notes = &mut self.report.notes;
                if let Some(backup) = saved {
                    Importer { backup, files: &mut self.files, notes }.apply(plan, node, config);
                }
                let console = &mut config.console;
                for host in &passkey_hosts {
                    if *host == console.host() || console.former_names.contains(host) {
                        continue;
                    }
                    console.former_names.push(host.clone());
                    if node.id == plan.first_node {
                        notes.push(format!(
                            "Passkeys for `{}` do not work. To keep them, restore again with \
                             --console-url.",
                            escape(host)
                        ));
                    }
                }
            })?;
            add_node_files(&mut self.files, &plan.topology, node, &safe.ca, &safe.node_keys, text)?;
            if node.id == plan.first_node {
                first = Some(config);
            }
        }
        Ok(first.ok_or("the first voter is not in the topology")?)
    }

    /// Adds a profile with a working key of `user`, which is empty for the root user. Returns the
    /// key, or `None` if the user does not exist.
    fn add_profile(
        &mut self,
        name: &str,
        account: u64,
        user: &str,
    ) -> Result<Option<WorkingKey>, BoxError> {
        let account = self.request.backup.account(account)?;
        let Some(account) = account.filter(|account| account.user_id(user).is_some()) else {
            self.report.notes.push(format!("{name} is missing, because its user was deleted."));
            return Ok(None);
        };
        let Request { blocks, safe, .. } = self.request;
        let key = WorkingKey::of(&account, user, blocks, &safe.keys, &TokioPlatform::new())?;
        let topology = &self.plan.topology;
        let profile = Profile {
            access_key_id: key.id.clone(),
            secret_access_key: key.secret.expose().to_owned(),
            ca: Some(if name == PROFILE { "ca.pem" } else { "n1/ca.pem" }.into()),
            endpoints: topology.nodes.iter().map(|n| render::endpoint(topology, n)).collect(),
            ..Profile::default()
        };
        self.files.add(name, toml::to_string(&profile)?);
        if key.is_owner_blocked {
            self.report.notes.push(format!("The user of {name} is still quarantined or disabled."));
        }
        self.options.new_keys.extend(key.new.clone());
        self.report.keys.push(ProfileKey {
            profile: name.to_owned(),
            access_key_id: key.id.clone(),
            created: key.new.is_some(),
        });
        Ok(Some(key))
    }

    /// Adds all files. Returns the first node's settings.
    fn add_all(
        &mut self,
        directory: &DirectoryState,
        saved: Option<&BackupSettings>,
        has_safe: bool,
    ) -> Result<NodeConfig, BoxError> {
        let (topology, safe) = (&self.plan.topology, &self.request.safe);
        let storage = storage_account(&self.request.backup, directory)?;
        let was_served = storage.is_some() || saved.is_some_and(|saved| saved.serve.is_some());
        self.report.is_serve = was_served && topology.nodes.iter().any(|node| node.id == 1);
        let first = self.add_nodes(saved)?;

        let operator = topology.operator_account.parse()?;
        let key = self.add_profile(PROFILE, operator, "")?;
        let key = key.ok_or("the backup does not have the operator's account")?;
        if !has_safe {
            safe.copy_to(&mut self.files, key.secret.expose());
        }
        self.files.add("admin/ca.pem", safe.ca.bundle());
        self.files.add(TARGETS, render::prometheus_targets(topology));
        self.files.add(TOPOLOGY, toml::to_string(topology)?);

        if self.report.is_serve {
            self.add_profile(GATEWAY_PROFILE, operator, GATEWAY_USER)?;
            if let Some(storage) = storage {
                self.add_profile(STORAGE_PROFILE, storage, "")?;
            }
            match saved.filter(|saved| saved.serve.is_some()) {
                Some(backup) => {
                    let notes = &mut self.report.notes;
                    Importer { backup, files: &mut self.files, notes }.add_serve_settings()?;
                }
                None => self.report.notes.push(
                    "The backup lacks the settings of `serve`: pass its flags and the store's key."
                        .to_owned(),
                ),
            }
        }
        if saved.is_none() {
            let note = "The backup has no settings, so the nodes have default URLs, limits and no \
                        operator's sinks.";
            self.report.notes.push(note.to_owned());
        }
        self.files.add(REPORT, format!("{:#}\n", serde_json::to_value(&self.report)?));
        Ok(first)
    }
}

/// Fails if the directory has any part of a cluster. It may contain the safe that is being used.
fn check_unused(layout: &Layout, plan: &Plan, has_safe: bool) -> Result<(), String> {
    let nodes = plan.topology.nodes.iter().map(|node| format!("n{}", node.id));
    let names = standalone::own_names().map(str::to_owned).chain(nodes);
    let mut paths = names.filter(|name| !has_safe || name != "safe").map(|name| layout.path(name));
    match paths.find(|path| exists(path)) {
        Some(path) => Err(format!(
            "`{}` already exists, and a restore never overwrites a cluster's files: move them \
             away, or choose another directory",
            path.display()
        )),
        None => Ok(()),
    }
}

/// Writes the first node's store in `staging`, and registers all nodes in it.
async fn write_store(
    staging: &Layout,
    plan: &Plan,
    mut config: NodeConfig,
    request: Request,
    options: &RestoreOptions,
) -> Result<(), BoxError> {
    let dir = staging.path(format!("n{}", config.node));
    config.data = dir.join(&config.data);
    config.cluster_key = dir.join(&config.cluster_key);
    config.sealing_key = config.sealing_key.map(|name| dir.join(name));
    let others = plan.topology.nodes.iter().filter(|node| node.id != plan.first_node);
    let peers = others.map(|node| PeerConfig {
        node: node.id,
        region: node.region.clone(),
        address: node.address(node.ports.peer),
        grpc: node.address(node.ports.grpc),
        untrusted: !node.role.has_sealing_key(),
    });
    config.peers = peers.collect();
    backup::restore(&config, request.backup, BufReader::new(request.file), options).await?;
    for entry in list(&staging.dir)? {
        File::open(entry.path)?.sync_all()?;
    }
    Ok(File::open(&staging.dir)?.sync_all()?)
}

fn list(dir: &Path) -> Result<Vec<tidegate_files::Entry>, String> {
    InputDir::open(dir).and_then(|input| input.entries(dir)).map_err(read_error(dir))
}

/// Writes a complete layout to [`RESTORE_READY`], or nothing.
async fn stage(layout: &Layout, mut request: Request) -> Result<(), BoxError> {
    let directory = request.backup.directory()?;
    let saved = match request.backup.settings(&request.safe.keys) {
        Err(BackupError::UnreadableSettings) if request.allow_unreadable => None,
        result => result?,
    };
    let description = core::mem::take(&mut request.description);
    let plan = Plan::new(&directory, saved.as_ref(), description, &mut free_ports)?;
    let has_safe = request.safe.is_at(&layout.path("safe"));
    check_unused(layout, &plan, has_safe)?;

    let staging = Layout::new(layout.path(RESTORE_STAGING));
    let mut draft = Draft {
        request: &request,
        plan: &plan,
        files: NewFiles::new(&staging.dir),
        options: RestoreOptions {
            allow_unreadable: request.allow_unreadable,
            groups: plan.groups.clone(),
            spares: plan.spares.clone(),
            new_keys: Vec::new(),
            blocks: request.blocks.clone(),
        },
        report: Report {
            backup_id: request.backup.header().backup_id.clone(),
            blocks_fingerprint: request.blocks_fingerprint.clone(),
            first_node: plan.first_node,
            ..Report::default()
        },
    };
    let config = draft.add_all(&directory, saved.as_ref(), has_safe)?;
    let Draft { files, options, .. } = draft;
    if exists(&staging.dir) {
        fs::remove_dir_all(&staging.dir).map_err(write_error(&staging.dir))?;
    }
    files.write()?;
    if let Err(error) = write_store(&staging, &plan, config, request, &options).await {
        // It contains a copy of the safe.
        let _removed = fs::remove_dir_all(&staging.dir);
        return Err(error);
    }
    move_into(&layout.dir, &staging.dir, RESTORE_READY)
}

/// Moves a complete layout into place, if there is one.
fn finish(layout: &Layout) -> Result<(), BoxError> {
    let ready = layout.path(RESTORE_READY);
    if !exists(&ready) {
        return Ok(());
    }
    for entry in list(&ready)? {
        let target = layout.path(&entry.name);
        if exists(&target) {
            return Err(format!("`{}` already exists: move it away", target.display()).into());
        }
        move_into(&layout.dir, &entry.path, &entry.name)?;
    }
    fs::remove_dir(&ready).map_err(write_error(&ready))?;
    Ok(File::open(&layout.dir)?.sync_all()?)
}

/// Returns the report of the restore that wrote the directory, if its store is still there.
fn stored_report(layout: &Layout) -> Option<Report> {
    let text = read_in(&layout.dir, &layout.path(REPORT)).ok()?;
    let report: Report = serde_json::from_str(&text).ok()?;
    list(&layout.path(format!("n{}/data", report.first_node))).ok()?.first()?;
    Some(report)
}

/// Restores a backup into `layout`. Also returns false if an earlier attempt had done that.
pub(crate) async fn restore(layout: &Layout, request: Request) -> Result<(Report, bool), BoxError> {
    let _lock = standalone::lock(&layout.dir)?;
    finish(layout)?;
    let is_same = |report: &Report| {
        report.backup_id == request.backup.header().backup_id
            && report.blocks_fingerprint == request.blocks_fingerprint
    };
    if let Some(report) = stored_report(layout).filter(is_same) {
        return Ok((report, false));
    }
    Box::pin(stage(layout, request)).await?;
    finish(layout)?;
    Ok((stored_report(layout).ok_or("the restored directory has been changed")?, true))
}
