//! Look-ups of tags, and the permissions to copy them.

use std::collections::BTreeMap;

use super::{
    forward::Forward,
    operation::{Feature, Operation},
    permissions::permission,
    profile::Profile,
    uri::{Fields, encode_query, encode_target},
};
use crate::Permission;

const TAGGING: &str = "x-amz-tagging";
const DIRECTIVE: &str = "x-amz-tagging-directive";

/// Returns the path and query that read the tags of a bucket, or of a key and version in it.
/// Returns `None` if the upstream could misread that request.
pub(crate) fn tagging_target(
    profile: Profile,
    bucket: &str,
    object: Option<(&str, Option<&str>)>,
) -> Option<String> {
    profile.has(Feature::Tagging).then_some(())?;
    profile.check_bucket(bucket).ok()?;
    let mut query = Fields::from([("tagging".to_owned(), String::new())]);
    if let Some((key, version)) = object {
        profile.check_key_or_marker(key).ok()?;
        query.extend(version.map(|version| ("versionId".to_owned(), version.to_owned())));
    }
    Some(encode_target(Some(bucket), object.map(|(key, _)| key), &query))
}

impl Forward {
    /// Returns true if the upstream would give a copy the tags of its source.
    pub fn copies_tags(&self) -> bool {
        self.head.operation == Operation::CopyObject
            && self.head.profile.has(Feature::Tagging)
            && self.head.value(DIRECTIVE) != Some("REPLACE")
    }

    /// Makes the copy have exactly `tags`, even if those of the source change in the meantime.
    /// Returns the permissions that this needs, given those to `write` the copy and `read` the
    /// source.
    pub fn pin_tags(
        &mut self,
        tags: &BTreeMap<String, Vec<String>>,
        write: &Permission,
        read: &Permission,
    ) -> Vec<Permission> {
        let headers = &mut self.head.headers;
        headers.insert(DIRECTIVE.to_owned(), "REPLACE".to_owned());
        // The upstream would ignore this header, so it must not have satisfied a condition.
        let had_header = headers.remove(TAGGING).is_some();
        let mut write = write.clone();
        write.context.retain(|key, _| !key.starts_with("s3:RequestObjectTag"));
        if tags.is_empty() {
            return Vec::from_iter(had_header.then_some(write));
        }
        let fields: Fields = tags.iter().map(|(key, all)| (key.clone(), all.concat())).collect();
        headers.insert(TAGGING.to_owned(), encode_query(&fields));
        for (key, values) in tags {
            write.context.insert(format!("s3:RequestObjectTag/{key}"), values.clone());
        }
        write.context.insert("s3:RequestObjectTagKeys".into(), fields.into_keys().collect());
        let version = self.head.source.as_ref().and_then(|source| source.version.as_deref());
        vec![
            permission("GetObjectTagging", read.resource.clone(), version, read.context.clone()),
            Permission { action: "s3:PutObjectTagging".into(), ..write.clone() },
            write,
        ]
    }
}
