//! Reads fields from the response of one of EC2's `Describe` operations.
//!
//! A look-up returns the response as a map from paths to texts. The entry
//! `volumeSet.2.attachmentSet.1.instanceId` is a value of the field `attachmentSet.instanceId`,
//! with the indexes 2 and 1.

use crate::services::lookup::Found;

/// One value of a field.
pub(super) struct Field<'a> {
    /// The position in each of the lists that contain the value, from the outermost.
    indexes: Vec<&'a str>,
    pub value: &'a str,
}

impl Field<'_> {
    /// Returns whether two values are in the same list item, or one is in an item that is nested
    /// in the other's.
    pub(super) fn is_in_same_item(&self, other: &Self) -> bool {
        self.indexes.iter().zip(&other.indexes).all(|(own, other)| own == other)
    }
}

/// Returns all values of the fields with these names.
pub(super) fn fields<'a>(listing: &'a Found, names: &[&str]) -> Vec<Field<'a>> {
    let mut fields = Vec::new();
    for (path, value) in listing {
        // The first segment is the list of resources. Instances are further grouped by reservation.
        let segments = path.split('.').skip(1).filter(|segment| *segment != "instancesSet");
        let (indexes, elements): (Vec<&str>, Vec<&str>) =
            segments.partition(|segment| segment.parse::<usize>().is_ok());
        if names.iter().any(|name| name.split('.').eq(elements.iter().copied())) {
            fields.push(Field { indexes, value });
        }
    }
    fields
}

/// Returns the first of the values that [`fields`] finds.
pub(super) fn first_value<'a>(listing: &'a Found, names: &[&str]) -> Option<&'a str> {
    fields(listing, names).first().map(|field| field.value)
}
