//! An organization export as the input of the offline commands, and the notes that go with it.

use std::{collections::BTreeMap, path::Path};

use serde_json::{Value, json};
use tidegate_base::{AccountId, text::escape};
use tidegate_policy_analysis::{
    export::{OMISSIONS, OrganizationExport},
    snapshot::{Account, Member, Snapshot},
};

use crate::{
    commands::{
        BoxError,
        report::{UnknownResult, UsageError, usage_error},
    },
    export,
};

/// An export and its compiled accounts.
pub(super) struct LoadedExport {
    pub(super) export: OrganizationExport,
    pub(super) compiled: Snapshot,
}

impl LoadedExport {
    /// Reads an export, and compiles the accounts for which `is_needed` returns `true`.
    pub(super) fn read(
        path: &Path,
        is_needed: impl Fn(AccountId) -> bool,
    ) -> Result<Self, BoxError> {
        let export = export::read(path)?;
        let compiled = export.snapshot(is_needed).map_err(|error| export::invalid(path, &error))?;
        Ok(Self { export, compiled })
    }

    /// Finds a root user, user, role or role session.
    pub(super) fn member(&self, arn: &str) -> Result<(&Account, Member), BoxError> {
        let account = AccountId::in_arn(arn).and_then(|id| self.compiled.accounts.get(&id));
        let account = account.ok_or_else(|| {
            UsageError(format!("`{arn}` is not in an active account of the organization"))
        })?;
        match (account.member(arn), self.compiled.unread.get(&account.id)) {
            (Some(member), _) => Ok((account, member)),
            (None, Some(reason)) => {
                let text = format!("`{arn}` is unknown because its account was not read: {reason}");
                Err(UnknownResult(text).into())
            }
            (None, None) => {
                Err(usage_error(format!("`{arn}` is not a user or role in the export")))
            }
        }
    }

    pub(super) fn gaps(&self) -> Gaps {
        Gaps(Some(self.compiled.unread.clone()))
    }
}

/// The gaps in a result. They include the unread accounts if the input is an export.
#[derive(Default)]
pub(super) struct Gaps(pub(super) Option<BTreeMap<AccountId, String>>);

impl Gaps {
    pub(super) fn has_unread_accounts(&self) -> bool {
        self.0.as_ref().is_some_and(|unread| !unread.is_empty())
    }

    /// Returns why the account in `arn` was not read, if it is an unread one.
    pub(super) fn unread_reason(&self, arn: &str) -> Option<&String> {
        self.0.as_ref()?.get(&AccountId::in_arn(arn)?)
    }

    /// Returns the lines that end a text result.
    pub(super) fn to_text(&self) -> String {
        let Some(unread) = &self.0 else { return String::new() };
        let line = |(id, reason): (_, &String)| {
            format!("unknown: account {id} was not read: {}\n", escape(reason))
        };
        unread.iter().map(line).chain([format!("note: {OMISSIONS}\n")]).collect()
    }

    /// Adds the members `note` and `unread_accounts` to a JSON object.
    pub(super) fn add_to(&self, mut result: Value) -> Value {
        if let (Some(unread), Value::Object(members)) = (&self.0, &mut result) {
            let unread = unread.iter().map(|(id, r)| json!({"account": id.as_str(), "reason": r}));
            members.insert("note".into(), OMISSIONS.into());
            members.insert("unread_accounts".into(), unread.collect());
        }
        result
    }
}
