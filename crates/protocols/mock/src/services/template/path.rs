//! Selects the members of a request by a path.
//!
//! | path | selects |
//! |--|--|
//! | `A.B` | the member `B` of the structure `A` |
//! | `A[]` | each element of the list `A` |
//! | `A.keys` | each key of the map or tag list `A` |

use std::borrow::Cow;

use tidegate_gateway_protocol::Error;

use crate::services::{request::Request, value::Value};

/// A value that a path selects.
pub(super) struct Selected<'a> {
    /// The value, or `None` if the member is absent.
    pub value: Option<Cow<'a, Value>>,
    /// The structure that contains the member, or the value of the selected key.
    pub element: &'a Value,
}

/// The part of a request that the first segments of a path lead to.
struct Cursor<'a> {
    /// `None` once a member on the way was absent.
    value: Option<&'a Value>,
    /// The last structure on the way.
    element: &'a Value,
}

impl Request {
    /// Returns the values that are present at a path.
    pub(in crate::services) fn values(&self, path: &str) -> Result<Vec<Cow<'_, Value>>, Error> {
        Ok(self.select(path)?.into_iter().filter_map(|selected| selected.value).collect())
    }

    /// Returns the values at a path, including an entry for each place where one is absent.
    pub(super) fn select<'a>(&'a self, path: &str) -> Result<Vec<Selected<'a>>, Error> {
        let mut cursors = vec![Cursor { value: Some(&self.body), element: &self.body }];
        for (depth, segment) in path.split('.').enumerate() {
            if segment == "keys" && depth > 0 {
                return select_keys(&cursors);
            }
            let name = segment.trim_end_matches("[]");
            let is_list = name != segment;

            let mut next = Vec::new();
            for cursor in cursors {
                let value = match cursor.value {
                    // A top-level member can also be in the URL or in a header.
                    Some(_) if depth == 0 => self.member(name)?,
                    Some(parent) => parent.member(name)?,
                    None => None,
                };
                let element = cursor.value.unwrap_or(cursor.element);
                if !is_list {
                    next.push(Cursor { value, element });
                } else if let Some(list) = value.filter(|list| !list.is_empty()) {
                    let items = list.list()?.iter();
                    next.extend(items.map(|item| Cursor { value: Some(item), element }));
                } else {
                    next.push(Cursor { value: None, element });
                }
            }
            cursors = next;
        }

        let selected = cursors
            .into_iter()
            .map(|Cursor { value, element }| Selected { value: value.map(Cow::Borrowed), element });
        Ok(selected.collect())
    }
}

/// Selects the keys of the maps or tag lists at `cursors`.
fn select_keys<'a>(cursors: &[Cursor<'a>]) -> Result<Vec<Selected<'a>>, Error> {
    let mut keys = Vec::new();
    for map in cursors.iter().filter_map(|cursor| cursor.value) {
        for (key, value) in map.entries()? {
            let key = Cow::Owned(Value::String(key.to_owned()));
            keys.push(Selected { value: Some(key), element: value.unwrap_or(map) });
        }
    }
    Ok(keys)
}
