//! Seed files: the initial accounts, entities and access keys of a development cluster, in TOML.
//!
//! Errors are reported with line numbers before any node starts, by applying the file's commands to
//! an in-memory model.

mod entities;

use std::path::Path;

use serde::Deserialize;
use tidegate_base::AccountId;
use tidegate_model::{
    CallerRef, Command, Envelope, GroupState,
    command::{CreateAccessKey, InitAccount, caller_kind},
    record::AccountPlacement,
};
use tidegate_node::{SeedAccount, SeedKey};
use tidegate_replica::GroupId;
use toml::Spanned;

use entities::{Controls, Group, InstanceProfile, Policy, Role, Service, User};

const MAX_FILE_BYTES: usize = 8 << 20;

/// An unreadable or invalid seed file.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SeedError {
    #[error("failed to read `{path}`")]
    Read { path: String, source: std::io::Error },
    #[error("{file}:{line_number}: {message}")]
    Invalid { file: String, line_number: usize, message: String },
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeySpec {
    id: Spanned<String>,
    secret: String,
}

#[derive(Clone, Deserialize)]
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

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
struct SeedFile {
    #[serde(default)]
    account: Vec<AccountSpec>,
}

/// A parsed and validated seed file.
#[derive(Clone)]
pub(crate) struct Seed(SeedFile);

impl core::fmt::Debug for Seed {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Seed").field("accounts", &self.0.account.len()).finish()
    }
}

/// Source of random bytes for the unique IDs that the file does not specify.
pub(crate) type IdSource<'a> = &'a mut dyn FnMut() -> [u8; 16];

/// A command and the byte offset of its source in the file.
struct Step {
    offset: usize,
    command: Command,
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

    /// Returns the commands that create the account's entities, in dependency order.
    fn steps(&self, next_id: IdSource<'_>) -> Vec<Step> {
        let context = entities::AccountContext {
            account: self.id.get_ref(),
            partition: if self.partition.is_empty() { "aws" } else { &self.partition },
            policies: &self.policy,
        };
        let mut steps = Vec::new();
        self.policy.iter().for_each(|p| p.steps(next_id, &mut steps));
        self.group.iter().for_each(|g| g.steps(&context, next_id, &mut steps));
        self.user.iter().for_each(|u| u.steps(&context, next_id, &mut steps));
        self.role.iter().for_each(|r| r.steps(&context, next_id, &mut steps));
        self.instance_profile.iter().for_each(|p| p.steps(next_id, &mut steps));
        steps.extend(self.service.iter().map(Service::step));
        steps.extend(self.controls.iter().map(Controls::step));
        steps
    }

    /// Returns each key with its user's name, which is empty for the root user.
    fn keys(&self) -> impl Iterator<Item = (&str, &KeySpec)> {
        let root = self.root_key.iter().map(|k| ("", k));
        let users = self.user.iter().flat_map(|u| u.key.iter().map(|k| (u.name(), k)));
        root.chain(users)
    }
}

/// Returns the 1-based line number of a byte offset.
fn line_number(text: &str, offset: usize) -> usize {
    text.bytes().take(offset).filter(|b| *b == b'\n').count() + 1
}

impl Seed {
    /// Reads and validates a seed file.
    ///
    /// # Errors
    ///
    /// Fails if the file is unreadable or invalid. Validation errors include the line number.
    pub(crate) fn read(path: &Path) -> Result<Self, SeedError> {
        let file = path.display().to_string();
        let text = tidegate_files::read_text(path)
            .map_err(|source| SeedError::Read { path: file.clone(), source })?;
        Self::parse(&file, &text)
    }

    fn parse(file: &str, text: &str) -> Result<Self, SeedError> {
        let invalid = |offset, message: String| SeedError::Invalid {
            file: file.to_owned(),
            line_number: line_number(text, offset),
            message,
        };
        if text.len() > MAX_FILE_BYTES {
            return Err(invalid(0, format!("the file is larger than {MAX_FILE_BYTES} bytes")));
        }
        let parsed: SeedFile = toml::from_str(text).map_err(|e: toml::de::Error| {
            invalid(
                e.span().map_or(0, |s| s.start),
                tidegate_cli::redact::scrub(e.message(), &[e.message()]),
            )
        })?;
        let seed = Self(parsed);
        seed.validate().map_err(|(offset, message)| invalid(offset, message))?;
        Ok(seed)
    }

    /// Validates the file by applying it to an in-memory model.
    fn validate(&self) -> Result<(), (usize, String)> {
        let mut counter = 0_u128;
        let mut next_id = || {
            counter += 1;
            counter.to_be_bytes()
        };
        let mut seen_ids = std::collections::BTreeSet::new();
        for account in &self.0.account {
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
            account.validate(account_id.as_u64(), &mut next_id)?;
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
        self.check_key_accounts()
    }

    /// Checks that no access key ID encodes a different account in the file.
    fn check_key_accounts(&self) -> Result<(), (usize, String)> {
        let numbers: Vec<_> = self.0.account.iter().filter_map(AccountSpec::account_id).collect();
        for account in &self.0.account {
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

    /// Converts the file to accounts that a node can load, with new unique IDs.
    pub(crate) fn accounts(&self, next_id: IdSource<'_>) -> Vec<SeedAccount> {
        let mut all = Vec::new();
        for account in &self.0.account {
            let Some(account_id) = account.account_id() else { continue };
            let keys = account.keys().map(|(user, key)| SeedKey {
                user: user.to_owned(),
                id: key.id.get_ref().clone(),
                secret: key.secret.clone(),
            });
            all.push(SeedAccount {
                account: account.placement(account_id.as_u64()),
                keys: keys.collect(),
                commands: account.steps(next_id).into_iter().map(|s| s.command).collect(),
            });
        }
        all
    }
}

impl AccountSpec {
    /// Applies the account's commands to an empty model.
    fn validate(&self, account_id: u64, next_id: IdSource<'_>) -> Result<(), (usize, String)> {
        let mut state = GroupState::new(GroupId(1));
        let placement = self.placement(account_id);
        let init = Command::InitAccount(InitAccount {
            name: placement.name,
            email: placement.email,
            root_key: None,
            access_role: None,
            partition: placement.partition,
            control_minimum: None,
        });
        let keys = self.keys().map(|(user, key)| Step {
            offset: key.id.span().start,
            command: Command::CreateAccessKey(CreateAccessKey {
                user: user.to_owned(),
                id: key.id.get_ref().clone(),
                sealed_secret: vec![0; 64],
            }),
        });
        let first = Step { offset: self.id.span().start, command: init };
        let all: Vec<Step> =
            core::iter::once(first).chain(self.steps(next_id)).chain(keys).collect();
        for (index, step) in (1..).zip(all) {
            let caller = CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() };
            let envelope = Envelope {
                account: account_id,
                caller: Some(caller),
                command: Some(step.command),
                ..Envelope::default()
            };
            let applied = state.apply(index, 0, &envelope);
            applied.outcome.into_result().map_err(|r| (step.offset, r.to_string()))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
