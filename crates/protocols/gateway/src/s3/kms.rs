//! The KMS keys that S3 uses for a request. Only moto also serves those keys.

use std::collections::BTreeMap;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, Response, StatusCode};

use super::{
    bucket::{document, request},
    encryption::{ALGORITHM, BUCKET_KEY, KEY_ID},
    forward::Forward,
    operation::Operation as Op,
    uri::arn,
    xml::Element,
};
use crate::{Error, ErrorKind};

/// The action that reads encrypted data.
pub const DECRYPT: &[&str] = &["kms:Decrypt"];
/// The action that writes an object or an advanced parameter.
pub const GENERATE_DATA_KEY: &[&str] = &["kms:GenerateDataKey"];

/// Maximum number of multipart uploads whose keys a gateway remembers.
const UPLOADS_MAX: usize = 8192;
/// The key of a request for `aws:kms` that names none.
const AWS_KEY: &str = "alias/aws/s3";

/// Returns the error for a look-up that has no result.
pub fn lookup_failed() -> Error {
    Error::new(ErrorKind::Unavailable, "The gateway could not look up the resource's KMS key")
}

/// An object that a request reads or writes.
#[derive(Clone, Copy, Debug)]
pub struct Object<'a> {
    /// The bucket's name.
    pub bucket: &'a str,
    key: &'a str,
    version: Option<&'a str>,
}

impl<'a> Object<'a> {
    /// Returns the current version of an object.
    pub fn new(bucket: &'a str, key: &'a str) -> Self {
        Self { bucket, key, version: None }
    }

    /// Returns a `HEAD` or `GET` request for [`Encryption::of_object`].
    pub fn request(&self, method: Method) -> Result<Request<Bytes>, Error> {
        let query = Vec::from_iter(self.version.map(|version| ("versionId", version)));
        request(method, Some(self.bucket), Some(self.key), &query)
    }
}

/// Server-side encryption with a KMS key.
#[derive(Clone, Debug)]
pub struct Encryption {
    /// The key's ID, alias or ARN.
    pub key: String,
    /// True if the key is from the request, rather than stored with the bucket or object.
    pub is_requested: bool,
    is_dual_layer: bool,
    has_bucket_key: bool,
}

impl Encryption {
    fn new(algorithm: Option<&str>, key: Option<&str>, bucket_key: Option<&str>) -> Option<Self> {
        let is_dual_layer = algorithm.filter(|name| name.starts_with("aws:kms"))? != "aws:kms";
        Some(Self {
            key: key.filter(|key| !key.is_empty())?.to_owned(),
            is_requested: false,
            is_dual_layer,
            has_bucket_key: !is_dual_layer && bucket_key == Some("true"),
        })
    }

    /// Reads the headers of an object. `default` is the encryption of its bucket.
    pub fn of_object(headers: &HeaderMap, default: Option<&Self>) -> Option<Self> {
        let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let key = header(KEY_ID).or(default.map(|default| default.key.as_str()));
        Self::new(header(ALGORITHM), key, header(BUCKET_KEY))
    }

    /// Returns whether an object has dual-layer encryption, whose key moto does not report.
    pub fn hides_key(headers: &HeaderMap) -> bool {
        headers.get(ALGORITHM).is_some_and(|name| name == "aws:kms:dsse")
    }

    /// Reads the response to `GetBucketEncryption`.
    pub fn of_bucket(response: &Response<Bytes>) -> Result<Option<Self>, Error> {
        if response.status() == StatusCode::NOT_FOUND {
            return Ok(None);
        }
        let root = document(response, "ServerSideEncryptionConfiguration");
        let root = root.map_err(|_| lookup_failed())?;
        Ok(root.all("Rule").next().and_then(|rule| {
            let default = rule.all("ApplyServerSideEncryptionByDefault").next()?;
            let (key, bucket_key) =
                (default.field("KMSMasterKeyID"), rule.field("BucketKeyEnabled"));
            Self::new(default.field("SSEAlgorithm"), key, bucket_key)
        }))
    }

    /// Returns the encryption context that S3 passes to KMS for `object`.
    pub fn context(&self, object: Object<'_>, partition: &str) -> Vec<(&'static str, String)> {
        let key = (!self.has_bucket_key).then_some(object.key);
        vec![("aws:s3:arn", arn(partition, object.bucket, key))]
    }
}

impl Forward {
    fn object(&self) -> Option<Object<'_>> {
        let (bucket, key) = self.head.bucket().zip(self.head.key())?;
        Some(Object { bucket, key, version: self.head.value("versionId") })
    }

    /// Returns the object that the request needs `kms:Decrypt` for, if it is encrypted.
    pub fn decrypted_object(&self) -> Option<Object<'_>> {
        if let Some(source) = &self.head.source {
            let version = source.version.as_deref();
            return Some(Object { bucket: &source.bucket, key: &source.key, version });
        }
        let decrypts = match self.head.operation {
            Op::GetObject | Op::GetObjectAttributes | Op::SelectObjectContent => true,
            Op::HeadObject => self.head.value("x-amz-checksum-mode") == Some("ENABLED"),
            _ => false,
        };
        self.object().filter(|_| decrypts)
    }

    /// Returns the object that the request writes or continues to write, and the KMS actions that
    /// this needs if it is encrypted.
    pub fn encrypted_object(&self) -> Option<(Object<'_>, &'static [&'static str])> {
        let has_checksum =
            |part: &Element| part.children.iter().any(|field| field.name.starts_with("Checksum"));
        let actions = match self.head.operation {
            Op::PutObject | Op::CopyObject | Op::CreateMultipartUpload => GENERATE_DATA_KEY,
            Op::UploadPart | Op::UploadPartCopy | Op::ListParts => DECRYPT,
            Op::CompleteMultipartUpload if self.document.root()?.all("Part").any(has_checksum) => {
                DECRYPT
            }
            _ => return None,
        };
        Some((self.object()?, actions))
    }

    /// Returns the encryption of the written object, given the `default` of its bucket.
    pub fn encryption(&self, default: Option<Encryption>) -> Option<Encryption> {
        let value = |name| self.head.value(name).filter(|value| !value.is_empty());
        if value(ALGORITHM).is_none() || value("uploadId").is_some() {
            return default;
        }
        // Unlike AWS, moto would take a missing key from the bucket.
        let key = value(KEY_ID).or(default.as_ref().map(|_| AWS_KEY));
        let inherited = default.filter(|default| default.has_bucket_key).map(|_| "true");
        let found = Encryption::new(value(ALGORITHM), key, value(BUCKET_KEY).or(inherited))?;
        Some(Encryption { is_requested: true, ..found })
    }

    /// Makes a new object have exactly this encryption, so that reading it needs the same key even
    /// if an alias or the bucket's default changes.
    pub fn pin_encryption(&mut self, encryption: Encryption) {
        if self.head.value("uploadId").is_some() {
            return;
        }
        let algorithm = if encryption.is_dual_layer { "aws:kms:dsse" } else { "aws:kms" };
        let headers = &mut self.head.headers;
        headers.insert(ALGORITHM.to_owned(), algorithm.to_owned());
        headers.insert(KEY_ID.to_owned(), encryption.key);
        if encryption.has_bucket_key {
            headers.insert(BUCKET_KEY.to_owned(), "true".to_owned());
        }
    }
}

/// The encryption of the multipart uploads that were most recently started through this gateway.
/// moto does not report it. Any other upload is assumed to have its bucket's default.
#[derive(Debug, Default)]
pub struct UploadKeys {
    recent: BTreeMap<String, Option<Encryption>>,
    older: BTreeMap<String, Option<Encryption>>,
}

impl UploadKeys {
    /// Records a `CreateMultipartUpload` request whose encryption has been pinned.
    pub fn insert(&mut self, upload: &Forward, response: &Response<Bytes>) {
        let created = document(response, "InitiateMultipartUploadResult").ok();
        let Some(id) = created.as_ref().and_then(|root| root.field("UploadId")) else { return };
        if self.recent.len() >= UPLOADS_MAX / 2 {
            self.older = std::mem::take(&mut self.recent);
        }
        self.recent.insert(id.to_owned(), upload.encryption(None));
    }

    /// Returns the entry of the upload that a request continues, if there is one.
    pub fn get(&self, request: &Forward) -> Option<&Option<Encryption>> {
        let id = request.head.value("uploadId")?;
        self.recent.get(id).or_else(|| self.older.get(id))
    }
}
