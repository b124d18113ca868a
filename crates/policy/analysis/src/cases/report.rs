//! Results of running a test file.

use core::fmt;

use serde::Serialize;
use tidegate_base::text::escape;

/// The results of one test file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    /// The file name.
    pub file: String,
    /// Results in file order.
    pub results: Vec<CaseResult>,
}

/// The result of one case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CaseResult {
    pub name: String,
    /// The 1-based line in the file, or 0 if unknown.
    pub line: usize,
    /// The documentation page that the case is based on.
    pub source: Option<String>,
    /// The checklist entries that the case covers.
    pub covers: Vec<String>,
    #[serde(flatten)]
    pub verdict: Verdict,
}

/// The outcome of a case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "verdict", rename_all = "camelCase")]
pub enum Verdict {
    Passed,
    Failed {
        mismatches: Vec<Mismatch>,
    },
    /// The case failed, but is marked as a known failure.
    Known {
        reason: String,
        mismatches: Vec<Mismatch>,
    },
}

/// A difference between the expected and actual result for one request or document.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Mismatch {
    /// Identifies the request or document.
    pub about: String,
    pub expected: String,
    pub actual: String,
    /// An explanation of the actual decision. May be empty.
    pub explanation: String,
}

impl Report {
    /// Returns `true` if no case failed, ignoring known failures.
    pub fn passed(&self) -> bool {
        self.failed().next().is_none()
    }

    /// Returns the failed cases.
    pub fn failed(&self) -> impl Iterator<Item = &CaseResult> {
        self.results.iter().filter(|result| matches!(result.verdict, Verdict::Failed { .. }))
    }

    /// Returns the cases that failed as expected.
    pub fn known(&self) -> impl Iterator<Item = &CaseResult> {
        self.results.iter().filter(|result| matches!(result.verdict, Verdict::Known { .. }))
    }
}

impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", escape(&self.about))?;
        writeln!(f, "  expected: {}", escape(&self.expected))?;
        writeln!(f, "  actual:   {}", escape(&self.actual))?;
        self.explanation.lines().try_for_each(|line| writeln!(f, "    {line}"))
    }
}

impl fmt::Display for CaseResult {
    /// Formats a failure in detail and any other result on one line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mismatches = match &self.verdict {
            Verdict::Passed => return writeln!(f, "passed: {}", escape(&self.name)),
            Verdict::Known { reason, .. } => {
                return writeln!(f, "known: {}: {}", escape(&self.name), escape(reason));
            }
            Verdict::Failed { mismatches } => mismatches,
        };
        write!(f, "FAILED: {}", escape(&self.name))?;
        match (self.line, &self.source) {
            (0, _) => writeln!(f)?,
            (line, None) => writeln!(f, " (line {line})")?,
            (line, Some(source)) => writeln!(f, " (line {line}; {})", escape(source))?,
        }
        for mismatch in mismatches {
            mismatch.to_string().lines().try_for_each(|line| writeln!(f, "  {line}"))?;
        }
        Ok(())
    }
}
