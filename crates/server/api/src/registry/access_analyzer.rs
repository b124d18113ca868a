//! The IAM Access Analyzer operations: those that need no analyzer.

use futures::future::BoxFuture;
use serde_json::Value;
use tidegate_aws_protocol::Fields;

use super::{Route, operation, routes};
use crate::{context::Context, error::ApiError, ops::access_analyzer};

/// A handler that takes the validated input and returns the response's JSON object.
pub type Handler = for<'a> fn(&'a Context, &'a Fields) -> BoxFuture<'a, Result<Value, ApiError>>;

/// Returns the route of an operation by its name, such as `ValidatePolicy`.
pub fn find(name: &str) -> Option<&'static Route<Handler>> {
    ROUTES.iter().find(|route| route.operation.name == name)
}

routes! {
    AccessAnalyzer;
    ValidatePolicy => access_analyzer::validate_policy, Read, Expensive(Analysis);
    CheckNoNewAccess => access_analyzer::no_new_access, Read, Expensive(Analysis);
    CheckAccessNotGranted => access_analyzer::access_not_granted, Read, Expensive(Analysis);
    CheckNoPublicAccess => access_analyzer::no_public_access, Read, Expensive(Analysis);
}
