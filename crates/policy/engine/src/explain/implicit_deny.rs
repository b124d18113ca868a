//! Candidate fixes for an implicit deny: correct a typo, add an action or resource, or add a
//! minimal statement.

use std::sync::Arc;

use crate::{
    ActionBlock, CompiledPolicy, ConditionEntry, Operator, PolicyType, PrincipalBlock,
    PrincipalKind, Request, ResourceBlock, Statement, StatementRef,
    document::{PrincipalPair, Span, StatementEffect},
    global_keys,
    operator::{Comparison, Qualifier},
};

use super::{
    FailedElement,
    change::{Change, Edit, PolicyChange, ValueList},
    compare::{ElementComparison, NearMiss},
    hint::Hint,
    location::{ReparsedPolicy, SourceRange},
    request_change::RequestChangeSearch,
    suggest::Blocker,
};

/// Maximum number of near misses to consider.
const MAX_NEAR_MISSES: usize = 4;

/// Returns candidate fixes for an implicit deny, smallest first. Each is a list of changes to try
/// together.
pub(super) fn implicit_deny_fixes(blocker: &Blocker<'_>) -> Vec<Vec<Change>> {
    let near = blocker.group.near_misses.iter();
    let near: Vec<&NearMiss> =
        near.filter(|miss| miss.effect == StatementEffect::Allow).take(MAX_NEAR_MISSES).collect();
    let mut candidates: Vec<Vec<Change>> = Vec::new();
    for miss in &near {
        let is_editable = !miss.statement.policy.source().is_aws_managed();
        let fix = is_editable.then(|| apply_hints(blocker, miss)).flatten();
        candidates.extend(fix.or_else(|| request_changes(blocker, miss)));
        candidates.extend(is_editable.then(|| add_value(blocker, miss)).flatten());
    }
    candidates.push(add_statement(blocker, &near));
    candidates
}

/// Returns request changes that make every failed condition pass.
fn request_changes(blocker: &Blocker<'_>, miss: &NearMiss) -> Option<Vec<Change>> {
    let policy = &miss.statement.policy;
    let (parsed, index) = (ReparsedPolicy::new(policy), miss.statement.index);
    let statement = policy.statements().get(index)?;
    let search =
        RequestChangeSearch { parsed: &parsed, index, statement, request: blocker.request };
    let change = |failed: &ElementComparison| {
        let condition = failed.element == FailedElement::Condition;
        condition.then(|| search.find(failed, true)).flatten()
    };
    miss.failures.iter().map(change).collect()
}

/// Fixes every failure by applying its hint.
fn apply_hints(blocker: &Blocker<'_>, miss: &NearMiss) -> Option<Vec<Change>> {
    let fix = |failed: &ElementComparison| {
        let hint = failed.hint.as_ref()?;
        let listed = ValueList::from_element(failed)?;
        let change = |edit| statement_change(blocker, &miss.statement, Some(failed.location), edit);
        match hint {
            Hint::OldVersion { .. } => return change(Edit::UpgradeVersion),
            Hint::Wildcard { operator, .. } => {
                return change(Edit::ReplaceOperator(listed, *operator));
            }
            _ => {}
        }
        let (original, corrected) = hint.correction()?;
        // Hints refer to substituted values, so only values that appear literally can be replaced.
        failed.expected.iter().find(|written| *written == original)?;
        let edit = match hint {
            // The statement's other actions may still need the existing value.
            Hint::MissingContents { .. } | Hint::MissingContainer { .. } => {
                Edit::AddValue(listed, corrected.to_owned())
            }
            _ => Edit::ReplaceValue(listed, original.to_owned(), corrected.to_owned()),
        };
        change(edit)
    };
    miss.failures.iter().map(fix).collect()
}

/// Adds the request's value to the one list that failed, unless that would grant much more.
fn add_value(blocker: &Blocker<'_>, miss: &NearMiss) -> Option<Vec<Change>> {
    let [failed] = miss.failures.as_slice() else { return None };
    let document = miss.statement.policy.document()?;
    let statement = document.statements().get(miss.statement.index)?;
    let has_wildcard =
        |list: &[Box<str>]| list.iter().any(|value| value.bytes().all(|b| b == b'*'));
    let is_public = match &statement.principals {
        PrincipalBlock::Principal(list) => list.iter().any(|(_, value)| &**value == "*"),
        PrincipalBlock::NotPrincipal(_) => true,
        PrincipalBlock::None => false,
    };
    let request = blocker.request;
    let listed = ValueList::from_element(failed)?;
    let value = match failed.element {
        FailedElement::Action => {
            let limited = match &statement.resources {
                ResourceBlock::Resource(list) => {
                    request.named_resource() == "*" || !has_wildcard(list)
                }
                ResourceBlock::NotResource(_) => false,
                ResourceBlock::None => true,
            };
            (limited && !failed.negated && !is_public).then(|| request.action.to_string())
        }
        FailedElement::Resource => {
            let is_only_action = match &statement.actions {
                ActionBlock::Action(list) => {
                    list.iter().all(|action| action.eq_ignore_ascii_case(request.action.as_str()))
                }
                ActionBlock::NotAction(_) => false,
            };
            (is_only_action && !failed.negated && !is_public)
                .then(|| request.named_resource().to_owned())
        }
        FailedElement::Condition => {
            let entry = statement.conditions.get(failed.condition_index)?;
            is_extensible(entry, false).then(|| failed.actual.first().cloned()).flatten()
        }
        FailedElement::Principal => None,
    };
    let edit = Edit::AddValue(listed, value?);
    Some(vec![statement_change(blocker, &miss.statement, Some(failed.location), edit)?])
}

/// Returns `true` if adding a value makes the condition match more requests (fewer if `negated`).
pub(super) fn is_extensible(entry: &ConditionEntry, negated: bool) -> bool {
    let operator = entry.operator;
    let lists = operator.comparison.is_string()
        || matches!(operator.comparison, Comparison::ArnLike | Comparison::IpAddress);
    lists && operator.negated == negated && operator.qualifier == Qualifier::None
}

/// Returns the change that applies `edit` to the statement `found`.
pub(super) fn statement_change(
    blocker: &Blocker<'_>,
    found: &StatementRef,
    location: Option<SourceRange>,
    edit: Edit,
) -> Option<Change> {
    Some(Change::Policy(PolicyChange {
        policy_type: blocker.policy_type,
        level: blocker.group.level,
        index: policy_index(blocker, &found.policy)?,
        source: Some(found.policy.source().clone()),
        statement: (edit != Edit::RemovePolicy).then_some(found.index),
        sid: found.sid().map(str::to_owned),
        location,
        edit,
        document: None,
    }))
}

/// Returns the policies of the blocking group.
fn group_policies<'a>(blocker: &Blocker<'a>) -> &'a [Arc<CompiledPolicy>] {
    let mut lists = blocker.set.groups(blocker.policy_type);
    let here = lists.find(|(level, _)| *level == blocker.group.level);
    here.map_or_default(|(_, policies)| policies)
}

/// Returns the index of `policy` in the blocking group.
fn policy_index(blocker: &Blocker<'_>, policy: &Arc<CompiledPolicy>) -> Option<usize> {
    group_policies(blocker).iter().position(|other| Arc::ptr_eq(other, policy))
}

/// Adds a minimal allow statement to the closest policy, another editable policy, or a new policy.
fn add_statement(blocker: &Blocker<'_>, near: &[&NearMiss]) -> Vec<Change> {
    let policies = group_policies(blocker);
    let is_editable = |policy: &&Arc<CompiledPolicy>| !policy.source().is_aws_managed();
    let nearest = near.iter().map(|miss| &miss.statement.policy).find(is_editable);
    let policy = nearest.or_else(|| policies.iter().find(is_editable));
    let is_boundary = matches!(blocker.policy_type, PolicyType::Boundary);
    // There can be only one boundary, so an AWS managed one has to be copied.
    let policy = policy.or_else(|| policies.first().filter(|_| is_boundary));
    let (index, policy) =
        match policy.and_then(|policy| Some((policy_index(blocker, policy)?, policy))) {
            Some((index, policy)) if blocker.policy_type != PolicyType::ResourceControl => {
                (index, Some(policy))
            }
            _ => (policies.len(), None),
        };
    vec![Change::Policy(PolicyChange {
        policy_type: blocker.policy_type,
        level: blocker.group.level,
        index,
        source: policy.map(|policy| policy.source().clone()),
        statement: None,
        sid: None,
        location: None,
        edit: Edit::AddStatement(Box::new(minimal_statement(blocker))),
        document: None,
    })]
}

/// Returns the narrowest statement that allows the request.
fn minimal_statement(blocker: &Blocker<'_>) -> Statement {
    let Blocker { policy_type, request, .. } = *blocker;
    let one = |text: &str| vec![Box::<str>::from(text)];
    let everyone: Vec<PrincipalPair> = vec![("*".into(), "*".into())];
    // These policies only restrict access, and AWS's defaults allow all resources.
    let resources = match policy_type {
        PolicyType::ServiceControl | PolicyType::ResourceControl => one("*"),
        // In a key policy, `*` means the key itself.
        PolicyType::Resource if request.action.service() == "kms" => one("*"),
        _ => one(request.named_resource()),
    };
    let principals = match policy_type {
        PolicyType::Resource | PolicyType::Trust => {
            PrincipalBlock::Principal(vec![caller(request)])
        }
        PolicyType::VpcEndpoint | PolicyType::ResourceControl => {
            PrincipalBlock::Principal(everyone)
        }
        _ => PrincipalBlock::None,
    };
    // Endpoint policies can name principals only in a condition (AWS, "Endpoint policies for
    // gateway endpoints").
    let conditions = match policy_type {
        PolicyType::VpcEndpoint => caller_condition("ArnEquals", request).into_iter().collect(),
        _ => Vec::new(),
    };
    Statement {
        sid: None,
        effect: StatementEffect::Allow,
        principals,
        actions: ActionBlock::Action(match policy_type {
            PolicyType::ResourceControl => one("*"),
            _ => one(request.action.as_str()),
        }),
        resources: match policy_type {
            PolicyType::Trust => ResourceBlock::None,
            _ => ResourceBlock::Resource(resources),
        },
        conditions,
        span: Span::default(),
    }
}

/// Returns a condition on the caller's ARN, if it has one.
pub(super) fn caller_condition(operator: &str, request: &Request<'_>) -> Option<ConditionEntry> {
    let caller = request.principal;
    let entry = || {
        Some(ConditionEntry {
            operator: Operator::parse(operator)?,
            key: global_keys::PRINCIPAL_ARN.into(),
            values: vec![(*caller.principal_arn).into()],
        })
    };
    (!caller.kind.is_accountless()).then(entry).flatten()
}

/// Returns the `Principal` entry that names the caller.
fn caller(request: &Request<'_>) -> PrincipalPair {
    let caller = request.principal;
    let name = match caller.kind {
        PrincipalKind::Service => return ("Service".into(), (*caller.arn).into()),
        PrincipalKind::Federated => return ("Federated".into(), (*caller.arn).into()),
        // A bare `*` is invalid in a trust policy.
        PrincipalKind::Anonymous => return ("AWS".into(), "*".into()),
        PrincipalKind::FederatedUser => &caller.arn,
        PrincipalKind::User | PrincipalKind::AssumedRole | PrincipalKind::Root => {
            &caller.entity_arn
        }
    };
    ("AWS".into(), (**name).into())
}
