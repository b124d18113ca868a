//! Creates the users, groups and policies of an import plan in an account.
//!
//! An import can be repeated. It changes nothing that it did not create, and does not restore
//! deleted entities. Each policy, group and user is created by one change set. An imported key
//! cannot be a step, so a user has a temporary path until it has received its keys.

mod steps;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use tidegate_client::CallError;
use tidegate_gateway_protocol::s3::Profile;
use tidegate_import::{ExportError, Settings, garage, minio};
use tidegate_import_plan::{AccessKey, Change, Content, Entity, Item, Outcome, Plan, Step};
use tidegate_proto::{iam::v1 as pb, sts::v1::GetCallerIdentityRequest};

use crate::{
    AdoptError, Adopter, ClusterConfig,
    buckets::rejection,
    clock::now,
    nodes::{Nodes, STRONG},
};

const UNSUPPORTED: &str = "it cannot be imported through the API";

/// An error that stops an import.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// The upstream or the cluster cannot be used.
    #[error(transparent)]
    Connect(#[from] AdoptError),
    /// The export cannot be read.
    #[error(transparent)]
    Export(#[from] ExportError),
    /// The upstream is of another kind.
    #[error("only MinIO and Garage can be imported; use `tidegate gateway adopt` for other stores")]
    UnsupportedStore,
    /// The account has this bucket, which the imported policies could allow access to.
    #[error(
        "the account has the bucket `{0}`, which is not in this store; imported policies could \
         allow access to it, so import into another account"
    )]
    ForeignBucket(String),
    /// The cluster did not identify the account.
    #[error("the cluster returned the invalid account ID `{0}`")]
    InvalidAccount(String),
    /// The cluster is unavailable.
    #[error("the import was interrupted; run it again to finish it")]
    Cluster(#[from] CallError),
}

/// How much of a step the account already has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Existing {
    Nothing,
    /// An interrupted import has created the user, which may lack keys.
    PendingUser,
    All,
    /// The account has a different entity with this name.
    Conflict,
}

/// Imports a store's users into one account.
pub struct Importer<'a> {
    operator: &'a Adopter,
    /// Connections with the account's credentials.
    nodes: Nodes,
    account: String,
    is_dry_run: bool,
}

impl fmt::Debug for Importer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Importer").field("account", &self.account).finish_non_exhaustive()
    }
}

/// Returns the service accounts that a step imports with its user.
fn service_accounts(step: &Step) -> impl Iterator<Item = &AccessKey> {
    step.changes.iter().filter_map(|change| match change {
        Change::CreateAccessKey(key) if key.service_account.is_some() => Some(key),
        _ => None,
    })
}

/// Returns the policies, groups and users of a plan that an earlier import has dealt with.
///
/// A key's ID stays reserved after its deletion, which identifies the users. Policies and groups
/// precede all users, so they are settled too, unless a new user needs them.
fn settled_items(plan: &Plan, reserved_keys: &BTreeSet<String>) -> BTreeSet<Item> {
    let has_reserved_key = |step: &Step| {
        step.changes.iter().any(|change| {
            matches!(change, Change::CreateAccessKey(key)
                if key.service_account.is_none() && reserved_keys.contains(&key.id))
        })
    };
    let is_repeated = plan.steps().into_iter().any(has_reserved_key);
    let mut settled = BTreeSet::new();
    let mut needed = BTreeSet::new();
    for step in plan.steps().into_iter().rev() {
        let Some((item, _)) = step.items().next() else { continue };
        let is_settled = match item {
            Item::Entity(Entity::User(_)) => has_reserved_key(step),
            _ => is_repeated && !needed.contains(item),
        };
        if is_settled {
            settled.insert(item.clone());
        } else {
            needed.extend(step.items().flat_map(|(item, _)| item.parents()));
        }
    }
    settled
}

impl<'a> Importer<'a> {
    /// Connects with the credentials of an administrator of the account. A dry run changes nothing.
    pub async fn connect(
        operator: &'a Adopter,
        account: &ClusterConfig,
        is_dry_run: bool,
    ) -> Result<Self, AdoptError> {
        let nodes = Nodes::standalone(account)?;
        let account = nodes.read(&GetCallerIdentityRequest {}).await?.account;
        Ok(Self { operator, nodes, account, is_dry_run })
    }

    /// Returns the ID of the account.
    pub fn account(&self) -> &str {
        &self.account
    }

    /// Translates the upstream's export, without the gateway's key and the `excluded` ones.
    pub async fn plan(
        &self,
        export: &[u8],
        buckets: &[String],
        excluded: &[String],
    ) -> Result<Plan, ImportError> {
        let upstream = &self.operator.upstream;
        let account =
            self.account.parse().map_err(|_| ImportError::InvalidAccount(self.account.clone()))?;
        let settings =
            Settings { account, upstream_key_id: upstream.key_id(), excluded, buckets, now: now() };
        let plan = match upstream.profile {
            Profile::Minio => minio::plan(export, &settings)?,
            Profile::Garage => garage::plan(export, &settings)?,
            _ => return Err(ImportError::UnsupportedStore),
        };
        match self.operator.foreign_bucket(&self.account).await? {
            Some(name) => Err(ImportError::ForeignBucket(name)),
            None => Ok(plan),
        }
    }

    /// Applies a result of [`Self::plan`], and reports the subject and outcome of each step.
    pub async fn apply(
        &self,
        plan: &Plan,
        mut report: impl FnMut(&str, Outcome),
    ) -> Result<(), ImportError> {
        let settled = settled_items(plan, &self.reserved_keys().await?);
        let mut skipped = BTreeMap::<Item, &str>::new();
        // The first item of each step is its policy, group or user.
        for step in plan.steps() {
            let dependencies: Vec<_> = step.items().flat_map(|(item, _)| item.parents()).collect();
            let missing = dependencies.iter().find_map(|item| skipped.get(item).copied());
            let result =
                self.step(step, missing, &settled).await.map_err(CallError::without_step_label);
            let outcome = result.or_else(|error| rejection(error).map(Outcome::Skipped))?;
            if let (Outcome::Skipped(_), Some((item, _))) = (&outcome, step.items().next()) {
                skipped.insert(item.clone(), step.subject.as_str());
            }
            report(&step.subject, outcome.clone());
            for key in service_accounts(step) {
                let outcome = match &outcome {
                    Outcome::AlreadyImported if !self.has_key(key).await? => {
                        Outcome::LeftOut(format!("its {} was imported earlier", step.subject))
                    }
                    // The step may have failed after this key.
                    Outcome::Skipped(_) if self.has_key(key).await? => Outcome::AlreadyImported,
                    Outcome::Skipped(_) => {
                        Outcome::Skipped(format!("its {} is skipped", step.subject))
                    }
                    other => other.clone(),
                };
                report(&format!("service account {}", key.id), outcome);
            }
        }
        Ok(())
    }

    async fn reserved_keys(&self) -> Result<BTreeSet<String>, CallError> {
        let request = pb::GetAccountRequest {
            account_id: self.account.clone(),
            consistency: Some(STRONG),
            include_imported_keys: true,
        };
        Ok(self.operator.nodes.read(&request).await?.imported_access_key_ids.into_iter().collect())
    }

    async fn has_key(&self, key: &AccessKey) -> Result<bool, CallError> {
        // The largest page contains all of a user's keys.
        let request = pb::ListAccessKeysRequest {
            user_name: key.user.clone(),
            page_size: 1000,
            consistency: Some(STRONG),
            ..Default::default()
        };
        let keys = self.nodes.find(&request).await?.unwrap_or_default().access_keys;
        Ok(keys.iter().any(|found| found.access_key_id == key.id))
    }

    /// Applies one step. `missing` is the subject of a skipped step that this one depends on.
    async fn step(
        &self,
        step: &Step,
        missing: Option<&str>,
        settled: &BTreeSet<Item>,
    ) -> Result<Outcome, CallError> {
        let skip = |reason: &str| Ok(Outcome::Skipped(reason.to_owned()));
        let Some((Change::Create(item, content), rest)) = step.changes.split_first() else {
            return skip(UNSUPPORTED);
        };
        let existing = match item {
            Item::Policy(arn) => self.existing_policy(arn, content).await?,
            // Even a complete group must not get new members if one of its policies has changed.
            Item::Entity(Entity::Group(name)) if missing.is_none() => {
                self.existing_group(name, &content.path, step).await?
            }
            Item::Entity(Entity::User(name)) => {
                self.existing_user(name, &content.path, step).await?
            }
            _ => Existing::Nothing,
        };
        match (existing, missing) {
            (Existing::All, _) => return Ok(Outcome::AlreadyImported),
            (Existing::Conflict, _) => {
                return skip("the account has a different one with this name");
            }
            (_, Some(subject)) => return skip(&format!("its {subject} is not imported")),
            (Existing::PendingUser, None) => {}
            (_, None) if settled.contains(item) => {
                let reason = match item {
                    Item::Entity(Entity::User(_)) => "it was deleted or renamed after its import",
                    _ => "the import is repeated, and no new user needs it",
                };
                return Ok(Outcome::LeftOut(reason.to_owned()));
            }
            (_, None) => {}
        }
        // A pending user gets its keys only if it still has all of its restrictions.
        let changes =
            if existing == Existing::PendingUser { rest } else { step.changes.as_slice() };
        let Some(mut set) = steps::change_set(changes) else { return skip(UNSUPPORTED) };
        if !self.is_dry_run {
            if !set.is_empty() {
                self.nodes.write(set.into_request()).await?;
            }
            self.import_keys(step).await?;
        } else if matches!(item, Item::Policy(_)) {
            // This finds a policy that has the name under another path.
            set.dry_run(true);
            self.nodes.write(set.into_request()).await?;
        }
        Ok(Outcome::imported(self.is_dry_run))
    }

    /// Imports the keys of a step's user, and then gives the user its final path.
    async fn import_keys(&self, step: &Step) -> Result<(), CallError> {
        for change in &step.changes {
            match change {
                Change::CreateAccessKey(key) => {
                    let restrictions = key.service_account.clone().unwrap_or_default();
                    let request = pb::ImportAccessKeyRequest {
                        account_id: self.account.clone(),
                        user_name: key.user.clone(),
                        access_key_id: key.id.clone(),
                        secret_access_key: key.secret.expose().to_owned(),
                        inactive: !key.is_active,
                        service_account: key.service_account.is_some(),
                        policy_document: restrictions.policy,
                        end_date: restrictions.end_date.map(steps::timestamp),
                        ..Default::default()
                    };
                    self.operator.nodes.write(request).await?;
                }
                Change::MoveUser { user, path } => {
                    let request = pb::UpdateUserRequest {
                        user_name: user.clone(),
                        new_path: path.clone(),
                        ..Default::default()
                    };
                    self.nodes.write(request).await?;
                }
                Change::Create(..) | Change::SetEndDate { .. } | Change::Command(_) => {}
            }
        }
        Ok(())
    }

    async fn existing_policy(&self, arn: &str, content: &Content) -> Result<Existing, CallError> {
        let request = pb::GetPolicyRequest { policy_arn: arn.into(), consistency: Some(STRONG) };
        let Some(found) = self.nodes.find(&request).await?.and_then(|response| response.policy)
        else {
            return Ok(Existing::Nothing);
        };
        let (policy_arn, version_id) = (arn.to_owned(), found.default_version_id);
        let request =
            pb::GetPolicyVersionRequest { policy_arn, version_id, consistency: Some(STRONG) };
        let version = self.nodes.read(&request).await?.policy_version;
        let is_same = version.is_some_and(|version| version.document == content.document);
        Ok(if is_same { Existing::All } else { Existing::Conflict })
    }

    async fn existing_group(
        &self,
        name: &str,
        path: &str,
        step: &Step,
    ) -> Result<Existing, CallError> {
        let request = pb::GetGroupRequest { group_name: name.into(), consistency: Some(STRONG) };
        let Some(found) = self.nodes.find(&request).await? else { return Ok(Existing::Nothing) };
        let request = pb::ListAttachedGroupPoliciesRequest {
            group_name: name.into(),
            consistency: Some(STRONG),
            ..Default::default()
        };
        let attached = self.nodes.read(&request).await?.attached_policies;
        let request = pb::ListGroupPoliciesRequest {
            group_name: name.into(),
            consistency: Some(STRONG),
            ..Default::default()
        };
        let inline = self.nodes.read(&request).await?.policy_names;
        let mut rest: BTreeSet<_> = step.items().skip(1).map(|(item, _)| item.clone()).collect();
        let attachment = |arn| Item::Attachment(Entity::Group(name.to_owned()), arn);
        let has_nothing_else = inline.is_empty()
            && found.group.is_some_and(|group| group.path == path)
            && attached.into_iter().all(|policy| rest.remove(&attachment(policy.policy_arn)));
        Ok(if has_nothing_else && rest.is_empty() { Existing::All } else { Existing::Conflict })
    }

    async fn existing_user(
        &self,
        name: &str,
        pending_path: &str,
        step: &Step,
    ) -> Result<Existing, CallError> {
        let request = pb::GetUserRequest { user_name: name.into(), consistency: Some(STRONG) };
        let found = self.nodes.find(&request).await?.and_then(|response| response.user);
        Ok(match (found, step.changes.last()) {
            (None, _) => Existing::Nothing,
            (Some(user), Some(Change::MoveUser { path, .. })) if user.path == *path => {
                Existing::All
            }
            (Some(user), _) if user.path == pending_path => Existing::PendingUser,
            _ => Existing::Conflict,
        })
    }
}
