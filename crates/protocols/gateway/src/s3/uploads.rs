//! Confinement of multipart uploads to their bucket.
//!
//! Without a prefix, `MinIO` lists the uploads of all buckets, and does not say which bucket each
//! is in. With a key as the prefix, it lists only the uploads of that key in the requested bucket.
//!
//! `MinIO` also keeps the uploads of a deleted bucket, and serves them in the next bucket with that
//! name. After a restart it finds them only by key, so they cannot all be aborted. An upload that
//! is older than its bucket is therefore treated as missing.

use std::collections::BTreeSet;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use tidegate_base::parse_date;

use super::{
    bucket::{document, request},
    error::{bad_request, no_such_upload},
    forward::Forward,
    minio,
    operation::Operation,
    uri::decode_form,
    xml::Element,
};
use crate::Error;

const ROOT: &str = "ListMultipartUploadsResult";
/// Maximum number of keys in one listing. Each costs a request to the upstream.
const KEYS_MAX: usize = 1000;
/// Allowance for the clocks of a store's servers. A name takes longer to pass to another account.
const SKEW_MILLIS: i64 = 1000;

/// Returns whether an upload may belong to an earlier bucket than the one created at this date.
fn is_inherited(id: &str, creation_date: &str) -> bool {
    let Some(started) = minio::upload_time(id) else { return false };
    parse_date(creation_date).is_none_or(|created| started + SKEW_MILLIS < created)
}

/// A listing that can contain the uploads of other buckets.
#[derive(Debug)]
pub struct UploadListing {
    bucket: String,
    root: Element,
    /// False if the store has listed only this bucket.
    needs_confirmation: bool,
    /// The IDs of the uploads that are known to be in the bucket.
    confirmed: BTreeSet<String>,
}

impl Forward {
    /// Fails with `NoSuchUpload` if the request continues an upload of an earlier bucket.
    /// `creation_date` is the one that the store reports for the current bucket.
    pub fn check_upload_age(&self, creation_date: &str) -> Result<(), Error> {
        match self.head.value("uploadId") {
            Some(id) if self.head.profile.may_be_minio() && is_inherited(id, creation_date) => {
                Err(no_such_upload())
            }
            _ => Ok(()),
        }
    }

    /// Returns the listing in a response, if it can have the uploads of other buckets. Those that
    /// precede the bucket's `creation_date` are already removed.
    pub fn upload_listing(
        &self,
        response: &Response<Bytes>,
        creation_date: &str,
    ) -> Result<Option<UploadListing>, Error> {
        let head = &self.head;
        let is_unconfined =
            head.operation == Operation::ListMultipartUploads && head.profile.may_be_minio();
        if !is_unconfined || !response.status().is_success() {
            return Ok(None);
        }
        let mut root = document(response, ROOT)?;
        root.children.retain(|child| {
            child.field("UploadId").is_none_or(|id| !is_inherited(id, creation_date))
        });
        Ok(Some(UploadListing {
            bucket: head.bucket_name().to_owned(),
            root,
            needs_confirmation: head.value("prefix").is_none_or(str::is_empty),
            confirmed: BTreeSet::new(),
        }))
    }
}

impl UploadListing {
    /// Returns the requests whose responses must be passed to [`UploadListing::confirm`].
    pub fn requests(&self) -> Result<Vec<Request<Bytes>>, Error> {
        if !self.needs_confirmation {
            return Ok(Vec::new());
        }
        let is_encoded = self.root.field("EncodingType") == Some("url");
        let mut keys = BTreeSet::new();
        for key in self.root.all("Upload").filter_map(|upload| upload.field("Key")) {
            keys.insert(if is_encoded { decode_form(key)? } else { key.to_owned() });
        }
        // An empty prefix would confirm every upload.
        keys.remove("");
        if keys.len() > KEYS_MAX {
            let message = "The store has too many uploads to list. Specify a key as the prefix.";
            return Err(bad_request("InvalidRequest", message));
        }
        let list = |key: &String| {
            let query = [("uploads", ""), ("prefix", key.as_str())];
            request(Method::GET, Some(&self.bucket), None, &query)
        };
        keys.iter().map(list).collect()
    }

    /// Records the uploads of one key.
    pub fn confirm(&mut self, response: &Response<Bytes>) -> Result<(), Error> {
        // Some stores report an error if there are no uploads.
        if response.status() != StatusCode::NOT_FOUND {
            let listing = document(response, ROOT)?;
            let ids = listing.all("Upload").filter_map(|upload| upload.field("UploadId"));
            self.confirmed.extend(ids.map(String::from));
        }
        Ok(())
    }

    /// Returns the listing with only the confirmed uploads.
    pub fn finish(mut self) -> Bytes {
        let is_confirmed = |id: &str| !self.needs_confirmation || self.confirmed.contains(id);
        self.root.children.retain(|child| {
            child.name != "Upload" || child.field("UploadId").is_some_and(is_confirmed)
        });
        self.root.to_document()
    }
}
