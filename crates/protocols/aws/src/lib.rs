//! The AWS Query protocol used by IAM and STS: parses forms into typed input and encodes responses
//! as XML.
//!
//! The crate is driven by the service models that AWS publishes. A handler only sees values that
//! have the published types and satisfy the published constraints, and it cannot send a response
//! that deviates from the published shape.
//!
//! [`Form`] parses the parameters, [`OperationRef`] resolves the operation, [`Fields`] represents
//! input and output, and [`AwsError`] is an error response. [`RestOperation`] routes and parses
//! the REST-JSON requests of IAM Access Analyzer, and [`JsonOperation`] the JSON requests of AWS
//! Organizations.
//!
//! ```
//! use tidegate_aws_protocol::{Fields, Form, OperationRef};
//!
//! let form = Form::parse(&["Action=DeleteUser&Version=2010-05-08&UserName=ada"])?;
//! let operation = OperationRef::from_form(&form, None)?;
//! let input = operation.input(&form)?;
//! assert_eq!(input.text("UserName"), Some("ada"));
//! let body = operation.encode_xml(&Fields::new(), "7d1f")?;
//! assert!(body.starts_with("<DeleteUserResponse xmlns="));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Invariants
//!
//! - Parsing a form within the limits takes time and memory proportional to its length.
//! - Every response is well-formed, whatever text it contains.
//! - Every error response uses a code from [`Code`].
//! - The service models in `data/` are the ones AWS publishes, minus the documentation.

mod api;
mod error;
mod form;
mod input;
mod json;
mod object;
mod pattern;
mod request;
mod response;
mod rest_json;
mod value;

pub use api::{Api, DocumentedError, Operation, Service};
pub use error::{AwsError, Code};
pub use form::{DEPTH_MAX, FORM_BYTES_MAX, Form, FormError, PARAMETERS_MAX};
pub use json::{JsonInputError, JsonOperation};
pub use object::output_object;
pub use request::OperationRef;
pub use response::{HINT_HEADER, ResponseShapeError, percent_encode};
pub use rest_json::{RestError, RestOperation};
pub use value::{Fields, Value};

/// The region that requests to global services, such as IAM, are signed for.
pub const GLOBAL_REGION: &str = "us-east-1";
