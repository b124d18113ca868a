//! The compiled form of policies and the evaluator's building blocks, for
//! `tidegate-policy-analysis`.
//!
//! Analysis reuses these so that it cannot disagree with the evaluator about what a pattern, a
//! condition or a principal means. Other crates should use the crate root instead: these items
//! change with the evaluator.

#[cfg(feature = "mutation-testing")]
pub use crate::deliberate::undetected_bugs;
pub use crate::{
    arn::{PARTITIONS, path_and_name},
    base64::is_valid as is_base64,
    condition::Condition,
    decide::Waived,
    document::line_and_column,
    key::{Key, Values},
    network::Network,
    operator::{Comparison, Order, Qualifier},
    parse::principals::names_a_principal,
    principal_element::Named,
    rules::Rules,
    statement::{CompiledStatement, Element},
    template::{Part, Template, without_variables},
    truth::Truth,
    typo::is_typo,
    voices::{
        LEVELS_MAX, bound_by_resource_control, bound_by_service_control, resource_must_allow,
        resource_type,
    },
    wildcard::wildcard_covers,
};

/// The JSON parser, which keeps the source position of every value.
pub mod json {
    pub use crate::json::{Children, Document, Json, JsonError, Located, read};
}
