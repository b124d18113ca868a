//! Ties an input to its shape in the service model, so that debug builds can check member names.

use core::fmt;

use super::{Fields, Value};
use crate::api::{Api, Kind, Member, Shape};

/// The members that a structure in a request can have.
#[derive(Clone, Copy)]
pub(super) struct Schema {
    api: &'static Api,
    /// `None` if the operation takes no input.
    shape: Option<&'static Shape>,
}

impl Schema {
    /// Returns the declaration of the member `name`.
    pub(super) fn member(self, name: &str) -> Option<&'static Member> {
        self.shape?.member(name)
    }

    /// Returns true if the input of any operation of the service has the member `name`.
    pub(super) fn service_has(self, name: &str) -> bool {
        let mut inputs = self.api.operations().filter_map(|operation| operation.input);
        inputs.any(|shape| self.api.has_member(shape, &[name]))
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.shape.map_or("no input", |shape| &shape.name))
    }
}

impl Fields {
    /// Records the shape of this structure and of all nested ones. Does nothing in release builds.
    pub(crate) fn bind(&mut self, api: &'static Api, shape: Option<usize>) {
        if !cfg!(debug_assertions) {
            return;
        }
        let schema = Schema { api, shape: shape.and_then(|index| api.shape(index)) };
        self.schema = Some(schema);
        for (name, value) in &mut self.members {
            if let Some(member) = schema.member(name) {
                value.bind(api, member.shape);
            }
        }
    }
}

impl Value {
    fn bind(&mut self, api: &'static Api, shape: usize) {
        match (self, api.shape(shape).map(|shape| &shape.kind)) {
            (Self::Structure(fields), _) => fields.bind(api, Some(shape)),
            (Self::List(items), Some(Kind::List(item))) => {
                for value in items {
                    value.bind(api, *item);
                }
            }
            (Self::Map(entries), Some(Kind::Map(_, item))) => {
                for value in entries.values_mut() {
                    value.bind(api, *item);
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
#[cfg(debug_assertions)]
mod tests;
