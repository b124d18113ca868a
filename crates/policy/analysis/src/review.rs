//! Reviews a proposed change: what it grants, and what it takes away (ADR 49).

mod change;
mod placeholders;

pub use change::{Change, Gap, Origin, UnplacedPolicy};
pub use placeholders::{PlaceholderKind, Placeholders, UNKNOWN_ACCOUNT};
