//! Tests of the analyses against the evaluator, and of the evaluator against the conformance
//! corpus in `crates/policy/engine/testdata`. They are unit tests to avoid linking another binary.

mod account_queries;
mod corpus;
mod fixes;
mod reachability;
mod release;
mod soundness;

// The generators and the reference evaluator are shared with the evaluator's own tests.
#[allow(dead_code, reason = "only partly used by this crate")]
#[path = "../../engine/tests/evaluation/case.rs"]
mod case;
#[path = "../../engine/tests/evaluation/generate.rs"]
mod generate;
#[path = "../../engine/tests/evaluation/language.rs"]
mod language;
#[path = "../../engine/tests/evaluation/oracle.rs"]
mod oracle;
#[path = "../../engine/tests/evaluation/words.rs"]
mod words;
