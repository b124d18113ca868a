//! Translates one account's entities. Each command is tried on a model of the account first.

mod policies;

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use tidegate_base::AccountId;
use tidegate_import_plan::{
    DryRun,
    Outcome::{Replaced, Skipped},
    Report, Step, envelope,
};
use tidegate_model::{
    AccountState, Command, EntityKind, GroupState, Key, Quota, ResourceKind,
    command::ImportRecord,
    ids::{self, IdKind},
    record::{AccountPlacement, AwsPolicy, Edge, Group, Role, User},
    resource::{InstanceProfile, Resource, ResourceBody},
};
use tidegate_policy::PolicyKind;
use tidegate_policy_analysis::snapshot::{AccountDetails, EntityDetail};

use crate::details::{millis, tags};

/// The export omits a role's maximum session duration, so every role gets AWS's default.
const SESSION_SECONDS: u32 = 3_600;

/// The accounts that have been translated so far.
#[derive(Debug, Default)]
pub(crate) struct Accounts {
    /// The result of applying `records`.
    pub(crate) model: DryRun,
    /// Each account's commands, by the key that they write. A record can be replaced.
    records: BTreeMap<AccountId, BTreeMap<Key, ImportRecord>>,
    pub(crate) report: Report,
    unique_ids: BTreeSet<String>,
    /// The records of AWS managed policies by their JSON, or `None` if the built-in one is equal.
    aws_policies: BTreeMap<String, Option<AwsPolicy>>,
}

impl Accounts {
    /// Adds an account with its entities.
    pub(crate) fn add(
        &mut self,
        id: AccountId,
        placement: &AccountPlacement,
        details: &AccountDetails,
    ) -> Outcome {
        self.model.add_account(placement, &[])?;
        let partition =
            self.model.state.account(id).map_or("aws", |state| state.partition()).to_owned();
        let mut account = Translator { all: self, id, partition, resolved: BTreeSet::new() };
        account.each(&details.policies, Translator::managed_policy);
        account.each(&details.group_detail_list, Translator::group);
        account.each(&details.user_detail_list, Translator::user);
        account.each(&details.role_detail_list, Translator::role);
        Ok(())
    }

    /// Stores or replaces a record, unless the model rejects it.
    pub(crate) fn put(&mut self, id: AccountId, key: Key, value: &impl Message) -> Outcome {
        let record = ImportRecord::new(&key, value);
        self.model.apply(id.as_u64(), Command::ImportRecord(record.clone()))?;
        self.records.entry(id).or_default().insert(key, record);
        Ok(())
    }

    /// Returns the state that all accounts' commands produce.
    pub(crate) fn into_state(self) -> GroupState {
        let mut state = self.model.state.clone();
        for account in self.model.state.accounts() {
            for command in raise_quotas(account) {
                state.apply(1, 0, &envelope(account.id().as_u64(), command));
            }
        }
        state
    }

    /// Removes an account's records, and returns the step that stores them.
    pub(crate) fn take_step(&mut self, id: AccountId) -> Step {
        let records = self.records.remove(&id).unwrap_or_default();
        let quotas = self.model.state.account(id).map_or_default(|state| raise_quotas(state));
        let commands = records.into_values().map(Command::ImportRecord).chain(quotas);
        Step { subject: format!("account {id}"), changes: commands.map(Into::into).collect() }
    }
}

/// Raises the quotas that the account exceeds, so that its copy can still be changed.
fn raise_quotas(state: &AccountState) -> Vec<Command> {
    let per_user = state.users().map(|u| state.attached(EntityKind::User, &u.value.name).count());
    let per_role = state.roles().map(|r| state.attached(EntityKind::Role, &r.value.name).count());
    let size = |text: &str| text.chars().filter(|c| !c.is_whitespace()).count();
    let trust = state.roles().map(|role| size(&role.value.trust_policy));
    let usage = [
        (Quota::USERS, state.users().len()),
        (Quota::GROUPS, state.groups().len()),
        (Quota::ROLES, state.roles().len()),
        (Quota::POLICIES, state.policies().len()),
        (Quota::INSTANCE_PROFILES, state.resource_count(ResourceKind::InstanceProfile)),
        (Quota::POLICIES_PER_USER, per_user.max().unwrap_or(0)),
        (Quota::POLICIES_PER_ROLE, per_role.max().unwrap_or(0)),
        (Quota::TRUST_POLICY, trust.max().unwrap_or(0)),
    ];
    let exceeded = usage.iter().filter(|(quota, used)| *used > quota.default);
    exceeded.filter_map(|(quota, _)| DryRun::raise(quota)).collect()
}

/// The result of importing something. The error is the reason that it was left out.
type Outcome = Result<(), String>;

struct Translator<'a> {
    all: &'a mut Accounts,
    id: AccountId,
    partition: String,
    /// The ARNs of the AWS managed policies in the export, and of the missing policies so far.
    resolved: BTreeSet<String>,
}

impl Translator<'_> {
    fn each(
        &mut self,
        entities: &[EntityDetail],
        import: impl Fn(&mut Self, &EntityDetail) -> Outcome,
    ) {
        for entity in entities {
            if let Err(reason) = import(self, entity) {
                let name = if entity.arn.is_empty() { &entity.listed_name } else { &entity.arn };
                self.all.report.add(name, Skipped(reason));
            }
        }
    }

    fn has(&self, key: &Key) -> bool {
        self.all.records.get(&self.id).is_some_and(|records| records.contains_key(key))
    }

    /// Stores a new record.
    fn create(&mut self, key: Key, value: &impl Message) -> Outcome {
        if self.has(&key) {
            return Err("the export has another one with this name".to_owned());
        }
        self.all.put(self.id, key, value)
    }

    fn arn(&self, resource: &str) -> String {
        format!("arn:{}:iam::{}:{resource}", self.partition, self.id)
    }

    fn path_and_name(&self, arn: &str, kind: &str) -> Result<(String, String), String> {
        split_arn(arn, &self.arn(kind))
            .ok_or_else(|| format!("expected an ARN that starts with {}/", self.arn(kind)))
    }

    /// Returns the entity's unique ID. One that is missing, malformed or taken is replaced, because
    /// a principal could otherwise be mistaken for another.
    fn unique_id(&mut self, kind: IdKind, entity: &EntityDetail) -> String {
        let (id, taken) = (&entity.id, &mut self.all.unique_ids);
        let is_well_formed = id.starts_with(kind.prefix())
            && id.len() <= 128
            && id.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_');
        if is_well_formed && taken.insert(id.clone()) {
            return id.clone();
        }
        let mut candidates =
            (taken.len() as u128..u128::MAX).map(|n| ids::unique_id(kind, &n.to_le_bytes()));
        let new = candidates.find(|new| taken.insert(new.clone())).unwrap_or_default();
        if !id.is_empty() && matches!(kind, IdKind::User | IdKind::Role) {
            let message = format!("its unique ID is {new}, because `{id}` is invalid or taken");
            self.all.report.add(&entity.arn, Replaced(message));
        }
        new
    }

    fn group(&mut self, entity: &EntityDetail) -> Outcome {
        let arn = match entity.arn.as_str() {
            "" => self.arn(&format!("group/{}", entity.listed_name)),
            arn => arn.to_owned(),
        };
        let (path, name) = self.path_and_name(&arn, "group")?;
        let (lower, id) = (name.to_ascii_lowercase(), self.unique_id(IdKind::Group, entity));
        let group = Group { name, path, id, created: millis(&entity.create_date) };
        self.create(Key::Group(self.id.as_u64(), lower.clone()), &group)?;
        self.identity_policies((EntityKind::Group, &lower, &arn), entity)
    }

    fn user(&mut self, entity: &EntityDetail) -> Outcome {
        let (path, name) = self.path_and_name(&entity.arn, "user")?;
        let (account, lower) = (self.id.as_u64(), name.to_ascii_lowercase());
        let user = User {
            name,
            path,
            id: self.unique_id(IdKind::User, entity),
            created: millis(&entity.create_date),
            boundary: self.boundary(entity),
            tags: tags(entity),
            created_by: self.id.to_string(),
            ..User::default()
        };
        self.create(Key::User(account, lower.clone()), &user)?;
        let owner = (EntityKind::User, lower.as_str(), entity.arn.as_str());
        for name in &entity.group_list {
            let group = name.to_ascii_lowercase();
            if self.has(&Key::Group(account, group.clone())) {
                self.all.put(
                    self.id,
                    Key::Member(account, group, lower.clone()),
                    &Edge::default(),
                )?;
            } else {
                self.deny_everything(owner, &format!("its group `{name}` is missing"))?;
            }
        }
        self.identity_policies(owner, entity)
    }

    fn role(&mut self, entity: &EntityDetail) -> Outcome {
        let (path, name) = self.path_and_name(&entity.arn, "role")?;
        let lower = name.to_ascii_lowercase();
        let trust = entity.assume_role_policy_document.as_ref().map_or("", |text| text.0.as_str());
        let role = Role {
            name,
            path,
            id: self.unique_id(IdKind::Role, entity),
            created: millis(&entity.create_date),
            trust_policy: self.document(&entity.arn, "the trust policy", trust, PolicyKind::Trust),
            description: entity.description.clone(),
            session_seconds_max: SESSION_SECONDS,
            boundary: self.boundary(entity),
            tags: tags(entity),
            ..Role::default()
        };
        self.create(Key::Role(self.id.as_u64(), lower.clone()), &role)?;
        self.each(&entity.instance_profile_list, |this, p| this.instance_profile(p, &lower));
        self.identity_policies((EntityKind::Role, &lower, &entity.arn), entity)
    }

    fn instance_profile(&mut self, entity: &EntityDetail, role: &str) -> Outcome {
        let (path, name) = self.path_and_name(&entity.arn, "instance-profile")?;
        let kind = ResourceKind::InstanceProfile;
        let key = Key::Resource(self.id.as_u64(), kind, name.to_ascii_lowercase());
        let profile = Resource {
            name,
            path,
            id: self.unique_id(IdKind::InstanceProfile, entity),
            created: millis(&entity.create_date),
            tags: tags(entity),
            body: Some(ResourceBody::InstanceProfile(InstanceProfile { role: role.to_owned() })),
            ..Resource::default()
        };
        self.create(key, &profile)
    }
}

/// Splits the rest of an ARN after `prefix` into a path and a name.
fn split_arn(arn: &str, prefix: &str) -> Option<(String, String)> {
    let rest = arn.strip_prefix(prefix).filter(|rest| rest.starts_with('/'))?;
    let (folder, name) = rest.rsplit_once('/')?;
    Some((format!("{folder}/"), name.to_owned()))
}
