//! A three-region cluster of child processes in a temporary directory.

use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    process::{Child, Command, Stdio},
    time::{Duration, Instant},
};

use rand::rngs::StdRng;
use tempfile::TempDir;
use tidegate_cli::{
    BoxError,
    commands::output::eprint,
    profile::{self, Profile},
};
use tidegate_cluster::config::LinkConfig;
use tidegate_store::SET_ASIDE_DIRECTORY;

use super::{damage, nemesis::FaultKind};
use crate::cluster::layout::{DevLayout, NetworkOptions, REGIONS};

/// Maximum time for a node to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// The number of log lines that are shown for a node that has failed.
const LOG_LINES: usize = 20;
/// The one-way delay between regions if the voters span them, in milliseconds.
const REGION_DELAY_MS: u64 = 100;

/// A cluster of child processes, which are killed on drop. Their logs and data are kept unless
/// [`Self::discard`] is called.
#[derive(Debug)]
pub(crate) struct LocalCluster {
    dir: TempDir,
    layout: DevLayout,
    nodes: Vec<u64>,
    processes: BTreeMap<u64, Child>,
    /// A description of each process that exited without being killed.
    exits: Vec<String>,
    keeps_files: bool,
    /// The initial voters.
    pub(crate) voters: Vec<u64>,
    /// The nodes that can become voters.
    pub(crate) candidates: Vec<u64>,
    /// The delays between the regions when there is no fault.
    pub(crate) links: Vec<LinkConfig>,
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        for child in self.processes.values_mut() {
            // Best effort: errors cannot be reported from `drop`.
            drop(child.kill());
            drop(child.wait());
        }
        if self.keeps_files {
            self.dir.disable_cleanup(true);
            eprint(&format!("the nodes' logs and data are in `{}`\n", self.dir.path().display()));
        }
    }
}

/// Assigns `count` nodes to three regions. The first gets the voters (at least three if possible),
/// and the rest are split evenly. For voter changes, it gets five if each other region keeps one.
pub(crate) fn regions(count: u64, changes_voters: bool) -> Vec<(String, Vec<u64>)> {
    let first = if changes_voters && count >= 7 { 5 } else { (count / 3).max(3).min(count) };
    let rest = count - first;
    let sizes = [first, rest.div_ceil(2), rest / 2];
    let mut next = 1;
    let regions = REGIONS.iter().zip(sizes).map(|((region, _), nodes)| {
        let numbers: Vec<u64> = (next..next + nodes).collect();
        next += nodes;
        ((*region).to_owned(), numbers)
    });
    regions.filter(|(_, nodes)| !nodes.is_empty()).collect()
}

/// Assigns `count` nodes to three regions in turn, so that the first three are in different ones.
fn spanning_regions(count: u64) -> Vec<(String, Vec<u64>)> {
    let nodes = |first: u64| (first..=count).step_by(REGIONS.len()).collect();
    (1..).zip(REGIONS).map(|(first, (region, _))| (region.to_owned(), nodes(first))).collect()
}

/// Returns a delay of [`REGION_DELAY_MS`] in each direction between all regions.
fn distant_links() -> Vec<LinkConfig> {
    let pairs = REGIONS.iter().flat_map(|(from, _)| REGIONS.map(|(to, _)| (*from, to)));
    let link = |(from, to): (&str, &str)| LinkConfig {
        from_region: from.to_owned(),
        to_region: to.to_owned(),
        delay_ms: REGION_DELAY_MS,
        ..LinkConfig::default()
    };
    pairs.filter(|(from, to)| from != to).map(link).collect()
}

impl LocalCluster {
    /// Starts `count` nodes in a layout that suits `faults`, and waits until all are ready.
    pub(crate) async fn start_all(count: u64, faults: &[FaultKind]) -> Result<Self, BoxError> {
        let dir = tempfile::tempdir()?;
        let layout = DevLayout::new(dir.path());
        let nodes: Vec<u64> = (1..=count).collect();
        let (regions, voters, candidates, links);
        if faults.contains(&FaultKind::Region) {
            regions = spanning_regions(count);
            voters = vec![1, 2, 3];
            candidates = nodes.clone();
            links = distant_links();
        } else {
            regions = self::regions(count, faults.contains(&FaultKind::Voters));
            voters = regions.first().map_or_default(|(_, nodes)| nodes.clone());
            candidates = voters.clone();
            links = Vec::new();
        }
        layout.create_regions(&regions, &voters, &links, &NetworkOptions::any_port())?;
        let mut local = Self {
            dir,
            layout,
            nodes,
            processes: BTreeMap::new(),
            exits: Vec::new(),
            keeps_files: true,
            voters,
            candidates,
            links,
        };
        local.start_missing()?;
        let profile = local.profile()?;
        for endpoint in &profile.endpoints {
            let start = Instant::now();
            loop {
                let probe = async {
                    let client = profile::connect(&profile, &endpoint.node).await?;
                    let request = tidegate_proto::propagation::v1::GetReplicationStatusRequest {};
                    Ok::<_, BoxError>(client.send(&request).await?)
                };
                match probe.await {
                    Ok(_) => break,
                    Err(error) if start.elapsed() > READY_TIMEOUT => {
                        let (node, log) = (&endpoint.node, local.log_tail(&endpoint.node));
                        eprint(&format!("{log}\n"));
                        return Err(format!("{node} did not become ready: {error}").into());
                    }
                    Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
                }
            }
        }
        Ok(local)
    }

    /// Returns the cluster's CLI profile.
    pub(crate) fn profile(&self) -> Result<Profile, BoxError> {
        Ok(profile::read(&self.profile_path())?)
    }

    /// Returns the path of the cluster's CLI profile.
    pub(crate) fn profile_path(&self) -> PathBuf {
        self.layout.profile_path()
    }

    /// Returns the node IDs.
    pub(crate) fn nodes(&self) -> Vec<u64> {
        self.nodes.clone()
    }

    /// Returns the process ID of a running node.
    pub(crate) fn pid(&self, node: u64) -> Option<u32> {
        self.processes.get(&node).map(Child::id)
    }

    fn log(&self, node: &str) -> PathBuf {
        self.dir.path().join(format!("{node}.log"))
    }

    fn log_tail(&self, node: &str) -> String {
        let log = fs::read_to_string(self.log(node))
            .unwrap_or_else(|error| format!("failed to read the log of {node}: {error}"));
        let skipped = log.lines().count().saturating_sub(LOG_LINES);
        log.lines().skip(skipped).collect::<Vec<_>>().join("\n")
    }

    /// Records and forgets a node's process if it has exited by itself.
    fn reap(&mut self, node: u64) {
        if let Some(Ok(Some(status))) = self.processes.get_mut(&node).map(Child::try_wait) {
            self.processes.remove(&node);
            // Ctrl-C also reaches the nodes, which then stop cleanly.
            if !status.success() {
                let log = self.log_tail(&format!("n{node}"));
                self.exits.push(format!("n{node} stopped unexpectedly ({status}):\n{log}"));
            }
        }
    }

    /// Stops the cluster, and deletes its logs and data.
    pub(crate) fn discard(mut self) {
        self.keeps_files = false;
    }

    /// Stops the cluster, and returns the directory with its logs and data.
    pub(crate) fn keep(mut self) -> PathBuf {
        self.dir.disable_cleanup(true);
        let path = self.dir.path().to_owned();
        // The caller reports the directory, so `drop` must not.
        self.keeps_files = false;
        path
    }

    /// Describes each process that failed without being killed.
    pub(crate) fn take_crashes(&mut self) -> Vec<String> {
        let nodes: Vec<u64> = self.processes.keys().copied().collect();
        for node in nodes {
            self.reap(node);
        }
        core::mem::take(&mut self.exits)
    }

    /// Starts a node.
    pub(crate) fn start(&mut self, node: u64) -> Result<(), BoxError> {
        let log = tidegate_files::open_log(&self.log(&format!("n{node}")))?;
        let child = Command::new(std::env::current_exe()?)
            .args(["node", "--config"])
            .arg(self.layout.config_path(node))
            .env_remove("TIDEGATE_LOG")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()?;
        self.processes.insert(node, child);
        Ok(())
    }

    /// Kills a node.
    pub(crate) fn kill(&mut self, node: u64) -> Result<(), BoxError> {
        self.reap(node);
        if let Some(mut child) = self.processes.remove(&node) {
            child.kill()?;
            child.wait()?;
        }
        Ok(())
    }

    /// Kills a node, and starts it with an empty data directory.
    pub(crate) fn replace_disk(&mut self, node: u64) -> Result<(), BoxError> {
        self.kill(node)?;
        let data = self.layout.config(node)?.data;
        if data.exists() {
            fs::remove_dir_all(data)?;
        }
        self.start(node)
    }

    /// Kills a node, damages a file of its store, and starts it. Describes the damage.
    pub(crate) fn damage_store(
        &mut self,
        node: u64,
        random: &mut StdRng,
    ) -> Result<String, BoxError> {
        let data = self.layout.config(node)?.data;
        // A node that has set three damaged stores aside no longer heals.
        let set_aside = data.join(SET_ASIDE_DIRECTORY);
        if set_aside.exists() {
            fs::remove_dir_all(set_aside)?;
        }
        self.kill(node)?;
        let damage = damage::damage_store(&data, random);
        self.start(node)?;
        damage
    }

    /// Starts every node that is not running.
    pub(crate) fn start_missing(&mut self) -> Result<(), BoxError> {
        for node in self.nodes() {
            self.reap(node);
            if !self.processes.contains_key(&node) {
                self.start(node)?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(dir: TempDir, processes: BTreeMap<u64, Child>) -> LocalCluster {
        let layout = DevLayout::new(dir.path());
        LocalCluster {
            dir,
            layout,
            nodes: vec![],
            processes,
            exits: vec![],
            keeps_files: true,
            voters: vec![],
            candidates: vec![],
            links: vec![],
        }
    }

    #[test]
    fn reports_only_the_nodes_that_failed_by_themselves() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("n1.log"), "the reason").unwrap();
        fs::write(dir.path().join("n2.log"), "").unwrap();
        let mut processes = BTreeMap::new();
        for (node, program) in [(1, "false"), (2, "false"), (3, "true"), (4, "sleep")] {
            processes.insert(node, Command::new(program).arg("60").spawn().unwrap());
        }
        for child in processes.values_mut().take(3) {
            child.wait().unwrap();
        }
        let mut local = cluster(dir, processes);
        local.kill(1).unwrap();
        local.kill(4).unwrap();
        let failed = |node, log| format!("n{node} stopped unexpectedly (exit status: 1):\n{log}");
        assert_eq!(local.take_crashes(), [failed(1, "the reason"), failed(2, "")]);
        local.discard();
    }

    #[test]
    fn keeps_its_files_unless_it_is_discarded() {
        let parent = tempfile::tempdir().unwrap();
        let create = || cluster(tempfile::tempdir_in(&parent).unwrap(), BTreeMap::new());
        create().discard();
        assert_eq!(fs::read_dir(&parent).unwrap().count(), 0);
        drop(create());
        assert_eq!(fs::read_dir(&parent).unwrap().count(), 1);
    }

    #[test]
    fn spreads_nodes_over_three_regions() {
        let sizes = |count| regions(count, false).iter().map(|(_, n)| n.len()).collect::<Vec<_>>();
        assert_eq!(sizes(9), [3, 3, 3]);
        assert_eq!(sizes(5), [3, 1, 1]);
        assert_eq!(sizes(4), [3, 1]);
        assert_eq!(sizes(1), [1]);
        assert_eq!(regions(9, false).pop().unwrap().1, [7, 8, 9]);
        assert_eq!(regions(7, true)[0].1, [1, 2, 3, 4, 5]);
    }
}
