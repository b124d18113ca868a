//! Builds an import plan, with the rules that apply to every store.

use std::collections::BTreeSet;

use aws_lc_rs::digest::{SHA256, digest};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tidegate_authn::Secret;
use tidegate_base::{AccountId, UnixMillis, parse_date};
use tidegate_import_plan::{
    AccessKey, Change, Content, DryRun, Entity, Item, Outcome, Plan, Report, ServiceAccount, Step,
};
use tidegate_model::{GROUPS_PER_USER_MAX, MANAGED_POLICY_MAX, Quota, SERVICE_ACCOUNTS_MAX, ids};
use tidegate_policy::{PolicyDocument, PolicyKind, aws};

/// The length of the longest user name. Groups and policies could have longer ones.
const NAME_MAX: usize = 64;

/// An export that cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("invalid export: {0}")]
pub struct ExportError(pub(crate) String);

impl ExportError {
    /// Describes a JSON error without its message, which can quote a secret.
    pub(crate) fn json(file: &str, error: &serde_json::Error) -> Self {
        let (line, column) = (error.line(), error.column());
        Self(format!("unexpected content in {file} at line {line}, column {column}"))
    }
}

pub(crate) fn parse<T: DeserializeOwned>(file: &str, bytes: &[u8]) -> Result<T, ExportError> {
    serde_json::from_slice(bytes).map_err(|error| ExportError::json(file, &error))
}

/// The inputs of a translation other than the export.
#[derive(Debug)]
pub struct Settings<'a> {
    /// The account to import into.
    pub account: AccountId,
    /// The ID of the key that the gateway uses at the store.
    pub upstream_key_id: &'a str,
    /// The IDs of further keys to leave out.
    pub excluded: &'a [String],
    /// The names of the buckets that the gateway's key can list.
    pub buckets: &'a [String],
    /// The current time.
    pub now: UnixMillis,
}

impl Settings<'_> {
    /// Returns the reason why the key with this ID is left out, if it is.
    pub(crate) fn exclusion(&self, key_id: &str) -> Option<&'static str> {
        if key_id == self.upstream_key_id {
            return Some("it is the gateway's key");
        }
        self.excluded.iter().any(|id| id == key_id).then_some("it is excluded")
    }
}

/// An IAM user with one access key of its own.
#[derive(Clone, Debug)]
pub(crate) struct User {
    /// The name.
    pub(crate) name: String,
    /// The access key ID.
    pub(crate) key_id: String,
    /// The secret access key.
    pub(crate) secret: Secret,
    /// False if the store rejects the key.
    pub(crate) is_active: bool,
    /// The time at which the user loses access.
    pub(crate) end_date: Option<UnixMillis>,
    /// The tags that policies refer to.
    pub(crate) tags: Vec<(String, String)>,
    /// The names of the attached policies.
    pub(crate) policies: BTreeSet<String>,
    /// The names of the user's groups.
    pub(crate) groups: BTreeSet<String>,
    /// The results of [`User::add_service_account`].
    pub(crate) service_accounts: Vec<AccessKey>,
}

impl User {
    pub(crate) fn new(name: String, key_id: &str, secret: &str) -> Self {
        Self {
            name,
            key_id: key_id.to_owned(),
            secret: Secret::new(secret.to_owned()),
            is_active: true,
            end_date: None,
            tags: Vec::new(),
            policies: BTreeSet::new(),
            groups: BTreeSet::new(),
            service_accounts: Vec::new(),
        }
    }

    /// Adds a service account, unless the cluster would reject it. If it has `statements`, they
    /// must also allow each request.
    pub(crate) fn add_service_account(
        &mut self,
        (id, secret): (&str, &str),
        is_active: bool,
        end_date: Option<UnixMillis>,
        statements: Option<&[Value]>,
    ) -> Result<(), String> {
        ids::check_custom_key_id(id)?;
        ids::check_imported_secret(secret)?;
        if self.service_accounts.len() >= SERVICE_ACCOUNTS_MAX {
            return Err(format!("a user can have {SERVICE_ACCOUNTS_MAX} service accounts"));
        }
        let policy = match statements {
            None => String::new(),
            Some([]) => checked(&[json!({ "Effect": "Deny", "Action": "*", "Resource": "*" })])?,
            Some(statements) => checked(statements)?,
        };
        if policy.len() > MANAGED_POLICY_MAX {
            return Err("its policy is too large for IAM".to_owned());
        }
        self.service_accounts.push(AccessKey {
            user: self.name.clone(),
            id: id.to_owned(),
            secret: Secret::new(secret.to_owned()),
            is_active: is_active && self.is_active,
            service_account: Some(ServiceAccount { policy, end_date }),
        });
        Ok(())
    }

    /// Returns the IAM path that the user has until its import is complete. It identifies what is
    /// being imported, so that an import never continues one from a different export.
    fn pending_path(&self) -> String {
        let Self { key_id, tags, policies, groups, .. } = self;
        let end_date = self.end_date.map(|date| date.0);
        let content = json!([key_id, self.is_active, end_date, tags, policies, groups]);
        format!("/importing/{}/", short_hash(&content.to_string()))
    }
}

/// A plan in progress. Each step creates one policy, group or user with its first change.
#[derive(Debug)]
pub(crate) struct Builder {
    account: AccountId,
    /// The IAM path of all entities.
    path: &'static str,
    policies: Vec<Step>,
    /// The groups and users, which are created after all policies.
    entities: Vec<Step>,
    report: Report,
    /// The kinds and lowercase names of the entities.
    names: BTreeSet<(&'static str, String)>,
}

impl Builder {
    pub(crate) fn new(account: AccountId, path: &'static str) -> Self {
        let (policies, entities) = (Vec::new(), Vec::new());
        Self {
            account,
            path,
            policies,
            entities,
            report: Report::default(),
            names: BTreeSet::new(),
        }
    }

    /// Returns the plan, without the steps that IAM would reject whatever the account's quotas are.
    pub(crate) fn finish(self) -> Plan {
        let steps = self.policies.into_iter().chain(self.entities).collect();
        let mut plan = Plan::for_account(self.account.as_u64(), steps);
        plan.report = self.report;
        DryRun::of(&mut plan, &Quota::ALL);
        plan
    }

    pub(crate) fn remark(
        &mut self,
        outcome: fn(String) -> Outcome,
        subject: &str,
        text: impl Into<String>,
    ) {
        self.report.add(subject, outcome(text.into()));
    }

    fn policy_arn(&self, name: &str) -> String {
        format!("arn:aws:iam::{}:policy{}{name}", self.account, self.path)
    }

    /// Returns the changes that create an entity and attach its policies.
    fn create(
        &self,
        entity: &Entity,
        content: Content,
        policies: &BTreeSet<String>,
    ) -> Vec<Change> {
        let attach = |name: &String| Item::Attachment(entity.clone(), self.policy_arn(name));
        let mut changes = vec![Change::Create(Item::Entity(entity.clone()), content)];
        changes.extend(policies.iter().map(attach).map(Change::from));
        changes
    }

    /// Adds a group with the policies of these names.
    pub(crate) fn add_group(&mut self, name: &str, policies: &BTreeSet<String>) {
        let content = Content { path: self.path.to_owned(), ..Content::default() };
        let changes = self.create(&Entity::Group(name.to_owned()), content, policies);
        self.entities.push(Step { subject: format!("group {name}"), changes });
    }

    /// Reserves a name for an entity. A name that is invalid in IAM, or that differs from an
    /// earlier one only in case, is changed and gets a suffix.
    pub(crate) fn name(&mut self, kind: &'static str, original: &str) -> String {
        let is_valid = |c: char| c.is_ascii_alphanumeric() || "_+=,.@-".contains(c);
        let stem = original.replace(|c| !is_valid(c), "-");
        let mut name = stem.clone();
        let mut is_usable = stem == original && (1..=NAME_MAX).contains(&stem.len());
        while !(is_usable && self.names.insert((kind, name.to_ascii_lowercase()))) {
            let suffix = short_hash(&format!("{original}/{name}"));
            name = format!("{stem:.width$}-{suffix}", width = NAME_MAX - suffix.len() - 1);
            is_usable = true;
        }
        name
    }

    /// Adds as many policies as the statements need, and returns their names.
    pub(crate) fn add_policies(
        &mut self,
        name: &str,
        statements: &[Value],
    ) -> Result<BTreeSet<String>, String> {
        let mut documents = Vec::new();
        let mut rest = statements;
        while !rest.is_empty() {
            let fits =
                |count: &usize| document(rest.split_at(*count).0).len() <= MANAGED_POLICY_MAX;
            let count = (1..=rest.len()).take_while(fits).last();
            let (part, others) = rest.split_at(count.ok_or("a statement is too large for IAM")?);
            documents.push(checked(part)?);
            rest = others;
        }
        let add = |(index, document)| match index {
            0 => self.add_policy(name, document),
            _ => self.add_policy(&format!("{name}.{}", index + 1), document),
        };
        Ok(documents.into_iter().enumerate().map(add).collect())
    }

    fn add_policy(&mut self, name: &str, document: String) -> String {
        let name = self.name("policy", name);
        let content = Content { document, ..Content::default() };
        let changes = vec![Change::Create(Item::Policy(self.policy_arn(&name)), content)];
        self.policies.push(Step { subject: format!("policy {name}"), changes });
        name
    }

    /// Adds a user, unless the cluster would reject it. The user has a temporary path until it is
    /// complete, and receives its keys only after all of its restrictions.
    pub(crate) fn add_user(&mut self, user: User) -> Result<(), String> {
        ids::check_custom_key_id(&user.key_id)?;
        ids::check_imported_secret(user.secret.expose())?;
        let (count, quota) = (user.policies.len(), Quota::POLICIES_PER_USER);
        if user.groups.len() > GROUPS_PER_USER_MAX || count > quota.max {
            let policies = quota.max;
            return Err(format!("IAM allows {GROUPS_PER_USER_MAX} groups and {policies} policies"));
        }
        let subject = format!("user {}", user.name);
        if count > quota.default {
            let text = format!("needs a {} quota of {count}", quota.name);
            self.remark(Outcome::Warning, &subject, text);
        }
        let path = user.pending_path();
        let User { name, key_id: id, secret, is_active, tags, .. } = user;
        let content = Content { path, tags, ..Content::default() };
        let mut changes = self.create(&Entity::User(name.clone()), content, &user.policies);
        let join = |group| Change::from(Item::Member { user: name.clone(), group });
        changes.extend(user.groups.into_iter().map(join));
        changes.extend(user.end_date.map(|date| Change::SetEndDate { user: name.clone(), date }));
        let key = AccessKey { user: name.clone(), id, secret, is_active, service_account: None };
        // Service accounts are part of this step, so they never go to a later user of this name.
        changes.extend([key].into_iter().chain(user.service_accounts).map(Change::CreateAccessKey));
        changes.push(Change::MoveUser { user: name, path: self.path.to_owned() });
        self.entities.push(Step { subject, changes });
        Ok(())
    }
}

/// Returns a policy document with these statements.
pub(crate) fn document(statements: &[Value]) -> String {
    format!(r#"{{"Version":"2012-10-17","Statement":{}}}"#, json!(statements))
}

fn checked(statements: &[Value]) -> Result<String, String> {
    let text = document(statements);
    let parse = || PolicyDocument::parse(&text, PolicyKind::Identity).map(drop);
    aws::check_managed(&text)
        .and_then(|()| parse())
        .map_err(|error| format!("its translation is not a valid policy: {error}"))?;
    Ok(text)
}

/// Parses an expiration. MinIO writes the year 1 or 1970 for a key that has none.
pub(crate) fn end_date(expiration: Option<&str>) -> Result<Option<UnixMillis>, &'static str> {
    let millis = expiration.map_or(Some(0), parse_date).ok_or("its expiration is not a date")?;
    Ok(u64::try_from(millis).ok().filter(|millis| *millis > 0).map(UnixMillis))
}

fn short_hash(text: &str) -> String {
    hex::encode(digest(&SHA256, text.as_bytes())).chars().take(10).collect()
}
