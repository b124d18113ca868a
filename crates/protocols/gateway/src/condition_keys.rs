//! Tells a condition key that is absent from one whose value is unknown.
//!
//! A [`Permission`] has the keys that follow from the request's parameters. AWS sets others, such
//! as `s3:ExistingObjectTag/NAME`. Evaluating those as absent would disable a `Deny` statement, so
//! a node is told that they are unknown. If a decision depends on one, a look-up may find it.

pub mod tags;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::OnceLock};

use tidegate_authn::sigv4::SignatureKind;
use tidegate_base::UnixMillis;
use tidegate_policy::{UnknownKeys, catalog, global_keys};

use crate::{Permission, s3, signature::Signature};

/// The result of a look-up: tags by their key, or other values by their condition key.
pub type Values = BTreeMap<String, Vec<String>>;

/// Keys that no mapping has to determine. A final `*` stands for any suffix.
const ALWAYS_KNOWN: [&str; 22] = [
    // Set by the node.
    "ec2:roledelivery",
    "ec2:sourceinstancearn",
    "kms:calleraccount",
    "s3:resourceaccount",
    // Set for each operation that has them.
    "dynamodb:enclosingoperation",
    "dynamodb:returnvalues",
    "dynamodb:select",
    "kms:encryptionalgorithm",
    "kms:grantisforawsresource",
    "kms:viaservice",
    "s3:authtype",
    "s3:signatureage",
    "s3:signatureversion",
    "s3:tlsversion",
    "s3:x-amz-content-sha256",
    // Absent, because no request comes from an AWS service or an enclave.
    "dynamodb:fis*",
    "kms:recipientattestation:*",
    "lambda:eventsourcetoken",
    "lambda:invokedviafunctionurl",
    "lambda:sourcefunctionarn",
    "ssm:sourceinstancearn",
    // Absent, because the header is rejected.
    "s3:x-amz-bucket-namespace",
];

/// The ARN of the KMS key that encrypts an object.
const OBJECT_KMS_KEY: &str = "s3:x-amz-server-side-encryption-aws-kms-key-id";

/// The keys of `CreateMultipartUpload` that also apply to the rest of the upload.
const UPLOAD_KEYS: [&str; 9] = [
    "s3:x-amz-acl",
    "s3:x-amz-grant-full-control",
    "s3:x-amz-grant-read",
    "s3:x-amz-grant-read-acp",
    "s3:x-amz-grant-write",
    "s3:x-amz-grant-write-acp",
    "s3:x-amz-server-side-encryption",
    OBJECT_KMS_KEY,
    "s3:x-amz-storage-class",
];

/// The KMS actions whose encryption algorithm defaults to `SYMMETRIC_DEFAULT`.
const SYMMETRIC_ACTIONS: [&str; 4] =
    ["kms:Decrypt", "kms:Encrypt", "kms:GenerateDataKey*", "kms:ReEncrypt*"];

/// The entry of a permission's context that lists the keys which its mapping failed to determine.
const UNKNOWN: &str = "tidegate:unknown";

impl Permission {
    /// Declares that the values of a key are unknown. A final `*` stands for any suffix.
    pub fn set_unknown(&mut self, key: &str) {
        self.context.entry(UNKNOWN.to_owned()).or_default().push(key.to_ascii_lowercase());
    }

    /// Creates a permission on an unknown resource whose ARN starts with `prefix`. It is allowed
    /// only if it is allowed on every such resource.
    pub fn on_unknown_resource(action: &str, prefix: &str) -> Self {
        let mut permission = Self::new(action, format!("{prefix}*"));
        let own_tags = format!("{}:resourcetag/*", action.split(':').next().unwrap_or_default());
        let tags = global_keys::tag_key(global_keys::RESOURCE_TAG, "*");
        for key in [UnknownKeys::RESOURCE, tags.as_str(), own_tags.as_str()] {
            permission.set_unknown(key);
        }
        permission
    }

    /// Returns whether this is a permission [on an unknown resource](Self::on_unknown_resource).
    pub fn has_unknown_resource(&self) -> bool {
        self.context.get(UNKNOWN).into_iter().flatten().any(|key| key == UnknownKeys::RESOURCE)
    }
}

/// Returns whether `pattern`, which can end with `*`, matches `name`, ignoring case.
fn matches(pattern: &str, name: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => name.get(..prefix.len()).is_some_and(|s| s.eq_ignore_ascii_case(prefix)),
        None => pattern.eq_ignore_ascii_case(name),
    }
}

/// Returns the keys that AWS can set for `action`, except those that are `determined`.
fn undetermined(action: &str, determined: &[String]) -> Vec<String> {
    if action == "iam:PassRole" {
        // The node knows the role's tags.
        return vec!["iam:associatedresourcearn".to_owned()];
    }
    let prefix = action.split(':').next().unwrap_or_default();
    let Some((service, action)) = catalog::service(prefix).zip(catalog::action(action)) else {
        let tags = global_keys::tag_key(global_keys::RESOURCE_TAG, "*").to_ascii_lowercase();
        return vec![tags, format!("{prefix}:*")];
    };
    let is_set = |key: &&catalog::ConditionKey| {
        if global_keys::source(key.name) == Some(global_keys::Source::Parameter) {
            // The reference also lists these for some resource types.
            return action.condition_keys.contains(&key.name);
        }
        // A key that the reference lists for no action could apply to any.
        action.supports_key(key) || !service.actions().iter().any(|other| other.supports_key(key))
    };
    let patterns = service.condition_keys().iter().filter(is_set).map(|key| {
        let name = key.name.to_ascii_lowercase();
        name.split_once("${").map_or_else(|| name.clone(), |(prefix, _)| format!("{prefix}*"))
    });
    let known = || determined.iter().map(String::as_str).chain(ALWAYS_KNOWN);
    patterns.filter(|pattern| !known().any(|known| matches(known, pattern))).collect()
}

/// The properties of a client's request that are not among its parameters.
#[derive(Clone, Copy, Debug)]
pub struct RequestFacts<'a> {
    /// The operation, such as `GetObject`.
    pub operation: &'a str,
    /// `None` for an anonymous client.
    pub signature: Option<&'a Signature>,
    /// True if the client uses TLS.
    pub is_secure: bool,
    /// The TLS version, such as `1.3`; `None` without TLS, or if a proxy hides it.
    pub tls_version: Option<&'a str>,
    /// The current time.
    pub now: UnixMillis,
}

/// All that is known about the condition keys of a permission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PermissionKeys {
    /// The keys that have values.
    pub context: BTreeMap<String, Vec<String>>,
    /// The keys whose values are unknown, in lowercase. A final `*` stands for any suffix. Every
    /// other key that is not in `context` or `inherited` is absent.
    pub unknown: Vec<String>,
    /// The keys whose values were authorized when the multipart upload was started.
    pub inherited: Vec<String>,
}

impl PermissionKeys {
    /// Returns the entry of `unknown` that covers `key`.
    pub fn pattern_of(&self, key: &str) -> Option<&str> {
        self.unknown.iter().map(String::as_str).find(|pattern| matches(pattern, key))
    }

    /// Sets the keys of `pattern` to the result of their look-up.
    pub fn supply(&mut self, pattern: &str, values: &Values) {
        self.unknown.retain(|unknown| unknown != pattern);
        if let Some(prefix) = pattern.strip_suffix('*') {
            let tags = values.iter().map(|(tag, value)| (format!("{prefix}{tag}"), value.clone()));
            self.context.extend(tags);
        } else {
            self.context.extend(values.get(pattern).map(|all| (pattern.to_owned(), all.clone())));
        }
    }
}

/// The condition keys that the mappings leave unknown.
#[derive(Debug)]
pub struct ConditionKeys {
    /// By action and operation. All S3 operations share the empty name.
    mappings: BTreeMap<String, BTreeMap<&'static str, Mapping>>,
}

/// The condition keys of one action of an operation.
#[derive(Debug)]
struct Mapping {
    determined: Vec<String>,
    /// Computed on first use, because a gateway can have thousands of operations.
    unknown: OnceLock<Vec<String>>,
}

impl ConditionKeys {
    /// Compares the mappings of S3 and other services with AWS's service authorization reference.
    /// Each entry of `others` is an operation, an action and the keys that its mapping determines.
    pub fn new(others: Vec<(&'static str, &str, Vec<String>)>, profile: s3::Profile) -> Self {
        let mut mappings: BTreeMap<String, BTreeMap<_, _>> = BTreeMap::new();
        let mapping = |determined| Mapping { determined, unknown: OnceLock::new() };
        let determined = s3::determined_keys(profile);
        for action in catalog::expand("s3:*").iter().map(ToString::to_string) {
            mappings.entry(action).or_default().insert("", mapping(determined.clone()));
        }
        for (operation, action, determined) in others {
            if !action.starts_with("s3:") {
                let operations = mappings.entry(action.to_owned()).or_default();
                operations.insert(operation, mapping(determined));
            }
        }
        Self { mappings }
    }

    /// Completes the keys of `permission`, as far as that is possible without a look-up.
    pub fn of(&self, permission: &Permission, request: &RequestFacts<'_>) -> PermissionKeys {
        let Permission { action, context, .. } = permission;
        // The grantee and the operations of a service's own grant are unknown.
        let is_service_grant = context.contains_key("kms:GrantIsForAWSResource");
        let by_operation = self.mappings.get(action).filter(|_| !is_service_grant);
        let listed = by_operation.and_then(|all| all.get(request.operation).or(all.get("")));
        let listed = listed.map(|m| m.unknown.get_or_init(|| undetermined(action, &m.determined)));
        let mut unknown = listed.cloned().unwrap_or_else(|| undetermined(action, &[]));
        unknown.retain(|pattern| !context.keys().any(|key| key.eq_ignore_ascii_case(pattern)));
        if is_service_grant {
            unknown.retain(|key| !matches!(&**key, "kms:encryptioncontext:*" | "kms:requestalias"));
        }
        let mut keys = PermissionKeys { context: context.clone(), unknown, inherited: Vec::new() };
        keys.unknown.extend(keys.context.remove(UNKNOWN).unwrap_or_default());
        let mut set = |key: &str, value: &str| {
            keys.context.entry(key.to_owned()).or_insert_with(|| vec![value.to_owned()]);
        };
        if SYMMETRIC_ACTIONS.iter().any(|pattern| matches(pattern, action)) {
            set("kms:EncryptionAlgorithm", "SYMMETRIC_DEFAULT");
        }
        if !action.starts_with("s3:") {
            return keys;
        }
        if let Some(version) = request.tls_version {
            set("s3:TlsVersion", version);
        }
        if let Some(Signature { credential, .. }) = request.signature {
            let is_version_2 = credential.kind.is_version_2();
            set("s3:signatureversion", if is_version_2 { "AWS" } else { "AWS4-HMAC-SHA256" });
            set("s3:x-amz-content-sha256", &credential.content_sha256);
            let auth_type = match (credential.kind, credential.expires_at) {
                (SignatureKind::Form | SignatureKind::FormV2, _) => "POST",
                (_, Some(_)) => "REST-QUERY-STRING",
                (_, None) => "REST-HEADER",
            };
            set("s3:authType", auth_type);
            if is_version_2 {
                // It has no signing time, and must not evade a limit on the age.
                keys.unknown.push("s3:signatureage".to_owned());
            } else if credential.expires_at.is_some() {
                let age = request.now.0.saturating_sub(credential.signed_at.0);
                set("s3:signatureAge", &age.to_string());
            }
        }
        if request.is_secure && request.tls_version.is_none() {
            keys.unknown.push("s3:tlsversion".to_owned());
        }
        // A request can also name the key by its ID or alias, which only the upstream can resolve.
        if context.get(OBJECT_KMS_KEY).into_iter().flatten().any(|key| !key.starts_with("arn:")) {
            keys.context.remove(OBJECT_KMS_KEY);
            keys.unknown.push(OBJECT_KMS_KEY.to_owned());
        }
        let continues_upload = matches!(
            request.operation,
            "UploadPart" | "UploadPartCopy" | "CompleteMultipartUpload"
        );
        if continues_upload && action == "s3:PutObject" {
            keys.inherited = UPLOAD_KEYS.map(str::to_owned).into();
        }
        keys
    }
}
