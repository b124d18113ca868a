//! Translates the tree, the SCPs and the RCPs. Each command is tried on a model of the directory.

use std::collections::BTreeSet;

use serde_json::Value;
use tidegate_base::{AccountId, text::escape};
use tidegate_import_plan::{
    Outcome::{LeftOut, Replaced},
    Report, envelope,
};
use tidegate_model::{
    Command, DirectoryState,
    command::{CreateCluster, ReserveAccount},
    organization::{
        AccountMove, ControlPolicyType, NewControlPolicy, NewOrganization, NewUnit,
        OrganizationChange as Change, PlaceAccount, PolicyTarget, RootPolicyType,
    },
    record::{AccountPlacement, Cluster, Placement},
};
use tidegate_policy_analysis::export::{ExportedAccount, OrganizationExport};

/// The account that a new cluster already has. It is in the partition `aws`.
#[derive(Clone, Copy, Debug)]
pub struct Operator<'a> {
    /// The account's ID.
    pub account: AccountId,
    /// The email address of its root user.
    pub email: &'a str,
}

/// Error for a part of the organization that a copy cannot do without.
#[derive(Debug, thiserror::Error)]
#[error("cannot import `{subject}`: {reason}")]
pub struct ImportError {
    subject: String,
    reason: String,
}

impl ImportError {
    pub(crate) fn new(subject: &str, reason: &str) -> Self {
        Self { subject: escape(subject).into_owned(), reason: escape(reason).into_owned() }
    }
}

type Outcome = Result<(), ImportError>;

/// The directory of a cluster that is receiving `export`.
#[derive(Debug)]
pub(crate) struct Directory<'a> {
    export: &'a OrganizationExport,
    operator: AccountId,
    pub(crate) state: DirectoryState,
    commands: Vec<Command>,
}

impl<'a> Directory<'a> {
    pub(crate) fn new(
        export: &'a OrganizationExport,
        operator: Operator<'_>,
    ) -> Result<Self, ImportError> {
        let (account, email) = (operator.account.as_u64(), operator.email.to_owned());
        let create = CreateCluster {
            cluster: Some(Cluster { operator: account, development: true, ..Cluster::default() }),
            nodes: Vec::new(),
            placements: [0, 1].map(|group| Placement { group, ..Placement::default() }).into(),
            operator: Some(AccountPlacement { account, email, ..AccountPlacement::default() }),
        };
        let state = DirectoryState::default();
        let mut this = Self { export, operator: operator.account, state, commands: Vec::new() };
        this.apply(&export.id, Command::CreateCluster(Box::new(create)))?;
        Ok(this)
    }

    fn apply(&mut self, subject: &str, command: Command) -> Outcome {
        let result = self.state.apply(1, 0, &envelope(0, command)).outcome.into_result();
        result.map(drop).map_err(|rejection| ImportError::new(subject, &rejection.to_string()))
    }

    fn push(&mut self, subject: &str, command: Command) -> Outcome {
        self.commands.push(command.clone());
        self.apply(subject, command)
    }

    fn change(&mut self, subject: &str, change: Change) -> Outcome {
        self.push(subject, change.by(self.export.management_account.as_u64()))
    }

    /// Returns `true` for a member with the operator's ID. No SCP can bind the operator account.
    fn is_left_out(&self, target: &str) -> bool {
        target == self.operator.as_str() && self.operator != self.export.management_account
    }

    /// Returns the placement with which the account can be created, or `None` if it is left out.
    pub(crate) fn reserve(
        &mut self,
        id: AccountId,
        account: &ExportedAccount,
        report: &mut Report,
    ) -> Result<Option<AccountPlacement>, ImportError> {
        let subject = &format!("account {id}");
        if self.is_left_out(id.as_str()) {
            let message = "the operator account has this ID, and cannot be a member";
            report.add(subject, LeftOut(message.to_owned()));
            return Ok(None);
        }
        let mut placement = AccountPlacement {
            account: id.as_u64(),
            name: account.name.clone(),
            email: account.email.clone(),
            partition: self.export.partition.clone(),
            ..AccountPlacement::default()
        };
        if id == self.operator {
            if placement.partition != "aws" {
                let reason = "the operator account has this ID, but is in the partition `aws`";
                return Err(ImportError::new(id.as_str(), reason));
            }
            let message =
                "merged into the operator account, which keeps its name and email address";
            report.add(subject, Replaced(message.to_owned()));
            return Ok(Some(placement));
        }
        let reserve = |placement: &AccountPlacement| {
            let placement = Some(placement.clone());
            Command::ReserveAccount(ReserveAccount {
                placement,
                member: None,
                home_region: String::new(),
            })
        };
        if let Err(ImportError { reason, .. }) = self.apply(id.as_str(), reserve(&placement)) {
            placement.name = format!("account-{id}");
            placement.email = format!("{id}@import.tidegate");
            self.apply(id.as_str(), reserve(&placement))?;
            let message = format!("its name and email address were replaced: {reason}");
            report.add(subject, Replaced(message));
        }
        Ok(Some(placement))
    }

    /// Builds the organization from the reserved accounts, and returns the commands that did it.
    pub(crate) fn organize(&mut self) -> Result<Vec<Command>, ImportError> {
        let export = self.export;
        let new = NewOrganization { id: export.id.clone(), root_id: export.root.clone() };
        self.change(&export.id, Change::Create(new))?;
        for unit in &export.units {
            let (id, parent, name) = (unit.id.clone(), unit.parent.clone(), unit.name.clone());
            let new = NewUnit { id, parent, name, tags: Vec::new() };
            self.change(&unit.id, Change::CreateUnit(new))?;
        }
        for (id, exported) in &export.accounts {
            let (account, parent) = (id.as_u64(), exported.parent.clone());
            if *id == export.management_account && parent != export.root {
                let request =
                    AccountMove { account, source: export.root.clone(), destination: parent };
                self.change(id.as_str(), Change::MoveAccount(request))?;
            } else if *id != export.management_account && !self.is_left_out(id.as_str()) {
                let place = PlaceAccount { account, organization_id: export.id.clone(), parent };
                self.push(id.as_str(), Command::PlaceAccount(place))?;
            }
        }
        for policy_type in ControlPolicyType::ALL {
            self.add_policies(policy_type)?;
        }
        Ok(std::mem::take(&mut self.commands))
    }

    fn add_policies(&mut self, policy_type: ControlPolicyType) -> Outcome {
        let (export, full_access) = (self.export, policy_type.full_access_id());
        if export.enabled.contains(&policy_type.kind()) {
            let request =
                RootPolicyType { root_id: export.root.clone(), policy_type: policy_type.into() };
            self.change(&export.root, Change::EnablePolicyType(request))?;
        }
        // Every target starts with the full access policy.
        let (mut with_own, mut with_full_access) = (BTreeSet::new(), BTreeSet::new());
        for policy in export.policies.iter().filter(|policy| policy.kind == policy_type.kind()) {
            if policy.id == full_access {
                if !allows_everything(policy.compiled.text()) {
                    let reason =
                        "AWS's policy cannot be edited; attach a policy of your own instead";
                    return Err(ImportError::new(full_access, reason));
                }
                with_full_access.extend(&policy.targets);
                continue;
            }
            let new = NewControlPolicy {
                id: policy.id.clone(),
                policy_type: policy_type.into(),
                name: policy.name.clone(),
                description: policy.description.clone(),
                document: policy.compiled.text().to_owned(),
                tags: Vec::new(),
            };
            self.change(&policy.id, Change::CreatePolicy(new))?;
            for target in &policy.targets {
                if !self.is_left_out(target) {
                    let request =
                        PolicyTarget { policy: policy.id.clone(), target: target.clone() };
                    self.change(&policy.id, Change::AttachPolicy(request))?;
                    with_own.insert(target);
                }
            }
        }
        if policy_type == ControlPolicyType::ServiceControl {
            for &target in with_own.difference(&with_full_access) {
                let request =
                    PolicyTarget { policy: full_access.to_owned(), target: target.clone() };
                self.change(target, Change::DetachPolicy(request))?;
            }
        }
        Ok(())
    }
}

/// Returns `true` if a valid policy is equivalent to AWS's full access policy of its type.
fn allows_everything(text: &str) -> bool {
    fn only(value: &Value) -> &Value {
        match value.as_array().map(Vec::as_slice) {
            Some([item]) => item,
            _ => value,
        }
    }
    let policy: Value = serde_json::from_str(text).unwrap_or_default();
    policy.get("Statement").map(only).and_then(Value::as_object).is_some_and(|statement| {
        statement.iter().all(|(element, value)| match element.as_str() {
            "Sid" => true,
            "Effect" => value == "Allow",
            "Action" | "Resource" | "Principal" => only(value) == "*",
            _ => false,
        })
    })
}
