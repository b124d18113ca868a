//! Parses the files of an export, and checks the references between them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, de::DeserializeOwned};
use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::{CompiledPolicy, PolicyDocument, PolicyKind, PolicySource};

use super::{ExportError, ExportedAccount, ExportedPolicy, ExportedUnit, OrganizationExport};
use crate::snapshot::parse_response;

/// Each policy type, with its folder and its name in the Organizations API.
const POLICY_TYPES: [(PolicyKind, &str, &str); 2] = [
    (PolicyKind::ServiceControl, "scps", "SERVICE_CONTROL_POLICY"),
    (PolicyKind::ResourceControl, "rcps", "RESOURCE_CONTROL_POLICY"),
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

/// A line of `parents.txt` or `attachments.txt`.
struct Link {
    location: String,
    from: String,
    to: String,
}

impl Link {
    fn error(&self, problem: String) -> ExportError {
        ExportError::new(&self.location, problem)
    }
}

/// The text of each file, by its path in the export.
struct Files(BTreeMap<String, String>);

impl Files {
    fn text(&self, path: &str) -> Result<&str, ExportError> {
        let text = self.0.get(path).ok_or_else(|| ExportError::new(path, "the file is missing"))?;
        // Some editors add a byte order mark.
        Ok(text.trim_start_matches('\u{feff}'))
    }

    /// Returns one member of a saved response.
    fn response<T: DeserializeOwned>(&self, path: &str, member: &str) -> Result<T, ExportError> {
        let parse = |text| {
            let response = parse_response(text)?;
            let value = response.get(member).ok_or_else(|| format!("expected `{member}`"))?;
            T::deserialize(value).map_err(|e| e.to_string())
        };
        parse(self.text(path)?).map_err(|problem| ExportError::new(path, problem))
    }

    /// Returns the path of each file in `folder`, and its name without the extension.
    fn in_folder(&self, folder: &str) -> impl Iterator<Item = (&str, &str)> {
        self.0.keys().filter_map(move |path| {
            let name = path.strip_prefix(folder)?.strip_prefix('/')?.strip_suffix(".json")?;
            Some((path.as_str(), name))
        })
    }

    /// Reads a file with two words on each line. `#` starts a comment.
    fn links(&self, path: &str, expected: &str) -> Result<Vec<Link>, ExportError> {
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

impl OrganizationExport {
    /// Parses an export from the text of its files, by relative path, such as `scps/p-1.json`.
    /// Authorization details are not parsed until they are used.
    ///
    /// # Errors
    ///
    /// Fails if a file is missing or malformed, if the accounts and units do not form a tree, or
    /// if an attachment is invalid. AWS's quotas are not checked.
    pub fn parse(files: BTreeMap<String, String>) -> Result<Self, ExportError> {
        let mut files = Files(files);
        let organization: Summary = files.response("organization.json", "Organization")?;
        let [root]: [Summary; 1] = files.response("roots.json", "Roots")?;
        let is_enabled =
            |name| root.policy_types.iter().any(|t| t.r#type == name && t.status == "ENABLED");
        let enabled = POLICY_TYPES.into_iter().filter(|(_, _, name)| is_enabled(*name));
        let mut export = Self {
            partition: partition(&organization.arn)?,
            management_account: account_id("organization.json", &organization.master_account_id)?,
            has_all_features: organization.feature_set != "CONSOLIDATED_BILLING",
            id: organization.id,
            enabled: enabled.map(|(kind, ..)| kind).collect(),
            root: root.id,
            units: Vec::new(),
            accounts: BTreeMap::new(),
            policies: Vec::new(),
        };
        export.read_accounts(&mut files)?;
        export.read_tree(&files)?;
        export.read_policies(&files)?;
        export.read_attachments(&files)?;
        Ok(export)
    }

    fn read_accounts(&mut self, files: &mut Files) -> Result<(), ExportError> {
        for account in files.response::<Vec<Summary>>("accounts.json", "Accounts")? {
            let id = account_id("accounts.json", &account.id)?;
            let path = format!("accounts/{id}.json");
            let mut unread = files.text("unread.txt").unwrap_or_default().lines();
            let reason = unread.find_map(|line| line.strip_prefix(id.as_str()));
            let reason = reason.map_or_else(|| format!("{path} is missing"), |r| r.trim().into());
            let state = account.state.unwrap_or(account.status);
            let account = ExportedAccount {
                name: account.name,
                email: account.email,
                parent: String::new(),
                is_active: !matches!(state.as_str(), "SUSPENDED" | "CLOSED"),
                details: files.0.remove(&path).ok_or(reason),
            };
            if self.accounts.insert(id, account).is_some() {
                return Err(ExportError::new("accounts.json", format!("{id} is listed twice")));
            }
        }
        if let Some((path, _)) = files.in_folder("accounts").next() {
            return Err(ExportError::new(path, "the account is not in accounts.json"));
        }
        if !self.accounts.contains_key(&self.management_account) {
            return Err(ExportError::new("accounts.json", "the management account is missing"));
        }
        Ok(())
    }

    fn read_tree(&mut self, files: &Files) -> Result<(), ExportError> {
        let mut names = BTreeMap::new();
        for (path, _) in files.in_folder("units") {
            let units: Vec<Summary> = files.response(path, "OrganizationalUnits")?;
            names.extend(units.into_iter().map(|unit| (unit.id, unit.name)));
        }
        let links = files.links("parents.txt", "CHILD-ID PARENT-ID")?;
        let is_unit = |id: &str| id.starts_with("ou-") && links.iter().any(|link| link.from == id);
        let (mut children, mut units) = (BTreeSet::new(), Vec::new());
        for link @ Link { from, to, .. } in &links {
            if !children.insert(from) {
                return Err(link.error(format!("`{from}` already has a parent; keep one line")));
            }
            if *to != self.root && !is_unit(to) {
                return Err(link.error(format!("`{to}` is not the ID of the root or of a unit")));
            }
            match from.parse::<AccountId>().ok().and_then(|id| self.accounts.get_mut(&id)) {
                Some(account) => account.parent.clone_from(to),
                None if is_unit(from) => units.push(link),
                None => {
                    return Err(link.error(format!("`{from}` is not the ID of an account or unit")));
                }
            }
        }
        if let Some((id, _)) = self.accounts.iter().find(|(_, account)| account.parent.is_empty()) {
            return Err(ExportError::new("parents.txt", format!("account {id} has no parent")));
        }
        let mut placed = BTreeSet::from([self.root.as_str()]);
        while let Some(index) = units.iter().position(|link| placed.contains(link.to.as_str())) {
            let Link { from, to, .. } = units.remove(index);
            let name = names.get(from).unwrap_or(from).clone();
            self.units.push(ExportedUnit { id: from.clone(), name, parent: to.clone() });
            placed.insert(from);
        }
        match units.first() {
            Some(link) => Err(link.error(format!("the parents of `{}` form a cycle", link.from))),
            None => Ok(()),
        }
    }

    fn read_policies(&mut self, files: &Files) -> Result<(), ExportError> {
        for (kind, folder, type_name) in POLICY_TYPES {
            let listed: Vec<Summary> = files.response(&format!("{folder}.json"), "Policies")?;
            for (path, file_name) in files.in_folder(folder) {
                let id = policy_id(file_name);
                if self.policies.iter().any(|policy| policy.id == id) {
                    return Err(ExportError::new(path, format!("another policy has the ID {id}")));
                }
                let Self { partition, management_account, id: organization, .. } = &*self;
                let arn = format!(
                    "arn:{partition}:organizations::{management_account}:policy/{organization}/{}/\
                     {id}",
                    type_name.to_ascii_lowercase()
                );
                let added = Summary { arn, name: file_name.to_owned(), ..Summary::default() };
                let summary = listed.iter().find(|policy| policy.id == id).unwrap_or(&added);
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
        }
        Ok(())
    }

    fn read_attachments(&mut self, files: &Files) -> Result<(), ExportError> {
        let mut targets = BTreeSet::from([self.root.as_str()]);
        targets.extend(self.units.iter().map(|unit| unit.id.as_str()));
        targets.extend(self.accounts.keys().map(AccountId::as_str));
        for link @ Link { from, to, .. } in &files.links("attachments.txt", "POLICY TARGET-ID")? {
            let id = policy_id(from);
            let policy = self.policies.iter_mut().find(|policy| policy.id == id);
            let policy = policy.ok_or_else(|| {
                link.error(format!("there is no file scps/{from}.json or rcps/{from}.json"))
            })?;
            if !targets.contains(to.as_str()) {
                return Err(link.error(format!("`{to}` is not the ID of a root, unit or account")));
            }
            if policy.targets.contains(to) {
                return Err(link.error(format!("`{from}` is already attached to `{to}`")));
            }
            if self.enabled.contains(&policy.kind) {
                policy.targets.push(to.clone());
            } else if !policy.is_aws_managed {
                let name = POLICY_TYPES.iter().find(|t| t.0 == policy.kind).map_or("", |t| t.2);
                return Err(link.error(format!(
                    "the type of `{from}` is not enabled; add {{\"Type\": \"{name}\", \"Status\": \
                     \"ENABLED\"}} to `PolicyTypes` in roots.json"
                )));
            }
        }
        let closed = self.accounts.iter().filter(|(_, account)| !account.is_active);
        for id in closed.map(|(id, _)| id).chain([&self.management_account]) {
            targets.remove(id.as_str());
        }
        let kind = PolicyKind::ServiceControl;
        match targets.into_iter().find(|target| self.attached(target, kind).next().is_none()) {
            Some(target) if self.enabled.contains(&kind) => Err(ExportError::new(
                "attachments.txt",
                format!("`{target}` needs at least one SCP; add `p-FullAWSAccess {target}`"),
            )),
            _ => Ok(()),
        }
    }
}

fn partition(arn: &str) -> Result<String, ExportError> {
    let parsed = ArnRef::parse(arn)
        .filter(|arn| arn.service == "organizations" && !arn.partition.is_empty());
    parsed.map(|arn| arn.partition.to_owned()).ok_or_else(|| {
        ExportError::new(
            "organization.json",
            format!("`Arn` must be an organization's ARN, not `{arn}`"),
        )
    })
}

fn account_id(path: &str, text: &str) -> Result<AccountId, ExportError> {
    text.parse().map_err(|_| ExportError::new(path, format!("`{text}` is not an account ID")))
}

/// Returns the ID of the policy in the file `name`. It matches AWS's `p-[0-9a-zA-Z_]{8,}`.
fn policy_id(name: &str) -> String {
    let name = name.strip_prefix("p-").unwrap_or(name);
    format!("p-{:_<8}", name.replace(|c: char| !c.is_ascii_alphanumeric(), "_"))
}
