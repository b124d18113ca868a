//! Parses the files of an export, and checks the references between them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::Deserialize;
use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::{CompiledPolicy, PolicyDocument, PolicyKind, PolicySource};

use super::{
    ExportError, ExportedAccount, ExportedPolicy, ExportedUnit, OrganizationExport,
    files::{Files, Link},
};

/// A type of organization policy.
struct PolicyType {
    kind: PolicyKind,
    /// The folder of its documents. The file with this name and `.json` lists their summaries.
    folder: &'static str,
    /// Its name in the Organizations API.
    api_name: &'static str,
}

const POLICY_TYPES: [PolicyType; 2] = [
    PolicyType {
        kind: PolicyKind::ServiceControl,
        folder: "scps",
        api_name: "SERVICE_CONTROL_POLICY",
    },
    PolicyType {
        kind: PolicyKind::ResourceControl,
        folder: "rcps",
        api_name: "RESOURCE_CONTROL_POLICY",
    },
];

/// The members that are read from an organization, root, unit, account, policy or policy type.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Summary {
    id: String,
    arn: String,
    name: String,
    description: String,
    email: String,
    r#type: String,
    status: String,
    state: Option<String>,
    aws_managed: bool,
    feature_set: String,
    master_account_id: String,
    policy_types: Vec<Summary>,
}

impl OrganizationExport {
    /// Parses an export from the text of its files, by relative path, such as `scps/p-1.json`.
    /// Authorization details are not parsed until they are used.
    ///
    /// # Errors
    ///
    /// Fails if a file is missing or malformed, if the accounts and units do not form a tree, or
    /// if an attachment is invalid. AWS's quotas are not checked.
    pub fn parse(files: BTreeMap<String, String>) -> Result<Self, ExportError> {
        let mut files = Files::new(files);
        let organization: Summary = files.response("organization.json", "Organization")?;
        let [root]: [Summary; 1] = files.response("roots.json", "Roots")?;

        let mut export = Self {
            partition: partition(&organization.arn)?,
            management_account: account_id("organization.json", &organization.master_account_id)?,
            has_all_features: organization.feature_set != "CONSOLIDATED_BILLING",
            id: organization.id,
            enabled: enabled_policy_types(&root),
            root: root.id,
            units: Vec::new(),
            accounts: BTreeMap::new(),
            policies: Vec::new(),
        };
        export.read_accounts(&mut files)?;
        export.read_tree(&files)?;
        for policy_type in &POLICY_TYPES {
            export.read_policies(&files, policy_type)?;
        }
        export.read_attachments(&files)?;
        export.check_scp_at_every_level()?;
        Ok(export)
    }

    fn read_accounts(&mut self, files: &mut Files) -> Result<(), ExportError> {
        for summary in files.response::<Vec<Summary>>("accounts.json", "Accounts")? {
            let id = account_id("accounts.json", &summary.id)?;
            // AWS has replaced `Status` with `State`.
            let state = summary.state.unwrap_or(summary.status);
            let account = ExportedAccount {
                name: summary.name,
                email: summary.email,
                parent: String::new(),
                is_active: !matches!(state.as_str(), "SUSPENDED" | "CLOSED"),
                details: take_details(files, id),
            };
            if self.accounts.insert(id, account).is_some() {
                return Err(ExportError::new("accounts.json", format!("{id} is listed twice")));
            }
        }

        // The file of each listed account has been taken.
        if let Some((path, _)) = files.in_folder("accounts").next() {
            return Err(ExportError::new(path, "the account is not in accounts.json"));
        }
        if !self.accounts.contains_key(&self.management_account) {
            return Err(ExportError::new("accounts.json", "the management account is missing"));
        }
        Ok(())
    }

    /// Sets the parent of each account, and adds the units.
    fn read_tree(&mut self, files: &Files) -> Result<(), ExportError> {
        let unit_names = unit_names(files)?;
        let links = files.links("parents.txt", "CHILD-ID PARENT-ID")?;
        let is_unit = |id: &str| id.starts_with("ou-") && links.iter().any(|link| link.from == id);

        let mut children = BTreeSet::new();
        let mut unit_links = Vec::new();
        for link in &links {
            let Link { from: child, to: parent, .. } = link;
            if !children.insert(child) {
                return Err(link.error(format!("`{child}` already has a parent; keep one line")));
            }
            if *parent != self.root && !is_unit(parent) {
                return Err(
                    link.error(format!("`{parent}` is not the ID of the root or of a unit"))
                );
            }

            if let Ok(id) = child.parse::<AccountId>()
                && let Some(account) = self.accounts.get_mut(&id)
            {
                account.parent.clone_from(parent);
            } else if is_unit(child) {
                unit_links.push(link);
            } else {
                return Err(link.error(format!("`{child}` is not the ID of an account or unit")));
            }
        }

        if let Some((id, _)) = self.accounts.iter().find(|(_, account)| account.parent.is_empty()) {
            return Err(ExportError::new("parents.txt", format!("account {id} has no parent")));
        }
        self.add_units(unit_links, &unit_names)
    }

    /// Adds each unit after its parent. Fails if a unit is not connected to the root.
    fn add_units(
        &mut self,
        mut pending: Vec<&Link>,
        names: &BTreeMap<String, String>,
    ) -> Result<(), ExportError> {
        let mut placed = BTreeSet::from([self.root.as_str()]);
        while let Some(index) = pending.iter().position(|link| placed.contains(link.to.as_str())) {
            let Link { from: id, to: parent, .. } = pending.remove(index);
            let name = names.get(id).unwrap_or(id).clone();
            self.units.push(ExportedUnit { id: id.clone(), name, parent: parent.clone() });
            placed.insert(id);
        }

        match pending.first() {
            Some(link) => Err(link.error(format!("the parents of `{}` form a cycle", link.from))),
            None => Ok(()),
        }
    }

    fn read_policies(
        &mut self,
        files: &Files,
        policy_type: &PolicyType,
    ) -> Result<(), ExportError> {
        let PolicyType { kind, folder, .. } = *policy_type;
        let listed: Vec<Summary> = files.response(&format!("{folder}.json"), "Policies")?;

        for (path, file_name) in files.in_folder(folder) {
            let id = policy_id(file_name);
            if self.policies.iter().any(|policy| policy.id == id) {
                return Err(ExportError::new(path, format!("another policy has the ID {id}")));
            }

            // A file that a user has added is not listed.
            let unlisted = Summary {
                arn: self.policy_arn(policy_type, &id),
                name: file_name.to_owned(),
                ..Summary::default()
            };
            let summary = listed.iter().find(|policy| policy.id == id).unwrap_or(&unlisted);

            // The AWS CLI adds a line break, which would count toward the size limit.
            let document = PolicyDocument::parse(files.text(path)?.trim_end(), kind)
                .map_err(|error| ExportError::new(path, error.to_string()))?;
            let arn = summary.arn.as_str().into();
            let source = match kind {
                PolicyKind::ServiceControl => PolicySource::ServiceControl(arn),
                _ => PolicySource::ResourceControl(arn),
            };

            self.policies.push(ExportedPolicy {
                id,
                name: summary.name.clone(),
                description: summary.description.clone(),
                kind,
                is_aws_managed: summary.aws_managed,
                compiled: Arc::new(CompiledPolicy::compile(source, &document)),
                targets: Vec::new(),
            });
        }
        Ok(())
    }

    fn policy_arn(&self, policy_type: &PolicyType, id: &str) -> String {
        let Self { partition, management_account, id: organization, .. } = self;
        let type_name = policy_type.api_name.to_ascii_lowercase();
        format!(
            "arn:{partition}:organizations::{management_account}:policy/{organization}/\
             {type_name}/{id}"
        )
    }

    fn read_attachments(&mut self, files: &Files) -> Result<(), ExportError> {
        let mut targets = BTreeSet::from([self.root.as_str()]);
        targets.extend(self.units.iter().map(|unit| unit.id.as_str()));
        targets.extend(self.accounts.keys().map(AccountId::as_str));

        for link in &files.links("attachments.txt", "POLICY TARGET-ID")? {
            let Link { from: name, to: target, .. } = link;
            let id = policy_id(name);
            let Some(policy) = self.policies.iter_mut().find(|policy| policy.id == id) else {
                let problem = format!("there is no file scps/{name}.json or rcps/{name}.json");
                return Err(link.error(problem));
            };
            if !targets.contains(target.as_str()) {
                let problem = format!("`{target}` is not the ID of a root, unit or account");
                return Err(link.error(problem));
            }
            if policy.targets.contains(target) {
                return Err(link.error(format!("`{name}` is already attached to `{target}`")));
            }

            if self.enabled.contains(&policy.kind) {
                policy.targets.push(target.clone());
            } else if !policy.is_aws_managed {
                return Err(link.error(type_not_enabled(name, policy.kind)));
            }
        }
        Ok(())
    }

    /// Checks that no level lacks an SCP, which would deny everything below it.
    fn check_scp_at_every_level(&self) -> Result<(), ExportError> {
        if !self.enabled.contains(&PolicyKind::ServiceControl) {
            return Ok(());
        }

        let mut targets = BTreeSet::from([self.root.as_str()]);
        targets.extend(self.units.iter().map(|unit| unit.id.as_str()));
        for (id, account) in &self.accounts {
            if account.is_active && *id != self.management_account {
                targets.insert(id.as_str());
            }
        }

        for target in targets {
            if self.attached(target, PolicyKind::ServiceControl).next().is_none() {
                let problem =
                    format!("`{target}` needs at least one SCP; add `p-FullAWSAccess {target}`");
                return Err(ExportError::new("attachments.txt", problem));
            }
        }
        Ok(())
    }
}

fn enabled_policy_types(root: &Summary) -> Vec<PolicyKind> {
    let is_enabled = |policy_type: &&PolicyType| {
        root.policy_types
            .iter()
            .any(|listed| listed.r#type == policy_type.api_name && listed.status == "ENABLED")
    };
    POLICY_TYPES.iter().filter(is_enabled).map(|policy_type| policy_type.kind).collect()
}

fn type_not_enabled(policy: &str, kind: PolicyKind) -> String {
    let policy_type = POLICY_TYPES.iter().find(|policy_type| policy_type.kind == kind);
    let name = policy_type.map_or("", |policy_type| policy_type.api_name);
    format!(
        "the type of `{policy}` is not enabled; add {{\"Type\": \"{name}\", \"Status\": \
         \"ENABLED\"}} to `PolicyTypes` in roots.json"
    )
}

/// Takes the text of an account's details, or returns the reason why the export lacks it.
fn take_details(files: &mut Files, id: AccountId) -> Result<String, String> {
    let path = format!("accounts/{id}.json");
    if let Some(text) = files.take(&path) {
        return Ok(text);
    }
    let unread = files.text("unread.txt").unwrap_or_default();
    match unread.lines().find_map(|line| line.strip_prefix(id.as_str())) {
        Some(reason) => Err(reason.trim().to_owned()),
        None => Err(format!("{path} is missing")),
    }
}

/// Returns the name of each unit, by ID.
fn unit_names(files: &Files) -> Result<BTreeMap<String, String>, ExportError> {
    let mut names = BTreeMap::new();
    for (path, _) in files.in_folder("units") {
        let units: Vec<Summary> = files.response(path, "OrganizationalUnits")?;
        names.extend(units.into_iter().map(|unit| (unit.id, unit.name)));
    }
    Ok(names)
}

/// Returns the partition in an organization's ARN.
fn partition(arn: &str) -> Result<String, ExportError> {
    if let Some(parsed) = ArnRef::parse(arn)
        && parsed.service == "organizations"
        && !parsed.partition.is_empty()
    {
        return Ok(parsed.partition.to_owned());
    }
    let problem = format!("`Arn` must be an organization's ARN, not `{arn}`");
    Err(ExportError::new("organization.json", problem))
}

fn account_id(path: &str, text: &str) -> Result<AccountId, ExportError> {
    text.parse().map_err(|_| ExportError::new(path, format!("`{text}` is not an account ID")))
}

/// Returns the ID of the policy in the file `name`. It matches AWS's `p-[0-9a-zA-Z_]{8,}`.
fn policy_id(name: &str) -> String {
    let name = name.strip_prefix("p-").unwrap_or(name);
    format!("p-{:_<8}", name.replace(|c: char| !c.is_ascii_alphanumeric(), "_"))
}
