//! Candidate fixes for an explicit deny: change the request, add an exception, or remove the
//! statement.

use crate::{
    ActionBlock, PolicySource, PolicyType, ResourceBlock, Statement, document::StatementEffect,
    global_keys,
};

use super::{
    change::{Change, Edit, ValueList},
    compare::StatementMatch,
    implicit_deny::{caller_condition, is_extensible, statement_change},
    location::{ReparsedPolicy, SourceRange},
    request_change::RequestChangeSearch,
    suggest::Blocker,
};

/// Returns candidate fixes for an explicit deny, smallest first. Each is a list of changes to try
/// together.
pub(super) fn explicit_deny_fixes(blocker: &Blocker<'_>) -> Vec<Vec<Change>> {
    let denying =
        blocker.group.matched.iter().filter(|found| found.effect == StatementEffect::Deny);
    let mut candidates = Vec::new();
    for found in denying {
        let policy = &found.statement.policy;
        if !blocker.request.budget.spend(ReparsedPolicy::cost(policy)) {
            break;
        }
        let parsed = ReparsedPolicy::new(policy);
        candidates.extend(request_changes(blocker, found, &parsed));
        let edits = match parsed.statement(found.statement.index) {
            Some(statement) if !policy.source().is_aws_managed() => {
                edits(blocker, found, statement, &parsed)
            }
            _ => vec![Edit::RemovePolicy],
        };
        candidates.extend(edits.into_iter().filter_map(|edit| {
            let location = locate(&parsed, found.statement.index, &edit);
            statement_change(blocker, &found.statement, location, edit)
        }));
    }
    candidates.into_iter().map(|change| vec![change]).collect()
}

/// Returns request changes that make one of the deny's conditions fail.
fn request_changes(
    blocker: &Blocker<'_>,
    found: &StatementMatch,
    parsed: &ReparsedPolicy<'_>,
) -> Vec<Change> {
    let index = found.statement.index;
    let Some(statement) = found.statement.policy.statements().get(index) else { return Vec::new() };
    let search = RequestChangeSearch { parsed, index, statement, request: blocker.request };
    found.conditions.iter().filter_map(|compared| search.find(compared, false)).collect()
}

/// Returns candidate edits to the statement.
fn edits(
    blocker: &Blocker<'_>,
    found: &StatementMatch,
    statement: &Statement,
    parsed: &ReparsedPolicy<'_>,
) -> Vec<Edit> {
    let request = blocker.request;
    let (action, resource) = (request.action.as_str(), request.named_resource());
    let mut edits = Vec::new();
    // If the policy also applies to other principals, exempt only the caller.
    let is_shared = match blocker.policy_type {
        PolicyType::Identity => {
            matches!(found.statement.policy.source(), PolicySource::GroupInline { .. })
        }
        PolicyType::Boundary | PolicyType::Session => false,
        _ => true,
    };
    // If there is already a list of exempt principals, extend it instead.
    let listed = statement.conditions.iter().any(|entry| {
        entry.key.eq_ignore_ascii_case(global_keys::PRINCIPAL_ARN) && is_extensible(entry, true)
    });
    if is_shared
        && !listed
        && let Some(entry) = caller_condition("ArnNotEquals", request)
    {
        edits.push(Edit::AddCondition(entry));
    }
    for compared in &found.conditions {
        let entry = statement.conditions.get(compared.condition_index);
        let (Some(entry), Some(actual)) = (entry, compared.actual.first()) else { continue };
        if is_extensible(entry, true) {
            let name = format!("{} {}", entry.operator, entry.key);
            let listed = ValueList::Condition(compared.condition_index, name);
            edits.push(Edit::AddValue(listed, actual.clone()));
        }
    }
    match &statement.actions {
        ActionBlock::NotAction(_) => {
            edits.push(Edit::AddValue(ValueList::Action, action.to_owned()));
        }
        ActionBlock::Action(list) => {
            let listed = list.iter().find(|listed| listed.eq_ignore_ascii_case(action));
            if let Some(listed) = listed.filter(|_| list.len() > 1) {
                edits.push(Edit::RemoveValue(ValueList::Action, listed.to_string()));
            }
        }
    }
    match &statement.resources {
        ResourceBlock::NotResource(_) if resource != "*" => {
            edits.push(Edit::AddValue(ValueList::Resource, resource.to_owned()));
        }
        ResourceBlock::Resource(list) if list.len() > 1 => {
            if let Some(listed) = list.iter().find(|listed| ***listed == *resource) {
                edits.push(Edit::RemoveValue(ValueList::Resource, listed.to_string()));
            }
        }
        _ => {}
    }
    let others = parsed.statement(1).is_some();
    edits.push(if others { Edit::RemoveStatement } else { Edit::RemovePolicy });
    edits
}

/// Returns the position of the list that `edit` changes in the statement at `index`.
fn locate(parsed: &ReparsedPolicy<'_>, index: usize, edit: &Edit) -> Option<SourceRange> {
    let (Edit::AddValue(list, _) | Edit::RemoveValue(list, _)) = edit else { return None };
    Some(match list {
        ValueList::Action => parsed.element(index, "Action"),
        ValueList::Resource => parsed.element(index, "Resource"),
        ValueList::Condition(number, _) => parsed.condition(index, *number),
    })
}
