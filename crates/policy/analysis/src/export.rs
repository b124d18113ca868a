//! A copy of an AWS organization: its tree, its policies and each account's IAM configuration.
//!
//! `docs/guides/organization-export.md` describes the files. Users edit them to try a change, so
//! [`OrganizationExport::parse`] checks every reference between them.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_base::AccountId;
use tidegate_policy::{CompiledPolicy, Organization, PolicyKind};

use crate::snapshot::{Account, AccountDetails, PolicyLevels, Snapshot};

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
        let mut all = Snapshot::default();
        for (&id, exported) in self.accounts.iter().filter(|(id, a)| a.is_active && is_needed(**id))
        {
            let file = format!("accounts/{id}.json");
            let account = match &exported.details {
                Ok(text) => {
                    let details =
                        AccountDetails::parse(text).map_err(|e| ExportError::new(&file, e))?;
                    details
                        .check_owner(id, &self.partition)
                        .map_err(|error| ExportError::new(&file, error.to_string()))?;
                    Account::resolve(&details, id, &self.partition)
                }
                Err(reason) => {
                    all.unread.insert(id, reason.clone());
                    Account::empty(id, &self.partition)
                }
            };
            let account = Account { is_management: id == self.management_account, ..account };
            let ancestors = self.ancestors(&exported.parent);
            let account = account.in_organization(
                Some(self.position(&ancestors)),
                self.levels(id, &ancestors, PolicyKind::ServiceControl),
                self.levels(id, &ancestors, PolicyKind::ResourceControl),
            );
            all.accounts.insert(id, account);
        }
        Ok(all)
    }

    fn position(&self, ancestors: &[&str]) -> Arc<Organization> {
        Arc::new(Organization::new(&self.id, &format!("{}/{}/", self.id, ancestors.join("/"))))
    }

    /// Returns the IDs from the root down to `parent`.
    fn ancestors<'a>(&'a self, parent: &'a str) -> Vec<&'a str> {
        let mut ancestors = vec![parent];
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
        let targets = ancestors.iter().copied().chain([account.as_str()]);
        let levels = targets.map(|target| self.attached(target, kind).cloned().collect::<Vec<_>>());
        // `RCPFullAWSAccess` cannot be detached, so a level that lists no RCP restricts nothing.
        levels.filter(|level| kind == PolicyKind::ServiceControl || !level.is_empty()).collect()
    }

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
