//! The contents of an import, and its differences from the source.

use core::fmt;
use std::collections::BTreeSet;

use tidegate_base::text::escape;

/// The result of importing one part of a source.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// It now exists.
    Imported,
    /// It would exist, if this were not a dry run.
    WouldBeImported,
    /// An earlier import has created it.
    AlreadyImported,
    /// It is imported, but behaves differently from the original.
    Warning(String),
    /// A substitute has taken the place of some or all of it.
    Replaced(String),
    /// It is not meant to be imported.
    LeftOut(String),
    /// It cannot be imported.
    Skipped(String),
}

impl Outcome {
    /// Returns the outcome of a successful import.
    pub fn imported(is_dry_run: bool) -> Self {
        if is_dry_run { Self::WouldBeImported } else { Self::Imported }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Imported => f.write_str("imported"),
            Self::WouldBeImported => f.write_str("would be imported"),
            Self::AlreadyImported => f.write_str("already imported"),
            Self::Warning(text) => write!(f, "warning, {}", escape(text)),
            Self::Replaced(text) => f.write_str(&escape(text)),
            Self::LeftOut(text) => write!(f, "left out, {}", escape(text)),
            Self::Skipped(text) => write!(f, "skipped, {}", escape(text)),
        }
    }
}

/// One line of a report. It displays as text that is safe to print.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Remark {
    /// The part of the source, such as `policy readonly` or an ARN.
    pub subject: String,
    /// The result of importing it.
    pub outcome: Outcome,
}

impl fmt::Display for Remark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", escape(&self.subject), self.outcome)
    }
}

/// The summary of a plan. It displays as lines of text that are safe to print.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// How many accounts, users and so on are imported, by their plural noun.
    pub counts: Vec<(&'static str, usize)>,
    /// A sentence about what this kind of source never contains.
    pub note: Option<&'static str>,
    /// Everything that was left out or changed, in the order in which it was found.
    pub differences: Vec<Remark>,
}

impl Report {
    /// Records a difference from the source.
    pub fn add(&mut self, subject: &str, outcome: Outcome) {
        self.differences.push(Remark { subject: subject.to_owned(), outcome });
    }

    /// Returns the subject and the reason of everything that cannot be imported, without escaping.
    pub fn skipped(&self) -> impl Iterator<Item = (&str, &str)> {
        self.differences.iter().filter_map(|remark| match &remark.outcome {
            Outcome::Skipped(reason) => Some((remark.subject.as_str(), reason.as_str())),
            _ => None,
        })
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts: Vec<_> = self.counts.iter().map(|(noun, n)| format!("{noun}: {n}")).collect();
        writeln!(f, "  {}", counts.join(", "))?;
        if let Some(note) = self.note {
            writeln!(f, "  Note: {note}.")?;
        }
        let differences: BTreeSet<_> = self.differences.iter().collect();
        if !differences.is_empty() {
            writeln!(f, "\nNot imported, or changed ({}):", differences.len())?;
        }
        differences.iter().try_for_each(|remark| writeln!(f, "  {remark}"))
    }
}
