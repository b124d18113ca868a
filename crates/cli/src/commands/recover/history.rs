//! Remembers the finished recoveries beside the profile.
//!
//! A node that missed a recovery would end the same generation again, with the changes that the
//! first recovery discarded. If every node that took part is lost, only this file knows better.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use tidegate_proto::membership::v1::RecoverClusterResponse;

use crate::files;

const FILE: &str = "recoveries.toml";
const HEADER: &str = "# The last generation of each Raft group that `cluster recover` has ended.\n";

/// The finished recoveries of all clusters whose profiles are in one directory.
#[derive(Debug)]
pub(super) struct History {
    path: PathBuf,
    /// The last ended generation, by cluster ID and then by Raft group, such as `g0`.
    ended: BTreeMap<String, BTreeMap<String, u32>>,
}

impl History {
    /// Reads the file beside `profile`, if there is one.
    pub(super) fn read(profile: &Path) -> Result<Self, String> {
        let path = profile.with_file_name(FILE);
        let text = if files::exists(&path) { files::read(&path)? } else { String::new() };
        let ended = toml::from_str(&text)
            .map_err(|error| format!("invalid file `{}`: {}", path.display(), error.message()))?;
        Ok(Self { path, ended })
    }

    /// Fails if `plan` ends a generation that an earlier recovery has already ended.
    pub(super) fn check(&self, plan: &RecoverClusterResponse) -> Result<(), String> {
        let Some(ended) = self.ended.get(&plan.cluster_id) else { return Ok(()) };
        let repeated = plan.groups.iter().find(|group| {
            ended.get(&format!("g{}", group.group)).is_some_and(|last| group.generation <= *last)
        });
        let Some(group) = repeated else { return Ok(()) };
        Err(format!(
            "n{} has missed the recovery of g{} that `{}` records, and would bring back the \
             changes that it discarded; recover on a node that took part, or restore a backup",
            plan.coordinator,
            group.group,
            self.path.display()
        ))
    }

    /// Adds a finished recovery, and writes the file.
    pub(super) fn record(&mut self, recovery: &RecoverClusterResponse) -> Result<(), String> {
        let ended = self.ended.entry(recovery.cluster_id.clone()).or_default();
        for group in &recovery.groups {
            ended.insert(format!("g{}", group.group), group.generation);
        }
        let text = toml::to_string(&self.ended).map_err(|error| error.to_string())?;
        files::write(&self.path, &format!("{HEADER}{text}"))
    }
}

#[cfg(test)]
mod tests {
    use tidegate_proto::membership::v1::GroupRecovery;

    use super::*;

    fn recovery(cluster_id: &str, group: u32, generation: u32) -> RecoverClusterResponse {
        RecoverClusterResponse {
            cluster_id: cluster_id.to_owned(),
            groups: vec![GroupRecovery { group, generation, ..GroupRecovery::default() }],
            ..RecoverClusterResponse::default()
        }
    }

    #[test]
    fn a_generation_ends_only_once() {
        let dir = tempfile::tempdir().unwrap();
        let read = || History::read(&dir.path().join("profile.toml")).unwrap();
        read().record(&recovery("a", 0, 1)).unwrap();
        read().record(&recovery("b", 1, 0)).unwrap();
        for (cluster, group, generation, is_allowed) in [
            ("a", 0, 0, false),
            ("a", 0, 1, false),
            ("a", 0, 2, true),
            ("a", 1, 0, true),
            ("b", 1, 0, false),
            ("c", 0, 0, true),
        ] {
            let result = read().check(&recovery(cluster, group, generation));
            assert_eq!(result.is_ok(), is_allowed, "{cluster} g{group} {generation}");
        }
    }
}
