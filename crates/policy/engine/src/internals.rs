//! The compiled form of policies and the evaluator's building blocks, for
//! `tidegate-policy-analysis`.
//!
//! Analysis reuses these so that it cannot disagree with the evaluator about what a pattern, a
//! condition or a principal means. Other crates should use the crate root instead: these items
//! change with the evaluator.

#[cfg(feature = "mutation-testing")]
pub use crate::injected_bugs::undetected_bugs;
pub use crate::{
    base64::is_valid as is_base64,
    condition::{Condition, boolean as parse_bool},
    document::line_and_column,
    key::{Key, Values},
    logic::{Logic, Requirement, requirements},
    network::Network,
    operator::{Comparison, Order, Qualifier},
    parse::principals::is_valid_principal,
    principal_element::PrincipalMatch,
    print::string as json_string,
    rules::Rules,
    statement::{CompiledStatement, Element},
    template::{Template, TemplatePart, without_variables},
    truth::Truth,
    typo::is_typo,
    wildcard::{literal_head, wildcard_covers},
};

/// Makes the entries of `context` override the keys derived from the principal and the resource, so
/// that a condition can be evaluated for any values. Never use it to authorize a request.
pub fn simulated_context(context: crate::Context) -> crate::Context {
    context.into_overriding()
}

/// The JSON parser, which keeps the source position of every value.
pub mod json {
    pub use crate::json::{Children, Document, Json, JsonError, Located, parse};
}
