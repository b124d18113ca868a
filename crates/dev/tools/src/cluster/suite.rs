//! The principal that an existing test suite runs as, and the dummy keys that stand for it.

use std::sync::Once;

use tidegate_authn::Secret;
use tidegate_base::{AccountId, ArnRef, text::escape};
use tidegate_cli::{
    BoxError,
    commands::output,
    names::{Kind, Name},
};
use tidegate_import_plan::{Change, Content, Entity, Item, PlannedAccount, Step};
use tidegate_model::record::AccountPlacement;
use tidegate_node::{DummyKey, Node};

use super::{READY_TIMEOUT, import};

/// The account that moto uses, and that suites therefore have in their ARNs.
const MOTO_ACCOUNT: &str = "123456789012";
/// The file in the data directory in which the pytest plugin lists the requests that did not reach
/// the gateway. Each line has a request and its destination, separated by a tab.
pub(crate) const UNCHECKED_FILE: &str = "unchecked-requests";
const POLICY_NAME: &str = "tidegate-dev-run";
/// The name under which `AUDIT_POLICY` is added. It is not the user's, so it is no coverage.
pub(crate) const AUDIT_POLICY_NAME: &str = "tidegate-audit-only";
const TRUST_POLICY: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
    "Action":"sts:AssumeRole","Principal":{"Service":"lambda.amazonaws.com"}}}"#;
/// Nodes enforce these services even in audit-only mode, where a test must run to its end.
const AUDIT_POLICY: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Allow",
    "Action":["iam:*","sts:*"],"Resource":"*"}}"#;

/// An access key ID and its secret.
#[derive(Clone, Debug, serde::Serialize)]
pub(crate) struct KeyPair {
    pub(crate) id: String,
    pub(crate) secret: String,
}

/// The settings of `--as`.
#[derive(Debug)]
pub(crate) struct Suite {
    pub(crate) principal: Name,
    /// A policy document to add to the principal.
    pub(crate) policy: Option<String>,
    pub(crate) is_audit_only: bool,
    /// The keys that stand for the principal.
    pub(crate) keys: Vec<KeyPair>,
    /// The key that stands for the root user of its account.
    pub(crate) root_key: KeyPair,
    /// Keeps a reset from repeating the notice that the principal was created.
    pub(crate) notice: Once,
}

impl Suite {
    /// Creates the principal if it is missing, adds its policy, and makes `nodes` accept the keys.
    pub(super) async fn install(&self, nodes: &[Node]) -> Result<(), BoxError> {
        let first = nodes.first().ok_or("the cluster has no nodes")?;
        let known = first.principal_arns().await.concat();
        let arn = match self.principal.select(&[Kind::Role, Kind::User], &known)? {
            Some(arn) => arn,
            None => format!("arn:aws:iam::{MOTO_ACCOUNT}:{}", self.principal),
        };
        let is_new = !known.contains(&arn);
        let invalid = "expected role/NAME, user/NAME, or the ARN of a role or user";
        let parsed = ArnRef::parse(&arn).ok_or(invalid)?;
        let (kind, path_and_name) = parsed.resource.split_once('/').ok_or(invalid)?;
        let name = path_and_name.rsplit('/').next().unwrap_or_default();
        let entity = match kind {
            "role" => Entity::Role(name.to_owned()),
            "user" => Entity::User(name.to_owned()),
            _ => return Err(invalid.into()),
        };
        let mut changes = Vec::new();
        if is_new {
            let path = format!("/{}", path_and_name.strip_suffix(name).unwrap_or_default());
            let content = Content { path, document: TRUST_POLICY.to_owned(), ..Content::default() };
            changes.push(Change::Create(Item::Entity(entity.clone()), content));
        }
        let allows_iam = is_new && self.is_audit_only && self.policy.is_none();
        if let Some(document) = &self.policy {
            changes.extend(add_policy(entity, &parsed, POLICY_NAME, document));
        } else if allows_iam {
            changes.extend(add_policy(entity, &parsed, AUDIT_POLICY_NAME, AUDIT_POLICY));
        }
        let steps = vec![Step { subject: arn.clone(), changes }];
        let account = PlannedAccount { placement: placement(&parsed)?, steps };
        first.seed(&[import::to_seed(&account)], &[]).await?;

        let root = format!("arn:{}:iam::{}:root", parsed.partition, parsed.account);
        // This gives each of them an access key, unless it is a role or has one.
        first.impersonate(&root).await?;
        if kind == "user" {
            first.impersonate(&arn).await?;
        }
        if !Node::settle(nodes, READY_TIMEOUT.get()).await {
            return Err("a node did not receive the principal in time".into());
        }
        let mut keys: Vec<_> = self.keys.iter().map(|key| key.standing_for(&arn)).collect();
        keys.push(self.root_key.standing_for(&root));
        for node in nodes {
            node.accept_dummy_keys(keys.clone())?;
        }
        if is_new {
            let permissions = match self.policy {
                Some(_) => "the permissions in --policy",
                None if allows_iam => "only IAM and STS allowed, which --audit-only still enforces",
                None => "no permissions",
            };
            let notice = format!("Created {} with {permissions}.\n", escape(&arn));
            self.notice.call_once(|| output::eprint(&notice));
        }
        Ok(())
    }
}

impl KeyPair {
    fn standing_for(&self, principal: &str) -> DummyKey {
        let secret = Secret::new(self.secret.clone());
        DummyKey { id: self.id.clone(), secret, principal: principal.to_owned() }
    }
}

/// Returns the settings that the principal's account gets if it does not exist.
fn placement(principal: &ArnRef<'_>) -> Result<AccountPlacement, BoxError> {
    let id = principal.account;
    Ok(AccountPlacement {
        account: id.parse::<AccountId>()?.as_u64(),
        name: format!("account-{id}"),
        email: format!("{id}@seed.tidegate"),
        partition: principal.partition.to_owned(),
        ..AccountPlacement::default()
    })
}

/// Returns the changes that add a policy, in the form that can be largest for the entity.
fn add_policy(entity: Entity, principal: &ArnRef<'_>, name: &str, document: &str) -> Vec<Change> {
    let content = Content { document: document.to_owned(), ..Content::default() };
    if matches!(entity, Entity::Role(_)) {
        return vec![Change::Create(Item::Inline(entity, name.to_owned()), content)];
    }
    let arn = format!("arn:{}:iam::{}:policy/{name}", principal.partition, principal.account);
    vec![Change::Create(Item::Policy(arn.clone()), content), Item::Attachment(entity, arn).into()]
}
