//! Reads the two kinds of files in an export: saved API responses, and lists of pairs of IDs.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;

use super::ExportError;
use crate::snapshot::parse_response;

/// A line of `parents.txt` or `attachments.txt`.
pub(super) struct Link {
    location: String,
    /// The child, or the policy.
    pub(super) from: String,
    /// The parent, or the policy's target.
    pub(super) to: String,
}

impl Link {
    pub(super) fn error(&self, problem: String) -> ExportError {
        ExportError::new(&self.location, problem)
    }
}

/// The text of each file, by its path in the export.
pub(super) struct Files(BTreeMap<String, String>);

impl Files {
    pub(super) fn new(texts: BTreeMap<String, String>) -> Self {
        Self(texts)
    }

    /// Removes a file and returns its text.
    pub(super) fn take(&mut self, path: &str) -> Option<String> {
        self.0.remove(path)
    }

    pub(super) fn text(&self, path: &str) -> Result<&str, ExportError> {
        let text = self.0.get(path).ok_or_else(|| ExportError::new(path, "the file is missing"))?;
        // Some editors add a byte order mark.
        Ok(text.trim_start_matches('\u{feff}'))
    }

    /// Returns one member of a saved response.
    pub(super) fn response<T: DeserializeOwned>(
        &self,
        path: &str,
        member: &str,
    ) -> Result<T, ExportError> {
        let parse = |text| {
            let response = parse_response(text)?;
            let value = response.get(member).ok_or_else(|| format!("expected `{member}`"))?;
            T::deserialize(value).map_err(|error| error.to_string())
        };
        parse(self.text(path)?).map_err(|problem| ExportError::new(path, problem))
    }

    /// Returns the path of each file in `folder`, and its name without the extension.
    pub(super) fn in_folder(&self, folder: &str) -> impl Iterator<Item = (&str, &str)> {
        self.0.keys().filter_map(move |path| {
            let name = path.strip_prefix(folder)?.strip_prefix('/')?.strip_suffix(".json")?;
            Some((path.as_str(), name))
        })
    }

    /// Reads a file with two words on each line. `#` starts a comment. `expected` describes a line
    /// in an error message.
    pub(super) fn links(&self, path: &str, expected: &str) -> Result<Vec<Link>, ExportError> {
        let mut links = Vec::new();
        for (index, line) in self.text(path)?.lines().enumerate() {
            let location = format!("{path}, line {}", index + 1);
            let words = line.split('#').next().unwrap_or_default().split_whitespace();
            match *words.collect::<Vec<_>>() {
                [] => {}
                [from, to] => links.push(Link { location, from: from.into(), to: to.into() }),
                _ => return Err(ExportError::new(&location, format!("expected `{expected}`"))),
            }
        }
        Ok(links)
    }
}
