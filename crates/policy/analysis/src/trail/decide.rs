//! Applies the values in an event to the old and the new formula, and compares what remains.

use tidegate_base::AccountId;
use tidegate_policy::{
    Action, Request, SessionContext,
    internals::{Key, Rules, Template},
};

use super::{
    callers::LoggedCaller,
    event::Event,
    keys::Keys,
    permissions::Permission,
    policies::Side,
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

/// Decides whether the new side allows a permission that the old side is known to have allowed.
pub(super) fn decide(
    event: Event<'_>,
    caller: &LoggedCaller<'_>,
    Permission { action, resource, .. }: &Permission,
    sides @ [old, new]: &[Side; 2],
) -> Verdict {
    if old.allowed == Formula::True && new.allowed == Formula::True {
        return Verdict::Unaffected;
    }
    let mut keys = Keys::new(event, action);
    let owner = old.owner.filter(|_| action.starts_with("s3:"));
    keys.set("s3:ResourceAccount", owner.as_ref().map(AccountId::as_str));
    let Ok(action) = Action::parse(action) else { return Verdict::Skipped(Reason::UnknownAction) };
    let user_id = event.identity("principalId").filter(|_| caller.principal.account.is_some());
    keys.set("aws:userid", user_id);
    let session = SessionContext::from_context(&keys.context).map(Into::into);
    let principals = sides.each_ref().map(|side| {
        let mut principal = side.principal.clone();
        principal.session.clone_from(&session);
        principal.user_id = user_id.map_or(principal.user_id, Into::into);
        principal
    });
    let [old, new] = [(old, &principals[0]), (new, &principals[1])].map(|(side, principal)| {
        let mut request = Request::new(principal, &action, &resource.text, &keys.context);
        (request.resource_account, request.resource_facts) = (side.owner, Some(&side.facts));
        Call { side, request, keys: &keys, resource }
    });
    let [before, after] =
        [&old, &new].map(|call| call.side.allowed.substitute(&|literal| call.evaluate(literal)));
    // The same condition can have another result if the change sets a tag or moves an account.
    let is_changed = |key: &Key| key.values(&old.request) != key.values(&new.request);
    let is_possible =
        |after| is_satisfiable(&Formula::all([before.clone(), after]), &mut { SPLITS_MAX });
    if !is_possible(Formula::True) {
        Verdict::Skipped(Reason::DeniedBefore)
    } else if after.literals().into_iter().flat_map(literal_keys).any(is_changed) {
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
fn is_satisfiable(formula: &Formula, splits: &mut usize) -> bool {
    let Some(&first) = formula.literals().first().filter(|_| *splits > 0) else {
        return *formula != Formula::False;
    };
    *splits -= 1;
    [true, false].into_iter().any(|value| {
        is_satisfiable(&formula.substitute(&|literal| (literal == first).then_some(value)), splits)
    })
}

/// One side's view of a call.
struct Call<'a> {
    side: &'a Side,
    request: Request<'a>,
    keys: &'a Keys,
    resource: &'a Resource,
}

impl Call<'_> {
    /// Returns the value of a literal, if the event determines it.
    fn evaluate(&self, literal: &Literal) -> Option<bool> {
        let texts = match literal.predicate() {
            Predicate::Condition { entry, .. } => &entry.values[..],
            Predicate::Action(pattern)
            | Predicate::Resource { pattern, .. }
            | Predicate::Resolves { pattern, .. } => std::slice::from_ref(pattern),
        };
        if !literal_keys(literal).all(|key| self.is_known(key)) {
            return None;
        }
        let is_resource = matches!(literal.predicate(), Predicate::Resource { .. });
        let is_hidden = !texts.iter().all(|text| Placeholders::is_known(text));
        if !is_resource || self.resource.is_exact && !is_hidden {
            return (!is_hidden).then(|| literal.evaluate(&self.request));
        }
        let known = PartialRequest::new(&self.request, Unknowns::Nothing);
        let PatternMatch::Exact(mut glob) = known.resolve_pattern(template(literal)?) else {
            return None;
        };
        if is_hidden {
            let text = glob.to_string();
            let words = Placeholders::find(&text);
            glob = Glob::new(&words.fold(text.clone(), |text, (word, _)| text.replace(word, "*")));
        }
        let resource = Glob::new(&self.resource.text);
        let is_covered = !is_hidden && glob.covers(&resource);
        (is_covered || !glob.intersects(&resource)).then_some(is_covered)
    }

    fn is_known(&self, key: &Key) -> bool {
        PartialRequest::new(&self.request, self.side.open).is_known(key)
            || match key {
                Key::Session(name)
                | Key::Context(name)
                | Key::CalledViaFirst(name)
                | Key::CalledViaLast(name) => self.keys.is_known(name),
                Key::UserId => self.keys.is_known("aws:userid"),
                Key::PrincipalTag(_) => self.side.has_known_tags,
                Key::ResourceOrgId(_) | Key::ResourceOrgPaths(_) => {
                    self.side.facts.organization.is_some()
                }
                _ => false,
            }
    }
}

/// Returns the resource pattern that a literal tests.
fn template(literal: &Literal) -> Option<&Template> {
    let rules = match literal.predicate {
        Predicate::Resource { rules, .. } => rules,
        Predicate::Resolves { .. } => Rules::Aws,
        Predicate::Action(_) | Predicate::Condition { .. } => return None,
    };
    let statement = literal.statement.policy.statements().get(literal.statement.index)?;
    statement.patterns(rules).get(literal.index)
}

fn literal_keys(literal: &Literal) -> impl Iterator<Item = &Key> {
    let statement = literal.statement.policy.statements().get(literal.statement.index);
    let statement = statement.filter(|_| matches!(literal.predicate, Predicate::Condition { .. }));
    let condition = statement.and_then(|statement| statement.conditions.get(literal.index));
    let in_pattern = variables(template(literal).map_or(&[], std::slice::from_ref));
    condition.into_iter().flat_map(condition_keys).chain(in_pattern)
}
