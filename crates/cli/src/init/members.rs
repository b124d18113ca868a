//! Changes to a layout as nodes join and leave a running cluster.

use std::{
    collections::BTreeMap,
    fs::File,
    path::{Path, PathBuf},
};

use rcgen::KeyPair;
use tidegate_authn::ClusterKey;
use tidegate_proto::{cluster::v1::DescribeNodeResponse, membership::v1::ListEndpointsResponse};

use super::{
    Layout, PROFILE, TOPOLOGY,
    ca::Ca,
    invitation::MachineKey,
    render,
    topology::{Node, NodeSpec, Role, Topology},
};
use crate::{
    BoxError,
    files::{exists, read_in, write_error},
    profile::Profile,
};

/// The keys that an invited node receives.
pub(crate) struct SafeKeys {
    dir: PathBuf,
    cluster: String,
    /// Not loaded for a read replica.
    sealing: Option<String>,
    recovery_public: String,
}

impl SafeKeys {
    /// Reads the keys that `role` needs from the safe.
    pub(crate) fn read(dir: &Path, role: Role) -> Result<Self, BoxError> {
        let read = |name: &str| {
            read_in(dir, &dir.join(name))
                .map_err(|error| format!("{error}; put the safe directory back, or pass --safe"))
        };
        Ok(Self {
            dir: dir.to_owned(),
            cluster: read("cluster.key")?,
            sealing: role.has_sealing_key().then(|| read("sealing.key")).transpose()?,
            recovery_public: KeyPair::from_pem(&read("recovery.pem")?)?.public_key_pem(),
        })
    }

    /// Fails if the keys are not those that a running node uses, as after a rotation.
    pub(crate) fn check(&self, node: &DescribeNodeResponse) -> Result<(), BoxError> {
        let mut key = ClusterKey::from_hex(&self.cluster)?;
        if let Some(sealing) = &self.sealing {
            key = key.with_sealing_keys(sealing)?;
        }
        let name = |id: u32| format!("{id:08x}");
        let lacks =
            |used: &[String], own: Vec<String>| used.first().is_some_and(|id| !own.contains(id));
        let outdated = if lacks(&node.cluster_keys, key.ids().map(name).collect()) {
            "cluster.key"
        } else if self.sealing.is_some()
            && lacks(&node.sealing_keys, key.sealing_keys().map(name).collect())
        {
            "sealing.key"
        } else {
            return Ok(());
        };
        let (path, node) = (self.dir.join(outdated), &node.node);
        Err(format!("`{}` is not the key that {node} uses; update the safe", path.display()).into())
    }
}

impl Layout {
    /// Returns the layout that a profile belongs to: the one whose `admin` directory has the
    /// profile itself or its CA file.
    pub(crate) fn of_profile(path: &Path, profile: &Profile) -> Option<Self> {
        let path = std::path::absolute(path).ok()?;
        [Some(&path), profile.ca.as_ref()].into_iter().flatten().find_map(|file| {
            let admin = file.parent().filter(|directory| directory.ends_with("admin"))?;
            let layout = Self::new(admin.parent()?.to_owned());
            exists(&layout.path(TOPOLOGY)).then_some(layout)
        })
    }

    /// Keeps other commands from changing the topology until the file is dropped.
    pub(crate) fn lock(&self) -> Result<File, BoxError> {
        let admin = self.path("admin");
        let lock = File::open(&admin).map_err(write_error(&admin))?;
        lock.lock().map_err(write_error(&admin))?;
        Ok(lock)
    }

    /// Drops the nodes that have left the cluster, and adds the invited nodes that have become
    /// voters or standbys to the admin profile. Returns whether anything changed.
    pub(crate) fn follow(&self, cluster: &ListEndpointsResponse) -> Result<bool, BoxError> {
        let _lock = self.lock()?;
        let mut topology = self.topology()?;
        let find = |node: &Node| {
            let address = node.address(node.ports.grpc);
            cluster.endpoints.iter().find(|e| e.id == node.id && e.client_address == address)
        };
        // A restored copy of the cluster can have the same CA and credentials.
        if topology.nodes.iter().all(|node| find(node).is_none()) {
            return Ok(false);
        }
        let mut trusted = topology.nodes.clone();
        trusted.retain(|node| node.machine_key.is_some() && find(node).is_some_and(|e| e.trusted));
        let mut removed: Vec<u64> = topology.nodes.iter().map(|node| node.id).collect();
        removed.retain(|id| cluster.removed.contains(id));
        for id in &removed {
            topology.remove(*id)?;
        }
        let has_changed = self.update_profile(&topology, &trusted)?;
        if !removed.is_empty() {
            self.save_topology(&topology)?;
        }
        Ok(has_changed || !removed.is_empty())
    }

    /// Adds `trusted` to the admin profile, and drops removed nodes. Returns whether it changed.
    pub(crate) fn update_profile(
        &self,
        topology: &Topology,
        trusted: &[Node],
    ) -> Result<bool, BoxError> {
        // The operator may have moved the admin profile, which has the root user's key.
        if !exists(&self.path(PROFILE)) {
            return Ok(false);
        }
        let mut profile = self.profile(PROFILE)?;
        let before = profile.endpoints.clone();
        profile.endpoints.retain(|e| e.id().is_none_or(|id| !topology.has_removed(id)));
        for node in trusted {
            if profile.endpoints.iter().all(|endpoint| endpoint.id() != Some(node.id)) {
                profile.endpoints.push(render::endpoint(topology, node));
            }
        }
        if profile.endpoints == before {
            return Ok(false);
        }
        super::replace(&self.dir, PROFILE, &toml::to_string(&profile)?)?;
        Ok(true)
    }

    /// Returns the node of an invited machine, and records it if it is new.
    ///
    /// A machine keeps its ID if it is invited again in the same way. No other machine ever gets
    /// that ID, because the invitation has a certificate for it.
    pub(crate) fn record_invited(
        &self,
        key: &MachineKey,
        role: Role,
        spec: NodeSpec,
        cluster: &ListEndpointsResponse,
    ) -> Result<(Topology, Node), BoxError> {
        let _lock = self.lock()?;
        let mut topology = self.topology()?;
        let key = key.to_text();
        let mut used: Vec<u64> = cluster.endpoints.iter().map(|member| member.id).collect();
        used.extend(cluster.untrusted.iter().chain(&cluster.removed).chain(&cluster.evicted));
        let earlier = topology.nodes.iter().find(|n| n.machine_key.as_ref() == Some(&key)).cloned();
        match earlier {
            Some(node) if cluster.removed.contains(&node.id) => topology.remove(node.id)?,
            Some(node) if node.role == role && node.is_at(&spec) => return Ok((topology, node)),
            Some(Node { id, role, region, host, .. }) if used.contains(&id) => {
                return Err(format!(
                    "this machine has already joined as n{id}, a {role} at {region}={host}; to \
                     change that, decommission n{id} first"
                )
                .into());
            }
            // The caller has withdrawn it.
            Some(node) => topology.remove(node.id)?,
            None => {}
        }
        let node = topology.add_invited(role, spec, &key, used.into_iter().max().unwrap_or(0))?;
        self.save_topology(&topology)?;
        Ok((topology, node))
    }
}

/// Returns an invited node's settings, without `peers`.
pub(crate) fn node_settings(topology: &Topology, node: &Node) -> String {
    let mut alone = topology.clone();
    alone.nodes = vec![node.clone()];
    render::node_config(&alone, node, None)
}

/// Returns an invited node's certificates and keys, by file name.
pub(crate) fn node_files(
    topology: &Topology,
    node: &Node,
    key: &MachineKey,
    ca: &Ca,
    keys: SafeKeys,
) -> Result<BTreeMap<String, String>, BoxError> {
    let mut files = BTreeMap::from([
        ("ca.pem".to_owned(), ca.bundle().to_owned()),
        ("node.pem".to_owned(), ca.issue(topology, node, &key.certificate_key()?)?),
        ("cluster.key".to_owned(), keys.cluster),
        ("recovery.pub.pem".to_owned(), keys.recovery_public),
    ]);
    if let Some(sealing) = keys.sealing {
        files.insert("sealing.key".to_owned(), sealing);
    }
    Ok(files)
}
