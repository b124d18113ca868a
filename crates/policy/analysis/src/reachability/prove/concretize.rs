//! Builds a concrete request from a candidate. This is a heuristic: it can fail, and the evaluator
//! checks its result.
//!
//! It first fixes the keys that others depend on: the caller's account and name, and the policy
//! variables. After that, every other part of the request can be solved on its own.

use std::collections::BTreeSet;

use tidegate_base::{AccountId, ArnRef};
use tidegate_policy::{
    Action, Context, Principal, PrincipalKind, Request, TagKeyCase, Value, internals::Key,
};

use super::{
    Budget, CallerClass, Exhausted, Query,
    callers::entity_name,
    circuit::Circuit,
    keys::{self, Constraint, Domain, KeyTest, Solution, fixed_text},
    patterns::{Pattern, Requirements, Subject, Valuation, key_name},
    search::Candidate,
};
use crate::reachability::{
    dimension::{Dimension, DimensionValue},
    known::Unknowns,
    references::is_resource_organization,
    witness::{BaseRequest, Witness},
};

/// Maximum combinations of values tried for one candidate.
const ATTEMPTS_MAX: usize = 64;
/// Maximum number of keys that are fixed first, which bounds the stack.
const VARIABLES_MAX: usize = 32;
/// The steps that building and confirming a request takes, apart from the policies' size.
const WITNESS_STEPS: usize = 1_000;

/// Returns a request that meets `query`, if one can be built from `candidate`.
pub(super) fn concretize(
    query: &Query<'_>,
    class: &CallerClass,
    circuit: &Circuit<'_>,
    candidate: &Candidate<'_>,
    budget: &Budget<'_>,
) -> Result<Option<Witness>, Exhausted> {
    let mut builder = Concretizer { query, class, circuit, candidate, budget, attempts: 0 };
    let resources =
        candidate.patterns.values().flat_map(|all| all.matches.iter().chain(&all.avoids));
    let mut variables: BTreeSet<&str> =
        resources.flat_map(|pattern| pattern.variables()).map(|(name, _)| name).collect();
    let tests = candidate.keys.values().flatten().filter_map(|constraint| constraint.condition());
    variables.extend(tests.flat_map(|test| &test.variables).map(String::as_str));

    let account = key_name(&Key::PrincipalAccount);
    let username = key_name(&Key::Username);
    let mut order = Vec::new();
    if class.caller.open == Unknowns::Account {
        order.push(account.as_str());
    }
    if variables.contains(&*username) || candidate.keys.contains_key(&*username) {
        order.push(username.as_str());
    }
    order.extend(variables);
    if order.len() > VARIABLES_MAX {
        return Ok(None);
    }
    builder.fix(&order, &circuit.known)
}

struct Concretizer<'a> {
    query: &'a Query<'a>,
    class: &'a CallerClass,
    circuit: &'a Circuit<'a>,
    candidate: &'a Candidate<'a>,
    budget: &'a Budget<'a>,
    attempts: usize,
}

impl Concretizer<'_> {
    /// Tries values for each key in `order` that is not fixed yet.
    fn fix(&mut self, order: &[&str], fixed: &Valuation) -> Result<Option<Witness>, Exhausted> {
        let Some((name, rest)) = order.split_first() else {
            self.attempts += 1;
            return self.complete(fixed.clone());
        };
        if fixed.contains_key(*name) {
            return self.fix(rest, fixed);
        }
        for value in self.options(name, fixed)? {
            if self.attempts > ATTEMPTS_MAX {
                break;
            }
            let mut fixed = fixed.clone();
            fixed.insert((*name).to_owned(), value);
            if let Some(witness) = self.fix(rest, &fixed)? {
                return Ok(Some(witness));
            }
        }
        Ok(None)
    }

    fn constraints(&self, name: &str) -> &[Constraint<'_>] {
        self.candidate.keys.get(name).map_or(&[], Vec::as_slice)
    }

    fn domain(&self, name: &str, fixed: &Valuation) -> Domain {
        Domain::new(name, self.class, fixed, self.circuit.set_keys)
    }

    /// Returns a single value that the key can have.
    fn some_value(&self, name: &str, fixed: &Valuation) -> Result<Option<String>, Exhausted> {
        if fixed.contains_key(name) {
            return Ok(fixed_text(fixed, &Key::new(name)).map(str::to_owned));
        }
        let has_value = Constraint { test: &KeyTest::HasValue, holds: true };
        let constraints = [self.constraints(name), &[has_value]].concat();
        Ok(match keys::solve(&constraints, &self.domain(name, fixed), fixed, self.budget)? {
            Solution::Found(Some(Value::One(text)), _) => Some(text),
            _ => None,
        })
    }

    /// Returns the value of a key for the member that represents the class.
    fn representative_value(&self, name: &str) -> Option<String> {
        let action = Action::placeholder();
        let context = Context::default();
        let request = Request::new(&self.class.caller.principal, &action, "*", &context);
        let text = Key::new(name).single(&request)?;
        Some(text.strip_suffix('*').map_or(text.to_owned(), |id| format!("{id}any-session")))
    }

    /// Returns values of `name` that agree with the caller's ARN or unique ID.
    fn values_from_caller(&self, name: &str, fixed: &Valuation) -> Result<Vec<String>, Exhausted> {
        let mut texts = Vec::new();
        for source in self.candidate.keys.keys() {
            if !matches!(Key::new(source), Key::PrincipalArn | Key::UserId) {
                continue;
            }
            let text = self.some_value(source, fixed)?.unwrap_or_default();
            match Key::new(name) {
                Key::PrincipalAccount => texts.extend(text.split(':').map(str::to_owned)),
                Key::Username => texts.extend(text.rsplit('/').next().map(str::to_owned)),
                _ => {}
            }
        }
        Ok(texts)
    }

    /// Returns values of the variable `name` with which the patterns that use it may match.
    fn values_from_patterns(
        &self,
        name: &str,
        fixed: &Valuation,
    ) -> Result<Vec<String>, Exhausted> {
        let mut texts = Vec::new();
        if let Some(resource) = self.text(Subject::Resource, fixed)? {
            for pattern in self.candidate.patterns.values().flat_map(|all| &all.matches) {
                texts.extend(pattern.captures(name, &resource, self.budget)?);
            }
        }
        for (key, constraints) in &self.candidate.keys {
            let tests = constraints.iter().filter_map(|constraint| constraint.condition());
            for test in tests.filter(|test| test.variables.contains(name)) {
                let text = self.some_value(key, fixed)?.unwrap_or_default();
                for pattern in &test.patterns {
                    texts.extend(pattern.captures(name, &text, self.budget)?);
                }
            }
        }
        Ok(texts)
    }

    /// Returns the values to try for a key that others depend on.
    fn options(&self, name: &str, fixed: &Valuation) -> Result<Vec<Option<Value>>, Exhausted> {
        let mut texts: Vec<String> = self.representative_value(name).into_iter().collect();
        texts.extend(self.some_value(name, fixed)?);
        texts.extend(self.values_from_caller(name, fixed)?);
        texts.extend(self.values_from_patterns(name, fixed)?);
        texts.extend(["y", "888888888888"].map(str::to_owned));
        self.budget.spend(texts.len().saturating_mul(WITNESS_STEPS))?;

        let domain = self.domain(name, fixed);
        let mut seen = BTreeSet::new();
        texts.retain(|text| domain.contains(text) && seen.insert(text.clone()));
        let mut values: Vec<_> = texts.into_iter().map(|text| Some(Value::One(text))).collect();
        if domain.is_optional() {
            values.push(None);
        }
        if Context::is_tag_key(name) {
            values.push(Some(Value::Many(vec!["x".to_owned(), "y".to_owned()])));
        }
        let constraints = self.constraints(name);
        values.retain(|value| {
            constraints.iter().all(|constraint| constraint.admits(value.as_ref(), fixed, None))
        });
        Ok(values)
    }

    /// Returns an action or a resource that meets the candidate's patterns.
    fn text(&self, subject: Subject, fixed: &Valuation) -> Result<Option<String>, Exhausted> {
        let none = Requirements::default();
        let all = self.candidate.patterns.get(&subject).unwrap_or(&none);
        self.budget.spend(all.matches.iter().chain(&all.avoids).map(|p| p.len()).sum())?;
        let matches: Option<Vec<Pattern>> =
            all.matches.iter().map(|p| p.substitute(fixed)).collect();
        let Some(matches) = matches else { return Ok(None) };
        let avoids: Vec<Pattern> = all.avoids.iter().filter_map(|p| p.substitute(fixed)).collect();
        let all =
            Requirements { matches: matches.iter().collect(), avoids: avoids.iter().collect() };
        all.solve(subject, true, self.budget)
    }

    /// Solves the keys that are not fixed, and builds and confirms the request.
    fn complete(&self, mut values: Valuation) -> Result<Option<Witness>, Exhausted> {
        self.budget.spend(WITNESS_STEPS + self.circuit.nodes.len())?;
        // Set if a value works only where tag keys ignore case, as they do in IAM.
        let mut is_iam = false;
        for (name, constraints) in &self.candidate.keys {
            if values.contains_key(*name) {
                continue;
            }
            let domain = self.domain(name, &values);
            let usual = self.representative_value(name).filter(|text| domain.contains(text));
            let usual = usual.map(Value::One);
            let value = if usual.is_some()
                && constraints
                    .iter()
                    .all(|constraint| constraint.admits(usual.as_ref(), &values, None))
            {
                usual
            } else {
                let solution = keys::solve(constraints, &domain, &values, self.budget)?;
                // Only some resource types have distinct tag keys, and the resource is arbitrary.
                let Solution::Found(value, case @ (None | Some(TagKeyCase::Ignored))) = solution
                else {
                    return Ok(None);
                };
                is_iam |= case.is_some();
                value
            };
            values.insert((*name).to_owned(), value);
        }

        let action = self.text(Subject::Action, &values)?;
        let resource = self.text(Subject::Resource, &values)?;
        let Some(action) = action.and_then(|text| Action::parse(&text).ok()) else {
            return Ok(None);
        };
        if is_iam && !matches!(action.service(), "iam" | "sts") {
            return Ok(None);
        }
        let Some(resource) = resource else { return Ok(None) };
        let Some(principal) = principal(self.class, &values) else { return Ok(None) };

        let Query { owner, policy_must_allow, .. } = *self.query;
        let base =
            BaseRequest { principal, action, resource, resource_account: owner, policy_must_allow };
        // The other known keys are derived from `base`.
        values.retain(|name, _| {
            !self.circuit.known.contains_key(name) || self.query.is_resource_fact(&Key::new(name))
        });
        let mut witness = with_values(&base, &values);
        witness.has_boundary = self.class.has_boundary;
        if is_iam {
            witness.context.mark_iam_tag_keys(TagKeyCase::Ignored);
        }
        Ok(self.query.confirms(&witness).then_some(witness))
    }
}

/// Returns the member of `class` that has the given keys, apart from its tags, organization and
/// session. Returns `None` if its name would be invalid.
fn principal(class: &CallerClass, values: &Valuation) -> Option<Principal> {
    let usual = &class.caller.principal;
    let text = |key| fixed_text(values, &key);
    if usual.kind == PrincipalKind::Service {
        let name = text(Key::PrincipalServiceName).or(text(Key::PrincipalServiceNames));
        return Some(name.map_or_else(|| usual.clone(), Principal::service));
    }
    let Some(account) = usual.account else { return Some(usual.clone()) };
    if class.caller.open <= Unknowns::Session {
        return Some(usual.clone());
    }

    let account = text(Key::PrincipalAccount).map_or(Some(account), |text| text.parse().ok())?;
    let user_id = text(Key::UserId).unwrap_or(&usual.user_id);
    let (id, session) = user_id.split_once(':').unwrap_or((user_id, ""));
    let arn = text(Key::PrincipalArn);
    let (path, name) = entity_name(arn.unwrap_or(&usual.principal_arn)).unwrap_or_default();
    let name = text(Key::Username).unwrap_or(&name);
    if !name.chars().all(|c| c.is_ascii_alphanumeric() || "+=,.@_-".contains(c)) {
        return None;
    }

    let principal = match usual.kind {
        PrincipalKind::User => Principal::user(account, &path, name, id),
        PrincipalKind::AssumedRole => Principal::role_session(account, &path, name, id, session),
        PrincipalKind::FederatedUser => {
            let (path, issuer) = entity_name(&usual.entity_arn)?;
            let session = if arn.is_some() { name } else { session };
            Principal::federated_user(account, &path, &issuer, &usual.entity_id, session)
        }
        _ => Principal::root(account),
    };
    Some(Principal {
        tags: usual.tags.clone(),
        organization: usual.organization.clone(),
        session: usual.session.clone(),
        canonical_user_id: usual.canonical_user_id.clone(),
        ..principal.in_partition(ArnRef::parse(&usual.arn)?.partition)
    })
}

/// Builds the request in which the keys other than the caller's names have the given values.
fn with_values(base: &BaseRequest, values: &Valuation) -> Witness {
    let mut settings = Vec::new();
    for (name, value) in values {
        let dimension = match Key::new(name) {
            Key::Session(name) => Dimension::Session(name),
            Key::PrincipalTag(tag) => Dimension::PrincipalTag(tag),
            Key::Context(name)
            | Key::ResourceTag(name)
            | Key::ResourceOrgId(name)
            | Key::ResourceOrgPaths(name)
            | Key::CalledViaFirst(name)
            | Key::CalledViaLast(name) => Dimension::Context(name),
            _ => continue,
        };
        settings.extend(value.clone().map(|value| match value {
            Value::One(text) => (dimension, DimensionValue::One(text)),
            Value::Many(texts) => (dimension, DimensionValue::Many(texts)),
        }));
    }

    let path = fixed_text(values, &Key::PrincipalOrgPaths);
    if let Some(id) = fixed_text(values, &Key::PrincipalOrgId).or_else(|| path?.split('/').next()) {
        let path = path.map_or_else(|| format!("{id}/r-root/"), str::to_owned);
        settings.push((Dimension::Organization, DimensionValue::Many(vec![id.to_owned(), path])));
    }

    let mut witness = base.with_assignment(&settings.iter().map(|(d, value)| (d, value)).collect());
    if base.resource_account.is_none() {
        let owner = fixed_text(values, &Key::ResourceAccount);
        witness.owner = owner.and_then(|text| text.parse().ok());
        // Only a resource in another account can be in another organization.
        if witness.owner.is_none()
            && values.keys().any(|name| is_resource_organization(&Key::new(name)))
        {
            witness.owner = AccountId::from_u64(888_888_888_888).ok();
        }
    }
    witness
}
