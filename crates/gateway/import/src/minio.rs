//! Translates the output of `mc admin cluster iam export`, and MinIO's bucket policies.
//!
//! A service account becomes a key of its parent that is restricted by its own policy.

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
const FILE_BYTES_MAX: usize = 32 << 20;
/// Maximum number of JSON values in an export. One of a few bytes can take hundreds in memory.
const VALUES_MAX: usize = 500_000;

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
        let zip = ZipArchive::new(Cursor::new(bytes))
            .map_err(|_| ExportError("expected the ZIP file that `mc` writes".to_owned()))?;
        let mut archive = Archive { zip, values: 0 };
        Ok(Self {
            policies: archive.file("policies.json")?,
            users: archive.file("users.json")?,
            groups: archive.file("groups.json")?,
            service_accounts: archive.file("svcaccts.json")?,
            user_mappings: archive.file("user_mappings.json")?,
            group_mappings: archive.file("group_mappings.json")?,
        })
    }
}

/// The ZIP file of an export.
struct Archive<'a> {
    zip: ZipArchive<Cursor<&'a [u8]>>,
    /// An upper bound on the number of JSON values that have been read.
    values: usize,
}

impl Archive<'_> {
    fn file<T: DeserializeOwned>(&mut self, name: &str) -> Result<T, ExportError> {
        let unreadable = || ExportError(format!("{name} is missing or damaged"));
        let entry = self.zip.by_name(&format!("iam-assets/{name}")).map_err(|_| unreadable())?;
        let mut bytes = Vec::new();
        entry.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(|_| unreadable())?;
        if bytes.len() > FILE_BYTES_MAX {
            let limit = FILE_BYTES_MAX >> 20;
            return Err(ExportError(format!(
                "{name} is too large: it unpacks to over {limit} MiB"
            )));
        }
        // Every value but the outermost one follows one of these.
        self.values += bytes.iter().filter(|byte| matches!(byte, b',' | b'[' | b'{')).count();
        if self.values > VALUES_MAX {
            return Err(ExportError(format!(
                "{name} is too large: an export can have at most {VALUES_MAX} JSON values"
            )));
        }
        parse(name, &bytes)
    }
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
    let mut users = BTreeMap::new();
    for (name, stored) in &export.users {
        planner.attempt(&format!("user {name}"), |p, subject| {
            users.extend(p.user(subject, name, stored)?.map(|user| (name.as_str(), user)));
            Ok(())
        });
    }
    for (id, account) in &export.service_accounts {
        let subject = format!("service account {id}");
        let parent = users.get_mut(account.parent.as_str());
        planner.attempt(&subject, |p, subject| p.service_account(subject, id, account, parent));
    }
    for (name, user) in users {
        planner.attempt(&format!("user {name}"), |p, _| p.plan.add_user(user));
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

    /// Returns the user without its service accounts, or `None` if it is left out.
    fn user(
        &mut self,
        subject: &str,
        id: &str,
        stored: &StoreUser,
    ) -> Result<Option<User>, String> {
        if let Some(reason) = self.settings.exclusion(id) {
            self.plan.remark(Outcome::LeftOut, subject, reason);
            return Ok(None);
        }
        let mut user = User::new(self.name("user", id), id, &stored.secret_key);
        user.is_active = stored.status == "enabled";
        user.tags.push((conditions::USER_TAG.to_owned(), id.to_owned()));
        user.policies = self.attached(self.export.user_mappings.get(id))?;
        for (name, group) in &self.export.groups {
            if group.members.iter().flatten().any(|member| member == id) {
                let imported = self.groups.get(name.as_str());
                user.groups
                    .insert(imported.ok_or(format!("its group {name} is not imported"))?.clone());
                // MinIO denies everything to the members of a disabled group.
                user.is_active &= group.status == "enabled";
            }
        }
        Ok(Some(user))
    }

    fn service_account(
        &mut self,
        subject: &str,
        id: &str,
        account: &ServiceAccount,
        user: Option<&mut User>,
    ) -> Result<(), String> {
        let parent = account.parent.as_str();
        let end_date = end_date(account.expiration.as_deref())?;
        let exclusion = match (self.settings.exclusion(id), self.export.users.get(parent)) {
            (Some(reason), _) => Some(reason),
            (_, None) => Some("it belongs to the root user or to an external identity"),
            _ if self.settings.exclusion(parent).is_some() => Some("its parent is left out"),
            _ => end_date.filter(|date| *date <= self.settings.now).map(|_| "it has expired"),
        };
        if let Some(reason) = exclusion {
            self.plan.remark(Outcome::LeftOut, subject, reason);
            return Ok(());
        }
        let user = user.ok_or(format!("its user {parent} is not imported"))?;
        let is_inherited =
            |name: &String| self.groups.get(name.as_str()).is_some_and(|n| user.groups.contains(n));
        if account.claims.contains_key("roleArn")
            || !account.groups.iter().flatten().all(is_inherited)
        {
            return Err("it has a role or groups that its parent does not have".to_owned());
        }
        let inherits = account.claims.get("sa-policy").is_some_and(|v| v == "inherited-policy");
        let statements = match &account.session_policy {
            Some(document) if !policy::is_empty(document) => {
                Some(self.translate(subject, document)?)
            }
            _ => (!inherits).then(Vec::new),
        };
        if statements.as_ref().is_some_and(Vec::is_empty) {
            self.plan.remark(Outcome::Warning, subject, "its own policy allows nothing");
        }
        let is_active = matches!(account.status.as_str(), "on" | "enabled");
        let key = (id, account.secret_key.as_str());
        user.add_service_account(key, is_active, end_date, statements.as_deref())
    }
}
