//! Confinement of `ListMultipartUploads` to its bucket.
//!
//! Without a prefix, `MinIO` lists the uploads of all buckets, and does not say which bucket each
//! is in. With a key as the prefix, it lists only the uploads of that key in the requested bucket.

use std::collections::BTreeSet;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};

use super::{
    bucket::{document, request},
    error::bad_request,
    forward::Forward,
    operation::Operation,
    uri::decode_form,
    xml::Element,
};
use crate::Error;

const ROOT: &str = "ListMultipartUploadsResult";
/// Maximum number of keys in one listing. Each costs a request to the upstream.
const KEYS_MAX: usize = 1000;

/// A listing that can contain the uploads of other buckets.
#[derive(Debug)]
pub struct UploadListing {
    bucket: String,
    root: Element,
    /// The IDs of the uploads that are known to be in the bucket.
    confirmed: BTreeSet<String>,
}

impl Forward {
    /// Returns the listing in a response, if its uploads must be confirmed.
    pub fn upload_listing(
        &self,
        response: &Response<Bytes>,
    ) -> Result<Option<UploadListing>, Error> {
        let head = &self.head;
        let is_unconfined = head.operation == Operation::ListMultipartUploads
            && head.profile.may_be_minio()
            && head.value("prefix").is_none_or(str::is_empty);
        if !is_unconfined || !response.status().is_success() {
            return Ok(None);
        }
        let root = document(response, ROOT)?;
        let bucket = head.bucket_name().to_owned();
        Ok(Some(UploadListing { bucket, root, confirmed: BTreeSet::new() }))
    }
}

impl UploadListing {
    /// Returns the requests whose responses must be passed to [`UploadListing::confirm`].
    pub fn requests(&self) -> Result<Vec<Request<Bytes>>, Error> {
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
        let is_confirmed = |id: &str| self.confirmed.contains(id);
        self.root.children.retain(|child| {
            child.name != "Upload" || child.field("UploadId").is_some_and(is_confirmed)
        });
        self.root.to_document()
    }
}
