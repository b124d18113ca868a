//! The supported operations, and how a request selects one.

use http::Method;

use super::{error::not_implemented, uri::Fields};
use crate::Error;

/// Maximum size of a list of 1,000 keys or 10,000 parts.
const LIST_BYTES_MAX: usize = 4 << 20;
/// Maximum size of any other document.
const DOCUMENT_BYTES_MAX: usize = 512 << 10;

/// The kind of resource that a request addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Service,
    Bucket,
    Object,
    /// An object, with an `x-amz-copy-source` header.
    Copy,
}

/// A group of operations that an upstream implements either completely or not at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Feature {
    /// Served by Tidegate, so independent of the upstream.
    Local,
    /// Implemented by every upstream.
    Core,
    Attributes,
    Encryption,
    /// Changing lifecycle rules.
    Expiry,
    /// Reading lifecycle rules.
    Lifecycle,
    Lock,
    Notifications,
    PartCopy,
    ReadNotifications,
    ReadRetention,
    /// Reading the acceleration, logging, replication and website settings.
    ReadSettings,
    Restore,
    /// Forwarded only to moto, which imitates S3 Select and merely stores the settings.
    Simulated,
    Tagging,
    VersionListing,
    Versioning,
}

/// The component that executes an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handling {
    /// The upstream executes it.
    Forward,
    /// The upstream executes it, and Tidegate must record or remove the bucket's owner.
    ChangesOwnership,
    /// Tidegate executes it. It is never forwarded.
    Local,
}

/// The treatment of a request's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyKind {
    /// The operation has no body, and none is forwarded.
    Empty,
    /// The body is a document that must be read and verified before authorization.
    Document {
        /// The maximum size in bytes.
        limit: usize,
    },
    /// The body is object data, which is streamed after authorization.
    Stream,
}

pub(super) struct Definition {
    pub(super) name: &'static str,
    pub(super) method: Method,
    pub(super) target: Target,
    /// The query parameter that selects the operation, or an empty string.
    pub(super) selector: &'static str,
    /// The IAM action, without its `s3:` prefix.
    pub(super) action: &'static str,
    pub(super) feature: Feature,
}

macro_rules! operations {
    ($($name:ident: $method:ident $target:ident $selector:literal
        => $action:ident, $feature:ident;)*) => {
        /// An S3 operation, named as in the API reference.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Operation {
            $($name,)*
        }

        impl Operation {
            /// All supported operations.
            pub const ALL: &[Self] = &[$(Self::$name,)*];

            pub(super) fn definition(self) -> &'static Definition {
                match self {
                    $(Self::$name => &Definition {
                        name: stringify!($name),
                        method: Method::$method,
                        target: Target::$target,
                        selector: $selector,
                        action: stringify!($action),
                        feature: Feature::$feature,
                    },)*
                }
            }
        }
    };
}

operations! {
    ListBuckets: GET Service "" => ListAllMyBuckets, Core;
    CreateBucket: PUT Bucket "" => CreateBucket, Core;
    DeleteBucket: DELETE Bucket "" => DeleteBucket, Core;
    HeadBucket: HEAD Bucket "" => ListBucket, Core;
    GetBucketLocation: GET Bucket "location" => GetBucketLocation, Local;
    ListObjects: GET Bucket "" => ListBucket, Core;
    ListObjectsV2: GET Bucket "list-type" => ListBucket, Core;
    GetObject: GET Object "" => GetObject, Core;
    HeadObject: HEAD Object "" => GetObject, Core;
    PutObject: PUT Object "" => PutObject, Core;
    CopyObject: PUT Copy "" => PutObject, Core;
    DeleteObject: DELETE Object "" => DeleteObject, Core;
    DeleteObjects: POST Bucket "delete" => DeleteObject, Core;
    GetObjectAttributes: GET Object "attributes" => GetObjectAttributes, Attributes;
    RestoreObject: POST Object "restore" => RestoreObject, Restore;
    SelectObjectContent: POST Object "select" => GetObject, Simulated;
    CreateMultipartUpload: POST Object "uploads" => PutObject, Core;
    UploadPart: PUT Object "uploadId" => PutObject, Core;
    UploadPartCopy: PUT Copy "uploadId" => PutObject, PartCopy;
    CompleteMultipartUpload: POST Object "uploadId" => PutObject, Core;
    AbortMultipartUpload: DELETE Object "uploadId" => AbortMultipartUpload, Core;
    ListParts: GET Object "uploadId" => ListMultipartUploadParts, Core;
    ListMultipartUploads: GET Bucket "uploads" => ListBucketMultipartUploads, Core;
    GetBucketVersioning: GET Bucket "versioning" => GetBucketVersioning, Core;
    PutBucketVersioning: PUT Bucket "versioning" => PutBucketVersioning, Versioning;
    ListObjectVersions: GET Bucket "versions" => ListBucketVersions, VersionListing;
    GetObjectTagging: GET Object "tagging" => GetObjectTagging, Tagging;
    PutObjectTagging: PUT Object "tagging" => PutObjectTagging, Tagging;
    DeleteObjectTagging: DELETE Object "tagging" => DeleteObjectTagging, Tagging;
    GetBucketTagging: GET Bucket "tagging" => GetBucketTagging, Tagging;
    PutBucketTagging: PUT Bucket "tagging" => PutBucketTagging, Tagging;
    DeleteBucketTagging: DELETE Bucket "tagging" => PutBucketTagging, Tagging;
    GetObjectLockConfiguration: GET Bucket "object-lock" => GetBucketObjectLockConfiguration, Lock;
    PutObjectLockConfiguration: PUT Bucket "object-lock" => PutBucketObjectLockConfiguration, Lock;
    GetObjectLegalHold: GET Object "legal-hold" => GetObjectLegalHold, Lock;
    PutObjectLegalHold: PUT Object "legal-hold" => PutObjectLegalHold, Lock;
    GetObjectRetention: GET Object "retention" => GetObjectRetention, ReadRetention;
    PutObjectRetention: PUT Object "retention" => PutObjectRetention, Lock;
    GetBucketCors: GET Bucket "cors" => GetBucketCORS, Local;
    PutBucketCors: PUT Bucket "cors" => PutBucketCORS, Local;
    DeleteBucketCors: DELETE Bucket "cors" => PutBucketCORS, Local;
    GetBucketLifecycleConfiguration: GET Bucket "lifecycle" => GetLifecycleConfiguration, Lifecycle;
    PutBucketLifecycleConfiguration: PUT Bucket "lifecycle" => PutLifecycleConfiguration, Expiry;
    DeleteBucketLifecycle: DELETE Bucket "lifecycle" => PutLifecycleConfiguration, Expiry;
    GetBucketEncryption: GET Bucket "encryption" => GetEncryptionConfiguration, Encryption;
    PutBucketEncryption: PUT Bucket "encryption" => PutEncryptionConfiguration, Encryption;
    DeleteBucketEncryption: DELETE Bucket "encryption" => PutEncryptionConfiguration, Encryption;
    GetBucketNotificationConfiguration: GET Bucket "notification"
        => GetBucketNotification, ReadNotifications;
    PutBucketNotificationConfiguration: PUT Bucket "notification"
        => PutBucketNotification, Notifications;
    GetBucketAccelerateConfiguration: GET Bucket "accelerate"
        => GetAccelerateConfiguration, ReadSettings;
    PutBucketAccelerateConfiguration: PUT Bucket "accelerate"
        => PutAccelerateConfiguration, Simulated;
    GetBucketInventoryConfiguration: GET Bucket "inventory" => GetInventoryConfiguration, Simulated;
    ListBucketInventoryConfigurations: GET Bucket "inventory"
        => GetInventoryConfiguration, Simulated;
    PutBucketInventoryConfiguration: PUT Bucket "inventory" => PutInventoryConfiguration, Simulated;
    GetBucketLogging: GET Bucket "logging" => GetBucketLogging, ReadSettings;
    GetBucketReplication: GET Bucket "replication" => GetReplicationConfiguration, ReadSettings;
    GetBucketWebsite: GET Bucket "website" => GetBucketWebsite, ReadSettings;
    PutBucketWebsite: PUT Bucket "website" => PutBucketWebsite, Simulated;
    DeleteBucketWebsite: DELETE Bucket "website" => DeleteBucketWebsite, Simulated;
    GetBucketRequestPayment: GET Bucket "requestPayment" => GetBucketRequestPayment, Local;
    GetBucketPolicy: GET Bucket "policy" => GetBucketPolicy, Local;
    PutBucketPolicy: PUT Bucket "policy" => PutBucketPolicy, Local;
    DeleteBucketPolicy: DELETE Bucket "policy" => DeleteBucketPolicy, Local;
    GetBucketPolicyStatus: GET Bucket "policyStatus" => GetBucketPolicyStatus, Local;
    GetPublicAccessBlock: GET Bucket "publicAccessBlock" => GetBucketPublicAccessBlock, Local;
    PutPublicAccessBlock: PUT Bucket "publicAccessBlock" => PutBucketPublicAccessBlock, Local;
    DeletePublicAccessBlock: DELETE Bucket "publicAccessBlock" => PutBucketPublicAccessBlock, Local;
    GetBucketOwnershipControls: GET Bucket "ownershipControls" => GetBucketOwnershipControls, Local;
    PutBucketOwnershipControls: PUT Bucket "ownershipControls" => PutBucketOwnershipControls, Local;
    DeleteBucketOwnershipControls: DELETE Bucket "ownershipControls"
        => PutBucketOwnershipControls, Local;
    GetBucketAcl: GET Bucket "acl" => GetBucketAcl, Local;
    GetObjectAcl: GET Object "acl" => GetObjectAcl, Local;
    PutBucketAcl: PUT Bucket "acl" => PutBucketAcl, Local;
    PutObjectAcl: PUT Object "acl" => PutObjectAcl, Local;
}

impl Operation {
    /// Selects an operation. The caller must reject parameters that it does not accept.
    pub(super) fn select(method: &Method, target: Target, query: &Fields) -> Result<Self, Error> {
        let find = |has_selector: &dyn Fn(&str) -> bool| {
            Self::ALL.iter().copied().find(|operation| {
                let known = operation.definition();
                known.target == target && known.method == method && has_selector(known.selector)
            })
        };
        if method == Method::POST && target == Target::Bucket && query.is_empty() {
            return Err(browser_upload());
        }
        find(&|selector| !selector.is_empty() && query.contains_key(selector))
            .or_else(|| find(&str::is_empty))
            .map(|operation| match operation {
                Self::GetBucketInventoryConfiguration if !query.contains_key("id") => {
                    Self::ListBucketInventoryConfigurations
                }
                _ => operation,
            })
            .ok_or_else(|| {
                not_implemented(format!("The gateway does not support this {method} request"))
            })
    }

    /// Returns the name in the API reference.
    pub fn name(self) -> &'static str {
        self.definition().name
    }

    /// Returns whether the operation changes nothing.
    pub fn is_read(self) -> bool {
        self.definition().method.is_safe()
    }

    /// Returns whether the operation can write to the resource registry.
    pub fn changes_registry(self) -> bool {
        self.handling() == Handling::ChangesOwnership || self.changes_only_registry()
    }

    /// Returns whether one write to the resource registry is the operation's whole effect.
    pub fn changes_only_registry(self) -> bool {
        matches!(
            self,
            Self::PutBucketPolicy
                | Self::DeleteBucketPolicy
                | Self::PutPublicAccessBlock
                | Self::DeletePublicAccessBlock
                | Self::PutBucketCors
                | Self::DeleteBucketCors
        )
    }

    /// Returns the component that executes the operation.
    pub fn handling(self) -> Handling {
        match self {
            Self::CreateBucket | Self::DeleteBucket => Handling::ChangesOwnership,
            _ if self.definition().feature == Feature::Local => Handling::Local,
            _ => Handling::Forward,
        }
    }

    pub(super) fn body_kind(self) -> BodyKind {
        match self {
            Self::PutObject | Self::UploadPart => BodyKind::Stream,
            Self::DeleteObjects | Self::CompleteMultipartUpload => {
                BodyKind::Document { limit: LIST_BYTES_MAX }
            }
            _ if self == Self::PutBucketPolicy || self.root_element().is_some() => {
                BodyKind::Document { limit: DOCUMENT_BYTES_MAX }
            }
            _ => BodyKind::Empty,
        }
    }

    /// Returns the root element of the request's XML body.
    pub(super) fn root_element(self) -> Option<&'static str> {
        Some(match self {
            Self::CompleteMultipartUpload => "CompleteMultipartUpload",
            Self::CreateBucket => "CreateBucketConfiguration",
            Self::DeleteObjects => "Delete",
            Self::PutBucketAccelerateConfiguration => "AccelerateConfiguration",
            Self::PutBucketAcl | Self::PutObjectAcl => "AccessControlPolicy",
            Self::PutBucketCors => "CORSConfiguration",
            Self::PutBucketEncryption => "ServerSideEncryptionConfiguration",
            Self::PutBucketInventoryConfiguration => "InventoryConfiguration",
            Self::PutBucketLifecycleConfiguration => "LifecycleConfiguration",
            Self::PutBucketNotificationConfiguration => "NotificationConfiguration",
            Self::PutBucketOwnershipControls => "OwnershipControls",
            Self::PutBucketTagging | Self::PutObjectTagging => "Tagging",
            Self::PutBucketVersioning => "VersioningConfiguration",
            Self::PutBucketWebsite => "WebsiteConfiguration",
            Self::PutObjectLegalHold => "LegalHold",
            Self::PutObjectLockConfiguration => "ObjectLockConfiguration",
            Self::PutObjectRetention => "Retention",
            Self::PutPublicAccessBlock => "PublicAccessBlockConfiguration",
            Self::RestoreObject => "RestoreRequest",
            Self::SelectObjectContent => "SelectObjectContentRequest",
            _ => return None,
        })
    }

    /// Returns the operation's main IAM action, without its `s3:` prefix.
    pub fn action(self) -> &'static str {
        self.definition().action
    }

    /// Returns whether the operation's only purpose is to replace an ACL.
    pub(super) fn sets_acl(self) -> bool {
        matches!(self, Self::PutBucketAcl | Self::PutObjectAcl)
    }

    /// Returns whether the operation is never forwarded to a real store.
    pub fn is_simulated(self) -> bool {
        self.definition().feature == Feature::Simulated
    }

    /// Returns whether S3 can have other operations with the same parameters that the gateway
    /// lacks. One is `DeleteBucketInventoryConfiguration`, for which moto would delete the bucket.
    pub(super) fn has_unsupported_relatives(self) -> bool {
        self == Self::GetBucketRequestPayment
            || matches!(self.definition().feature, Feature::ReadSettings | Feature::Simulated)
    }

    /// Returns whether the operation lists objects, with the `s3:prefix` condition key.
    pub(super) fn lists_objects(self) -> bool {
        matches!(self, Self::ListObjects | Self::ListObjectsV2 | Self::ListObjectVersions)
    }
}

pub(super) fn browser_upload() -> Error {
    not_implemented(
        "A POST upload must be multipart/form-data, address a bucket without a query, and have its \
         signature in the form",
    )
}
