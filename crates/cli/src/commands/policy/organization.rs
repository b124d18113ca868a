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
        report::{UnknownResult, UsageError},
    },
    export,
    names::{Kind, Name},
};

/// Returns the ARNs of the accounts' root users, users and roles.
pub(super) fn member_arns<'a>(accounts: impl IntoIterator<Item = &'a Account>) -> Vec<&'a str> {
    accounts.into_iter().flat_map(|account| &account.members).map(|member| &*member.arn).collect()
}

/// Returns the ARN for the short name of a principal in `snapshots`, and any other text as is.
pub(super) fn find_principal(name: &Name, snapshots: &[&Snapshot]) -> Result<String, BoxError> {
    let arns = member_arns(snapshots.iter().flat_map(|snapshot| snapshot.accounts.values()));
    let unread = snapshots.iter().find_map(|snapshot| snapshot.unread.keys().next());
    if let Some(id) = unread.filter(|_| name.short().is_some()) {
        let example = name.select(Kind::PRINCIPALS, &arns)?.map(|arn| format!(", such as `{arn}`"));
        return Err(UnknownResult(format!(
            "`{name}` is unknown because account {id} was not read: pass an ARN{}",
            example.unwrap_or_default()
        ))
        .into());
    }
    Ok(name.find(Kind::PRINCIPALS, &arns, "the input")?)
}

/// Returns the error for an ARN that is not one of the account's principals.
pub(super) fn not_a_member(arn: &str, account: &Account) -> BoxError {
    let place = format!("account {}", account.id);
    let error = |name: Name| name.not_found(Kind::PRINCIPALS, &member_arns([account]), &place);
    arn.parse().map_or_else(BoxError::from, |name| error(name).into())
}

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
            (None, None) => Err(not_a_member(arn, account)),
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
