//! Tests of the operation registry. As unit tests, they would compile every handler a second time.

#![expect(clippy::unwrap_used, reason = "tests fail by panicking")]

mod coverage;
mod rows;
