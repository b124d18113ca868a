//! Offline verification of a sink's digests by signature.
//!
//! A digest is trusted if one of the given keys signed it, or if a trusted digest references its
//! hash.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    time::Duration,
};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;
use tidegate_audit::files::{DigestFile, gunzip, strip_sink_prefix};
use tidegate_authn::payload_hash;
use tidegate_proto::audit::v1::Digest;

use super::{VerifyArgs, VerifyReport, end_time, format_system_time, minute_from_key};
use crate::{BoxError, clock::parse_date, commands::report::UsageError, files::read_error};

const DEFAULT_DIGEST_PERIOD: Duration = Duration::from_hours(1);

/// The digests found for a sink.
#[derive(Debug, Default)]
pub(super) struct DigestSet {
    /// Digests that the sink must contain.
    pub(super) digests: Vec<Digest>,
    /// Paths of digests that are neither signed nor referenced.
    pub(super) unsigned: BTreeSet<String>,
    /// Expected interval until the next digest. `None` if the nodes reported the last digest.
    pub(super) period: Option<Duration>,
}

/// Reads PKCS #1 keys from the output of `aws cloudtrail list-public-keys`.
fn read_public_keys(file: &Path) -> Result<Vec<Vec<u8>>, UsageError> {
    let name = file.display();
    let text = fs::read(file).map_err(read_error(file)).map_err(UsageError)?;
    let listed: Value = serde_json::from_slice(&text).unwrap_or_default();
    let decoded = |key: &Value| BASE64_STANDARD.decode(key.get("Value")?.as_str()?).ok();
    let keys = listed.get("PublicKeyList").and_then(Value::as_array).filter(|all| !all.is_empty());
    keys.and_then(|keys| keys.iter().map(decoded).collect()).ok_or_else(|| {
        UsageError(format!(
            "no keys in `{name}`: expected the output of `aws cloudtrail list-public-keys \
             --output json`"
        ))
    })
}

/// Returns the sink name in a digest's path, or `None` if the path is not a digest's.
fn sink_name(path: &str) -> Option<&str> {
    let [_, _, kind, _, _, _, _, name] = path.split('/').collect::<Vec<_>>().try_into().ok()?;
    name.split('_').nth(3).filter(|_| kind == "CloudTrail-Digest" && name.ends_with(".json.gz"))
}

fn digest(path: &str, hash: String, end: &str) -> Option<Digest> {
    Some(Digest {
        sink_name: sink_name(path)?.to_owned(),
        key: path.to_owned(),
        hash,
        end_time: Some(parse_date(end)?.into()),
        ..Digest::default()
    })
}

/// Returns the previous digest that `file` references.
fn previous(file: &DigestFile) -> Option<Digest> {
    let path = strip_sink_prefix(file.previous_digest_s3_object.as_ref()?);
    digest(path, file.previous_digest_hash_value.clone()?, &file.digest_start_time)
}

/// Lists the account's digest paths, newest first.
async fn digest_paths(args: &VerifyArgs) -> Result<Vec<String>, BoxError> {
    // One key signs for all accounts, so the account must come from the user and not from the
    // files.
    let account: u64 = args.account.parse().map_err(|_| {
        UsageError("--public-keys requires --account with an account ID".to_owned())
    })?;
    let (folder, since) = (format!("AWSLogs/{account:012}"), Some(format_system_time(args.since)));
    let mut digest_paths = args.location.list_files(&folder).await?;
    digest_paths.retain(|path| {
        sink_name(path)
            .is_some_and(|sink_name| args.sink.as_ref().is_none_or(|name| name == sink_name))
            && minute_from_key(path) >= since
    });
    if digest_paths.is_empty() {
        return Err(format!(
            "no digests found in {folder}: check the location, --sink and --since"
        )
        .into());
    }
    digest_paths.sort_by(|a, b| b.rsplit('_').next().cmp(&a.rsplit('_').next()));
    Ok(digest_paths)
}

/// Reads all digests, adding the chains and any unsigned digests to `report`.
pub(super) async fn collect_digests(
    args: &VerifyArgs,
    report: &mut VerifyReport,
) -> Result<DigestSet, BoxError> {
    let keys = args.public_keys.iter().map(|file| read_public_keys(file));
    let keys = keys.collect::<Result<Vec<_>, _>>()?.concat();
    // Each trusted digest is stored with the index of its chain.
    let (mut trusted, mut found) =
        (BTreeMap::<String, (Digest, usize)>::new(), DigestSet::default());
    for path in digest_paths(args).await? {
        let (compressed, signature) = args.location.read(&path).await?;
        let text = gunzip(&compressed).unwrap_or_default();
        let (hash, referenced) = (payload_hash(&text), trusted.get(&path));
        let is_trusted = |file: &DigestFile| match referenced {
            Some((referenced, _)) => referenced.hash == hash,
            None => keys.iter().any(|key| file.is_signed_by(key, &path, &text, &signature)),
        };
        let Some(file) = serde_json::from_slice(&text).ok().filter(is_trusted) else {
            // If a trusted digest references this file, `SinkFiles::check` reports it as changed.
            if referenced.is_none() {
                report.findings.push(format!("UNSIGNED {path}"));
                found.unsigned.insert(path);
            }
            continue;
        };
        let (start, end) = (&file.digest_start_time, &file.digest_end_time);
        let chain = referenced.map_or(report.chains.len(), |(_, chain)| *chain);
        match report.chains.get_mut(chain) {
            Some([from, _]) => from.clone_from(start),
            None => report.chains.push([start.clone(), end.clone()]),
        }
        let period = || parse_date(end)?.duration_since(parse_date(start)?).ok();
        found.period.get_or_insert_with(|| period().unwrap_or_default().max(DEFAULT_DIGEST_PERIOD));
        let before = previous(&file).filter(|before| end_time(before) > args.since);
        let both = digest(&path, hash, end).into_iter().chain(before);
        trusted.extend(both.map(|digest| (digest.key.clone(), (digest, chain))));
    }
    report.chains.reverse();
    Ok(DigestSet { digests: trusted.into_values().map(|(digest, _)| digest).collect(), ..found })
}
