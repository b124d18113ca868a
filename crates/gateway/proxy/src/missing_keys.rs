//! Collects the look-ups for the condition keys that a node's decisions depend on.

use std::collections::BTreeMap;

use tidegate_gateway_protocol::{
    Error, ErrorKind, Permission,
    condition_keys::{PermissionKeys, Values},
};
use tidegate_proto::gateway::v1::AuthorizeSignedRequestResponse;

/// The most look-ups of one kind for one request. Further keys remain unknown.
pub(crate) const KEY_LOOKUPS_MAX: usize = 32;

/// The index of a permission, and the pattern of one of its unknown keys.
type Slot = (usize, String);

/// The condition keys that a node's response asks for.
pub(crate) struct MissingKeys<'a> {
    pub(crate) permissions: &'a [&'a Permission],
    /// One entry for each permission.
    pub(crate) keys: &'a mut [PermissionKeys],
    pub(crate) response: &'a AuthorizeSignedRequestResponse,
}

impl MissingKeys<'_> {
    /// Calls `new` for each pattern that is still unknown. Returns the distinct look-ups, each with
    /// the slots that its result fills.
    pub(crate) fn lookups<L: Ord>(
        &self,
        new: impl Fn(&Permission, &str) -> Option<L>,
    ) -> BTreeMap<L, Vec<Slot>> {
        let mut lookups: BTreeMap<L, Vec<Slot>> = BTreeMap::new();
        for entry in &self.response.missing_keys {
            let index = entry.permission as usize;
            let Some((&permission, keys)) = self.permissions.get(index).zip(self.keys.get(index))
            else {
                continue;
            };
            for pattern in entry.keys.iter().filter_map(|key| keys.pattern_of(key)) {
                if !permission.has_unknown_resource()
                    && let Some(lookup) = new(permission, pattern)
                    && (lookups.len() < KEY_LOOKUPS_MAX || lookups.contains_key(&lookup))
                {
                    lookups.entry(lookup).or_default().push((index, pattern.to_owned()));
                }
            }
        }
        lookups
    }

    /// Fills `slots` with the result of their look-up.
    pub(crate) fn supply(&mut self, slots: &[Slot], values: &Values) {
        for (index, pattern) in slots {
            if let Some(keys) = self.keys.get_mut(*index) {
                keys.supply(pattern, values);
            }
        }
    }
}

/// Returns the error for a look-up that the upstream answered with a server error.
pub(crate) fn lookup_failed() -> Error {
    let message = "The upstream failed to return the tags that a policy depends on";
    Error::new(ErrorKind::Unavailable, message)
}
