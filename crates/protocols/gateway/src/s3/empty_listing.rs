//! The empty listing for a prefix that no key can have. The upstream could resolve such a prefix to
//! another path.

use bytes::Bytes;

use super::{head::Head, operation::Operation as Op, uri::encode_key, xml::Element};

/// The number of entries in a page, unless the request has a limit.
const PAGE_SIZE: &str = "1000";

impl Head {
    /// Returns whether the request is a listing that must get [`Self::empty_listing`].
    pub(super) fn lists_nothing(&self) -> bool {
        self.parameters.get("prefix").is_some_and(|prefix| self.profile.excludes_prefix(prefix))
    }

    /// Returns the only page of a listing without entries.
    pub(super) fn empty_listing(&self) -> Bytes {
        let (root, bucket, limit, parameter) = match self.operation {
            Op::ListMultipartUploads => {
                ("ListMultipartUploadsResult", "Bucket", "MaxUploads", "max-uploads")
            }
            Op::ListObjectVersions => ("ListVersionsResult", "Name", "MaxKeys", "max-keys"),
            _ => ("ListBucketResult", "Name", "MaxKeys", "max-keys"),
        };
        let encoding = self.value("encoding-type");
        let fields = [
            (bucket, Some(self.bucket_name())),
            (limit, Some(self.value(parameter).unwrap_or(PAGE_SIZE))),
            ("KeyCount", (self.operation == Op::ListObjectsV2).then_some("0")),
            ("EncodingType", encoding),
            ("IsTruncated", Some("false")),
        ];
        let fields = fields.into_iter().filter_map(|(name, text)| Some((name, text?)));
        let mut listing = Element::with_fields(root, fields);
        for (name, parameter) in [("Prefix", "prefix"), ("Delimiter", "delimiter")] {
            let Some(text) = self.value(parameter) else { continue };
            let text = if encoding.is_some() { encode_key(text) } else { text.to_owned() };
            listing.children.push(Element::new(name, &text));
        }
        listing.to_document()
    }
}
