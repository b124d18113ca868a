//! Translates Garage's keys and their permissions on buckets.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::{Value, json};
use tidegate_import_plan::{Outcome, Plan};

use crate::plan::{Builder, ExportError, Settings, User, end_date};

/// The number of buckets that fit in one policy, even if they have the longest names.
const BUCKETS_PER_STATEMENT: usize = 32;

const READ: &[&str] = &[
    "s3:GetBucketAcl",
    "s3:GetBucketLocation",
    "s3:GetBucketVersioning",
    "s3:GetLifecycleConfiguration",
    "s3:GetObject",
    "s3:GetObjectAttributes",
    "s3:GetObjectVersion",
    "s3:GetObjectVersionAttributes",
    "s3:ListBucket",
    "s3:ListBucketMultipartUploads",
    "s3:ListMultipartUploadParts",
];
/// Includes `CreateBucket`, which clients such as rclone call for a bucket that exists.
const WRITE: &[&str] = &[
    "s3:AbortMultipartUpload",
    "s3:CreateBucket",
    "s3:DeleteObject",
    "s3:DeleteObjectVersion",
    "s3:PutLifecycleConfiguration",
    "s3:PutObject",
];
const OWNER: &[&str] = &["s3:DeleteBucket", "s3:GetBucketCORS", "s3:PutBucketCORS"];

/// The response of `GetKeyInfo` in Garage's admin API.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Key {
    #[serde(rename = "accessKeyId")]
    id: String,
    #[serde(rename = "secretAccessKey")]
    secret: Option<String>,
    name: String,
    expiration: Option<String>,
    permissions: KeyPermissions,
    buckets: Vec<Bucket>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct KeyPermissions {
    create_bucket: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Bucket {
    id: String,
    global_aliases: Vec<String>,
    local_aliases: Vec<String>,
    permissions: Permissions,
}

#[derive(Deserialize)]
struct Permissions {
    read: bool,
    write: bool,
    owner: bool,
}

/// Translates a sequence of `GetKeyInfo` responses. Each key becomes a user with its own policy.
pub fn plan(export: &[u8], settings: &Settings<'_>) -> Result<Plan, ExportError> {
    let keys = serde_json::Deserializer::from_slice(export).into_iter();
    let keys: Vec<Key> =
        keys.collect::<Result<_, _>>().map_err(|error| ExportError::json("the keys", &error))?;
    let own = keys.iter().find(|key| key.id == settings.upstream_key_id);
    let own = own.ok_or_else(|| ExportError("it must include the gateway's key".to_owned()))?;
    // The bucket that each name has for the gateway. Local aliases take precedence.
    let global = own.buckets.iter().flat_map(|b| b.global_aliases.iter().map(move |n| (n, &b.id)));
    let local = own.buckets.iter().flat_map(|b| b.local_aliases.iter().map(move |n| (n, &b.id)));
    let served = global.chain(local).filter(|(name, _)| settings.buckets.contains(name)).collect();

    let mut plan = Builder::new(settings.account, "/garage/");
    for key in &keys {
        let subject = format!("key {}", key.id);
        if let Some(reason) = settings.exclusion(&key.id) {
            plan.remark(Outcome::LeftOut, &subject, reason);
        } else if let Err(reason) = add_key(&mut plan, key, &served, settings) {
            plan.remark(Outcome::Skipped, &subject, reason);
        }
    }
    Ok(plan.finish())
}

fn add_key(
    plan: &mut Builder,
    key: &Key,
    served: &BTreeMap<&String, &String>,
    settings: &Settings<'_>,
) -> Result<(), String> {
    let subject = format!("key {}", key.id);
    let end_date = end_date(key.expiration.as_deref())?;
    if end_date.is_some_and(|date| date <= settings.now) {
        plan.remark(Outcome::LeftOut, &subject, "it has expired");
        return Ok(());
    }
    let secret = key.secret.as_ref().ok_or("export it with `showSecretKey`")?;
    let mut grants = [READ, WRITE, OWNER].map(|actions| (actions, BTreeSet::new()));
    for bucket in &key.buckets {
        let Permissions { read, write, owner } = bucket.permissions;
        if !(read || write || owner) {
            continue;
        }
        let aliases = || bucket.global_aliases.iter().chain(&bucket.local_aliases);
        let (names, lost): (Vec<_>, Vec<_>) =
            aliases().partition(|name| served.get(name) == Some(&&bucket.id));
        if names.is_empty() {
            let name = lost.first().copied().unwrap_or(&bucket.id);
            return Err(format!(
                "the gateway's key cannot use its bucket {name}; give the bucket a global alias, \
                 run `garage bucket allow`, and export the keys again"
            ));
        }
        for name in lost {
            plan.remark(Outcome::Warning, &subject, format!("cannot use the alias {name}"));
        }
        for ((_, buckets), is_granted) in grants.iter_mut().zip([read, write, owner]) {
            buckets.extend(names.iter().filter(|_| is_granted).map(|name| name.as_str()));
        }
    }
    if key.permissions.create_bucket {
        let text = "cannot create new buckets until a policy allows it and their use";
        plan.remark(Outcome::Warning, &subject, text);
    }
    let statements: Vec<Value> =
        grants.iter().flat_map(|(actions, buckets)| statements(actions, buckets)).collect();
    // Garage's key names are not unique.
    let name = plan.name("user", &format!("{}-{}", key.name, key.id));
    let policies = plan.add_policies(&name, &statements)?;
    plan.add_user(User { end_date, policies, ..User::new(name, &key.id, secret) })
}

fn statements(actions: &[&str], buckets: &BTreeSet<&str>) -> Vec<Value> {
    let arns = |name| [format!("arn:aws:s3:::{name}"), format!("arn:aws:s3:::{name}/*")];
    let arns: Vec<String> = buckets.iter().flat_map(arns).collect();
    let statement = |arns| json!({ "Effect": "Allow", "Action": actions, "Resource": arns });
    arns.chunks(2 * BUCKETS_PER_STATEMENT).map(statement).collect()
}
