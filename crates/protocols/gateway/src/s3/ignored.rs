//! The query parameters that a read ignores, such as `v=3` or `utm_source=mail`.
//!
//! They are dropped after the string to sign has been derived, so a signature still covers them.
//! A name that differs from one of S3's only in case or padding is kept, and so is rejected: its
//! sender expects an effect.

use super::{fields::accepts_parameter, operation::Operation, uri::decode_form};

/// The parameters that select an operation, a version or a part in S3's service model.
const SUBRESOURCES: &str = "abac accelerate acl analytics annotation attributes cors \
    default-storage-class delete encryption intelligent-tiering inventory legal-hold lifecycle \
    list-type location logging metadataAnnotationTable metadataConfiguration \
    metadataInventoryTable metadataJournalTable metadataTable metrics notification object-lock \
    ownershipControls part partNumber policy policyStatus publicAccessBlock renameObject \
    replication requestPayment restore retention select select-type session tagging torrent \
    uploadId uploads versionId versioning versions website";
/// The parameters with which `MinIO` selects an operation of its own. For example, a URL with
/// `lambdaArn` is for a transformed object, and must not return the original.
const MINIO_SELECTORS: &str =
    "events lambdaArn replication-check replication-metrics replication-reset-status";

/// Returns whether `name` resembles a subresource, or a parameter of a selected operation.
fn is_meaningful(name: &str, is_selected: impl Fn(Operation) -> bool) -> bool {
    let name = name.trim_matches(|c: char| c.is_whitespace() || c.is_control());
    let name = name.to_ascii_lowercase();
    let mut selectors = SUBRESOURCES.split(' ').chain(MINIO_SELECTORS.split(' '));
    selectors.any(|known| known.eq_ignore_ascii_case(&name))
        || Operation::ALL.iter().any(|op| is_selected(*op) && accepts_parameter(*op, &name))
}

/// Removes the parameters that no operation has from an encoded query. They may be repeated, and
/// need not be UTF-8.
pub(super) fn remove_unknown(query: &str) -> String {
    // Elsewhere, `id` is a common way to bypass a cache.
    let has_id = query.split('&').any(|pair| pair.starts_with("inventory"));
    let is_possible = |op: Operation| has_id || op.definition().selector != "inventory";
    let is_known = |pair: &&str| {
        let name = pair.split_once('=').map_or(*pair, |(name, _)| name);
        decode_form(name).is_ok_and(|name| is_meaningful(&name, is_possible))
    };
    query.split('&').filter(is_known).collect::<Vec<_>>().join("&")
}

/// Returns whether `operation` ignores a parameter of another one. A listing does not ignore those
/// of the other listings, because a client would then get the same page forever.
pub(super) fn is_ignored(operation: Operation, name: &str) -> bool {
    let is_related = |other: Operation| {
        other == operation || (other.lists_objects() && operation.lists_objects())
    };
    operation.is_read() && !is_meaningful(name, is_related)
}
