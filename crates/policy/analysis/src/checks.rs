//! The custom policy checks of IAM Access Analyzer. Each document is judged alone, with a bounded
//! amount of work.

use std::sync::Arc;

use tidegate_policy::{
    CompiledPolicy, PolicyDocument, PolicyKind, PolicySource, StatementEffect, StatementRef,
};

use crate::{
    glob::Glob,
    names::NameValidator,
    reachability::{
        SearchLimit,
        compare::{allow_statements, relevant_classes},
        documents::DocumentCache,
        external::restricting_conditions,
        isolate_policy,
        prove::{Budget, CallerClass, Proof, Query, allows_witness},
    },
};

/// The type of the documents in a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyType {
    Identity,
    /// A resource-based policy. A trust policy is one without a `Resource` element.
    Resource,
}

/// An `Allow` statement that makes a check fail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason {
    /// The zero-based index of the statement.
    pub statement_index: usize,
    /// The statement's `Sid`.
    pub statement_id: Option<String>,
}

impl Reason {
    fn new(statement: &StatementRef) -> Self {
        let sid = statement.sid().filter(|sid| !sid.is_empty());
        Self { statement_index: statement.index, statement_id: sid.map(str::to_owned) }
    }
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckResult {
    /// It is proved that no request violates the check.
    Pass,
    /// Each of these statements allows a request that violates the check. A statement for which
    /// that is unknown is not listed.
    Fail(Vec<Reason>),
    /// Neither a proof nor a violation was found, for the given reason.
    Unknown(String),
}

/// Error returned for input that cannot be checked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CheckError {
    #[error("invalid policy: {0}")]
    InvalidPolicy(String),
    #[error("the policy must include at least one allow statement")]
    NoAllowStatement,
    #[error("{0}")]
    InvalidParameter(String),
}

/// Checks that `existing` allows every request that `new` allows. Like the other checks, it stops
/// with an unknown result once `should_continue` returns `false`.
pub fn no_new_access(
    existing: &str,
    new: &str,
    policy_type: PolicyType,
    should_continue: &dyn Fn() -> bool,
) -> Result<CheckResult, CheckError> {
    let existing = compile(existing, policy_type)?;
    let new = compile(new, policy_type)?;
    let check = Check { existing: Some(&existing), ..Check::new(&new, policy_type) };
    Ok(check.run(should_continue))
}

/// Checks that `document` allows none of `actions` on any of `resources`. Both may contain
/// wildcards. An empty list stands for any action or any resource, but one must not be empty.
pub fn access_not_granted(
    document: &str,
    policy_type: PolicyType,
    actions: &[String],
    resources: &[String],
    names: NameValidator<'_>,
    should_continue: &dyn Fn() -> bool,
) -> Result<CheckResult, CheckError> {
    let policy = compile(document, policy_type)?;
    if actions.is_empty() && resources.is_empty() {
        return Err(CheckError::InvalidParameter("an action or a resource is required".to_owned()));
    }
    names
        .access(actions, resources)
        .map_err(|error| CheckError::InvalidParameter(error.to_string()))?;

    let actions = actions.iter().map(|action| Glob::new(&action.to_ascii_lowercase())).collect();
    let resources = resources.iter().map(|resource| Glob::new(resource)).collect();
    let check = Check { actions, resources, ..Check::new(&policy, policy_type) };
    Ok(check.run(should_continue))
}

/// Checks that the resource-based policy `document` grants no public access. `resource_type` is a
/// name such as `AWS::S3::Bucket`. Any action counts, whatever the type.
pub fn no_public_access(
    document: &str,
    resource_type: &str,
    should_continue: &dyn Fn() -> bool,
) -> Result<CheckResult, CheckError> {
    if !resource_type.starts_with("AWS::") || resource_type.split("::").count() != 3 {
        let message = format!("invalid resource type `{resource_type}`");
        return Err(CheckError::InvalidParameter(message));
    }
    let policy = compile(document, PolicyType::Resource)?;
    let check = Check { is_public_only: true, ..Check::new(&policy, PolicyType::Resource) };
    Ok(check.run(should_continue))
}

fn kind(policy_type: PolicyType) -> PolicyKind {
    match policy_type {
        PolicyType::Identity => PolicyKind::Identity,
        PolicyType::Resource => PolicyKind::Resource,
    }
}

fn compile(text: &str, policy_type: PolicyType) -> Result<Arc<CompiledPolicy>, CheckError> {
    let document = PolicyDocument::parse(text, kind(policy_type))
        .map_err(|error| CheckError::InvalidPolicy(error.to_string()))?;
    if document.statements().iter().all(|statement| statement.effect == StatementEffect::Deny) {
        return Err(CheckError::NoAllowStatement);
    }
    Ok(Arc::new(CompiledPolicy::compile(PolicySource::Resource("policy".into()), &document)))
}

/// The requests that a policy must not allow.
struct Check<'a> {
    policy: &'a Arc<CompiledPolicy>,
    kind: PolicyKind,
    /// Requests that this policy allows are permitted.
    existing: Option<&'a Arc<CompiledPolicy>>,
    /// The actions to consider. If there are none, all are considered.
    actions: Vec<Glob>,
    /// The resources to consider. If there are none, all are considered.
    resources: Vec<Glob>,
    /// Whether only public requests are considered.
    is_public_only: bool,
}

impl<'a> Check<'a> {
    fn new(policy: &'a Arc<CompiledPolicy>, policy_type: PolicyType) -> Self {
        Self {
            policy,
            kind: kind(policy_type),
            existing: None,
            actions: Vec::new(),
            resources: Vec::new(),
            is_public_only: false,
        }
    }

    fn run(&self, should_continue: &dyn Fn() -> bool) -> CheckResult {
        let set = isolate_policy(self.policy, self.kind);
        let existing = self.existing.map(|policy| isolate_policy(policy, self.kind));
        let sets = [&set, existing.as_ref().unwrap_or(&set)];
        let documents = DocumentCache::new(&sets);
        let Some(mut classes) = relevant_classes(&documents, sets, None, &[]) else {
            return CheckResult::Unknown(SearchLimit::Budget.description().to_owned());
        };

        let mut excluded = Vec::new();
        if self.is_public_only {
            classes.retain(CallerClass::is_public);
            excluded = restricting_conditions(&documents.all());
        }

        let query = Query {
            denied_by: existing.as_ref(),
            actions: &self.actions,
            resources: &self.resources,
            excluded: &excluded,
            policy_must_allow: self.kind == PolicyKind::Resource,
            ..Query::new(&documents, &set)
        };
        let budget = Budget::new(should_continue);
        match query.prove(&classes, &budget) {
            Proof::Proved => CheckResult::Pass,
            Proof::Unknown(limit) => CheckResult::Unknown(limit.description().to_owned()),
            Proof::Refuted(witness) => {
                // The witness shows one violation. Other statements may allow others.
                let allows_violation = |statement: &StatementRef| {
                    if allows_witness(statement, &witness) {
                        return true;
                    }
                    let query = Query { statement: Some(statement), ..query };
                    budget.spend(1).is_ok() && query.prove(&classes, &budget).witness().is_some()
                };
                let violating = allow_statements(self.policy).filter(allows_violation);
                CheckResult::Fail(violating.map(|statement| Reason::new(&statement)).collect())
            }
        }
    }
}

#[cfg(test)]
mod tests;
