//! The policies of `tidegate dev run --write-policies`, which are collected while the command runs.

use std::{collections::BTreeMap, io, path::Path};

use tidegate_base::{ArnRef, text::escape};
use tidegate_cli::commands::policy_generator::{GeneratorArgs, Report, Usage};
use tidegate_files::{Access, OutputDir};
use tidegate_gateway_protocol::access_log::Record;

use super::coverage::identity;
use crate::cluster::{gateway::is_gateway, layout::OPERATOR_ACCOUNT};

/// Maximum number of principals that get a policy.
const PRINCIPALS_MAX: usize = 1_000;

/// The permissions that each principal has used.
#[derive(Debug)]
pub(super) struct Policies {
    options: GeneratorArgs,
    /// The permissions, by the name of their file.
    files: BTreeMap<String, Usage>,
    is_truncated: bool,
}

impl Policies {
    pub(super) fn new(options: GeneratorArgs) -> Self {
        Self { options, files: BTreeMap::new(), is_truncated: false }
    }

    pub(super) fn add(&mut self, record: &Record) {
        let Some(caller) = record.principal.as_deref().filter(|arn| !is_gateway(arn)) else {
            return;
        };
        let arn = identity(caller);
        let (Some(file), Ok(name)) = (file_name(&arn), arn.parse()) else { return };
        if self.files.len() >= PRINCIPALS_MAX && !self.files.contains_key(&file) {
            self.is_truncated = true;
            return;
        }
        let usage = self.files.entry(file).or_insert_with(|| self.options.usage(name, None));
        usage.add_record(record);
    }

    /// Writes a file for each principal, and appends a description of each to `text`.
    pub(super) fn write(self, dir: &Path, text: &mut String) -> io::Result<()> {
        let output = OutputDir::open(dir, Access::Shared)?;
        for (name, usage) in self.files {
            let Report { policy, notes, warnings } = usage.finish();
            let path = dir.join(&name);
            let mut lines = vec![match policy {
                Ok(document) => {
                    output.replace(&name, format!("{document}\n").as_bytes())?;
                    format!("Wrote {}", path.display())
                }
                Err(reason) => format!("Skipped {}: {reason}", path.display()),
            }];
            lines.extend(notes.iter().map(|note| format!("note: {note}")));
            lines.extend(warnings.iter().map(|warning| format!("warning: {warning}")));
            text.extend(lines.iter().map(|line| escape(line).into_owned() + "\n"));
        }
        if self.is_truncated {
            let message = format!("only the first {PRINCIPALS_MAX} principals have a policy");
            return Err(io::Error::other(message));
        }
        Ok(())
    }
}

/// Returns the name of the file for a principal's [`identity`].
fn file_name(arn: &str) -> Option<String> {
    let ArnRef { account, resource, .. } = ArnRef::parse(arn)?;
    let prefix = if account == OPERATOR_ACCOUNT { String::new() } else { format!("{account}-") };
    Some(format!("{prefix}{}.json", resource.replace('/', "-")))
}
