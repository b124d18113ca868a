//! Converts values in authorization details to those of the model.

use tidegate_base::UnixMillis;
use tidegate_model::record;
use tidegate_policy_analysis::snapshot::{EntityDetail, Tag};

pub(crate) fn tags(entity: &EntityDetail) -> Vec<record::Tag> {
    let convert = |tag: &Tag| record::Tag { key: tag.key.clone(), value: tag.value.clone() };
    entity.tags.iter().map(convert).collect()
}

/// Converts a date to milliseconds since the Unix epoch, or to 0 if it is missing.
pub(crate) fn millis(date: &str) -> u64 {
    UnixMillis::parse(date).unwrap_or_default().0
}
