//! Analyzes a resource in a cluster's registry, with the rules that a gateway adds to its policy.

use std::sync::Arc;

use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::{
    ActionBlock, CompiledPolicy, PolicyDocument, PolicyKind, ResourceBlock, Statement,
    StatementEffect, StatementRef, Version,
};

use super::{
    caller::CallerKind,
    prove::Proof,
    symbolic::Verdict,
    who_can::{PrincipalAccess, Target, who_can_while},
};
use crate::{
    glob::Glob,
    snapshot::{Account, Member},
};

/// The actions that a bucket policy cannot deny to the owner's root user.
const BUCKET_POLICY_ACTIONS: [&str; 3] =
    ["s3:getbucketpolicy", "s3:putbucketpolicy", "s3:deletebucketpolicy"];

/// A resource with its registered owner and policy.
#[derive(Clone, Debug)]
pub struct Registered {
    /// The ARN of the resource itself, such as a bucket.
    pub arn: String,
    pub owner: AccountId,
    pub policy: Option<Arc<CompiledPolicy>>,
    /// True if the policy is public and `RestrictPublicBuckets` is set, so that only the owner's
    /// account has access.
    pub is_restricted: bool,
}

/// A principal's access to the actions and resources that a statement of a resource policy names.
#[derive(Clone, Debug)]
pub struct StatementAccess {
    pub statement: StatementRef,
    pub effect: StatementEffect,
    /// An action or a pattern.
    pub action: String,
    /// A resource ARN or a pattern.
    pub resource: String,
    /// The access that results from all policies.
    pub access: PrincipalAccess,
}

impl Registered {
    /// Like [`super::who_can()`], for `resource`: this resource, or a pattern for its contents.
    pub fn who_can(&self, account: &Account, action: &str, resource: &str) -> Vec<PrincipalAccess> {
        self.who_can_while(account, action, resource, &|| true)
    }

    /// Like [`Self::who_can`], but stops as [`who_can_while`] does.
    pub fn who_can_while(
        &self,
        account: &Account,
        action: &str,
        resource: &str,
        should_continue: &dyn Fn() -> bool,
    ) -> Vec<PrincipalAccess> {
        let target = self.target(action, resource);
        let with_policy = Target { policy: self.policy.as_ref(), ..target };
        let mut rows = who_can_while(account, &with_policy, should_continue);
        rows.retain(|row| !row.caller.is_unique_id());

        let is_root_exempt = self.includes_bucket_policy_actions(action, resource);
        let is_one_action = !action.contains(['*', '?']);
        for row in &mut rows {
            let is_owner = row.caller.principal.account == Some(self.owner);
            let is_owner_root = is_owner && row.caller.kind == CallerKind::Root;
            if self.is_restricted && !is_owner {
                row.set_proof(&Proof::Proved);
            } else if is_root_exempt
                && is_owner_root
                && (is_one_action || row.verdict == Verdict::Never)
            {
                let mut without_policy =
                    who_can_while(account, &target, should_continue).into_iter();
                if let Some(root) = without_policy.find(|row| row.caller.kind == CallerKind::Root) {
                    *row = root;
                }
            }
        }
        rows
    }

    /// Returns `true` if the patterns include one of the [`BUCKET_POLICY_ACTIONS`] on this bucket.
    fn includes_bucket_policy_actions(&self, action: &str, resource: &str) -> bool {
        let action = Glob::new(&action.to_ascii_lowercase());
        self.service() == "s3"
            && Glob::new(resource).covers(&Glob::new(&self.arn))
            && BUCKET_POLICY_ACTIONS.iter().any(|exempt| action.covers(&Glob::new(exempt)))
    }

    /// Returns the access of `member` wherever a statement of the policy changes it.
    pub fn what_can(&self, account: &Account, member: &Member) -> Vec<StatementAccess> {
        let Some(policy) = &self.policy else { return Vec::new() };
        let Some(document) = policy.document() else { return Vec::new() };
        let account = Account { members: vec![member.clone()], ..account.clone() };
        let access = |policy: Option<&Arc<CompiledPolicy>>, action: &str, resource: &str| {
            let variant = Self { policy: policy.cloned(), ..self.clone() };
            variant.who_can(&account, action, resource).into_iter().next()
        };

        let mut all = Vec::new();
        for (index, statement) in document.statements().iter().enumerate() {
            // A deny can also remove access that only this policy grants.
            let mut statements = Vec::new();
            if statement.effect == StatementEffect::Deny {
                let others = document.statements().iter();
                statements.extend(others.filter(|other| other.effect == StatementEffect::Allow));
            }
            let before = subset(policy, &document, &statements);
            statements.push(statement);
            let after = subset(policy, &document, &statements);

            for (action, resource) in self.patterns(statement) {
                let verdict = |policy| access(policy, &action, &resource).map(|row| row.verdict);
                if verdict(before.as_ref()) != verdict(after.as_ref())
                    && let Some(access) = access(Some(policy), &action, &resource)
                {
                    let effect = statement.effect;
                    let statement = StatementRef { policy: Arc::clone(policy), index };
                    all.push(StatementAccess { statement, effect, action, resource, access });
                }
            }
        }
        all
    }

    fn service(&self) -> &str {
        ArnRef::parse(&self.arn).map_or_default(|arn| arn.service)
    }

    fn target<'a>(&self, action: &'a str, resource: &'a str) -> Target<'a> {
        Target {
            owner: Some(self.owner),
            policy_must_allow: self.service() == "kms",
            ..Target::new(action, resource)
        }
    }

    /// Returns pairs of action and resource patterns that cover the requests that `statement`
    /// matches.
    fn patterns(&self, statement: &Statement) -> Vec<(String, String)> {
        let any_action = format!("{}:*", self.service());
        let actions: Vec<&str> = match &statement.actions {
            ActionBlock::Action(listed) if !listed.contains(&"*".into()) => {
                listed.iter().map(|action| &**action).collect()
            }
            _ => vec![&any_action],
        };

        let contents = (self.service() == "s3").then(|| format!("{}/*", self.arn));
        let is_pattern =
            |resource: &str| resource.starts_with(&self.arn) && !resource.contains('$');
        let resources: Vec<&str> = match &statement.resources {
            ResourceBlock::Resource(listed) if listed.iter().all(|arn| is_pattern(arn)) => {
                listed.iter().map(|resource| &**resource).collect()
            }
            _ => [self.arn.as_str()].into_iter().chain(contents.as_deref()).collect(),
        };

        let mut pairs = Vec::new();
        for action in actions {
            pairs.extend(
                resources.iter().map(|resource| (action.to_owned(), (*resource).to_owned())),
            );
        }
        pairs
    }
}

/// Compiles some of the statements of `document`. Returns `None` if there are none.
fn subset(
    policy: &CompiledPolicy,
    document: &PolicyDocument,
    statements: &[&Statement],
) -> Option<Arc<CompiledPolicy>> {
    let version = if document.version() == Version::V2012 { "2012" } else { "2008" };
    let statements =
        statements.iter().map(|statement| statement.to_json()).collect::<Vec<_>>().join(",");
    if statements.is_empty() {
        return None;
    }
    let text = format!(r#"{{"Version": "{version}-10-17", "Statement": [{statements}]}}"#);
    let document = PolicyDocument::parse(&text, PolicyKind::Resource).ok()?;
    Some(Arc::new(CompiledPolicy::compile(policy.source().clone(), &document)))
}
