//! The files of a production cluster, as written by `tidegate init`.
//!
//! A [`topology::Topology`] is validated first, then all files are generated in memory, and only
//! then written. A secret is never overwritten, and a failed run removes the files that it created.

pub(crate) mod ca;
mod files;
mod homes;
pub(crate) mod invitation;
pub(crate) mod members;
mod render;
pub(crate) mod restored;
pub mod standalone;
pub(crate) mod topology;

use std::{
    fs,
    path::{Path, PathBuf},
};

use rand::{
    RngExt,
    distr::{Alphanumeric, SampleString},
};
use rcgen::KeyPair;
use tidegate_cluster::config::BOOTSTRAP_PERMIT;

use self::{
    ca::Ca,
    files::{NewFiles, replace},
    topology::{Node, NodeSpec, Role, Topology},
};
use crate::{BoxError, files::read_in, profile::Profile, redact};

const TOPOLOGY: &str = "admin/topology.toml";
const TARGETS: &str = "admin/targets.json";
const PROFILE: &str = "admin/profile.toml";

/// The keys that nodes receive.
struct NodeKeys {
    cluster: String,
    /// Not loaded for read replicas.
    sealing: Option<String>,
    recovery_public: String,
}

/// The output directory of `tidegate init`.
pub(crate) struct Layout {
    dir: PathBuf,
}

fn random_key() -> String {
    format!("{}\n", hex::encode(rand::rng().random::<[u8; 32]>()))
}

impl Layout {
    pub(crate) fn new(dir: PathBuf) -> Self {
        Self { dir }
    }

    /// Returns the path of a file or directory in the layout.
    pub(crate) fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.dir.join(name)
    }

    /// Reads the topology of an existing layout.
    pub(crate) fn topology(&self) -> Result<Topology, BoxError> {
        let path = self.path(TOPOLOGY);
        let topology: Topology = redact::parse_toml(&read_in(&self.dir, &path)?)
            .map_err(|error| format!("invalid topology `{}`: {error}", path.display()))?;
        topology.check()?;
        Ok(topology)
    }

    /// Loads the CA from the `safe` directory.
    pub(crate) fn ca(&self) -> Result<Ca, BoxError> {
        let key = self.path("safe/ca.key");
        if !key.exists() {
            let key = key.display();
            return Err(format!(
                "`{key}` does not exist: put the safe directory back, or pass --ca-cert and \
                 --ca-key"
            )
            .into());
        }
        Ca::load(&self.path("safe/ca.pem"), &key)
    }

    /// Writes a new cluster. Generates a CA unless one is given; the key of a given CA is not
    /// copied.
    pub(crate) fn create(&self, topology: &Topology, ca: Option<Ca>) -> Result<(), BoxError> {
        let mut files = NewFiles::new(&self.dir);
        let ca = if let Some(ca) = ca {
            ca
        } else {
            let (ca, key) = Ca::generate(&topology.cluster, ca::CA_DAYS)?;
            files.add("safe/ca.key", key);
            ca
        };
        let recovery = KeyPair::generate_for(&rcgen::PKCS_ED25519)?;
        let sealing = random_key();
        let keys = NodeKeys {
            cluster: random_key(),
            sealing: Some(sealing.clone()),
            recovery_public: recovery.public_key_pem(),
        };
        let account = topology.operator_account.parse()?;
        let key_id = tidegate_model::ids::access_key_id(account, &rand::rng().random());
        let secret = Alphanumeric.sample_string(&mut rand::rng(), 40);

        files.add("safe/ca.pem", ca.bundle());
        files.add("safe/cluster.key", &keys.cluster);
        files.add("safe/sealing.key", sealing);
        files.add("safe/recovery.pem", recovery.serialize_pem());
        files.add("safe/operator.secret", &secret);
        let directory_voters = topology.voter_layout()?.directory;
        for node in &topology.nodes {
            let is_voter = directory_voters.contains(&node.id);
            let config = render::node_config(topology, node, is_voter.then_some(key_id.as_str()));
            add_node_files(&mut files, topology, node, &ca, &keys, config)?;
            if is_voter {
                files.add(format!("n{}/operator.secret", node.id), &secret);
            }
        }
        // A directory that is copied to another machine gets no permit: the original would keep it,
        // and pass it on to that machine's replacement.
        if let Some(first) = topology.nodes.first().filter(|node| node.is_loopback()) {
            files.add(format!("n{}/data/{BOOTSTRAP_PERMIT}", first.id), "");
        }
        let profile = Profile {
            access_key_id: key_id,
            secret_access_key: secret,
            ca: Some("ca.pem".into()),
            endpoints: topology.nodes.iter().map(|n| render::endpoint(topology, n)).collect(),
            ..Profile::default()
        };
        files.add("admin/ca.pem", ca.bundle());
        files.add(PROFILE, toml::to_string(&profile)?);
        files.add(TARGETS, render::prometheus_targets(topology));
        files.add(TOPOLOGY, toml::to_string(topology)?);
        files.write()
    }

    /// Writes the directory of one more read replica, and adds it to the topology and the profile.
    pub(crate) fn add_replica(&self, spec: NodeSpec, ca: &Ca) -> Result<Node, BoxError> {
        let mut topology = self.topology()?;
        let node = topology.add(Role::Replica, spec, &mut crate::ports::free_ports)?;
        topology.check()?;
        let mut profile = self.profile(PROFILE)?;
        let safe = |name: &str| {
            read_in(&self.path("safe"), &self.path("safe").join(name))
                .map_err(|error| format!("{error}; put the safe directory back to add a node"))
        };
        let keys = NodeKeys {
            cluster: safe("cluster.key")?,
            sealing: None,
            recovery_public: KeyPair::from_pem(&safe("recovery.pem")?)?.public_key_pem(),
        };
        let mut files = NewFiles::new(&self.dir);
        let config = render::node_config(&topology, &node, None);
        add_node_files(&mut files, &topology, &node, ca, &keys, config)?;
        files.write()?;
        profile.endpoints.push(render::endpoint(&topology, &node));
        self.save(&topology, &profile)?;
        Ok(node)
    }

    /// Moves a cluster's only node to `host`, in its settings, its certificate and the profile.
    pub(crate) fn set_host(&self, host: &str, ca: &Ca) -> Result<Node, BoxError> {
        let (mut topology, mut profile) = (self.topology()?, self.profile(PROFILE)?);
        let node = topology.set_host(host)?;
        let name = format!("n{}/node.toml", node.id);
        let mut config: toml::Table =
            redact::parse_toml(&read_in(&self.dir, &self.path(&name))?)
                .map_err(|error| format!("invalid settings `{name}`: {error}"))?;
        let addresses: toml::Table = render::listen_section(&node).parse()?;
        let addresses = addresses.get("listen").and_then(toml::Value::as_table);
        let listen = config.get_mut("listen").and_then(toml::Value::as_table_mut);
        let listen = listen.ok_or_else(|| format!("`{name}` has no [listen] section"))?;
        listen.retain(|key, _| !key.starts_with("advertised_"));
        listen.extend(addresses.cloned().unwrap_or_default());
        profile.endpoints = vec![render::endpoint(&topology, &node)];
        self.save(&topology, &profile)?;
        self.renew(ca)?;
        replace(&self.dir, &name, &toml::to_string(&config)?)?;
        Ok(node)
    }

    /// Replaces the certificate of every node. An invited node keeps its key, which only its
    /// machine has. Any other gets a new key, unless [`Self::reissue`] can keep the old one.
    pub(crate) fn renew(&self, ca: &Ca) -> Result<Topology, BoxError> {
        let topology = self.topology()?;
        let mut new_keys = NewFiles::new(&self.dir);
        let mut replacements = Vec::new();
        for node in &topology.nodes {
            let certificate = if let Some(text) = &node.machine_key {
                let key = invitation::MachineKey::parse(text)?.certificate_key()?;
                ca.issue(&topology, node, &key)?
            } else if let Some(certificate) = self.reissue(ca, &topology, node)? {
                certificate
            } else {
                let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
                let name = format!("n{}/node.key", node.id);
                if fs::exists(self.path(&name))? {
                    replacements.push((name, key.serialize_pem()));
                } else {
                    new_keys.add(name, key.serialize_pem());
                }
                ca.issue(&topology, node, &key)?
            };
            replacements.push((format!("n{}/node.pem", node.id), certificate));
        }
        new_keys.write()?;
        for (name, text) in replacements {
            replace(&self.dir, &name, &text)?;
        }
        Ok(topology)
    }

    /// Issues a certificate for a node's existing key, so that only one file changes. Returns
    /// `None` if the key is not here, or if `ca` did not certify it before: a new CA must shut out
    /// a thief of the old keys.
    fn reissue(
        &self,
        ca: &Ca,
        topology: &Topology,
        node: &Node,
    ) -> Result<Option<String>, BoxError> {
        let key_path = self.path(format!("n{}/node.key", node.id));
        let old_path = self.path(format!("n{}/node.pem", node.id));
        if !fs::exists(&key_path)? || !fs::exists(&old_path)? {
            return Ok(None);
        }
        let key = KeyPair::from_pem(&read_in(&self.dir, &key_path)?)
            .map_err(|_| format!("`{}` is not a PEM private key", key_path.display()))?;
        let certificate = ca.issue(topology, node, &key)?;
        let is_same_ca = ca::have_same_issuer(&read_in(&self.dir, &old_path)?, &certificate);
        Ok(is_same_ca.then_some(certificate))
    }

    /// Reads a profile without resolving its relative paths.
    fn profile(&self, name: &str) -> Result<Profile, BoxError> {
        let path = self.path(name);
        Ok(redact::parse_toml(&read_in(&self.dir, &path)?)
            .map_err(|error| format!("invalid profile `{}`: {error}", path.display()))?)
    }

    fn save(&self, topology: &Topology, profile: &Profile) -> Result<(), BoxError> {
        self.save_topology(topology)?;
        replace(&self.dir, PROFILE, &toml::to_string(profile)?)
    }

    /// Writes the topology last, so that a command that was interrupted writes both files again.
    fn save_topology(&self, topology: &Topology) -> Result<(), BoxError> {
        replace(&self.dir, TARGETS, &render::prometheus_targets(topology))?;
        replace(&self.dir, TOPOLOGY, &toml::to_string(topology)?)
    }
}

fn add_node_files(
    files: &mut NewFiles,
    topology: &Topology,
    node: &Node,
    ca: &Ca,
    keys: &NodeKeys,
    config: String,
) -> Result<(), BoxError> {
    let path = |name: &str| format!("n{}/{name}", node.id);
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    files.add(path("node.toml"), config);
    files.add(path("ca.pem"), ca.bundle());
    files.add(path("node.pem"), ca.issue(topology, node, &key)?);
    files.add(path("node.key"), key.serialize_pem());
    files.add(path("cluster.key"), &keys.cluster);
    files.add(path("recovery.pub.pem"), &keys.recovery_public);
    if let Some(sealing) = keys.sealing.as_ref().filter(|_| node.role.has_sealing_key()) {
        files.add(path("sealing.key"), sealing);
    }
    Ok(())
}
