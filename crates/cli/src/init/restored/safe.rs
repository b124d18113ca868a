//! The keys that a restore takes from the `safe` directory of the original cluster.

use std::path::{Path, PathBuf};

use rcgen::KeyPair;
use tidegate_authn::ClusterKey;

use crate::{
    BoxError,
    files::{exists, read},
    init::{NodeKeys, ca::Ca, files::NewFiles},
};

/// The contents of a safe.
pub(crate) struct Safe {
    dir: PathBuf,
    /// The cluster keys, with the sealing keys.
    pub(crate) keys: ClusterKey,
    pub(super) node_keys: NodeKeys,
    pub(super) ca: Ca,
    /// Not set for the operator's own CA, whose key is never copied.
    ca_key: Option<String>,
    recovery_key: String,
}

impl Safe {
    /// Reads a safe. `ca` takes the place of its CA.
    pub(crate) fn read(dir: &Path, ca: Option<Ca>) -> Result<Self, BoxError> {
        let invalid = |name: &str, reason: String| {
            format!("invalid key `{}`: {reason}", dir.join(name).display())
        };
        let cluster = read(&dir.join("cluster.key"))?;
        let sealing = read(&dir.join("sealing.key"))?;
        let keys = ClusterKey::from_hex(&cluster)
            .map_err(|error| invalid("cluster.key", error.to_string()))?
            .with_sealing_keys(&sealing)
            .map_err(|error| invalid("sealing.key", error.to_string()))?;
        let recovery_key = read(&dir.join("recovery.pem"))?;
        let recovery_public = KeyPair::from_pem(&recovery_key)
            .map_err(|_| invalid("recovery.pem", "not a PEM private key".to_owned()))?
            .public_key_pem();
        let key_path = dir.join("ca.key");
        let (ca, ca_key) = match ca {
            Some(ca) => (ca, None),
            None if exists(&key_path) => {
                (Ca::load(&dir.join("ca.pem"), &key_path)?, Some(read(&key_path)?))
            }
            None => {
                let path = key_path.display();
                return Err(format!("`{path}` does not exist: pass --ca-cert and --ca-key").into());
            }
        };
        let node_keys = NodeKeys { cluster, sealing: Some(sealing), recovery_public };
        Ok(Self { dir: dir.to_owned(), keys, node_keys, ca, ca_key, recovery_key })
    }

    /// Returns true if `path` is this safe's directory.
    pub(crate) fn is_at(&self, path: &Path) -> bool {
        path.canonicalize().is_ok_and(|path| self.dir.canonicalize().is_ok_and(|own| own == path))
    }

    /// Adds the safe of the restored cluster.
    pub(super) fn copy_to(&self, files: &mut NewFiles, operator_secret: &str) {
        files.add("safe/ca.pem", self.ca.bundle());
        if let Some(key) = &self.ca_key {
            files.add("safe/ca.key", key);
        }
        files.add("safe/cluster.key", &self.node_keys.cluster);
        if let Some(key) = &self.node_keys.sealing {
            files.add("safe/sealing.key", key);
        }
        files.add("safe/recovery.pem", &self.recovery_key);
        files.add("safe/operator.secret", operator_secret);
    }
}
