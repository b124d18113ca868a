//! Parses a plan, and fills in the values that are known only after apply.
//!
//! An unknown value comes from the first of these that has it: the second plan (`second`), the
//! format of a generated identifier (`identifiers`), the arguments of a policy document
//! (`document`), or the one value that its expression refers to (`links`).

mod config;
mod document;
mod fill;
mod identifiers;
mod instance;
mod links;
mod overrides;
mod parse;
mod providers;
mod second;
#[cfg(test)]
mod tests;
mod untyped;
mod value;

pub use parse::{Plan, PlanError};
pub use second::SecondPlan;
