//! Changes to policies or to the request. A suggestion consists of these, and is verified by
//! applying them and reevaluating.

use std::{collections::BTreeMap, sync::Arc};

use crate::{
    ActionBlock, CompiledPolicy, ConditionEntry, Context, Operator, PolicyDocument, PolicyKind,
    PolicySet, PolicySource, PolicyType, Principal, PrincipalKind, Request, ResourceBlock,
    ResourceFacts, Statement, Version, iam_arn,
};

use super::{ElementComparison, FailedElement, SourceRange, location::ReparsedPolicy};

/// A change that is part of a suggestion.
#[derive(Clone, Debug)]
pub enum Change {
    Policy(PolicyChange),
    Request(RequestChange),
}

/// A change to a policy.
#[derive(Clone, Debug)]
pub struct PolicyChange {
    pub policy_type: PolicyType,
    /// The organization level, where 0 is the root. `None` except for SCPs and RCPs.
    pub level: Option<usize>,
    /// The policy's zero-based index within its type and level. One past the end means a new
    /// policy.
    pub index: usize,
    /// The policy's source, or `None` for a new policy.
    pub source: Option<PolicySource>,
    /// The index of the changed statement. `None` for a new statement or a whole-policy edit.
    pub statement: Option<usize>,
    /// The statement's `Sid`, if any.
    pub sid: Option<String>,
    /// The location of the changed element, if it already exists.
    pub location: Option<SourceRange>,
    pub edit: Edit,
    /// The full policy after all of the suggestion's changes. `None` if the policy is removed.
    pub document: Option<String>,
}

/// An edit to a policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    AddStatement(Box<Statement>),
    RemoveStatement,
    RemovePolicy,
    AddValue(ValueList, String),
    RemoveValue(ValueList, String),
    /// Replaces the first value with the second.
    ReplaceValue(ValueList, String, String),
    AddCondition(ConditionEntry),
    /// Replaces a condition's operator.
    ReplaceOperator(ValueList, Operator),
    /// Sets the version to 2012-10-17, which enables policy variables.
    UpgradeVersion,
}

/// A list of values in a statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueList {
    /// `Action` or `NotAction`.
    Action,
    /// `Resource` or `NotResource`.
    Resource,
    /// A condition, by zero-based index and label (operator and key).
    Condition(usize, String),
}

impl ValueList {
    pub(super) fn from_element(compared: &ElementComparison) -> Option<Self> {
        match compared.element {
            FailedElement::Action => Some(Self::Action),
            FailedElement::Resource => Some(Self::Resource),
            FailedElement::Condition => {
                let label = compared.condition.as_ref()?.to_string();
                Some(Self::Condition(compared.condition_index, label))
            }
            FailedElement::Principal => None,
        }
    }
}

/// The source of a condition key's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeySource {
    /// The request context.
    Request,
    /// The caller's session.
    Session,
    /// A tag on the principal.
    PrincipalTag,
    /// A tag on the resource.
    ResourceTag,
}

/// A condition key that needs a different value in the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestChange {
    /// The key as spelled in the policy.
    pub key: String,
    /// The value that was verified. `None` means any value.
    pub value: Option<String>,
    /// The policy's wildcard pattern or CIDR block, if it is broader than `value`.
    pub pattern: Option<String>,
    pub key_source: KeySource,
}

/// The cost of copying a principal and its policy set, in steps.
const WHAT_IF_STEPS: usize = 1_000;

/// Placeholder used when any value would work.
const ANY_VALUE: &str = "any";

/// A mutable copy of the policies and the request, used to try out changes.
#[derive(Clone, Debug)]
pub(super) struct WhatIf {
    pub(super) set: PolicySet,
    principal: Principal,
    context: Context,
    facts: Option<ResourceFacts>,
    /// The text of each changed policy, or `None` if it was removed.
    documents: BTreeMap<PolicySlot, Option<String>>,
}

/// A policy's position in the policy set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PolicySlot {
    policy_type: PolicyType,
    level: Option<usize>,
    index: usize,
}

impl PolicyChange {
    fn slot(&self) -> PolicySlot {
        PolicySlot { policy_type: self.policy_type, level: self.level, index: self.index }
    }
}

impl WhatIf {
    /// Applies `changes`. Returns `None` if a change does not apply or produces an invalid policy.
    pub(super) fn new(set: &PolicySet, request: &Request<'_>, changes: &[Change]) -> Option<Self> {
        let budget = request.budget;
        (budget.spend(WHAT_IF_STEPS) && budget.spend(request.context.clone_cost())).then_some(())?;
        let mut what_if = Self {
            set: set.clone(),
            principal: request.principal.clone(),
            context: request.context.clone(),
            facts: request.resource_facts.cloned(),
            documents: BTreeMap::new(),
        };
        let mut edits: BTreeMap<PolicySlot, Vec<&PolicyChange>> = BTreeMap::new();
        for change in changes {
            match change {
                Change::Policy(change) => edits.entry(change.slot()).or_default().push(change),
                Change::Request(change) => what_if.apply_request_change(change),
            }
        }
        // Go in reverse so that removing a policy does not shift the indexes of remaining edits.
        for (slot, edits) in edits.into_iter().rev() {
            let policy = match apply_edits(set, request, slot, &edits)? {
                EditResult::Updated(policy) => Some(policy),
                EditResult::Removed => None,
            };
            what_if.documents.insert(slot, policy.as_ref().map(|policy| policy.text().to_owned()));
            what_if.put(slot, policy)?;
        }
        Some(what_if)
    }

    /// Returns the modified request.
    pub(super) fn request<'a>(&'a self, original: &Request<'a>) -> Request<'a> {
        Request {
            principal: &self.principal,
            context: &self.context,
            resource_facts: self.facts.as_ref(),
            ..*original
        }
    }

    /// Maps a change's policy index back to the original set by accounting for removed policies.
    pub(super) fn map_to_original(&self, mut change: Change) -> Change {
        if let Change::Policy(change) = &mut change {
            for (removed, _) in self.documents.iter().filter(|(_, document)| document.is_none()) {
                let is_same_list =
                    (removed.policy_type, removed.level) == (change.policy_type, change.level);
                change.index += usize::from(is_same_list && removed.index <= change.index);
            }
        }
        change
    }

    /// Fills in the resulting policy document of each change.
    pub(super) fn attach_documents(&self, changes: Vec<Change>) -> Vec<Change> {
        let attach = |change| match change {
            Change::Policy(change) => {
                let document = self.documents.get(&change.slot()).cloned().flatten();
                Change::Policy(PolicyChange { document, ..change })
            }
            other @ Change::Request(_) => other,
        };
        changes.into_iter().map(attach).collect()
    }

    fn apply_request_change(&mut self, change: &RequestChange) {
        let value = change.value.as_deref().unwrap_or(ANY_VALUE);
        let tag = change.key.split_once('/').map_or("", |(_, tag)| tag);
        match change.key_source {
            KeySource::Request => self.context.insert(&change.key, value),
            KeySource::Session => {
                let session = self.principal.session.as_deref().cloned().unwrap_or_default();
                self.principal.session = Some(Arc::new(session.with_claim(&change.key, value)));
            }
            KeySource::PrincipalTag => {
                let others = self.principal.tags.iter();
                let others = others.filter(|(key, _)| !key.eq_ignore_ascii_case(tag)).cloned();
                let new = (tag.into(), value.into());
                self.principal.tags = others.chain([new]).collect();
            }
            KeySource::ResourceTag => match &mut self.facts {
                None => self.context.insert(&change.key, value),
                Some(facts) => {
                    facts.tags.retain(|(key, _)| !key.eq_ignore_ascii_case(tag));
                    facts.tags.push((tag.into(), value.into()));
                }
            },
        }
    }

    /// Stores `policy` in `slot`, or removes the existing policy if it is `None`.
    fn put(&mut self, slot: PolicySlot, policy: Option<Arc<CompiledPolicy>>) -> Option<()> {
        let set = &mut self.set;
        let one = match slot.policy_type {
            PolicyType::Boundary => &mut set.boundary,
            PolicyType::Resource | PolicyType::Trust => &mut set.resource,
            PolicyType::VpcEndpoint => &mut set.endpoint,
            listed => {
                let list = match listed {
                    PolicyType::Session => set.session.get_or_insert_default(),
                    PolicyType::ServiceControl => set.service_control.get_mut(slot.level?)?,
                    PolicyType::ResourceControl => set.resource_control.get_mut(slot.level?)?,
                    _ => &mut set.identity,
                };
                match (policy, list.get_mut(slot.index)) {
                    (Some(policy), Some(old)) => *old = policy,
                    (Some(policy), None) => list.push(policy),
                    (None, Some(_)) => drop(list.remove(slot.index)),
                    (None, None) => return None,
                }
                return Some(());
            }
        };
        *one = policy;
        Some(())
    }
}

/// The result of editing a policy.
enum EditResult {
    Updated(Arc<CompiledPolicy>),
    Removed,
}

/// Applies `edits` to the policy in `slot`. Returns `None` if an edit does not apply.
fn apply_edits(
    set: &PolicySet,
    request: &Request<'_>,
    slot: PolicySlot,
    edits: &[&PolicyChange],
) -> Option<EditResult> {
    let (_, list) = set.groups(slot.policy_type).find(|(level, _)| *level == slot.level)?;
    let old = list.get(slot.index);
    request.budget.spend(old.map_or(0, |policy| 3 * ReparsedPolicy::cost(policy))).then_some(())?;
    let mut document = match old {
        Some(policy) => policy.document()?,
        None => empty_document(kind(slot.policy_type)),
    };
    // Removed statements leave a gap until the end, so that indexes stay valid.
    let mut statements: Vec<Option<Statement>> = document.statements.drain(..).map(Some).collect();
    for change in edits {
        match (&change.edit, change.statement) {
            (Edit::RemovePolicy, _) => return Some(EditResult::Removed),
            (Edit::UpgradeVersion, _) => document.version = Version::V2012,
            (Edit::AddStatement(statement), _) => statements.push(Some((**statement).clone())),
            (Edit::RemoveStatement, Some(index)) => *statements.get_mut(index)? = None,
            (edit, Some(index)) => apply_edit(edit, statements.get_mut(index)?.as_mut()?)?,
            (_, None) => return None,
        }
    }
    document.statements = statements.into_iter().flatten().map(group_conditions).collect();
    if document.statements.is_empty() {
        return Some(EditResult::Removed);
    }
    let source = old.map_or_else(|| new_source(slot, request), |policy| policy.source().clone());
    let document = PolicyDocument::parse(&document.to_json(), document.kind()).ok()?;
    Some(EditResult::Updated(Arc::new(CompiledPolicy::compile(source, &document))))
}

/// Groups conditions by operator, because each operator is printed as one block.
fn group_conditions(mut statement: Statement) -> Statement {
    let operators: Vec<Operator> = statement.conditions.iter().map(|e| e.operator).collect();
    let first = |operator| operators.iter().position(|other| *other == operator);
    statement.conditions.sort_by_key(|entry| first(entry.operator));
    statement
}

/// Applies an edit within a statement.
fn apply_edit(edit: &Edit, statement: &mut Statement) -> Option<()> {
    match edit {
        Edit::AddValue(listed, value) => list(statement, listed)?.push(value.as_str().into()),
        Edit::RemoveValue(listed, value) => list(statement, listed)?.retain(|v| **v != **value),
        Edit::ReplaceValue(listed, from, to) => {
            let list = list(statement, listed)?;
            *list.iter_mut().find(|value| ***value == **from)? = to.as_str().into();
        }
        Edit::AddCondition(entry) => statement.conditions.push(entry.clone()),
        Edit::ReplaceOperator(listed, operator) => {
            let ValueList::Condition(number, _) = listed else { return None };
            statement.conditions.get_mut(*number)?.operator = *operator;
        }
        Edit::AddStatement(_)
        | Edit::RemoveStatement
        | Edit::RemovePolicy
        | Edit::UpgradeVersion => {
            return None;
        }
    }
    Some(())
}

fn list<'a>(statement: &'a mut Statement, listed: &ValueList) -> Option<&'a mut Vec<Box<str>>> {
    match (listed, &mut statement.actions, &mut statement.resources) {
        (ValueList::Action, ActionBlock::Action(list) | ActionBlock::NotAction(list), _) => {
            Some(list)
        }
        (
            ValueList::Resource,
            _,
            ResourceBlock::Resource(list) | ResourceBlock::NotResource(list),
        ) => Some(list),
        (ValueList::Resource, _, ResourceBlock::None) => None,
        (ValueList::Condition(number, _), ..) => {
            statement.conditions.get_mut(*number).map(|entry| &mut entry.values)
        }
    }
}

fn empty_document(kind: PolicyKind) -> PolicyDocument {
    let (source, version) = (Arc::from(""), Version::V2012);
    PolicyDocument { source, kind, version, id: None, statements: Vec::new() }
}

/// Returns the grammar used for policies of this type.
pub(super) fn kind(policy_type: PolicyType) -> PolicyKind {
    match policy_type {
        PolicyType::Identity => PolicyKind::Identity,
        PolicyType::Boundary => PolicyKind::Boundary,
        PolicyType::Session => PolicyKind::Session,
        PolicyType::Trust => PolicyKind::Trust,
        PolicyType::ServiceControl => PolicyKind::ServiceControl,
        PolicyType::ResourceControl => PolicyKind::ResourceControl,
        PolicyType::Resource | PolicyType::VpcEndpoint => PolicyKind::Resource,
    }
}

/// Returns the source for a newly created policy.
fn new_source(slot: PolicySlot, request: &Request<'_>) -> PolicySource {
    let name: Arc<str> = "new".into();
    match slot.policy_type {
        PolicyType::Session => PolicySource::Session(slot.index),
        PolicyType::ServiceControl => PolicySource::ServiceControl(name),
        PolicyType::ResourceControl => PolicySource::ResourceControl(name),
        PolicyType::VpcEndpoint => PolicySource::VpcEndpoint(name),
        PolicyType::Trust => PolicySource::Trust(name),
        PolicyType::Resource => PolicySource::Resource(request.resource.into()),
        PolicyType::Identity | PolicyType::Boundary => {
            let owner = iam_arn::name(&request.principal.principal_arn);
            if request.principal.kind == PrincipalKind::AssumedRole {
                PolicySource::RoleInline { role: owner.into(), name }
            } else {
                PolicySource::UserInline { user: owner.into(), name }
            }
        }
    }
}
