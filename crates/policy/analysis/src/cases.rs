//! Data-driven policy tests. Each case has a principal, policies, a request and the expected
//! decision.
//!
//! This module does no I/O. It takes text, resolves file references through the caller's [`Loader`]
//! and returns a [`Report`]. The file format is documented in `docs/guides/policy-tests.md` and on
//! the types in `cases/schema.rs`.
//!
//! ```
//! use tidegate_policy_analysis::cases;
//!
//! let text = r#"
//! source: IAM User Guide, Policy evaluation logic
//! cases:
//!   - name: denied by default
//!     principal: arn:aws:iam::123456789012:user/ada
//!     identity: {Statement: {Effect: Allow, Action: "s3:Get*", Resource: "*"}}
//!     action: [s3:PutObject, s3:DeleteObject]
//!     resource: arn:aws:s3:::photos/cat.jpg
//!     expect: implicitDeny
//!     decided_by: identity
//! "#;
//! let report = cases::run("photos.yaml", text, &|file: &str| Err(format!("`{file}` not found")))?;
//! assert!(report.passed());
//! let xml = cases::junit(&[report]);
//! assert!(xml.contains(r#"<testcase classname="photos" name="denied by default"/>"#));
//! # Ok::<(), tidegate_policy_analysis::cases::CaseFileError>(())
//! ```

mod cache;
mod check;
mod context;
mod document;
mod junit;
mod parse;
mod principal;
mod query;
mod report;
mod resolve;
mod schema;

pub(crate) use document::to_json;
pub use document::{Loader, policy_text};
pub use junit::junit;
pub use parse::{CaseFile, CaseFileError};
pub use principal::{PrincipalSpec, PrincipalSpecError};
pub use query::Query;
pub use report::{CaseResult, Mismatch, Report, Verdict};
pub use resolve::{ResolveError, ResolvedCase};

/// Parses a test file and runs its cases.
///
/// # Errors
///
/// Fails if the file is malformed. The error includes the file, line and case. Failing cases are
/// not errors and appear in the report.
pub fn run(file: &str, text: &str, loader: Loader<'_>) -> Result<Report, CaseFileError> {
    Ok(CaseFile::parse(file, text)?.run(loader))
}

#[cfg(test)]
mod tests;
