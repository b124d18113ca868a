//! Translates a query into a boolean circuit, by the rules of [`tidegate_policy::authorize`].
//!
//! Equal subexpressions share a node. A statement that both versions of a policy contain therefore
//! cancels out, however complex it is.

use core::ops::Not;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use tidegate_policy::{
    Action, CompiledPolicy, ConditionEntry, Context, Operator, PolicySet, PolicyType, Request,
    ResourceFacts, StatementEffect, StatementRef,
    internals::{
        CompiledStatement, Condition, Key, Logic, PrincipalMatch, Qualifier, Requirement, Rules,
        Template, TemplatePart, Truth, requirements,
    },
};

use super::{
    Budget, CallerClass, Exhausted, Query,
    keys::{self, Arity, ConditionTest, KeyTest, lists_tag_keys},
    patterns::{Pattern, Subject, Valuation, key_name},
};
use crate::{glob::Glob, reachability::compare::compiled};

/// A node or its negation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Signal {
    pub(super) node: usize,
    pub(super) is_positive: bool,
}

/// Node 0 is the empty conjunction.
const TRUE: Signal = Signal { node: 0, is_positive: true };
const FALSE: Signal = Signal { node: 0, is_positive: false };

impl Not for Signal {
    type Output = Self;

    fn not(self) -> Self {
        Self { is_positive: !self.is_positive, ..self }
    }
}

impl From<bool> for Signal {
    fn from(is_positive: bool) -> Self {
        Self { node: 0, is_positive }
    }
}

#[derive(Debug)]
pub(super) enum Node {
    /// A conjunction of earlier nodes. `is_choice` is set if it encodes a disjunction.
    All { inputs: Vec<Signal>, is_choice: bool },
    /// The action or the resource matches a pattern.
    Matches(Subject, Pattern),
    /// A test of the key with this name.
    Key(String, Box<KeyTest>),
}

/// The identity of a node.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum NodeId {
    All(Vec<Signal>),
    Matches(Subject, Pattern),
    HasValue(String),
    IsAmbiguous(String),
    Condition {
        name: String,
        operator: Operator,
        values: Vec<Box<str>>,
        variables: bool,
        min_truth: Truth,
    },
}

/// A query for one class of callers.
#[derive(Debug)]
pub(super) struct Circuit<'a> {
    pub(super) nodes: Vec<Node>,
    /// The signal that is true for the requests that meet the query.
    pub(super) goal: Signal,
    /// The keys that have the same value in all requests.
    pub(super) known: Valuation,
    /// The keys that a policy tests with a set operator.
    pub(super) set_keys: &'a BTreeSet<String>,
}

/// Builds the circuit of `query` for the members of `class`.
pub(super) fn build<'a>(
    query: &Query<'_>,
    class: &CallerClass,
    set_keys: &'a BTreeSet<String>,
    budget: &Budget<'_>,
) -> Result<Circuit<'a>, Exhausted> {
    let action = Action::placeholder();
    let known = query.known_resource.cloned().unwrap_or_default();
    let facts = ResourceFacts { policy_must_allow: query.policy_must_allow, ..known.facts };
    let request = Request {
        resource_account: query.owner,
        resource_facts: Some(&facts),
        ..Request::new(&class.caller.principal, &action, "*", &known.context)
    };
    let nodes = vec![Node::All { inputs: Vec::new(), is_choice: false }];
    let circuit = Circuit { nodes, goal: FALSE, known: Valuation::new(), set_keys };
    let ids = BTreeMap::new();
    let mut builder = Builder { query, class, request: &request, budget, circuit, ids };

    let mut goal = vec![builder.allowed(query.allowed_by)?];
    if let Some(set) = query.denied_by {
        goal.push(!builder.allowed(set)?);
    }
    if let Some(found) = query.statement {
        let named = compiled(found)
            .and_then(|s| s.match_principal(request.principal, class.has_boundary))
            .is_some();
        goal.extend([named.into(), builder.applies(found)?]);
    }
    goal.push(builder.matches_any(Subject::Action, query.actions)?);
    goal.push(builder.matches_any(Subject::Resource, query.resources)?);
    for found in query.excluded_statements {
        goal.push(!builder.applies(found)?);
    }
    for entry in query.excluded {
        goal.push(!builder.condition(entry, true, Truth::True)?);
    }
    builder.circuit.goal = builder.all(goal);
    Ok(builder.circuit)
}

struct Builder<'a, 'b> {
    query: &'b Query<'b>,
    class: &'b CallerClass,
    /// A request by a member of the class.
    request: &'b Request<'b>,
    budget: &'b Budget<'b>,
    circuit: Circuit<'a>,
    ids: BTreeMap<NodeId, usize>,
}

/// Translates the statements of one policy set.
struct SetTranslator<'s, 'a, 'b> {
    builder: &'s mut Builder<'a, 'b>,
    has_boundary: bool,
    denies: Vec<Signal>,
}

impl Logic for SetTranslator<'_, '_, '_> {
    type Value = Signal;
    type Error = Exhausted;

    fn any(&mut self, values: Vec<Signal>) -> Signal {
        self.builder.any(values)
    }

    fn allows(
        &mut self,
        _: PolicyType,
        policies: &[Arc<CompiledPolicy>],
    ) -> Result<Vec<(PrincipalMatch, Signal)>, Exhausted> {
        let mut allows = Vec::new();
        for policy in policies {
            // Pays for matching the principals.
            self.builder.budget.spend(policy.text().len() / 16)?;
            for (index, statement) in policy.statements().iter().enumerate() {
                let named =
                    statement.match_principal(self.builder.request.principal, self.has_boundary);
                let Some(named) = named else { continue };
                let when =
                    self.builder.applies(&StatementRef { policy: Arc::clone(policy), index })?;
                match statement.effect {
                    StatementEffect::Allow => allows.push((named, when)),
                    StatementEffect::Deny => self.denies.push(when),
                }
            }
        }
        Ok(allows)
    }
}

impl Builder<'_, '_> {
    fn intern(&mut self, id: NodeId, node: impl FnOnce() -> Node) -> Signal {
        let nodes = &mut self.circuit.nodes;
        let node = *self.ids.entry(id).or_insert_with(|| {
            nodes.push(node());
            nodes.len() - 1
        });
        Signal { node, is_positive: true }
    }

    fn all(&mut self, inputs: Vec<Signal>) -> Signal {
        self.conjunction(inputs, false)
    }

    fn any(&mut self, inputs: Vec<Signal>) -> Signal {
        !self.conjunction(inputs.into_iter().map(Not::not).collect(), true)
    }

    fn conjunction(&mut self, mut inputs: Vec<Signal>, is_choice: bool) -> Signal {
        inputs.retain(|input| *input != TRUE);
        inputs.sort_unstable();
        inputs.dedup();
        match inputs.as_slice() {
            [] => TRUE,
            [FALSE, ..] => FALSE,
            [only] => *only,
            _ => self.intern(NodeId::All(inputs.clone()), || Node::All { inputs, is_choice }),
        }
    }

    /// Returns when `set` allows a request.
    fn allowed(&mut self, set: &PolicySet) -> Result<Signal, Exhausted> {
        let request = self.request;
        let has_boundary = set.boundary.is_some() || self.class.has_boundary;
        let mut translator = SetTranslator { builder: self, has_boundary, denies: Vec::new() };
        let required = requirements(&mut translator, set, request)?;
        let mut reasons_to_deny = translator.denies;
        for Requirement { allowed, mut waivers, .. } in required {
            waivers.push(allowed);
            reasons_to_deny.push(!self.any(waivers));
        }
        Ok(!self.any(reasons_to_deny))
    }

    /// Returns when a statement that names the caller applies.
    fn applies(&mut self, found: &StatementRef) -> Result<Signal, Exhausted> {
        let statement = compiled(found).ok_or(Exhausted)?;
        let (source, variables) = self.query.documents.statement(found).ok_or(Exhausted)?;
        let mut listed = Vec::new();
        for pattern in &statement.actions.patterns {
            let actions = self.query.actions;
            self.budget.spend(pattern.len() + actions.len())?;
            if actions.is_empty() || !actions.iter().all(|a| a.is_trivially_disjoint(pattern)) {
                listed.push(self.matches(Subject::Action, (&Glob::new(pattern)).into()));
            }
        }
        let listed = self.any(listed);
        let action = if statement.actions.negated { !listed } else { listed };
        if action == FALSE {
            return Ok(FALSE);
        }

        let resource =
            statement.rules().iter().map(|rules| self.covers_resource(statement, *rules));
        let resource = resource.collect::<Result<_, _>>()?;
        let is_deny = statement.effect == StatementEffect::Deny;
        let min_truth = if is_deny { Truth::Unknown } else { Truth::True };
        let mut parts = vec![action, self.any(resource)];
        if let Some(exempt) = statement.exempt_action {
            parts.push(!self.matches(Subject::Action, (&Glob::new(exempt)).into()));
        }
        for entry in &source.conditions {
            parts.push(self.condition(entry, variables, min_truth)?);
        }
        Ok(self.all(parts))
    }

    fn covers_resource(
        &mut self,
        statement: &CompiledStatement,
        rules: Rules,
    ) -> Result<Signal, Exhausted> {
        let Some(element) = &statement.resources else { return Ok(TRUE) };
        let mut listed = Vec::new();
        let mut resolved = Vec::new();
        // A pattern with an ambiguous variable makes a deny apply, and keeps an allow from
        // applying.
        let is_listed_if_ambiguous = (statement.effect == StatementEffect::Deny) != element.negated;
        for template in statement.patterns(rules) {
            let ambiguous = self.is_ambiguous(core::slice::from_ref(template));
            listed.push(if is_listed_if_ambiguous { ambiguous } else { FALSE });
            let pattern = Pattern::new(template, true, rules == Rules::Strict);
            let Some(pattern) = self.substitute(pattern)? else {
                resolved.push(FALSE);
                continue;
            };
            for (name, _) in pattern.variables().filter(|(_, has_default)| !has_default) {
                resolved.push(self.has_value(name));
            }
            let matches = self.matches(Subject::Resource, pattern);
            listed.push(self.all(vec![matches, !ambiguous]));
        }
        let listed = self.any(listed);
        Ok(match (element.negated, statement.effect) {
            (false, _) => listed,
            (true, StatementEffect::Deny) => !listed,
            (true, StatementEffect::Allow) => {
                resolved.push(!listed);
                self.all(resolved)
            }
        })
    }

    fn matches(&mut self, subject: Subject, pattern: Pattern) -> Signal {
        if pattern.matches_everything() {
            return TRUE;
        }
        self.intern(NodeId::Matches(subject, pattern.clone()), || Node::Matches(subject, pattern))
    }

    /// Returns when `subject` matches one of `globs`. An empty list matches everything.
    fn matches_any(&mut self, subject: Subject, globs: &[Glob]) -> Result<Signal, Exhausted> {
        if globs.is_empty() {
            return Ok(TRUE);
        }
        self.budget.spend(globs.iter().map(|glob| glob.steps().len()).sum())?;
        let each = globs.iter().map(|glob| self.matches(subject, glob.into())).collect();
        Ok(self.any(each))
    }

    fn has_value(&mut self, name: &str) -> Signal {
        let test = if Context::is_tag_key(name) { KeyTest::HasTag } else { KeyTest::HasValue };
        let node = || Node::Key(name.to_owned(), Box::new(test));
        self.intern(NodeId::HasValue(name.to_owned()), node)
    }

    /// Returns when a variable in `templates` refers to several tags that have different values.
    fn is_ambiguous(&mut self, templates: &[Template]) -> Signal {
        let mut each = Vec::new();
        for template in templates {
            let Template::Parts(parts) = template else { continue };
            for part in &***parts {
                let TemplatePart::Variable { key: Some(key), .. } = part else { continue };
                let name = key_name(key);
                if Context::is_tag_key(&name) {
                    let id = NodeId::IsAmbiguous(name.clone());
                    each.push(self.intern(id, || Node::Key(name, Box::new(KeyTest::IsAmbiguous))));
                }
            }
        }
        self.any(each)
    }

    /// Records the value of `key` if all requests have the same one.
    fn learn(&mut self, key: &Key) {
        if self.query.is_resource_fact(key) || keys::is_known(key, self.class, self.request) {
            self.circuit.known.insert(key_name(key), keys::value_in(key, self.request));
        }
    }

    /// Substitutes the known variables. Returns `None` if the pattern matches nothing.
    fn substitute(&mut self, pattern: Option<Pattern>) -> Result<Option<Pattern>, Exhausted> {
        let Some(pattern) = pattern else { return Ok(None) };
        pattern.variables().for_each(|(name, _)| self.learn(&Key::new(name)));
        let pattern = pattern.substitute(&self.circuit.known);
        self.budget.spend(pattern.as_ref().map_or(1, Pattern::len))?;
        Ok(pattern)
    }

    /// Returns when a condition is at least `min_truth`.
    fn condition(
        &mut self,
        entry: &ConditionEntry,
        variables: bool,
        min_truth: Truth,
    ) -> Result<Signal, Exhausted> {
        self.budget.spend(entry.values.iter().map(|value| value.len() + 16).sum())?;
        let variables = variables && entry.values.iter().any(|value| value.contains("${"));
        let condition = Condition::new(entry, variables);
        // An ambiguous variable makes the condition unknown.
        let ambiguous = self.is_ambiguous(condition.templates());
        let holds = self.unambiguous_condition(entry, condition, variables, min_truth)?;
        Ok(if min_truth == Truth::True {
            self.all(vec![holds, !ambiguous])
        } else {
            self.any(vec![holds, ambiguous])
        })
    }

    /// Like [`Self::condition`], for requests in which no variable is ambiguous.
    fn unambiguous_condition(
        &mut self,
        entry: &ConditionEntry,
        condition: Condition,
        variables: bool,
        min_truth: Truth,
    ) -> Result<Signal, Exhausted> {
        let name = key_name(&condition.key);
        let operator = entry.operator;
        self.learn(&condition.key);
        let is_two_valued = !condition.can_be_unknown() && !condition.depends_on_rules();
        // Tags whose keys differ only in case can make any condition unknown.
        let is_about_tags = Context::is_tag_key(&name) || lists_tag_keys(&name);
        let min_truth = if is_two_valued && !is_about_tags { Truth::True } else { min_truth };
        let test = ConditionTest::new(entry.clone(), condition, variables, min_truth);
        test.variables.iter().for_each(|variable| self.learn(&Key::new(variable)));
        let known = &self.circuit.known;
        if let Some(value) = known.get(&name)
            && test.is_closed(known)
        {
            return Ok(test.holds(value.as_ref(), known, None).into());
        }

        // The negated and `IfExists` forms are expressed by the plain one, so that conditions with
        // open variables can be compared across forms.
        let is_simple = is_two_valued
            && operator.qualifier == Qualifier::None
            && matches!(keys::arity(&name, self.circuit.set_keys), Arity::Single | Arity::Tags);
        let plain = operator.plain();
        if is_simple && plain != operator {
            let entry = ConditionEntry { operator: plain, ..entry.clone() };
            // A negated condition is true if the plain one is false, and unknown if that is
            // unknown.
            let min_truth = match (operator.negated, min_truth) {
                (true, Truth::True) => Truth::Unknown,
                (true, _) => Truth::True,
                (false, _) => min_truth,
            };
            let matches = self.condition(&entry, variables, min_truth)?;
            let has_value = self.has_value(&name);
            return Ok(if operator.negated {
                !matches
            } else {
                self.any(vec![matches, !has_value])
            });
        }

        let has_value = if is_simple { self.has_value(&name) } else { TRUE };
        let id = NodeId::Condition {
            name: name.clone(),
            operator,
            values: entry.values.clone(),
            variables,
            min_truth,
        };
        let holds = self.intern(id, || Node::Key(name, Box::new(KeyTest::Condition(test))));
        Ok(self.all(vec![has_value, holds]))
    }
}
