//! A copy of an AWS organization: its tree, its policies and each account's IAM configuration.
//!
//! `docs/guides/organization-export.md` describes the files. Users edit them to try a change, so
//! [`OrganizationExport::parse`] checks every reference between them.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_base::AccountId;
use tidegate_policy::{CompiledPolicy, Organization, PolicyKind};

use crate::snapshot::{Account, AccountDetails, PolicyLevels, Snapshot};

mod files;
mod parse;

/// The omissions of an export. Every result that is based on one includes this sentence.
pub const OMISSIONS: &str =
    "the export has no resource policies, identity providers or credentials";

/// The files at the top of an export.
pub const FILES: [&str; 8] = [
    "organization.json",
    "roots.json",
    "accounts.json",
    "scps.json",
    "rcps.json",
    "parents.txt",
    "attachments.txt",
    "unread.txt",
];

/// The folders of an export, which contain JSON files.
pub const FOLDERS: [&str; 4] = ["accounts", "units", "scps", "rcps"];

/// An organization whose tree and attachments are consistent.
#[derive(Clone, Debug)]
pub struct OrganizationExport {
    /// The organization's ID (`o-…`).
    pub id: String,
    /// The partition of its ARNs, such as `aws`.
    pub partition: String,
    pub management_account: AccountId,
    /// False if it has only consolidated billing.
    pub has_all_features: bool,
    /// The root's ID (`r-…`).
    pub root: String,
    /// The policy types that are enabled in the root.
    pub enabled: Vec<PolicyKind>,
    /// The organizational units, each after its parent.
    pub units: Vec<ExportedUnit>,
    pub accounts: BTreeMap<AccountId, ExportedAccount>,
    /// The SCPs and RCPs, including those that are not attached.
    pub policies: Vec<ExportedPolicy>,
}

/// An organizational unit.
#[derive(Clone, Debug)]
pub struct ExportedUnit {
    pub id: String,
    pub name: String,
    /// The ID of the root or of another unit.
    pub parent: String,
}

/// An account of the organization.
#[derive(Clone, Debug)]
pub struct ExportedAccount {
    pub name: String,
    pub email: String,
    /// The ID of the root or of a unit.
    pub parent: String,
    /// False if the account is suspended or closed.
    pub is_active: bool,
    /// The JSON text for [`AccountDetails::parse`], or the reason why the account was not read.
    pub details: Result<String, String>,
}

/// An SCP or an RCP.
#[derive(Clone, Debug)]
pub struct ExportedPolicy {
    /// The policy's ID (`p-…`). For a file that a user added, it is derived from the file's name.
    pub id: String,
    pub name: String,
    pub description: String,
    pub kind: PolicyKind,
    pub is_aws_managed: bool,
    /// The document, with the policy's ARN as its source.
    pub compiled: Arc<CompiledPolicy>,
    /// The IDs of the root, units and accounts that it is attached to.
    pub targets: Vec<String>,
}

/// Error for a file that is missing, malformed or inconsistent with another.
#[derive(Debug, thiserror::Error)]
#[error("{location}: {problem}")]
pub struct ExportError {
    /// The file's path in the export, and the line if it is known.
    location: String,
    problem: String,
}

impl ExportError {
    fn new(location: &str, problem: impl Into<String>) -> Self {
        Self { location: location.to_owned(), problem: problem.into() }
    }
}

impl OrganizationExport {
    /// Returns the active accounts for which `is_needed` returns `true`.
    ///
    /// # Errors
    ///
    /// Fails if an account's file does not contain complete authorization details.
    pub fn snapshot(&self, is_needed: impl Fn(AccountId) -> bool) -> Result<Snapshot, ExportError> {
        let mut snapshot = Snapshot::default();
        for (&id, exported) in &self.accounts {
            if !exported.is_active || !is_needed(id) {
                continue;
            }
            let account = match &exported.details {
                Ok(text) => self.parse_account(id, text)?,
                Err(reason) => {
                    snapshot.unread.insert(id, reason.clone());
                    Account::empty(id, &self.partition)
                }
            };
            snapshot.accounts.insert(id, self.place(account, &exported.parent));
        }
        Ok(snapshot)
    }

    fn parse_account(&self, id: AccountId, text: &str) -> Result<Account, ExportError> {
        let error = |problem: String| ExportError::new(&format!("accounts/{id}.json"), problem);
        let details = AccountDetails::parse(text).map_err(error)?;
        details.check_owner(id, &self.partition).map_err(|problem| error(problem.to_string()))?;
        Ok(Account::resolve(&details, id, &self.partition))
    }

    /// Gives an account its path in the organization, and the policies that apply under `parent`.
    fn place(&self, mut account: Account, parent: &str) -> Account {
        let ancestors = self.ancestors(parent);
        let path = format!("{}/{}/", self.id, ancestors.join("/"));
        let organization = Arc::new(Organization::new(&self.id, &path));
        let scps = self.levels(account.id, &ancestors, PolicyKind::ServiceControl);
        let rcps = self.levels(account.id, &ancestors, PolicyKind::ResourceControl);

        account.is_management = account.id == self.management_account;
        account.in_organization(Some(organization), scps, rcps)
    }

    /// Returns the IDs from the root down to `parent`.
    fn ancestors<'a>(&'a self, parent: &'a str) -> Vec<&'a str> {
        let mut ancestors = vec![parent];
        // Each unit is listed after its parent, so one backward pass finds them all.
        for unit in self.units.iter().rev() {
            if ancestors.last() == Some(&unit.id.as_str()) {
                ancestors.push(&unit.parent);
            }
        }
        ancestors.reverse();
        ancestors
    }

    /// Returns the policies in effect for an account. The management account is exempt.
    fn levels(&self, account: AccountId, ancestors: &[&str], kind: PolicyKind) -> PolicyLevels {
        if account == self.management_account || !self.enabled.contains(&kind) {
            return Vec::new();
        }

        let mut levels = PolicyLevels::new();
        for target in ancestors.iter().copied().chain([account.as_str()]) {
            let level: Vec<_> = self.attached(target, kind).cloned().collect();
            // `RCPFullAWSAccess` cannot be detached, so a level without an RCP restricts nothing.
            if kind == PolicyKind::ServiceControl || !level.is_empty() {
                levels.push(level);
            }
        }
        levels
    }

    /// Iterates over the policies of one type that are attached directly to `target`.
    fn attached(
        &self,
        target: &str,
        kind: PolicyKind,
    ) -> impl Iterator<Item = &Arc<CompiledPolicy>> {
        self.policies
            .iter()
            .filter(move |policy| policy.kind == kind && policy.targets.iter().any(|t| t == target))
            .map(|policy| &policy.compiled)
    }
}
