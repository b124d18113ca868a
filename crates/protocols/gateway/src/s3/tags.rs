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
const PUT_TAGGING: &str = "s3:PutObjectTagging";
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
    /// Returns the permissions that this needs, given those of the request and the one to `read`
    /// the source.
    pub fn pin_tags(
        &mut self,
        tags: &BTreeMap<String, Vec<String>>,
        permissions: &[Permission],
        read: &Permission,
    ) -> Vec<Permission> {
        let headers = &mut self.head.headers;
        headers.insert(DIRECTIVE.to_owned(), "REPLACE".to_owned());
        // The upstream would ignore this header, so it must not have satisfied a condition.
        let had_header = headers.remove(TAGGING).is_some();
        // Every permission to write sees the tags, such as the one to set a retention period.
        let is_write =
            |p: &&Permission| !p.action.starts_with("s3:GetObject") && p.action != PUT_TAGGING;
        let mut needed: Vec<Permission> = permissions.iter().filter(is_write).cloned().collect();
        for write in &mut needed {
            write.context.retain(|key, _| !key.starts_with("s3:RequestObjectTag"));
        }
        if tags.is_empty() {
            return if had_header { needed } else { Vec::new() };
        }
        let fields: Fields = tags.iter().map(|(key, all)| (key.clone(), all.concat())).collect();
        headers.insert(TAGGING.to_owned(), encode_query(&fields));
        for write in &mut needed {
            for (key, values) in tags {
                write.context.insert(format!("s3:RequestObjectTag/{key}"), values.clone());
            }
            write.context.insert("s3:RequestObjectTagKeys".into(), tags.keys().cloned().collect());
        }
        let version = self.head.source.as_ref().and_then(|source| source.version.as_deref());
        let get =
            permission("GetObjectTagging", read.resource.clone(), version, read.context.clone());
        let put =
            needed.first().map(|write| Permission { action: PUT_TAGGING.into(), ..write.clone() });
        [get].into_iter().chain(put).chain(needed).collect()
    }
}
