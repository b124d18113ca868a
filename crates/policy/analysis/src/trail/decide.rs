//! Applies the values in an event to the old and the new formula, and compares what remains.
//!
//! A formula is built from *literals*, each of which is one condition or one resource pattern of a
//! statement. The literals that the event determines are replaced with their values.

use tidegate_base::AccountId;
use tidegate_policy::{
    Action, Principal, Request, SessionContext, global_keys,
    internals::{CompiledStatement, Key, Rules, Template},
};

use super::{
    OldAndNew,
    callers::LoggedCaller,
    evaluate::SymbolicDecision,
    event::Event,
    keys::KnownKeys,
    permissions::Permission,
    report::{Reason, Verdict},
    resources::Resource,
};
use crate::{
    glob::Glob,
    reachability::{
        Formula, Literal, Predicate, Unknowns,
        known::{PartialRequest, PatternMatch},
    },
    review::Placeholders,
    used_keys::{condition_keys, variables},
};

/// Maximum number of case splits in one satisfiability check.
const SPLITS_MAX: usize = 256;

/// Decides whether the new snapshot allows a permission that the old one is known to have allowed.
pub(super) fn decide(
    event: Event<'_>,
    caller: &LoggedCaller<'_>,
    permission: &Permission,
    decisions: &OldAndNew<SymbolicDecision>,
) -> Verdict {
    let OldAndNew { old, new } = decisions;
    if old.allowed == Formula::True && new.allowed == Formula::True {
        return Verdict::Unaffected;
    }
    let Ok(action) = Action::parse(&permission.action) else {
        return Verdict::Skipped(Reason::UnknownAction);
    };

    let mut keys = KnownKeys::new(event, &permission.action);
    if permission.action.starts_with("s3:") {
        keys.set("s3:ResourceAccount", old.owner.as_ref().map(AccountId::as_str));
    }
    if caller.principal.account.is_some() {
        keys.set(global_keys::USER_ID, event.identity("principalId"));
    }

    let old_principal = with_logged_session(&old.principal, &keys);
    let new_principal = with_logged_session(&new.principal, &keys);
    compare(
        &Call::new(old, &old_principal, &action, &permission.resource, &keys),
        &Call::new(new, &new_principal, &action, &permission.resource, &keys),
    )
}

/// Copies the keys that the evaluator reads from the principal, and never from the context.
fn with_logged_session(principal: &Principal, keys: &KnownKeys) -> Principal {
    let mut principal = principal.clone();
    principal.session = SessionContext::from_context(&keys.context).map(Into::into);
    if let Some(user_id) = keys.value(global_keys::USER_ID) {
        principal.user_id = user_id.into();
    }
    principal
}

fn compare(old: &Call<'_>, new: &Call<'_>) -> Verdict {
    let before = old.remaining_formula();
    let after = new.remaining_formula();

    // The call succeeded, so only the values that satisfy `before` are possible.
    let is_possible = |formula: Formula| {
        let mut splits_left = SPLITS_MAX;
        is_satisfiable(&Formula::all([before.clone(), formula]), &mut splits_left)
    };
    // The same condition can have another result if the change sets a tag or moves an account.
    let has_changed = |key: &Key| key.values(&old.request) != key.values(&new.request);

    if !is_possible(Formula::True) {
        Verdict::Skipped(Reason::DeniedBefore)
    } else if after.literals().into_iter().flat_map(literal_keys).any(has_changed) {
        Verdict::Skipped(Reason::MissingDetail)
    } else if before == after || !is_possible(after.clone().negated()) {
        Verdict::Unaffected
    } else if is_possible(after) {
        Verdict::Skipped(Reason::MissingDetail)
    } else {
        Verdict::Broken
    }
}

/// Returns `false` only if `formula` is false for all values of its literals.
fn is_satisfiable(formula: &Formula, splits_left: &mut usize) -> bool {
    let Some(&first) = formula.literals().first() else { return *formula != Formula::False };
    if *splits_left == 0 {
        return true;
    }
    *splits_left -= 1;

    for value in [true, false] {
        let simpler = formula.substitute(&|literal| (literal == first).then_some(value));
        if is_satisfiable(&simpler, splits_left) {
            return true;
        }
    }
    false
}

/// A logged call, as one of the snapshots sees it.
struct Call<'a> {
    decision: &'a SymbolicDecision,
    request: Request<'a>,
    keys: &'a KnownKeys,
    resource: &'a Resource,
}

impl<'a> Call<'a> {
    fn new(
        decision: &'a SymbolicDecision,
        principal: &'a Principal,
        action: &'a Action,
        resource: &'a Resource,
        keys: &'a KnownKeys,
    ) -> Self {
        let mut request = Request::new(principal, action, &resource.text, &keys.context);
        request.resource_account = decision.owner;
        request.resource_facts = Some(&decision.resource_facts);
        Self { decision, request, keys, resource }
    }

    /// Returns the condition for an allow, over the literals that the event leaves open.
    fn remaining_formula(&self) -> Formula {
        self.decision.allowed.substitute(&|literal| self.evaluate(literal))
    }

    /// Returns the value of a literal, if the event determines it.
    fn evaluate(&self, literal: &Literal) -> Option<bool> {
        if !literal_keys(literal).all(|key| self.is_known(key)) {
            return None;
        }
        let is_resource = matches!(literal.predicate(), Predicate::Resource { .. });
        if has_placeholder(literal) {
            // A pattern with an unknown part can be ruled out, but never confirmed.
            if !is_resource {
                return None;
            }
            let widest = widen_placeholders(&self.resource_pattern(literal)?);
            return if widest.intersects(&self.resource_glob()) { None } else { Some(false) };
        }
        if !is_resource || self.resource.is_exact {
            return Some(literal.evaluate(&self.request));
        }

        // The event has only part of the resource's ARN.
        let pattern = self.resource_pattern(literal)?;
        let resource = self.resource_glob();
        if pattern.covers(&resource) {
            Some(true)
        } else if pattern.intersects(&resource) {
            None
        } else {
            Some(false)
        }
    }

    fn resource_glob(&self) -> Glob {
        Glob::new(&self.resource.text)
    }

    /// Returns a literal's resource pattern with its variables substituted, if all have values.
    fn resource_pattern(&self, literal: &Literal) -> Option<Glob> {
        let request = PartialRequest::new(&self.request, Unknowns::Nothing);
        match request.resolve_pattern(template(literal)?) {
            PatternMatch::Exact(glob) => Some(glob),
            _ => None,
        }
    }

    /// Returns `true` if the snapshot or the event determines the key's value, or its absence.
    fn is_known(&self, key: &Key) -> bool {
        if PartialRequest::new(&self.request, self.decision.unknowns).is_known(key) {
            return true;
        }
        match key {
            Key::Session(name)
            | Key::Context(name)
            | Key::CalledViaFirst(name)
            | Key::CalledViaLast(name) => self.keys.is_known(name),
            Key::UserId => self.keys.is_known(global_keys::USER_ID),
            Key::PrincipalTag(_) => self.decision.has_known_tags,
            Key::ResourceOrgId(_) | Key::ResourceOrgPaths(_) => {
                self.decision.resource_facts.organization.is_some()
            }
            _ => false,
        }
    }
}

/// Returns `true` if a literal has a value that is known only after the change is applied.
fn has_placeholder(literal: &Literal) -> bool {
    match literal.predicate() {
        Predicate::Condition { entry, .. } => {
            entry.values.iter().any(|value| !Placeholders::is_known(value))
        }
        Predicate::Action(pattern)
        | Predicate::Resource { pattern, .. }
        | Predicate::Resolves { pattern, .. } => !Placeholders::is_known(pattern),
    }
}

/// Replaces each placeholder in `pattern` with a wildcard.
fn widen_placeholders(pattern: &Glob) -> Glob {
    let text = pattern.to_string();
    let mut widened = text.clone();
    for (placeholder, _) in Placeholders::find(&text) {
        widened = widened.replace(placeholder, "*");
    }
    Glob::new(&widened)
}

fn statement(literal: &Literal) -> Option<&CompiledStatement> {
    literal.statement.policy.statements().get(literal.statement.index)
}

/// Returns the resource pattern that a literal tests.
fn template(literal: &Literal) -> Option<&Template> {
    let rules = match literal.predicate {
        Predicate::Resource { rules, .. } => rules,
        Predicate::Resolves { .. } => Rules::Aws,
        Predicate::Action(_) | Predicate::Condition { .. } => return None,
    };
    statement(literal)?.patterns(rules).get(literal.index)
}

/// Iterates over the condition keys that a literal's value depends on.
fn literal_keys(literal: &Literal) -> impl Iterator<Item = &Key> {
    let condition = match literal.predicate {
        Predicate::Condition { .. } => {
            statement(literal).and_then(|statement| statement.conditions.get(literal.index))
        }
        _ => None,
    };
    let in_condition = condition.into_iter().flat_map(condition_keys);
    let in_pattern = variables(template(literal).map_or(&[], std::slice::from_ref));
    in_condition.chain(in_pattern)
}
