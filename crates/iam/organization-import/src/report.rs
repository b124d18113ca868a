//! The contents of an import, and its differences from the export.

use core::fmt;
use std::collections::BTreeSet;

use tidegate_base::{AccountId, text::escape};
use tidegate_policy_analysis::export::OMISSIONS;

/// The summary of an import. It displays as lines of text that are safe to print.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The organization's ID.
    pub organization: String,
    /// How many accounts, users and so on were imported, by their plural noun.
    pub counts: Vec<(&'static str, usize)>,
    /// The ARN or account of everything that was left out or changed, with an explanation.
    pub differences: BTreeSet<(String, String)>,
}

impl Report {
    pub(crate) fn add_account(&mut self, id: AccountId, message: String) {
        self.add(&format!("account {id}"), message);
    }

    pub(crate) fn add(&mut self, subject: &str, message: String) {
        self.differences.insert((subject.to_owned(), message));
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts: Vec<_> = self.counts.iter().map(|(noun, n)| format!("{noun}: {n}")).collect();
        writeln!(f, "Imported organization {}", escape(&self.organization))?;
        writeln!(f, "  {}\n  Note: {OMISSIONS}.", counts.join(", "))?;
        if !self.differences.is_empty() {
            writeln!(f, "\nNot imported, or changed ({}):", self.differences.len())?;
        }
        for (subject, message) in &self.differences {
            writeln!(f, "  {}: {}", escape(subject), escape(message))?;
        }
        Ok(())
    }
}
