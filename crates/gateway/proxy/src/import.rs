//! Creates the users, groups and policies of an import plan in an account.
//!
//! An import can be repeated, and changes nothing that it did not create. A user has a temporary
//! path until it is complete, and receives its key only after all of its restrictions.

use std::{collections::BTreeSet, fmt, sync::Arc};

use tidegate_client::{CallError, Operation};
use tidegate_gateway_protocol::s3::Profile;
use tidegate_import::{ExportError, Group, Plan, Policy, Settings, User, garage, minio};
use tidegate_net::tls::Reloader;
use tidegate_proto::{
    common::v1::ErrorReason, compliance::v1::UpdateUserStatusRequest, iam::v1 as pb,
    sts::v1::GetCallerIdentityRequest,
};

use crate::{
    AdoptError, Adopter, ClusterConfig,
    buckets::{STRONG, rejection},
    clock::now,
    nodes::Nodes,
    telemetry::Metrics,
};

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
    /// The cluster is unavailable.
    #[error("the import was interrupted; run it again to finish it")]
    Cluster(#[from] CallError),
}

/// The result of importing a user, group or policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ImportOutcome {
    /// The entity now exists or, in a dry run, would.
    Imported,
    /// An earlier import has created the entity.
    AlreadyImported,
    /// The entity cannot be imported, for this reason.
    Skipped(String),
}

/// Imports a store's users into one account.
pub struct Importer<'a> {
    operator: &'a Adopter,
    /// Connections with the account's credentials.
    nodes: Nodes,
    account: String,
    is_dry_run: bool,
    /// The kinds and names of the policies and groups that were skipped.
    skipped: BTreeSet<(&'static str, String)>,
}

impl fmt::Debug for Importer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Importer").field("account", &self.account).finish_non_exhaustive()
    }
}

fn conflict() -> ImportOutcome {
    ImportOutcome::Skipped("the account has a different one with this name".to_owned())
}

impl<'a> Importer<'a> {
    /// Connects with the credentials of an administrator of the account. A dry run changes nothing.
    pub async fn connect(
        operator: &'a Adopter,
        account: &ClusterConfig,
        is_dry_run: bool,
    ) -> Result<Self, AdoptError> {
        let nodes = Nodes::new(account, Arc::new(Metrics::new()), &Reloader::default())?;
        let account = nodes.read(&GetCallerIdentityRequest {}).await?.account;
        Ok(Self { operator, nodes, account, is_dry_run, skipped: BTreeSet::new() })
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
        let settings =
            Settings { upstream_key_id: upstream.key_id(), excluded, buckets, now: now() };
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

    /// Applies the plan, and reports the kind, name and outcome of each entity.
    pub async fn apply(
        &mut self,
        plan: &Plan,
        mut report: impl FnMut(&str, &str, &ImportOutcome),
    ) -> Result<(), ImportError> {
        let mut finish = |this: &mut Self, kind, name: &str, result: Result<_, CallError>| {
            let outcome = result.or_else(|error| rejection(error).map(ImportOutcome::Skipped))?;
            if matches!(outcome, ImportOutcome::Skipped(_)) {
                this.skipped.insert((kind, name.to_owned()));
            }
            report(kind, name, &outcome);
            Ok::<_, CallError>(())
        };
        for policy in &plan.policies {
            let result = self.policy(plan.path, policy).await;
            finish(self, "policy", &policy.name, result)?;
        }
        for group in &plan.groups {
            let result = self.group(plan.path, group).await;
            finish(self, "group", &group.name, result)?;
        }
        for user in &plan.users {
            let result = self.user(plan.path, user).await;
            finish(self, "user", &user.name, result)?;
        }
        Ok(())
    }

    fn policy_arn(&self, path: &str, name: &str) -> String {
        format!("arn:aws:iam::{}:policy{path}{name}", self.account)
    }

    /// Returns the outcome for an entity that needs one of `names` that was skipped.
    fn missing<'n>(
        &self,
        kind: &'static str,
        names: impl IntoIterator<Item = &'n String>,
    ) -> Option<ImportOutcome> {
        let name =
            names.into_iter().find(|name| self.skipped.contains(&(kind, (*name).clone())))?;
        Some(ImportOutcome::Skipped(format!("its {kind} {name} is not imported")))
    }

    async fn find<O: Operation>(&self, request: O) -> Result<Option<O::Response>, CallError> {
        match self.nodes.read(&request).await {
            Err(error) if error.kind() == ErrorReason::NoSuchEntity => Ok(None),
            response => response.map(Some),
        }
    }

    async fn write(&self, request: impl Operation) -> Result<(), CallError> {
        if self.is_dry_run { Ok(()) } else { self.nodes.write(request).await.map(drop) }
    }

    async fn policy(&self, path: &str, policy: &Policy) -> Result<ImportOutcome, CallError> {
        let policy_arn = self.policy_arn(path, &policy.name);
        let request =
            pb::GetPolicyRequest { policy_arn: policy_arn.clone(), consistency: Some(STRONG) };
        if let Some(found) = self.find(request).await?.and_then(|response| response.policy) {
            let version_id = found.default_version_id;
            let request =
                pb::GetPolicyVersionRequest { policy_arn, version_id, consistency: Some(STRONG) };
            let version = self.nodes.read(&request).await?.policy_version;
            let is_same = version.is_some_and(|version| version.document == policy.document);
            return Ok(if is_same { ImportOutcome::AlreadyImported } else { conflict() });
        }
        // A dry run also finds a policy that has the name under another path.
        let request = pb::CreatePolicyRequest {
            policy_name: policy.name.clone(),
            path: path.to_owned(),
            policy_document: policy.document.clone(),
            validate_only: self.is_dry_run,
            ..Default::default()
        };
        self.nodes.write(request).await?;
        Ok(ImportOutcome::Imported)
    }

    async fn group(&self, path: &str, group: &Group) -> Result<ImportOutcome, CallError> {
        if let Some(outcome) = self.missing("policy", &group.policies) {
            return Ok(outcome);
        }
        let name = || group.name.clone();
        let mut arns: BTreeSet<_> =
            group.policies.iter().map(|p| self.policy_arn(path, p)).collect();
        if let Some(found) =
            self.find(pb::GetGroupRequest { group_name: name(), consistency: Some(STRONG) }).await?
        {
            let request = pb::ListAttachedGroupPoliciesRequest {
                group_name: name(),
                consistency: Some(STRONG),
                ..Default::default()
            };
            let attached = self.nodes.read(&request).await?.attached_policies;
            let request = pb::ListGroupPoliciesRequest {
                group_name: name(),
                consistency: Some(STRONG),
                ..Default::default()
            };
            let is_part = self.nodes.read(&request).await?.policy_names.is_empty()
                && found.group.is_some_and(|group| group.path == path)
                && attached.iter().all(|policy| arns.remove(&policy.policy_arn));
            // A group gets members only when it is complete.
            match (is_part, arns.is_empty(), found.users.is_empty()) {
                (true, true, _) => return Ok(ImportOutcome::AlreadyImported),
                (true, false, true) => {}
                _ => return Ok(conflict()),
            }
        } else {
            let path = path.to_owned();
            self.write(pb::CreateGroupRequest { group_name: name(), path, ..Default::default() })
                .await?;
        }
        for policy_arn in arns {
            let request = pb::AttachGroupPolicyRequest {
                group_name: name(),
                policy_arn,
                ..Default::default()
            };
            self.write(request).await?;
        }
        Ok(ImportOutcome::Imported)
    }

    async fn user(&self, path: &str, user: &User) -> Result<ImportOutcome, CallError> {
        let request =
            pb::GetUserRequest { user_name: user.name.clone(), consistency: Some(STRONG) };
        let found = self.find(request).await?.and_then(|response| response.user);
        match &found {
            Some(found) if found.path == path => return Ok(ImportOutcome::AlreadyImported),
            Some(found) if found.path != user.pending_path() => return Ok(conflict()),
            _ => {}
        }
        let missing = self.missing("policy", user.policies.iter().chain(&user.boundary));
        if let Some(outcome) = missing.or_else(|| self.missing("group", &user.groups)) {
            return Ok(outcome);
        }
        if self.is_dry_run {
            return Ok(ImportOutcome::Imported);
        }
        if found.is_none() {
            let tag = |(key, value): &(String, String)| pb::Tag {
                key: key.clone(),
                value: value.clone(),
            };
            let boundary = user.boundary.as_ref().map(|name| self.policy_arn(path, name));
            let request = pb::CreateUserRequest {
                user_name: user.name.clone(),
                path: user.pending_path(),
                permissions_boundary: boundary.unwrap_or_default(),
                tags: user.tags.iter().map(tag).collect(),
                ..Default::default()
            };
            self.write(request).await?;
        }
        self.complete_user(path, user).await?;
        Ok(ImportOutcome::Imported)
    }

    /// Gives a pending user its access, its key and its final path. Each step can be repeated.
    async fn complete_user(&self, path: &str, user: &User) -> Result<(), CallError> {
        let name = || user.name.clone();
        for policy_arn in user.policies.iter().map(|policy| self.policy_arn(path, policy)) {
            let request =
                pb::AttachUserPolicyRequest { user_name: name(), policy_arn, ..Default::default() };
            self.write(request).await?;
        }
        for group_name in user.groups.iter().cloned() {
            let request =
                pb::AddUserToGroupRequest { user_name: name(), group_name, ..Default::default() };
            self.write(request).await?;
        }
        if let Some(date) = user.end_date {
            let end_date =
                Some(prost_types::Timestamp { seconds: (date.0 / 1000).cast_signed(), nanos: 0 });
            self.write(UpdateUserStatusRequest {
                user_name: name(),
                end_date,
                ..Default::default()
            })
            .await?;
        }
        let key = pb::ImportAccessKeyRequest {
            account_id: self.account.clone(),
            user_name: name(),
            access_key_id: user.key_id.clone(),
            secret_access_key: user.secret.expose().to_owned(),
            inactive: !user.is_active,
            ..Default::default()
        };
        self.operator.nodes.write(key).await?;
        let new_path = path.to_owned();
        self.write(pb::UpdateUserRequest { user_name: name(), new_path, ..Default::default() })
            .await
    }
}
