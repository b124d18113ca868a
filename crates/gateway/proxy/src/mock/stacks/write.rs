//! Plans and writes the difference between what moto has and what has been copied.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use tidegate_base::Timeout;
use tidegate_client::{CallError, Operation};
use tidegate_gateway_protocol::{
    Error,
    s3::{Profile, bucket, store::MOCK_ID},
};
use tidegate_import_plan::{Change, DryRun, Plan, Step};
use tidegate_mock_protocol::{
    services::{inventory::Verdict, placeholder_role},
    stacks::{Uncertainty, with_statement},
};
use tidegate_model::{
    Command, ResourceKind,
    resource::{ChangeResource, ResourceChange},
};
use tidegate_proto::{common::v1::ErrorReason, iam::v1 as iam, resource::v1 as registry};

use super::{
    Account, Content, DevAccounts, Entity, Entry, Item, Omission, Place,
    requests::{self, change},
};
use crate::{
    buckets::rejection,
    config::s3_arn,
    mock::instance_profiles,
    nodes::{Nodes, STRONG},
};

/// Time that a deployment waits for every node to have its changes.
const PROPAGATION_TIMEOUT: Timeout = Timeout::from_secs(2);

/// The reason why a change was not made.
struct Failure(Verdict, String);

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        // AWS may have an entity that Tidegate lacks, or a higher quota.
        let is_local =
            matches!(error.kind(), ErrorReason::NoSuchEntity | ErrorReason::LimitExceeded);
        match rejection(error) {
            Ok(reason) if is_local => Self(Verdict::NotChecked, reason),
            Ok(reason) => Self(Verdict::Wrong, reason),
            Err(error) => Self(Verdict::NotChecked, error.to_string()),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self(Verdict::NotChecked, error.message)
    }
}

/// Changes one account.
pub(super) struct Writer<'a> {
    pub(super) place: Place<'a>,
    account_id: u64,
    iam: Nodes,
    registry: &'a Nodes,
    accounts: &'a dyn DevAccounts,
    /// The tokens of the last changes to the account and to the registry.
    tokens: [Option<String>; 2],
}

impl<'a> Writer<'a> {
    pub(super) fn new(
        place: Place<'a>,
        account_id: u64,
        iam: Nodes,
        registry: &'a Nodes,
        accounts: &'a dyn DevAccounts,
    ) -> Self {
        Self { place, account_id, iam, registry, accounts, tokens: [None, None] }
    }

    /// Gives moto's own IAM a role that a template mentions, if the account has it. moto rejects a
    /// function whose role it does not know.
    pub(super) async fn show_role_to_moto(&self, path: &str) -> Result<(), Error> {
        let role_name = path.rsplit('/').next().unwrap_or_default().to_owned();
        let request = iam::GetRoleRequest { role_name, consistency: Some(STRONG) };
        if let Some(role) = self.iam.read(&request).await.ok().and_then(|found| found.role) {
            self.place.fetch("iam", placeholder_role(&role.arn)?).await?;
        }
        Ok(())
    }

    /// Waits until the changes apply at every gateway, unless a node is down or delayed.
    pub(super) async fn wait_for_nodes(&self) {
        let nodes = &self.place.gateway.nodes;
        let tokens = self.tokens.iter().flatten();
        join_all(tokens.map(|token| nodes.has_propagated(token, PROPAGATION_TIMEOUT.get()))).await;
    }

    async fn register<O: Operation>(&mut self, request: O) -> Result<O::Response, Failure> {
        let response = self.registry.write(request).await?;
        self.tokens[1] = O::token(&response).map(str::to_owned);
        Ok(response)
    }

    async fn apply(&mut self, command: Command) -> Result<(), Failure> {
        let token = self.accounts.apply(self.place.account, command).await;
        self.tokens[0] = Some(token.map_err(|reason| Failure(Verdict::NotChecked, reason))?);
        Ok(())
    }

    /// Removes an instance profile, or only its `role`, unless a client has already done so.
    async fn remove_profile(&mut self, name: &str, role: Option<&str>) -> Result<(), Failure> {
        let account = self.accounts.state(self.place.account).await;
        let account = account.map_err(|reason| Failure(Verdict::NotChecked, reason))?;
        let Some(found) = instance_profiles::find(&account, name) else { return Ok(()) };
        let current =
            found.role.as_deref().and_then(|arn| arn.rsplit('/').next()).unwrap_or_default();
        let change = match role {
            Some(role) if !role.eq_ignore_ascii_case(current) => return Ok(()),
            Some(role) => ResourceChange::Remove(role.to_owned()),
            None => ResourceChange::Delete(true),
        };
        let change = ChangeResource::new(ResourceKind::InstanceProfile, name.to_owned(), change);
        self.apply(Command::ChangeResource(change)).await
    }

    /// Creates or replaces an item.
    async fn put(&mut self, item: &Item, content: &Content, exists: bool) -> Result<(), Failure> {
        let document = &content.document;
        let write = match item {
            Item::Entity(Entity::Role(name)) if exists => Some(change!(
                &self.iam,
                UpdateAssumeRolePolicyRequest { role_name: name, policy_document: document }
            )),
            Item::InstanceProfile(_) | Item::ProfileRole { .. } => {
                let change = Change::Create(item.clone(), content.clone());
                let Some(command) = change.command(&rand::random()) else { return Ok(()) };
                return self.apply(command).await;
            }
            Item::Bucket(name) => return self.adopt_bucket(name, document).await,
            Item::ResourcePolicy(arn) => {
                return self.set_policy(arn, |_| Some(document.clone())).await;
            }
            Item::Statement(arn, id) => {
                return self.set_policy(arn, |old| with_statement(old, id, Some(document))).await;
            }
            _ => requests::create(&self.iam, item, content),
        };
        if let Some(write) = write {
            self.tokens[0] = write.await?;
        }
        Ok(())
    }

    async fn remove(&mut self, item: &Item) -> Result<(), Failure> {
        use Entity::{Role, User};
        let change = match item {
            Item::Policy(arn) => change!(&self.iam, DeletePolicyRequest { policy_arn: arn }),
            Item::Entity(User(name)) => change!(&self.iam, DeleteUserRequest { user_name: name }),
            Item::Entity(Role(name)) => change!(&self.iam, DeleteRoleRequest { role_name: name }),
            Item::Attachment(User(name), arn) => {
                change!(&self.iam, DetachUserPolicyRequest { user_name: name, policy_arn: arn })
            }
            Item::Attachment(Role(name), arn) => {
                change!(&self.iam, DetachRolePolicyRequest { role_name: name, policy_arn: arn })
            }
            Item::Inline(User(name), policy) => {
                change!(&self.iam, DeleteUserPolicyRequest { user_name: name, policy_name: policy })
            }
            Item::Inline(Role(name), policy) => {
                change!(&self.iam, DeleteRolePolicyRequest { role_name: name, policy_name: policy })
            }
            Item::InstanceProfile(name) => return self.remove_profile(name, None).await,
            Item::ProfileRole { profile, role } => {
                return self.remove_profile(profile, Some(role)).await;
            }
            Item::Bucket(name) => return self.set_policy(&s3_arn(name), |_| None).await,
            Item::ResourcePolicy(arn) if arn.starts_with(&s3_arn("")) => {
                let found = self.registry.resource(arn, true).await?;
                let found = found.filter(|found| found.account_id == self.place.account);
                let Some(registry::Resource { arn, account_id, claim_id, .. }) = found else {
                    return Ok(());
                };
                let request = registry::DeleteResourcePolicyRequest {
                    arn,
                    account_id,
                    claim_id,
                    ..Default::default()
                };
                return self.register(request).await.map(drop);
            }
            Item::ResourcePolicy(arn) | Item::Resource(arn) => {
                return self.set_policy(arn, |_| None).await;
            }
            Item::Statement(arn, id) => {
                return self.set_policy(arn, |old| with_statement(old, id, None)).await;
            }
            // Groups are never copied from stacks.
            _ => return Ok(()),
        };
        match change.await {
            Ok(token) => self.tokens[0] = token,
            Err(error) if error.kind() == ErrorReason::NoSuchEntity => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    /// Fails if another account has the name. The registry alone would reassign an orphaned bucket.
    async fn adopt_bucket(&mut self, name: &str, settings: &str) -> Result<(), Failure> {
        let Place { gateway, account, .. } = self.place;
        let wrong = |error: Error| Failure(Verdict::Wrong, error.message);
        bucket::check_name(Profile::Moto, name).map_err(wrong)?;
        let current = self.registry.resource(&s3_arn(name), true).await?;
        if current.is_some_and(|found| found.account_id != account) {
            return Err(wrong(bucket::already_exists()));
        }
        let inventory = gateway.store.list(&gateway.upstream, account).await?;
        let request = registry::AdoptResourceRequest {
            arn: s3_arn(name),
            account_id: account.to_owned(),
            store_id: MOCK_ID.to_owned(),
            store_creation_date: inventory.creation_date(name).into(),
            request_id: String::new(),
        };
        let adopted = self.register(request).await?.resource;
        let settings = serde_json::from_str::<[bool; 4]>(settings).ok();
        let Some((found, settings)) = adopted.zip(settings) else { return Ok(()) };
        let request = registry::PutPublicAccessBlockRequest {
            arn: found.arn,
            account_id: found.account_id,
            claim_id: found.claim_id,
            public_access_block: Some(registry::PublicAccessBlock {
                block_public_acls: settings[0],
                ignore_public_acls: settings[1],
                block_public_policy: settings[2],
                restrict_public_buckets: settings[3],
            }),
            ..Default::default()
        };
        self.register(request).await.map(drop)
    }

    /// Replaces the policy of one of the account's resources. Without one, it is released.
    async fn set_policy(
        &mut self,
        arn: &str,
        edit: impl FnOnce(&str) -> Option<String>,
    ) -> Result<(), Failure> {
        let found = self.registry.resource(arn, true).await?;
        let found = found.filter(|found| found.account_id == self.place.account);
        let (arn, account_id) = (arn.to_owned(), self.place.account.to_owned());
        let Some(policy) = edit(found.as_ref().map_or("", |found| &found.policy)) else {
            let Some(registry::Resource { claim_id, .. }) = found else { return Ok(()) };
            let request = registry::ReleaseResourceRequest {
                arn,
                account_id,
                claim_id,
                ..Default::default()
            };
            return self.register(request).await.map(drop);
        };
        let adoption = registry::AdoptResourceRequest {
            arn: arn.clone(),
            account_id: account_id.clone(),
            ..Default::default()
        };
        // Only `adopt_bucket` may register a bucket.
        let is_bucket = arn.starts_with(&s3_arn(""));
        let found = if is_bucket { found } else { self.register(adoption).await?.resource };
        let Some(registry::Resource { claim_id, .. }) = found else {
            return Err(Failure(Verdict::NotChecked, "the resource is not registered".to_owned()));
        };
        let request = registry::PutResourcePolicyRequest {
            arn,
            account_id,
            claim_id,
            policy,
            ..Default::default()
        };
        self.register(request).await.map(drop)
    }
}

impl Entry {
    fn omission(&self, verb: &str, Failure(verdict, reason): Failure) -> Omission {
        let Self { item, content, stack, resource } = self.clone();
        let has_policy = matches!(
            item,
            Item::Entity(Entity::Role(_)) | Item::Policy(_) | Item::ResourcePolicy(_)
        );
        let (verdict, reason) = if has_policy && content.document.is_empty() {
            (Verdict::NotChecked, "its document is not known")
        } else {
            (verdict, reason.as_str())
        };
        let message = format!("{item} could not be {verb}: {reason}");
        let uncertainty = match item {
            Item::Policy(_) => Some(Uncertainty::Role(None)),
            Item::Entity(entity) | Item::Attachment(entity, _) | Item::Inline(entity, _) => {
                Some(Uncertainty::Role(Some(entity.parts().1.to_owned())))
            }
            Item::ResourcePolicy(arn) if arn.contains(":kms:") => Some(Uncertainty::Keys),
            Item::ResourcePolicy(arn) | Item::Statement(arn, _) => {
                Some(Uncertainty::Policy(arn, None))
            }
            _ => None,
        };
        Omission { stack, resource, message, verdict, uncertainty }
    }
}

type Entries = BTreeMap<Item, Entry>;

/// Returns the plan for the items that are new or have changed, after its dry run.
fn plan_changes(account: u64, wanted: &Entries, copied: &Entries) -> Plan {
    let mut steps = Vec::new();
    for Entry { item, content, .. } in wanted.values() {
        let content = match (item, copied.get(item)) {
            (_, Some(old)) if old.content == *content => continue,
            // Only the trust policy of an existing role is updated.
            (Item::Entity(Entity::Role(_)), Some(_)) => {
                Content { document: content.document.clone(), ..Content::default() }
            }
            _ => content.clone(),
        };
        let changes = vec![Change::Create(item.clone(), content)];
        steps.push(Step { subject: item.to_string(), changes });
    }
    let mut plan = Plan::for_account(account, steps);
    DryRun::of_update(&mut plan);
    plan
}

/// Returns whether a parent of `item` has not been copied. An entity of the same name that the
/// account already had must not change.
fn lacks_parent(item: &Item, wanted: &Entries, copied: &Entries) -> bool {
    item.parents().iter().any(|parent| wanted.contains_key(parent) && !copied.contains_key(parent))
}

/// Returns the entries to remove, in order. A managed policy that has changed is created again.
fn obsolete(wanted: &Entries, copied: &Entries) -> Vec<Entry> {
    let is_replaced = |item: &Item| {
        let (Item::Policy(arn) | Item::Attachment(_, arn)) = item else { return false };
        let policy = Item::Policy(arn.clone());
        wanted.get(&policy).zip(copied.get(&policy)).is_some_and(|(a, b)| a.content != b.content)
    };
    let is_obsolete = |item: &Item| !wanted.contains_key(item) || is_replaced(item);
    copied.values().rev().filter(|entry| is_obsolete(&entry.item)).cloned().collect()
}

impl Account {
    /// Makes the cluster match what was found, and records what it rejects.
    pub(super) async fn write(&mut self, writer: &mut Writer<'_>) {
        // A policy goes with its resource, and must not apply to a later one of the same name.
        let keys: BTreeSet<String> = self.found.keys().cloned().collect();
        for entries in self.found.values_mut() {
            entries.retain(|entry| match &entry.item {
                Item::ResourcePolicy(arn) | Item::Statement(arn, _) => keys.contains(arn),
                _ => true,
            });
        }
        let by_item = |entry: &Entry| (entry.item.clone(), entry.clone());
        let wanted: Entries = self.found.values().flatten().map(by_item).collect();
        let mut copied: Entries = self.copied.iter().map(by_item).collect();
        self.failures.clear();
        for entry in obsolete(&wanted, &copied) {
            match writer.remove(&entry.item).await {
                Ok(()) => drop(copied.remove(&entry.item)),
                Err(failure) => self.failures.push(entry.omission("removed", failure)),
            }
        }
        let plan = plan_changes(writer.account_id, &wanted, &copied);
        let planned: Vec<_> = plan.steps().into_iter().flat_map(Step::items).collect();
        // A trust policy can name a role that comes later, so repeat while there is progress.
        loop {
            let (mut failures, count) = (Vec::new(), copied.len());
            for &(item, content) in &planned {
                let Some(entry) = wanted.get(item) else { continue };
                let old = copied.get(item).map(|old| &old.content);
                if old == Some(&entry.content) || lacks_parent(item, &wanted, &copied) {
                    continue;
                }
                match writer.put(item, content, old.is_some()).await {
                    Ok(()) => drop(copied.insert(item.clone(), entry.clone())),
                    Err(failure) => failures.push(entry.omission("copied", failure)),
                }
            }
            if failures.is_empty() || copied.len() == count {
                self.failures.extend(failures);
                break;
            }
        }
        let skipped: BTreeMap<_, _> = plan.report.skipped().collect();
        for (item, entry) in &wanted {
            if let Some(reason) = skipped.get(item.to_string().as_str())
                && !lacks_parent(item, &wanted, &copied)
            {
                let failure = Failure(Verdict::Wrong, (*reason).to_owned());
                self.failures.push(entry.omission("copied", failure));
            }
        }
        self.copied = copied.into_values().collect();
    }
}
