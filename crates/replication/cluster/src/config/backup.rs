//! The settings that a node adds to each backup, so that a restore needs only the safe besides.

use std::{
    collections::BTreeMap,
    fmt,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use super::NodeConfig;

/// The settings of `tidegate serve`, by the names of their environment variables.
#[derive(Clone, Default, Deserialize, Serialize, PartialEq)]
pub struct ServeSettings {
    /// The plain values, which include the store's key.
    pub values: BTreeMap<String, String>,
    /// The settings that name a file to read.
    pub files: BTreeMap<String, PathBuf>,
}

impl fmt::Debug for ServeSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServeSettings").finish_non_exhaustive()
    }
}

/// The settings in a backup. They contain secrets, so they are sealed with the sealing key.
#[derive(Deserialize, Serialize)]
#[expect(missing_debug_implementations, reason = "contains secrets")]
pub struct BackupSettings {
    /// The configuration of the directory voter that wrote the backup.
    pub node: NodeConfig,
    /// Set if `tidegate serve` ran that node.
    pub serve: Option<ServeSettings>,
    /// The contents of the [`Self::paths`] that the node could read. A path only identifies a file
    /// here, and must never be opened by the reader of a backup.
    pub files: BTreeMap<PathBuf, String>,
}

impl BackupSettings {
    /// Returns the settings of a node, without the contents of their files.
    pub fn of(config: &NodeConfig) -> Self {
        let mut node = NodeConfig { bootstrap: None, peers: Vec::new(), ..config.clone() };
        // A restored node has another directory.
        for sink in node.audit.sinks.iter_mut().filter(|sink| sink.kind == "folder") {
            if let Ok(folder) = std::path::absolute(&sink.address) {
                sink.address = folder.display().to_string();
            }
        }
        Self { serve: node.serve.take(), node, files: BTreeMap::new() }
    }

    /// Returns the files that a restore cannot derive from the safe. The node's own keys are not
    /// among them.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        let NodeConfig { audit, console, federation, .. } = &self.node;
        let serve = self.serve.iter().flat_map(|serve| serve.files.values());
        let single = [&console.certificate, &console.key, &federation.ca, &audit.ca];
        let sinks = audit.sinks.iter().map(|sink| &sink.secret_file);
        serve.chain(single.into_iter().chain(sinks).flatten()).map(PathBuf::as_path)
    }

    /// Serializes the settings.
    pub fn to_toml(&self) -> Result<String, toml::ser::Error> {
        toml::to_string(self)
    }

    /// Parses the settings. There is no error, because it could quote a secret.
    pub fn from_toml(text: &str) -> Option<Self> {
        toml::from_str(text).ok()
    }
}
