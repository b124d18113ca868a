//! Finds the good digests of a sink by their signatures, without a node.
//!
//! A digest is good if a given key has signed it, or if a good one names its hash.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    time::{Duration, UNIX_EPOCH},
};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::Value;
use tidegate_audit::files::{DigestFile, below_prefix, gunzip};
use tidegate_authn::payload_hash;
use tidegate_proto::audit::v1::Digest;

use super::{Args, end_of, minute_of, named_minute};
use crate::commands::{Failure, report::Usage};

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

/// The account and the sink that a digest file is named after. `None`: the path is no digest's.
fn owners(path: &str) -> Option<(&str, &str)> {
    let [_, account, kind, _, _, _, _, name] =
        path.split('/').collect::<Vec<_>>().try_into().ok()?;
    let is_digest = kind == "CloudTrail-Digest" && name.ends_with(".json.gz");
    Some((account, name.split('_').nth(3)?)).filter(|_| is_digest)
}

fn digest(path: &str, hash: String, end: &str) -> Option<Digest> {
    let millis = u64::try_from(tidegate_policy::parse_date(end)?).ok()?;
    Some(Digest {
        sink_name: owners(path)?.1.to_owned(),
        key: path.to_owned(),
        hash,
        end_time: Some((UNIX_EPOCH + Duration::from_millis(millis)).into()),
        ..Digest::default()
    })
}

/// The digest before this one, as this one describes it.
fn previous(file: &DigestFile) -> Option<Digest> {
    let path = below_prefix(file.previous_digest_s3_object.as_ref()?);
    digest(path, file.previous_digest_hash_value.clone()?, &file.digest_start_time)
}

/// The paths of the chosen account's digests, the newest first.
async fn paths(args: &Args) -> Result<Vec<String>, Failure> {
    let folder = match &*args.account {
        "" => "AWSLogs".to_owned(),
        account => format!("AWSLogs/{account:0>12}"),
    };
    let since = Some(minute_of(args.since));
    let mut paths = args.place.below(&folder).await?;
    paths.retain(|path| {
        owners(path).is_some_and(|(_, sink)| args.sink.as_ref().is_none_or(|name| name == sink))
            && named_minute(path) >= since
    });
    let accounts: BTreeSet<_> = paths.iter().filter_map(|path| Some(owners(path)?.0)).collect();
    if accounts.len() > 1 {
        let some = accounts.into_iter().take(5).collect::<Vec<_>>().join(" or ");
        return Err(Usage(format!("name the account with --account, such as {some}")).into());
    }
    if paths.is_empty() {
        return Err(
            format!("{folder} has no digest there: check the place, --sink and --since").into()
        );
    }
    paths.sort_by(|a, b| b.rsplit('_').next().cmp(&a.rsplit('_').next()));
    Ok(paths)
}

/// The digests that should be in the sink, and the paths of those that nothing vouches for.
pub(super) async fn gather(args: &Args) -> Result<(Vec<Digest>, BTreeSet<String>), Failure> {
    let keys = args.public_keys.iter().map(|file| public_keys(file));
    let keys = keys.collect::<Result<Vec<_>, _>>()?.concat();
    let (mut good, mut unsigned) = (BTreeMap::<String, Digest>::new(), BTreeSet::new());
    for path in paths(args).await? {
        let (packed, signature) = args.place.read_signed(&path).await?;
        let text = gunzip(&packed).unwrap_or_default();
        let hash = payload_hash(&text);
        let is_good = |file: &DigestFile| match (good.get(&path), &signature) {
            (Some(named), _) => named.hash == hash,
            (None, Some(signature)) => {
                keys.iter().any(|key| file.is_signed_by(key, &path, &text, signature))
            }
            (None, None) => false,
        };
        match serde_json::from_slice(&text).ok().filter(is_good) {
            Some(file) => {
                let own = digest(&path, hash, &file.digest_end_time);
                let before = previous(&file).filter(|before| end_of(before) > args.since);
                good.extend(own.into_iter().chain(before).map(|d| (d.key.clone(), d)));
            }
            // The caller finds that it has changed.
            None if good.contains_key(&path) => {}
            None => drop(unsigned.insert(path)),
        }
    }
    Ok((good.into_values().collect(), unsigned))
}
