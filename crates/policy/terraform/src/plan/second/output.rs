//! Parses the output of `terraform test -verbose -json`, which has one JSON message on each line.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value as Raw;

use crate::plan::parse::PlanError;
use crate::plan::raw::{RawExt, has_reserved_word};

/// The `change` of each instance that a run planned, by address.
type Changes = BTreeMap<String, Raw>;

/// The plans of both runs.
pub(super) struct Output {
    pub(super) first: Changes,
    pub(super) second: Changes,
}

/// The parts of a message that are read. The provider schemas in it are large.
#[derive(Deserialize)]
struct Message {
    test_plan: Option<TestPlan>,
    diagnostic: Option<Raw>,
}

#[derive(Deserialize)]
struct TestPlan {
    #[serde(default)]
    resource_changes: Raw,
}

impl Output {
    pub(super) fn parse(text: &str) -> Result<Self, PlanError> {
        let mut runs = Vec::new();
        for line in text.lines() {
            let Ok(message) = serde_json::from_str::<Message>(line) else { continue };
            if let Some(diagnostic) = &message.diagnostic
                && diagnostic.at("severity") == "error"
            {
                return Err(PlanError::SecondPlan(describe(diagnostic)));
            }
            if let Some(plan) = &message.test_plan {
                runs.push(plan.changes()?);
            }
        }

        match <[Changes; 2]>::try_from(runs) {
            Ok([first, second]) => Ok(Self { first, second }),
            Err(_) => Err(PlanError::SecondPlan("Terraform printed no plan".into())),
        }
    }
}

impl TestPlan {
    fn changes(&self) -> Result<Changes, PlanError> {
        if has_reserved_word(&self.resource_changes) {
            return Err(PlanError::Reserved);
        }
        let mut changes = Changes::new();
        for entry in self.resource_changes.items() {
            changes.insert(entry.at("address").text().to_owned(), entry.at("change").clone());
        }
        Ok(changes)
    }
}

/// Describes a diagnostic without any value. Providers put values into their summaries, so a
/// summary is shown only if it is a plain heading, like Terraform's own.
fn describe(diagnostic: &Raw) -> String {
    let summary = diagnostic.at("summary").text();
    let is_heading = summary.starts_with(char::is_uppercase)
        && summary.chars().skip(1).all(|c| c.is_ascii_lowercase() || " _".contains(c));
    let summary = if is_heading { summary } else { "Terraform or a provider reported an error" };

    let range = diagnostic.at("range");
    match range.at("filename").as_str() {
        Some(file) => {
            format!("{summary} at {}:{}", file.escape_debug(), range.at("start").at("line"))
        }
        None => summary.into(),
    }
}
