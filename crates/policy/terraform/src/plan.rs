//! Parses a plan, and fills in the values that are known only after apply.
//!
//! An unknown value comes from the first of these that has it: the second plan (`second`), the
//! format of a generated identifier (`identifiers`), the arguments of a policy document
//! (`document`), or the one value that its expression refers to (`links`). `fill` combines them.
//! `code` tells which values are hidden in a `dynamic` block, or altered by a function.

mod address;
mod code;
mod config;
mod document;
mod fill;
mod fingerprint;
mod identifiers;
mod instance;
mod json;
mod links;
mod parse;
mod providers;
mod raw;
mod rebuilt;
mod second;
mod sensitive;
#[cfg(test)]
mod tests;

pub use code::ModuleFiles;
pub use parse::{Plan, PlanError};
pub use second::SecondPlan;

/// Returns the item if there is exactly one.
fn only<T>(items: impl IntoIterator<Item = T>) -> Option<T> {
    let mut items = items.into_iter();
    match (items.next(), items.next()) {
        (Some(item), None) => Some(item),
        _ => None,
    }
}
