//! Finds the good digests of a sink by their signatures, without a node.
//!
//! A digest is good if a given key has signed it, or if a good one names its hash.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;
use tidegate_audit::files::{DigestFile, below_prefix, gunzip};
use tidegate_authn::payload_hash;
use tidegate_proto::audit::v1::Digest;

use super::{Args, Report, end_of, minute_of, named_minute};
use crate::{Failure, commands::report::Usage};

/// Nodes write digests this often unless their settings say otherwise.
const USUAL_PERIOD: Duration = Duration::from_hours(1);

/// The digests of a sink.
#[derive(Debug, Default)]
pub(super) struct Gathered {
    /// Those that should be there.
    pub(super) digests: Vec<Digest>,
    /// The paths of those that nothing vouches for.
    pub(super) unsigned: BTreeSet<String>,
    /// The next digest was due this long after the last one; `None`: the nodes know the last one.
    pub(super) period: Option<Duration>,
}

/// The keys in the output of `aws cloudtrail list-public-keys`, in PKCS #1.
fn public_keys(file: &Path) -> Result<Vec<Vec<u8>>, Usage> {
    let name = file.display();
    let text = fs::read(file).map_err(|error| Usage(format!("`{name}` can't be read: {error}")))?;
    let listed: Value = serde_json::from_slice(&text).unwrap_or_default();
    let decoded = |key: &Value| BASE64_STANDARD.decode(key.get("Value")?.as_str()?).ok();
    let keys = listed.get("PublicKeyList").and_then(Value::as_array).filter(|all| !all.is_empty());
    keys.and_then(|keys| keys.iter().map(decoded).collect()).ok_or_else(|| {
        Usage(format!(
            "`{name}` has no keys: expected the output of `aws cloudtrail list-public-keys --output json`"
        ))
    })
}

/// The sink that a digest file is named after. `None`: the path is no digest's.
fn sink(path: &str) -> Option<&str> {
    let [_, _, kind, _, _, _, _, name] = path.split('/').collect::<Vec<_>>().try_into().ok()?;
    name.split('_').nth(3).filter(|_| kind == "CloudTrail-Digest" && name.ends_with(".json.gz"))
}

fn time(text: &str) -> Option<SystemTime> {
    let millis = u64::try_from(tidegate_policy::parse_date(text)?).ok()?;
    Some(UNIX_EPOCH + Duration::from_millis(millis))
}

fn digest(path: &str, hash: String, end: &str) -> Option<Digest> {
    Some(Digest {
        sink_name: sink(path)?.to_owned(),
        key: path.to_owned(),
        hash,
        end_time: Some(time(end)?.into()),
        ..Digest::default()
    })
}

/// The digest before this one, as this one describes it.
fn previous(file: &DigestFile) -> Option<Digest> {
    let path = below_prefix(file.previous_digest_s3_object.as_ref()?);
    digest(path, file.previous_digest_hash_value.clone()?, &file.digest_start_time)
}

/// The paths of the account's digests, the newest first.
async fn paths(args: &Args) -> Result<Vec<String>, Failure> {
    // One key signs for all accounts, so the files must not choose whose history is checked.
    let account: u64 = args.account.parse().map_err(|_| {
        Usage("--public-keys needs --account with the number of an account".to_owned())
    })?;
    let (folder, since) = (format!("AWSLogs/{account:012}"), Some(minute_of(args.since)));
    let mut paths = args.place.below(&folder).await?;
    paths.retain(|path| {
        sink(path).is_some_and(|sink| args.sink.as_ref().is_none_or(|name| name == sink))
            && named_minute(path) >= since
    });
    if paths.is_empty() {
        return Err(
            format!("{folder} has no digest there: check the place, --sink and --since").into()
        );
    }
    paths.sort_by(|a, b| b.rsplit('_').next().cmp(&a.rsplit('_').next()));
    Ok(paths)
}

/// Reads all digests. It reports the chains, and the digests that nothing vouches for.
pub(super) async fn gather(args: &Args, report: &mut Report) -> Result<Gathered, Failure> {
    let keys = args.public_keys.iter().map(|file| public_keys(file));
    let keys = keys.collect::<Result<Vec<_>, _>>()?.concat();
    // Each digest has the number of its chain beside it.
    let (mut good, mut found) = (BTreeMap::<String, (Digest, usize)>::new(), Gathered::default());
    for path in paths(args).await? {
        let (packed, signature) = args.place.read(&path).await?;
        let text = gunzip(&packed).unwrap_or_default();
        let (hash, named) = (payload_hash(&text), good.get(&path));
        let is_good = |file: &DigestFile| match named {
            Some((named, _)) => named.hash == hash,
            None => keys.iter().any(|key| file.is_signed_by(key, &path, &text, &signature)),
        };
        let Some(file) = serde_json::from_slice(&text).ok().filter(is_good) else {
            // If a good digest names this file, `Files::check` reports it as changed.
            if named.is_none() {
                report.findings.push(format!("UNSIGNED {path}"));
                found.unsigned.insert(path);
            }
            continue;
        };
        let (start, end) = (&file.digest_start_time, &file.digest_end_time);
        let chain = named.map_or(report.chains.len(), |(_, chain)| *chain);
        match report.chains.get_mut(chain) {
            Some([from, _]) => from.clone_from(start),
            None => report.chains.push([start.clone(), end.clone()]),
        }
        let period = || time(end)?.duration_since(time(start)?).ok();
        found.period.get_or_insert_with(|| period().unwrap_or_default().max(USUAL_PERIOD));
        let before = previous(&file).filter(|before| end_of(before) > args.since);
        let both = digest(&path, hash, end).into_iter().chain(before);
        good.extend(both.map(|digest| (digest.key.clone(), (digest, chain))));
    }
    report.chains.reverse();
    Ok(Gathered { digests: good.into_values().map(|(digest, _)| digest).collect(), ..found })
}
