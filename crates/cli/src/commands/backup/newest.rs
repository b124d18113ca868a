//! Chooses the newest of several backups.

use std::{collections::BTreeSet, time::SystemTime};

use object_store::ObjectStoreExt as _;
use tidegate_base::text::escape;

use super::{SUFFIX, io_error, location::StorageLocation};
use crate::{BoxError, clock, commands::output::notice};

/// A backup that an argument names.
struct Candidate {
    address: String,
    written: SystemTime,
}

/// Splits a name that `backup create` chose into the cluster's name and the backup's time.
fn parse_name(address: &str) -> Option<(&str, SystemTime)> {
    let (stem, _extension) = address.rsplit('/').next()?.split_once('.')?;
    let (rest, time) = stem.rsplit_once('T')?;
    let (cluster, date) = rest.split_at_checked(rest.len().checked_sub("2026-12-31".len())?)?;
    let time = clock::parse_date(&format!("{date}T{}", time.replace('-', ":")))?;
    Some((cluster.strip_suffix('-')?, time))
}

/// Returns the backup at `address`, or all that are in it.
async fn expand(address: &str) -> Result<Vec<Candidate>, BoxError> {
    let location: StorageLocation = address.parse()?;
    let written = match &location {
        StorageLocation::Directory(path) if path.is_dir() => None,
        StorageLocation::Directory(path) => {
            Some(path.metadata().and_then(|file| file.modified()).map_err(io_error("read", path))?)
        }
        StorageLocation::Bucket { prefix, .. } if prefix.is_root() => None,
        StorageLocation::Bucket { store, prefix, .. } => match store.head(prefix).await {
            // Some tools mark a folder with an empty object.
            Ok(object) if object.size > 0 => Some(object.last_modified.into()),
            // Opening the file reports the error.
            _ if address.ends_with(SUFFIX) => Some(SystemTime::UNIX_EPOCH),
            _ => None,
        },
    };
    if let Some(written) = written {
        return Ok(vec![Candidate { address: address.to_owned(), written }]);
    }
    let found = location.list_backups().await?.into_iter();
    Ok(found
        .map(|b| Candidate { address: location.address(&b.name), written: b.written })
        .collect())
}

/// Prefers the time in a name, because a copy of a file has a new modification time.
fn choose(candidates: &[Candidate]) -> Result<Option<&Candidate>, String> {
    let names = candidates.iter().filter_map(|candidate| parse_name(&candidate.address));
    let clusters: BTreeSet<&str> = names.map(|(cluster, _)| cluster).collect();
    if clusters.len() > 1 {
        let clusters = Vec::from_iter(clusters).join(", ");
        return Err(format!(
            "found backups of several clusters ({}): name the files of one",
            escape(&clusters)
        ));
    }
    let time = |c: &&Candidate| parse_name(&c.address).map_or(c.written, |(_, time)| time);
    Ok(candidates.iter().max_by_key(time))
}

/// Returns the address of the newest backup in `addresses`, which are files, directories or S3
/// prefixes. An older one is never a substitute for one that turns out to be damaged.
pub(super) async fn find(addresses: &[String]) -> Result<String, BoxError> {
    let mut candidates = Vec::new();
    for address in addresses {
        candidates.extend(expand(address).await?);
    }
    let Some(Candidate { address, .. }) = choose(&candidates)? else {
        return Err(format!("no backups in `{}`", escape(&addresses.join("`, `"))).into());
    };
    if addresses != [address.as_str()] {
        notice!("using the newest backup, {}", escape(address));
    }
    Ok(address.clone())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Each name was written a second later than the one before.
    fn check(names: &[&str]) -> Result<String, String> {
        let candidate = |(second, name): (u64, &&str)| Candidate {
            address: format!("backups/{name}.{SUFFIX}"),
            written: SystemTime::UNIX_EPOCH + Duration::from_secs(second),
        };
        let candidates: Vec<_> = (0..).zip(names).map(candidate).collect();
        choose(&candidates).map(|chosen| chosen.unwrap().address.clone())
    }

    #[test]
    fn chooses_by_name_and_then_by_modification_time() {
        let (old, new) = ("eu-T-2026-12-01T23-00-00Z", "eu-T-2026-12-02T01-00-00Z");
        assert!(check(&[new, old]).unwrap().contains(new));
        assert!(check(&["renamed", "later"]).unwrap().contains("later"));
        let mixed = check(&[old, "drill-2026-12-03T00-00-00Z"]).unwrap_err();
        assert!(mixed.contains("(drill, eu-T)"), "{mixed}");
    }
}
