//! Seals a node's settings for the header of a backup, and opens them for a restore.

use std::{
    fs::File,
    io::{self, Read as _},
    path::{Path, PathBuf},
};

use tidegate_authn::{ClusterKey, cluster_key_id};
use tidegate_cluster::{Cluster, config::BackupSettings};
use tidegate_net::blocking;
use tidegate_service::ServiceError;

use super::{Backup, BackupError};

/// The associated data of the sealed settings.
const OWNER: &str = "backup settings";
/// The size limit of all files in a backup's settings.
const FILES_BYTES_MAX: usize = 1 << 20;

fn read_file(path: &Path, bytes_max: usize) -> io::Result<String> {
    // Opening a pipe could block.
    if !path.metadata()?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    let mut text = String::new();
    File::open(path)?.take(bytes_max as u64 + 1).read_to_string(&mut text)?;
    if text.len() > bytes_max {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    Ok(text)
}

/// Adds the current contents of the files, since certificates change while a node runs.
fn with_files(mut settings: BackupSettings) -> BackupSettings {
    let paths: Vec<PathBuf> = settings.paths().map(Path::to_owned).collect();
    let mut room = FILES_BYTES_MAX;
    for path in paths {
        match read_file(&path, room) {
            Ok(text) => {
                room -= text.len();
                settings.files.insert(path, text);
            }
            Err(error) => {
                tracing::warn!(%error, path = %path.display(), "a backup omits this file");
            }
        }
    }
    settings
}

/// Returns this node's sealed settings. They are empty without a sealing key, because every read
/// replica could otherwise decrypt or forge them.
pub(super) async fn seal(cluster: &Cluster) -> Result<Vec<u8>, ServiceError> {
    if !cluster.cluster_key().has_sealing_keys() {
        return Ok(Vec::new());
    }
    let settings = BackupSettings::of(&cluster.config);
    let settings = blocking::run(cluster.platform.as_ref(), move || with_files(settings)).await;
    let Ok(text) = settings.map_err(ServiceError::internal)?.to_toml() else {
        tracing::warn!("a backup omits the settings, because TOML cannot represent them");
        return Ok(Vec::new());
    };
    let mut nonce = [0; 12];
    cluster.platform.entropy(&mut nonce);
    let sealed = cluster.cluster_key().seal_secret(OWNER, text.as_bytes(), nonce, None);
    sealed.map_err(ServiceError::internal)
}

impl Backup {
    /// Returns the settings of the node that wrote the directory. Version 0.1 stored none.
    ///
    /// # Errors
    ///
    /// Fails unless one of the sealing keys in `key` has sealed them.
    pub fn settings(&self, key: &ClusterKey) -> Result<Option<BackupSettings>, BackupError> {
        let sealed = &self.header().sealed_settings;
        if sealed.is_empty() {
            return Ok(None);
        }
        if cluster_key_id(sealed).is_some() {
            return Err(BackupError::UnreadableSettings);
        }
        let plain = key.open_secret(OWNER, sealed).map_err(|_| BackupError::UnreadableSettings)?;
        let settings = str::from_utf8(&plain).ok().and_then(BackupSettings::from_toml);
        settings.map(Some).ok_or_else(|| BackupError::Unsupported("unknown settings".to_owned()))
    }
}
