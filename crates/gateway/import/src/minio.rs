//! Translates the output of `mc admin cluster iam export`, and MinIO's bucket policies.
//!
//! A service account becomes a user of its own, with its parent's policies and groups. Its session
//! policy becomes the permissions boundary.

mod actions;
mod conditions;
mod policy;

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{Cursor, Read as _},
};

use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use tidegate_import_plan::{Outcome, Plan};
use zip::ZipArchive;

pub use self::policy::{BucketPolicy, bucket_policy};
use crate::plan::{Builder, ExportError, Settings, User, end_date, parse};

/// Maximum size of a file in the export, after decompression.
const FILE_BYTES_MAX: u64 = 256 << 20;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct StoreUser {
    secret_key: String,
    status: String,
}

#[derive(Deserialize)]
struct StoreGroup {
    status: String,
    members: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ServiceAccount {
    parent: String,
    secret_key: String,
    groups: Option<Vec<String>>,
    claims: BTreeMap<String, Value>,
    session_policy: Option<Value>,
    status: String,
    expiration: Option<String>,
}

/// The policies of a user or group, separated by commas.
#[derive(Deserialize)]
struct Mapping {
    policy: String,
}

struct Export {
    policies: BTreeMap<String, Value>,
    users: BTreeMap<String, StoreUser>,
    groups: BTreeMap<String, StoreGroup>,
    service_accounts: BTreeMap<String, ServiceAccount>,
    user_mappings: BTreeMap<String, Mapping>,
    group_mappings: BTreeMap<String, Mapping>,
}

impl Export {
    fn read(bytes: &[u8]) -> Result<Self, ExportError> {
        let zip = &mut ZipArchive::new(Cursor::new(bytes))
            .map_err(|_| ExportError("expected the ZIP file that `mc` writes".to_owned()))?;
        Ok(Self {
            policies: file(zip, "policies.json")?,
            users: file(zip, "users.json")?,
            groups: file(zip, "groups.json")?,
            service_accounts: file(zip, "svcaccts.json")?,
            user_mappings: file(zip, "user_mappings.json")?,
            group_mappings: file(zip, "group_mappings.json")?,
        })
    }
}

fn file<T: DeserializeOwned>(
    zip: &mut ZipArchive<Cursor<&[u8]>>,
    name: &str,
) -> Result<T, ExportError> {
    let unreadable = || ExportError(format!("{name} is missing or damaged"));
    let entry = zip.by_name(&format!("iam-assets/{name}")).map_err(|_| unreadable())?;
    let mut bytes = Vec::new();
    entry.take(FILE_BYTES_MAX).read_to_end(&mut bytes).map_err(|_| unreadable())?;
    parse(name, &bytes)
}

/// Translates the ZIP file that `mc admin cluster iam export` writes.
pub fn plan(export: &[u8], settings: &Settings<'_>) -> Result<Plan, ExportError> {
    let export = &Export::read(export)?;
    let (policies, groups) = (BTreeMap::new(), BTreeMap::new());
    let plan = Builder::new(settings.account, "/minio/");
    let mut planner = Planner { export, settings, plan, policies, groups };
    for (name, document) in &export.policies {
        planner.attempt(&format!("policy {name}"), |p, subject| p.policy(subject, name, document));
    }
    for name in export.groups.keys() {
        planner.attempt(&format!("group {name}"), |p, _| p.group(name));
    }
    for (name, user) in &export.users {
        planner.attempt(&format!("user {name}"), |p, subject| p.user(subject, name, user));
    }
    for (id, account) in &export.service_accounts {
        let subject = format!("service account {id}");
        planner.attempt(&subject, |p, subject| p.service_account(subject, id, account));
    }
    let external_users = export.user_mappings.keys().filter(|n| !export.users.contains_key(*n));
    let external_groups = export.group_mappings.keys().filter(|n| !export.groups.contains_key(*n));
    for name in external_users.chain(external_groups) {
        let text = "it belongs to an external identity provider";
        planner.plan.remark(Outcome::LeftOut, &format!("identity {name}"), text);
    }
    Ok(planner.plan.finish())
}

struct Planner<'a> {
    export: &'a Export,
    settings: &'a Settings<'a>,
    plan: Builder,
    /// The IAM names of the policies and groups that have been translated.
    policies: BTreeMap<&'a str, BTreeSet<String>>,
    groups: BTreeMap<&'a str, String>,
}

impl<'a> Planner<'a> {
    fn attempt(&mut self, subject: &str, add: impl FnOnce(&mut Self, &str) -> Result<(), String>) {
        if let Err(reason) = add(self, subject) {
            self.plan.remark(Outcome::Skipped, subject, reason);
        }
    }

    fn translate(&mut self, subject: &str, document: &Value) -> Result<Vec<Value>, String> {
        let translation = policy::translate(document, false)?;
        for note in translation.notes {
            self.plan.remark(Outcome::Warning, subject, note);
        }
        Ok(translation.statements)
    }

    fn name(&mut self, kind: &'static str, original: &str) -> String {
        let name = self.plan.name(kind, original);
        if name != original {
            let subject = format!("{kind} {original}");
            self.plan.remark(Outcome::Warning, &subject, format!("renamed to {name}"));
        }
        name
    }

    fn policy(&mut self, subject: &str, name: &'a str, document: &Value) -> Result<(), String> {
        let statements = self.translate(subject, document)?;
        if statements.is_empty() {
            self.plan.remark(Outcome::LeftOut, subject, "it has no effect at a gateway");
        }
        self.policies.insert(name, self.plan.add_policies(name, &statements)?);
        Ok(())
    }

    fn attached(&self, mapping: Option<&Mapping>) -> Result<BTreeSet<String>, String> {
        let names = mapping.iter().flat_map(|mapping| mapping.policy.split(',')).map(str::trim);
        let mut attached = BTreeSet::new();
        for name in names.filter(|name| !name.is_empty()) {
            let parts = self.policies.get(name);
            attached.extend(parts.ok_or(format!("its policy {name} is not imported"))?.clone());
        }
        Ok(attached)
    }

    fn group(&mut self, original: &'a str) -> Result<(), String> {
        let policies = self.attached(self.export.group_mappings.get(original))?;
        let name = self.name("group", original);
        self.plan.add_group(&name, &policies);
        self.groups.insert(original, name);
        Ok(())
    }

    /// Gives `user` the access of the MinIO user `parent`.
    fn inherit(&self, mut user: User, parent: &str, stored: &StoreUser) -> Result<User, String> {
        user.is_active &= stored.status == "enabled";
        user.tags.push((conditions::USER_TAG.to_owned(), parent.to_owned()));
        user.policies = self.attached(self.export.user_mappings.get(parent))?;
        for (name, group) in &self.export.groups {
            if group.members.iter().flatten().any(|member| member == parent) {
                let imported = self.groups.get(name.as_str());
                user.groups
                    .insert(imported.ok_or(format!("its group {name} is not imported"))?.clone());
                // MinIO denies everything to the members of a disabled group.
                user.is_active &= group.status == "enabled";
            }
        }
        Ok(user)
    }

    fn user(&mut self, subject: &str, id: &str, stored: &StoreUser) -> Result<(), String> {
        if let Some(reason) = self.settings.exclusion(id) {
            self.plan.remark(Outcome::LeftOut, subject, reason);
            return Ok(());
        }
        let user = User::new(self.name("user", id), id, &stored.secret_key);
        self.plan.add_user(self.inherit(user, id, stored)?)
    }

    fn service_account(
        &mut self,
        subject: &str,
        id: &str,
        account: &ServiceAccount,
    ) -> Result<(), String> {
        let parent = account.parent.as_str();
        let end_date = end_date(account.expiration.as_deref())?;
        let stored = match (self.settings.exclusion(id), self.export.users.get(parent)) {
            (Some(reason), _) => Err(reason),
            (_, None) => Err("it belongs to the root user or to an external identity"),
            _ if self.settings.exclusion(parent).is_some() => Err("its parent is left out"),
            _ if end_date.is_some_and(|date| date <= self.settings.now) => Err("it has expired"),
            (_, Some(stored)) => Ok(stored),
        };
        let stored = match stored {
            Ok(stored) => stored,
            Err(reason) => {
                self.plan.remark(Outcome::LeftOut, subject, reason);
                return Ok(());
            }
        };
        let is_active = matches!(account.status.as_str(), "on" | "enabled");
        let user = User::new(self.name("user", id), id, &account.secret_key);
        let mut user = self.inherit(User { is_active, end_date, ..user }, parent, stored)?;
        let is_inherited =
            |name: &String| self.groups.get(name.as_str()).is_some_and(|n| user.groups.contains(n));
        if account.claims.contains_key("roleArn")
            || !account.groups.iter().flatten().all(is_inherited)
        {
            return Err("it has a role or groups that its parent does not have".to_owned());
        }
        let inherits = account.claims.get("sa-policy").is_some_and(|v| v == "inherited-policy");
        let document = account.session_policy.as_ref().filter(|policy| !policy::is_empty(policy));
        if document.is_some() || !inherits {
            let statements = document.map(|document| self.translate(subject, document));
            let statements = statements.transpose()?.unwrap_or_default();
            if statements.is_empty() {
                self.plan.remark(Outcome::Warning, subject, "its own policy allows nothing");
            }
            user.boundary = Some(self.plan.add_boundary(&format!("{id}-boundary"), &statements)?);
        }
        self.plan.add_user(user)
    }
}
