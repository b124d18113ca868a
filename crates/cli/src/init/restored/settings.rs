//! Applies the settings in a backup to the restored nodes and to `tidegate serve`.
//!
//! A node wrote these settings, so they never choose the name of a file here. Each file gets a
//! fixed name in the directory.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use tidegate_base::text::escape;
use tidegate_cluster::config::{
    BackupSettings, FederationConfig, NodeConfig, RaftConfig,
    audit::{AuditConfig, SinkConfig},
};
use tidegate_model::version::SAFE_DEFAULTS_VERSION;
use toml::{Table, Value};

use super::plan::Plan;
use crate::{
    BoxError,
    init::{
        files::NewFiles,
        render,
        standalone::saved::{self, is_setting},
        topology::Node,
    },
};

/// The default of `federation.saml_recipients` until version 0.2.
const FORMER_SAML_RECIPIENTS: [&str; 2] =
    ["https://signin.aws.amazon.com/saml", "urn:amazon:webservices"];

/// Adds to `target` the values of `new` that differ from `old`.
fn add_changes(target: &mut Table, old: &Table, new: Table) {
    for (key, value) in new {
        match (old.get(&key), value) {
            (Some(old), value) if *old == value => {}
            (Some(Value::Table(old)), Value::Table(new)) => {
                if let Value::Table(section) = target.entry(key).or_insert(Table::new().into()) {
                    add_changes(section, old, new);
                }
            }
            (_, value) => drop(target.insert(key, value)),
        }
    }
}

/// Returns a node's settings, and the text of its `node.toml`. `change` edits those that `init`
/// would write. Defaults stay out of the text.
pub(super) fn node_config(
    plan: &Plan,
    node: &Node,
    change: impl FnOnce(&mut NodeConfig),
) -> Result<(NodeConfig, String), BoxError> {
    let rendered = render::node_config(&plan.topology, node, None);
    let defaults = NodeConfig::from_toml(&rendered)?;
    let mut config = defaults.clone();
    change(&mut config);
    if config == defaults {
        return Ok((config, rendered));
    }
    config.check()?;
    let mut old = Table::try_from(&defaults)?;
    old.insert("audit".to_owned(), Value::try_from(&defaults.audit)?);
    let mut table: Table = rendered.parse()?;
    add_changes(&mut table, &old, Table::try_from(&config)?);
    Ok((config, toml::to_string(&table)?))
}

/// Writes the files of a backup's settings, and notes what the operator must check.
pub(super) struct Importer<'a> {
    pub(super) backup: &'a BackupSettings,
    pub(super) files: &'a mut NewFiles,
    pub(super) notes: &'a mut Vec<String>,
}

impl Importer<'_> {
    /// Copies the file that a setting names to `name` in a node's directory.
    fn copy(&mut self, node: &Node, path: Option<&Path>, name: &str) -> Option<PathBuf> {
        let (path, target) = (path?, format!("n{}/{name}", node.id));
        if let Some(text) = self.backup.files.get(path) {
            self.files.add(target, text);
        } else {
            let path = path.display().to_string();
            self.notes.push(format!("The backup lacks `{}`: copy it to {target}.", escape(&path)));
        }
        Some(name.into())
    }

    /// Returns the operator's sinks that `node` delivers to. The first node takes over those whose
    /// node is gone, or is now a read replica.
    fn sinks(&mut self, plan: &Plan, node: &Node) -> Vec<SinkConfig> {
        let mut sinks = Vec::new();
        for (index, sink) in self.backup.node.audit.sinks.iter().enumerate() {
            let mut trusted = plan.topology.nodes.iter().filter(|n| n.role.has_sealing_key());
            let owner = trusted.find(|n| n.id == sink.node).map_or(plan.first_node, |n| n.id);
            if owner == node.id {
                let secret_file =
                    self.copy(node, sink.secret_file.as_deref(), &format!("sink-{index}.secret"));
                let name = escape(&sink.name);
                self.notes.push(format!("Check the sink `{name}` in n{owner}/node.toml."));
                sinks.push(SinkConfig { node: owner, secret_file, ..sink.clone() });
            }
        }
        sinks
    }

    /// Applies the settings that do not depend on a node's identity, address or disk.
    pub(super) fn apply(&mut self, plan: &Plan, node: &Node, config: &mut NodeConfig) {
        let BackupSettings { node: old, serve, .. } = self.backup;
        config.allow_unknown_actions = old.allow_unknown_actions;
        config.store = old.store.clone();
        config.gossip = old.gossip.clone();
        config.limits = old.limits.clone();
        config.telemetry = old.telemetry.clone();
        config.proxy = old.proxy.clone();
        config.listen.proxies.clone_from(&old.listen.proxies);
        config.listen.trusted_proxies.clone_from(&old.listen.trusted_proxies);
        config.console.former_names.clone_from(&old.console.former_names);
        config.console.storage_url.clone_from(&old.console.storage_url);
        // The default is that of the build that wrote the backup, and would block upgrades.
        let apply_version_max = config.raft.apply_version_max;
        config.raft = RaftConfig { apply_version_max, ..old.raft.clone() };
        // The flag is restored as a flag, so that removing it turns the setting off.
        let flag = serve.as_ref().and_then(|s| s.values.get(saved::PRIVATE_PROVIDERS_VARIABLE));
        let has_flag = flag.is_some_and(|value| value == "true");
        config.federation = FederationConfig {
            private_providers: old.federation.private_providers && !has_flag,
            issuer_url: config.federation.issuer_url.clone(),
            ca: self.copy(node, old.federation.ca.as_deref(), "federation-ca.pem"),
            ..old.federation.clone()
        };
        // A backup of version 0.2 lists that version's default, which accepts responses for AWS.
        if old.raft.apply_version_max < SAFE_DEFAULTS_VERSION
            && old.federation.saml_recipients == FORMER_SAML_RECIPIENTS
        {
            config.federation.saml_recipients.clear();
        }
        let is_trusted = node.role.has_sealing_key();
        config.audit = AuditConfig {
            directory: None,
            keep: config.audit.keep,
            bytes_max: if is_trusted { old.audit.bytes_max } else { None },
            ca: self.copy(node, old.audit.ca.as_deref(), "audit-ca.pem"),
            sinks: self.sinks(plan, node),
            ..old.audit.clone()
        };
        let certificate = old.console.certificate.as_deref();
        let mut serve_files = serve.iter().flat_map(|serve| serve.files.values());
        let is_from_serve = serve_files.any(|path| Some(path.as_path()) == certificate);
        if is_trusted && !is_from_serve && config.console.url == old.console.url {
            config.console.certificate = self.copy(node, certificate, "console.pem");
            config.console.key = self.copy(node, old.console.key.as_deref(), "console.key");
        }
    }

    /// Writes the settings of `tidegate serve`, if the backup has them.
    pub(super) fn add_serve_settings(&mut self) -> Result<(), BoxError> {
        let Some(serve) = &self.backup.serve else { return Ok(()) };
        if !serve.values.keys().chain(serve.files.keys()).all(|name| is_setting(name)) {
            return Err("the backup has a setting that does not belong to `tidegate serve`".into());
        }
        let mut values: BTreeMap<String, String> = serve.values.clone();
        for (name, path) in &serve.files {
            let target = format!("{}/{}", saved::FILES, name.to_ascii_lowercase());
            if let Some(text) = self.backup.files.get(path) {
                self.files.add(&target, text);
            } else {
                self.notes.push(format!("The backup lacks the file {target}: put it there."));
            }
            values.insert(name.clone(), target);
        }
        self.files.add(saved::SETTINGS, saved::HEADER.to_owned() + &toml::to_string(&values)?);
        let shown = values.iter().filter(|(name, _)| !name.contains("ACCESS_KEY"));
        let lines = shown.map(|(name, value)| ["\n  ", name, "=", &escape(value)].concat());
        let lines: String = lines.collect();
        self.notes
            .push(format!("{} has the store's key and these settings:{lines}", saved::SETTINGS));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tidegate_cluster::config::ServeSettings;

    use super::*;
    use crate::init::topology::Description;

    fn plan() -> Plan {
        let (topology, _) = Description::default().resolve("prod", &mut |_| Ok(vec![])).unwrap();
        Plan { topology, groups: BTreeMap::new(), spares: BTreeMap::new(), first_node: 1 }
    }

    fn backup(plan: &Plan) -> BackupSettings {
        BackupSettings::of(&node_config(plan, &plan.topology.nodes[0], |_| {}).unwrap().0)
    }

    #[test]
    fn paths_in_a_backup_are_replaced_and_defaults_are_omitted() {
        let (plan, dir) = (plan(), tempfile::tempdir().unwrap());
        let mut backup = backup(&plan);
        backup.node.data = "/outside".into();
        backup.node.audit.directory = Some("/outside".into());
        backup.node.audit.ca = Some("../../outside".into());
        backup.node.audit.retention_days = 500;
        backup.node.raft.apply_version_max = 2;
        backup.node.federation.saml_recipients = FORMER_SAML_RECIPIENTS.map(str::to_owned).into();
        backup.files.insert("../../outside".into(), "text".to_owned());
        let mut files = NewFiles::new(dir.path());
        let mut importer = Importer { backup: &backup, files: &mut files, notes: &mut Vec::new() };
        let node = &plan.topology.nodes[0];
        let (config, text) = node_config(&plan, node, |c| importer.apply(&plan, node, c)).unwrap();
        files.write().unwrap();
        assert_eq!(NodeConfig::from_toml(&text).unwrap(), config);
        assert!(text.contains("retention_days = 500"), "{text}");
        assert!(!text.contains("outside") && !text.contains("search_days"), "{text}");
        assert!(!text.contains("saml_recipients"), "{text}");
        assert!(dir.path().join("n1/audit-ca.pem").exists());
    }

    #[test]
    fn foreign_variables_are_rejected() {
        for name in ["LD_PRELOAD", "TIDEGATE_SERVE_/../../x", "TIDEGATE_SERVE_DIR"] {
            let files = [(name.to_owned(), "file".into())].into();
            let serve = Some(ServeSettings { files, ..ServeSettings::default() });
            let backup = BackupSettings { serve, ..backup(&plan()) };
            let files = &mut NewFiles::new(Path::new("unused"));
            let mut importer = Importer { backup: &backup, files, notes: &mut Vec::new() };
            assert!(importer.add_serve_settings().is_err(), "{name}");
        }
    }
}
