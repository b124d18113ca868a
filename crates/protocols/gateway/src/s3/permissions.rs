//! The actions, resources and condition keys of a request.

use std::collections::BTreeMap;

use tidegate_base::{UnixMillis, parse_date};
use tidegate_policy::global_keys;

use super::{
    acl,
    document::{self, Document},
    fields::ACL_HEADERS,
    head::Head,
    operation::Operation as Op,
    profile::Profile,
    uri::{CopySource, arn, parse_query},
    xml::Element,
};
use crate::{Error, Permission};

type Context = BTreeMap<String, Vec<String>>;

const DAY_MILLIS: u64 = 24 * 60 * 60 * 1000;
const RETAIN_UNTIL: &str = "s3:object-lock-retain-until-date";

/// Headers whose condition key is `s3:` followed by the header's name, other than those of ACLs.
const CONDITION_HEADERS: [&str; 7] = [
    "x-amz-metadata-directive",
    "x-amz-object-ownership",
    "x-amz-server-side-encryption",
    "x-amz-server-side-encryption-aws-kms-key-id",
    "x-amz-server-side-encryption-customer-algorithm",
    "x-amz-storage-class",
    "x-amz-website-redirect-location",
];

/// The other condition keys that are set, without `s3:`.
const OTHER_KEYS: [&str; 15] = [
    "ObjectCreationOperation",
    "RequestObjectTag/*",
    "RequestObjectTagKeys",
    "delimiter",
    "if-match",
    "if-none-match",
    "locationconstraint",
    "max-keys",
    "object-lock-legal-hold",
    "object-lock-mode",
    "object-lock-remaining-retention-days",
    "object-lock-retain-until-date",
    "prefix",
    "versionid",
    "x-amz-copy-source",
];

/// Keys that are always absent, because access grants and access points are rejected.
const ABSENT_KEYS: [&str; 3] = ["AccessGrant*", "AccessPoint*", "DataAccessPoint*"];

/// Returns the condition keys that are determined for S3 requests.
pub(crate) fn determined_keys(profile: Profile) -> Vec<String> {
    let names =
        CONDITION_HEADERS.into_iter().chain(ACL_HEADERS).chain(OTHER_KEYS).chain(ABSENT_KEYS);
    let mut keys: Vec<String> = names.map(|name| format!("s3:{name}")).collect();
    // No tags are forwarded with `CreateBucket`.
    keys.push(global_keys::tag_key(global_keys::REQUEST_TAG, "*"));
    keys.push(global_keys::TAG_KEYS.to_owned());
    if matches!(profile, Profile::Garage | Profile::Rclone) {
        // These stores have no tags.
        let prefixes = [global_keys::RESOURCE_TAG, "s3:BucketTag/", "s3:ExistingObjectTag/"];
        keys.extend(prefixes.map(|prefix| global_keys::tag_key(prefix, "*")));
    }
    keys
}

/// Derives the permissions of one request.
pub(super) struct Mapper<'a> {
    pub(super) head: &'a Head,
    pub(super) document: &'a Document,
    pub(super) partition: &'a str,
    pub(super) now: UnixMillis,
}

impl Mapper<'_> {
    /// Returns the permissions without which the whole request is denied.
    pub(super) fn required(&self) -> Result<Vec<Permission>, Error> {
        let (head, op) = (self.head, self.head.operation);
        if op == Op::DeleteObjects {
            return Ok(Vec::new());
        }
        let has = |name| head.value(name).is_some();
        let locks_bucket = has("x-amz-bucket-object-lock-enabled");
        let has_retention =
            has("x-amz-object-lock-mode") || has("x-amz-object-lock-retain-until-date");
        // A mock predicts AWS. The users of a real store need no permission for an ignored ACL.
        let has_acl = head.profile == Profile::Moto && acl::grants_access(head);
        let actions = [
            (op.definition().action, true),
            ("GetObject", op == Op::GetObjectAttributes),
            ("PutObjectAcl", has_acl && op.action() == "PutObject"),
            ("PutBucketAcl", has_acl && op == Op::CreateBucket),
            ("PutObjectTagging", has("x-amz-tagging")),
            ("PutObjectRetention", has_retention),
            ("PutObjectLegalHold", has("x-amz-object-lock-legal-hold")),
            ("BypassGovernanceRetention", has("x-amz-bypass-governance-retention")),
            ("PutBucketOwnershipControls", has("x-amz-object-ownership")),
            ("PutBucketObjectLockConfiguration", locks_bucket),
            ("PutBucketVersioning", locks_bucket),
        ];
        let resource =
            head.bucket().map_or("*".into(), |bucket| arn(self.partition, bucket, head.key()));
        let mut contexts = vec![self.context(&[head.profile])?];
        if head.profile.is_unrecognized() {
            // The request must be allowed whether or not the store applies what others ignore.
            contexts.push(self.context(&Profile::ALL)?);
            contexts.dedup();
        }
        let (version, mut permissions) = (head.value("versionId"), Vec::new());
        for (action, _) in actions.into_iter().filter(|(_, applies)| *applies) {
            for context in &contexts {
                permissions.push(permission(action, resource.clone(), version, context.clone()));
            }
        }
        // The result of a conditional write or deletion reveals the current version's ETag.
        let compares_etag = |etag: &str| etag != "*" || op != Op::DeleteObject;
        if !op.is_read() && head.value("if-match").is_some_and(compares_etag) {
            permissions.push(permission("GetObject", resource, None, Context::new()));
        }
        // SeaweedFS compares a marker's `If-Match` with the ETag of the object that it can alias.
        if op == Op::DeleteObject || (!op.is_read() && has("if-match")) {
            self.add_alias(&mut permissions, head.key());
        }
        if let Some(CopySource { bucket, key, version }) = &head.source {
            let resource = arn(self.partition, bucket, Some(key));
            permissions.push(permission("GetObject", resource, version.as_deref(), Context::new()));
        }
        Ok(permissions)
    }

    /// Returns the permissions for each `Object` element of `DeleteObjects`, in document order.
    pub(super) fn per_object(&self) -> Vec<Vec<Permission>> {
        let root = self.document.root().filter(|_| self.head.operation == Op::DeleteObjects);
        let bypasses = self.head.value("x-amz-bypass-governance-retention").is_some();
        let for_object = |object: &Element| {
            let resource = arn(self.partition, self.head.bucket_name(), object.field("Key"));
            let version = object.field("VersionId");
            let mut permissions = ["DeleteObject"]
                .into_iter()
                .chain(bypasses.then_some("BypassGovernanceRetention"))
                .map(|action| permission(action, resource.clone(), version, Context::new()))
                .collect();
            self.add_alias(&mut permissions, object.field("Key"));
            permissions
        };
        root.into_iter().flat_map(|root| root.all("Object")).map(for_object).collect()
    }

    /// Repeats the permissions on a directory marker for the object that it can alias.
    fn add_alias(&self, permissions: &mut Vec<Permission>, key: Option<&str>) {
        let Some(alias) = key.and_then(|key| self.head.profile.marker_alias(key)) else { return };
        let resource = arn(self.partition, self.head.bucket_name(), Some(alias));
        for permission in permissions.clone() {
            permissions.push(Permission { resource: resource.clone(), ..permission });
        }
    }

    /// Returns the permission to learn that the requested object does not exist. The key is the
    /// prefix, because that listing would reveal the same.
    pub(super) fn existence(&self) -> Option<Permission> {
        let (bucket, key) = match (&self.head.source, self.head.operation) {
            (Some(source), _) => (source.bucket.as_str(), source.key.as_str()),
            (
                None,
                Op::GetObject
                | Op::HeadObject
                | Op::GetObjectAttributes
                | Op::GetObjectAcl
                | Op::PutObjectAcl
                | Op::SelectObjectContent,
            ) => self.head.bucket().zip(self.head.key())?,
            _ => return None,
        };
        let context = Context::from([("s3:prefix".into(), vec![key.into()])]);
        Some(permission("ListBucket", arn(self.partition, bucket, None), None, context))
    }

    /// Returns the request's condition keys, except those that one of the `stores` would ignore.
    fn context(&self, stores: &[Profile]) -> Result<Context, Error> {
        let (head, op) = (self.head, self.head.operation);
        let mut context = Context::new();
        let mut set = |key: &str, value: Option<&str>| {
            context.extend(value.map(|value| (format!("s3:{key}"), vec![value.to_owned()])));
        };
        let is_read = matches!(op, Op::GetObject | Op::HeadObject);
        let listing =
            ["prefix", "delimiter", "max-keys"].into_iter().filter(|_| op.lists_objects());
        let preconditions = ["if-match", "if-none-match"].into_iter().filter(|_| !is_read);
        // SeaweedFS stores a directory marker without tags or a storage class.
        let is_marker = head.marker_alias().is_some();
        let is_ignored = |name: &str, value: &str| {
            // An unrecognized store ignores a precondition unless a probe has seen its effect.
            let stores = if name.starts_with("if-") { &[head.profile] } else { stores };
            (is_marker && name == "x-amz-storage-class" && value != "STANDARD")
                || stores.iter().any(|store| store.ignores(op, name, value))
        };
        for name in
            CONDITION_HEADERS.into_iter().chain(ACL_HEADERS).chain(listing).chain(preconditions)
        {
            set(name, head.value(name).filter(|value| !is_ignored(name, value)));
        }
        for (header, element, owner) in [
            ("x-amz-object-lock-mode", "Mode", Op::PutObjectRetention),
            ("x-amz-object-lock-retain-until-date", "RetainUntilDate", Op::PutObjectRetention),
            ("x-amz-object-lock-legal-hold", "Status", Op::PutObjectLegalHold),
            ("x-amz-locationconstraint", "LocationConstraint", Op::CreateBucket),
        ] {
            let in_body = self.document.field(element).filter(|_| op == owner);
            set(header.trim_start_matches("x-amz-"), in_body.or_else(|| head.value(header)));
        }
        let source = head.source.as_ref().map(|source| format!("{}/{}", source.bucket, source.key));
        set("x-amz-copy-source", source.as_deref());
        let commits = head.creates_object();
        if op.definition().action == "PutObject" {
            set("ObjectCreationOperation", Some(if commits { "true" } else { "false" }));
        }
        let tags = match self.document.root() {
            Some(root) if op == Op::PutObjectTagging => document::tags(root)?,
            _ => {
                parse_query(head.value("x-amz-tagging").filter(|_| !is_marker).unwrap_or_default())?
            }
        };
        for (key, value) in &tags {
            set(&format!("RequestObjectTag/{key}"), Some(value));
        }
        if !tags.is_empty() {
            context.insert("s3:RequestObjectTagKeys".into(), tags.into_keys().collect());
        }
        if let Some(until) = context.get(RETAIN_UNTIL).and_then(|v| parse_date(v.first()?)) {
            let remaining = u64::try_from(until).unwrap_or(0).saturating_sub(self.now.0);
            let days = remaining.div_ceil(DAY_MILLIS).to_string();
            context.insert("s3:object-lock-remaining-retention-days".into(), vec![days]);
        }
        Ok(context)
    }
}

/// Creates a permission. With a version ID, most actions are replaced by their versioned form.
pub(super) fn permission(
    action: &str,
    resource: String,
    version: Option<&str>,
    mut context: Context,
) -> Permission {
    let mut action = format!("s3:{action}");
    if let Some(version) = version {
        context.insert("s3:versionid".into(), vec![version.into()]);
        if !["Retention", "LegalHold", "RestoreObject"].iter().any(|end| action.ends_with(end)) {
            action = action.replacen("Object", "ObjectVersion", 1);
        }
    }
    Permission { action, resource, context }
}
