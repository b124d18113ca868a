//! Seed files: the initial accounts, entities and access keys of a development cluster, in TOML.
//!
//! Errors are reported with line numbers before any node starts, by a dry run of the file's plan.

mod entities;

use std::path::Path;

use serde::Deserialize;
use tidegate_authn::Secret;
use tidegate_base::AccountId;
use tidegate_import_plan::{AccessKey, Change, DryRun, Plan, PlannedAccount, Step};
use tidegate_model::record::AccountPlacement;
use toml::Spanned;

use entities::{Controls, Group, InstanceProfile, Policy, Role, Service, Translator, User};

const MAX_FILE_BYTES: usize = 8 << 20;

/// An unreadable or invalid seed file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SeedError {
    #[error("failed to read `{path}`")]
    Read { path: String, source: std::io::Error },
    #[error("{location}: {message}")]
    Invalid { location: String, message: String },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KeySpec {
    id: Spanned<String>,
    secret: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AccountSpec {
    id: Spanned<String>,
    #[serde(default)]
    name: String,
    #[serde(default)]
    email: String,
    #[serde(default)]
    partition: String,
    #[serde(default)]
    root_key: Vec<KeySpec>,
    #[serde(default)]
    policy: Vec<Policy>,
    #[serde(default)]
    group: Vec<Group>,
    #[serde(default)]
    user: Vec<User>,
    #[serde(default)]
    role: Vec<Role>,
    #[serde(default)]
    instance_profile: Vec<InstanceProfile>,
    #[serde(default)]
    service: Vec<Service>,
    controls: Option<Spanned<Controls>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SeedFile {
    #[serde(default)]
    account: Vec<AccountSpec>,
}

impl AccountSpec {
    fn account_id(&self) -> Option<AccountId> {
        self.id.get_ref().parse().ok()
    }

    fn placement(&self, account_id: u64) -> AccountPlacement {
        let or_default =
            |text: &String, other: String| if text.is_empty() { other } else { text.clone() };
        AccountPlacement {
            account: account_id,
            name: or_default(&self.name, format!("account-{account_id:012}")),
            email: or_default(&self.email, format!("{account_id:012}@seed.tidegate")),
            partition: self.partition.clone(),
            ..AccountPlacement::default()
        }
    }

    /// Returns the account's changes in dependency order, each with its byte offset in the file.
    fn changes(&self) -> Vec<(usize, Change)> {
        let mut all = Translator {
            account: self.id.get_ref(),
            partition: if self.partition.is_empty() { "aws" } else { &self.partition },
            policies: &self.policy,
            changes: Vec::new(),
        };
        self.policy.iter().for_each(|spec| spec.translate(&mut all));
        self.group.iter().for_each(|spec| spec.translate(&mut all));
        self.user.iter().for_each(|spec| spec.translate(&mut all));
        self.role.iter().for_each(|spec| spec.translate(&mut all));
        self.instance_profile.iter().for_each(|spec| spec.translate(&mut all));
        self.service.iter().for_each(|spec| spec.translate(&mut all));
        if let Some(controls) = &self.controls {
            all.add(controls, controls.get_ref().command());
        }
        for (user, spec) in self.keys() {
            let (id, secret) = (spec.id.get_ref().clone(), Secret::new(spec.secret.clone()));
            let key = AccessKey {
                user: user.to_owned(),
                id,
                secret,
                is_active: true,
                service_account: None,
            };
            all.add(&spec.id, Change::CreateAccessKey(key));
        }
        all.changes
    }

    /// Returns each key with its user's name, which is empty for the root user.
    fn keys(&self) -> impl Iterator<Item = (&str, &KeySpec)> {
        let root = self.root_key.iter().map(|k| ("", k));
        let users = self.user.iter().flat_map(|u| u.key.iter().map(|k| (u.name(), k)));
        root.chain(users)
    }
}

/// Reads a seed file, and returns its plan.
///
/// # Errors
///
/// Fails if the file is unreadable, or if any part of it is invalid. Validation errors include the
/// line number.
pub(crate) fn read(path: &Path) -> Result<Plan, SeedError> {
    let file = path.display().to_string();
    let text = tidegate_files::read_text(path)
        .map_err(|source| SeedError::Read { path: file.clone(), source })?;
    parse(&file, &text)
}

fn parse(file: &str, text: &str) -> Result<Plan, SeedError> {
    if text.len() > MAX_FILE_BYTES {
        let message = format!("the file is larger than {MAX_FILE_BYTES} bytes");
        return Err(SeedError::Invalid { location: format!("{file}:1"), message });
    }
    let line_ends: Vec<_> = text.match_indices('\n').map(|(offset, _)| offset).collect();
    let locate =
        |offset: usize| format!("{file}:{}", line_ends.partition_point(|end| *end < offset) + 1);
    let invalid = |(offset, message)| SeedError::Invalid { location: locate(offset), message };
    let seed: SeedFile = toml::from_str(text).map_err(|e: toml::de::Error| {
        let message = tidegate_cli::redact::scrub(e.message(), &[e.message()]);
        invalid((e.span().map_or(0, |s| s.start), message))
    })?;
    let mut plan = Plan { accounts: seed.accounts(locate).map_err(invalid)?, ..Plan::default() };
    DryRun::of(&mut plan, &[]);
    if let Some((location, message)) = plan.report.skipped().next() {
        return Err(SeedError::Invalid { location: location.into(), message: message.into() });
    }
    Ok(plan)
}

impl SeedFile {
    /// Checks the IDs and secrets, and translates the accounts. `locate` describes a byte offset.
    fn accounts(
        &self,
        locate: impl Fn(usize) -> String,
    ) -> Result<Vec<PlannedAccount>, (usize, String)> {
        let step = |(offset, change)| Step { subject: locate(offset), changes: vec![change] };
        let mut accounts = Vec::new();
        let mut seen_ids = std::collections::BTreeSet::new();
        for account in &self.account {
            let offset = account.id.span().start;
            let account_id = account
                .account_id()
                .ok_or((offset, "an account ID must have 12 digits".to_owned()))?;
            if !seen_ids.insert(format!("account {account_id}")) {
                return Err((offset, format!("duplicate account {account_id}")));
            }
            if !["", "aws", "aws-cn", "aws-us-gov"].contains(&account.partition.as_str()) {
                let message = format!(
                    "invalid partition `{}`: expected aws, aws-cn or aws-us-gov",
                    account.partition
                );
                return Err((offset, message));
            }
            accounts.push(PlannedAccount {
                placement: account.placement(account_id.as_u64()),
                steps: account.changes().into_iter().map(step).collect(),
            });
            for (_, key) in account.keys() {
                let (offset, id) = (key.id.span().start, key.id.get_ref());
                tidegate_model::ids::check_custom_key_id(id)
                    .map_err(|message| (offset, message.to_owned()))?;
                if key.secret.is_empty() || key.secret.len() > 256 {
                    return Err((offset, "a secret must have 1 to 256 characters".to_owned()));
                }
                if !seen_ids.insert(format!("key {id}")) {
                    return Err((offset, format!("duplicate access key ID {id}")));
                }
            }
        }
        self.check_key_accounts()?;
        Ok(accounts)
    }

    /// Checks that no access key ID encodes a different account in the file.
    fn check_key_accounts(&self) -> Result<(), (usize, String)> {
        let numbers: Vec<_> = self.account.iter().filter_map(AccountSpec::account_id).collect();
        for account in &self.account {
            for (_, key) in account.keys() {
                let encoded_account = tidegate_model::ids::account_of_key(key.id.get_ref());
                if encoded_account != account.account_id()
                    && encoded_account.is_some_and(|a| numbers.contains(&a))
                {
                    let message =
                        format!("access key ID {} encodes another account", key.id.get_ref());
                    return Err((key.id.span().start, message));
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
