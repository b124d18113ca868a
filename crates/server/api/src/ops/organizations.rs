//! The AWS Organizations API.
//!
//! Every request acts on the organization of the caller's account, so an ID from another
//! organization is never found. The rules for changes are in the directory's commands (ADR 40).

mod access;
pub(crate) mod accounts;
pub(crate) mod delegation;
pub(crate) mod organization;
pub(crate) mod policies;
pub(crate) mod tags;
pub(crate) mod units;

use tidegate_audit_log::search::invalid;
use tidegate_aws_protocol::{Fields, Value};
use tidegate_model::{Rejection, organization::OrganizationError};

pub use self::access::read_all;
use crate::{context::Context, error::ApiError};

/// The page size if the request has none. It is also AWS's maximum.
const PAGE_DEFAULT: u32 = 20;

impl From<OrganizationError> for ApiError {
    fn from(error: OrganizationError) -> Self {
        Rejection::from(error).into()
    }
}

/// Returns an `InvalidInputException` with one of the service model's reasons.
pub fn invalid_input(reason: &str, message: impl Into<String>) -> ApiError {
    OrganizationError::InvalidInput.because(reason, message).into()
}

/// Returns the error for an operation or a feature of AWS that Tidegate does not have.
pub fn unsupported(feature: &str) -> ApiError {
    let message = format!(
        "Tidegate does not support {feature}. Its organizations have no invitations, billing \
         features or resource policy, and no policies other than SCPs and RCPs."
    );
    invalid("UnsupportedAPIEndpointException", message).into()
}

/// Returns an output with one page of `items` under `member`. The items must be sorted by key.
fn page<T>(
    cx: &Context,
    input: &Fields,
    member: &str,
    items: impl Iterator<Item = (String, T)>,
    convert: impl FnMut(T) -> Fields,
) -> Result<Fields, ApiError> {
    let size = input.unsigned("MaxResults").unwrap_or(PAGE_DEFAULT);
    let (items, next) = cx
        .page(size, input.text("NextToken").unwrap_or_default(), items)
        .map_err(|_| invalid_input("INVALID_NEXT_TOKEN", "The value of NextToken is not valid."))?;
    let items: Value = items.into_iter().map(convert).collect();
    Ok(Fields::new().with(member, items).with_text("NextToken", &next))
}
