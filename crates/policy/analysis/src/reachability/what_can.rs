//! Lists a principal's effective permissions: each grant in its policies, after applying the
//! permissions boundary, organization policies and explicit denies.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    caller::{Caller, CallerKind},
    cells::Matcher,
    documents::{DocumentCache, is_same_statement},
    formula::Formula,
    known::PartialRequest,
    symbolic::{SymbolicDecision, SymbolicRequest, evaluate_symbolic_with},
};
use crate::{
    glob::Glob,
    snapshot::{Account, Member, Unknown},
};
use tidegate_base::AccountId;
use tidegate_policy::{
    Action, ActionBlock, Context, PolicySet, Request, StatementEffect, StatementRef,
    catalog::{AccessLevel, Catalog, CatalogAction, Service},
    internals::CompiledStatement,
};

/// A permission granted on an action pattern and a resource pattern.
#[derive(Clone, Debug)]
pub struct Grant {
    /// The action pattern as written, or `*` for a `NotAction` statement.
    pub action: String,
    /// The resource pattern, with known policy variables substituted.
    pub resource: String,
    /// The condition under which the grant applies, including any excluded actions and resources.
    /// Never [`Formula::False`].
    pub when: Formula,
    /// The granting statement, or `None` for the root user's implicit permissions.
    pub statement: Option<StatementRef>,
    /// True if it applies only to other accounts' resources, which the RCPs do not govern.
    pub is_foreign: bool,
    /// The parsed `action`, in lowercase.
    action_glob: Glob,
    /// The parsed `resource`.
    resource_glob: Glob,
}

impl Grant {
    /// Returns the catalog actions that match this grant and are not excluded.
    pub fn actions<'a>(&self, catalog: &'a Catalog<'a>) -> Vec<&'a CatalogAction<'a>> {
        let all = catalog.expand(&self.action).into_iter();
        all.filter(|action| self.condition_for(action) != Formula::False).collect()
    }

    /// Returns `true` if this grant allows `request`, which must come from the analyzed principal.
    pub fn allows(&self, request: &Request<'_>) -> bool {
        let matches = |glob: &Glob, text: &str| Matcher::glob(glob).matches(text);
        let owner = request.resource_account.or_else(|| AccountId::in_arn(request.resource));
        let is_foreign = owner.is_some() && owner != request.principal.account;
        (is_foreign || !self.is_foreign)
            && matches(&self.action_glob, request.action.lower())
            && matches(&self.resource_glob, request.resource)
            && self.when.evaluate(request)
    }

    /// Returns the condition under which one action matching the pattern is granted.
    fn condition_for(&self, action: &CatalogAction) -> Formula {
        self.when.specialize_action(&action.to_string().to_ascii_lowercase())
    }
}

/// Counts of granted actions at one access level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LevelAccess {
    /// Number of actions at this level.
    pub total: usize,
    /// Number granted unconditionally on all resources.
    pub full: usize,
    /// Number granted only on some resources or under conditions.
    pub limited: usize,
}

/// Summary of the access granted to one service.
#[derive(Clone, Debug)]
pub struct ServiceAccess {
    /// The service prefix, such as `s3`.
    pub service: String,
    pub levels: BTreeMap<AccessLevel, LevelAccess>,
}

/// A principal's effective permissions.
#[derive(Clone, Debug, Default)]
pub struct WhatCan {
    /// The grants in statement order, with redundant ones removed.
    pub grants: Vec<Grant>,
    /// The services with at least one granted action, sorted by prefix.
    pub services: Vec<ServiceAccess>,
}

/// Returns the permissions that `member`'s identity-based policies grant on the account's
/// resources, after applying its permissions boundary, organization policies and explicit denies.
/// A permission that the RCPs restrict is also listed for the resources of other accounts.
///
/// Resource-based policies, including role trust policies, are not considered. Use
/// [`super::who_can()`] to analyze access to a specific resource.
///
/// # Errors
///
/// Fails if one of the member's policies is unknown.
pub fn what_can(account: &Account, member: &Member) -> Result<WhatCan, Unknown> {
    let set = account.policy_set(member, None)?;
    let documents = DocumentCache::new(&[&set]);
    let caller = Caller::from_member(member);
    let collect = |set: &PolicySet| {
        let collector = GrantCollector { set, documents: &documents, caller: &caller };
        let mut grants =
            if caller.kind == CallerKind::Root { collector.root() } else { collector.grants() };
        remove_redundant(&mut grants);
        grants
    };

    let mut grants = collect(&set);
    if !set.resource_control.is_empty() {
        let owner = |grant: &Grant| AccountId::in_arn(&grant.resource);
        grants.retain(|grant| owner(grant).is_none_or(|owner| owner == account.id));

        let mut foreign = collect(&PolicySet { resource_control: Vec::new(), ..set.clone() });
        foreign.retain(|new| {
            let is_same = |listed: &Grant| {
                listed.action == new.action
                    && listed.resource == new.resource
                    && listed.when == new.when
            };
            owner(new) != Some(account.id) && !grants.iter().any(is_same)
        });
        grants.extend(foreign.into_iter().map(|grant| Grant { is_foreign: true, ..grant }));
    }

    let services = summarize(&Catalog::new(&account.services), &grants);
    Ok(WhatCan { grants, services })
}

struct GrantCollector<'a> {
    set: &'a PolicySet,
    documents: &'a DocumentCache,
    caller: &'a Caller,
}

impl GrantCollector<'_> {
    /// Returns the root user's grant: everything that no policy restricts.
    fn root(&self) -> Vec<Grant> {
        let any = Glob::new("*");
        let when = self.evaluate(&any, &any).formula();
        if when == Formula::False {
            return Vec::new();
        }
        vec![Grant {
            action: "*".into(),
            resource: "*".into(),
            when,
            statement: None,
            is_foreign: false,
            action_glob: any.clone(),
            resource_glob: any,
        }]
    }

    fn grants(&self) -> Vec<Grant> {
        let mut all = Vec::new();
        for policy in &self.set.identity {
            for (index, statement) in policy.statements().iter().enumerate() {
                if statement.effect == StatementEffect::Allow {
                    let found = StatementRef { policy: Arc::clone(policy), index };
                    self.collect_statement(&found, statement, &mut all);
                }
            }
        }
        all
    }

    fn collect_statement(
        &self,
        statement_ref: &StatementRef,
        statement: &CompiledStatement,
        all: &mut Vec<Grant>,
    ) {
        let Some((source, _)) = self.documents.statement(statement_ref) else { return };
        let actions: Vec<&str> = match &source.actions {
            ActionBlock::Action(texts) => texts.iter().map(|text| &**text).collect(),
            ActionBlock::NotAction(_) => vec!["*"],
        };
        for action in actions {
            let pattern = Glob::new(&action.to_ascii_lowercase());
            for resource in self.resources(statement) {
                let evaluation = self.evaluate(&pattern, &resource);
                let mut grants = evaluation.grants.iter();
                let own = grants.find(|grant| is_same_statement(&grant.statement, statement_ref));
                let Some(own) = own else { continue };

                let denied = evaluation.denies.iter().map(|deny| deny.when.clone().negated());
                let when = [own.when.clone(), evaluation.limits.clone()].into_iter().chain(denied);
                let grant = Grant {
                    action: action.to_owned(),
                    resource: resource.to_string(),
                    when: Formula::all(when),
                    statement: Some(statement_ref.clone()),
                    is_foreign: false,
                    action_glob: pattern.clone(),
                    resource_glob: resource,
                };
                if grant.when != Formula::False {
                    all.push(grant);
                }
            }
        }
    }

    /// Returns the statement's resource patterns, with known policy variables substituted.
    fn resources(&self, statement: &CompiledStatement) -> Vec<Glob> {
        let listed = statement.resources.as_ref().filter(|element| !element.negated);
        let Some(element) = listed else { return vec![Glob::new("*")] };
        let action = Action::placeholder();
        let context = Context::default();
        let request = Request::new(&self.caller.principal, &action, "*", &context);
        let known = PartialRequest::new(&request, self.caller.open);
        element.patterns.iter().filter_map(|template| known.upper_bound(template)).collect()
    }

    fn evaluate(&self, action: &Glob, resource: &Glob) -> SymbolicDecision {
        let query = SymbolicRequest {
            open: self.caller.open,
            ..SymbolicRequest::new(&self.caller.principal, "*", "*")
        };
        evaluate_symbolic_with(self.documents, self.set, &query, (action, resource))
    }
}

/// Removes grants that another grant subsumes. Of two that subsume each other, keeps the first.
fn remove_redundant(grants: &mut Vec<Grant>) {
    let mut kept = Vec::new();
    for (index, grant) in grants.iter().enumerate() {
        let mut earlier = grants.iter().take(index);
        let mut later = grants.iter().skip(index + 1);
        let is_redundant = earlier.any(|other| subsumes(other, grant))
            || later.any(|other| subsumes(other, grant) && !subsumes(grant, other));
        if !is_redundant {
            kept.push(grant.clone());
        }
    }
    *grants = kept;
}

/// Returns `true` if `wide` allows every request that `narrow` allows. May return false negatives.
fn subsumes(wide: &Grant, narrow: &Grant) -> bool {
    wide.action_glob.covers(&narrow.action_glob)
        && wide.resource_glob.covers(&narrow.resource_glob)
        && (wide.when == Formula::True || wide.when == narrow.when)
}

/// Summarizes the grants by service.
fn summarize(catalog: &Catalog<'_>, grants: &[Grant]) -> Vec<ServiceAccess> {
    // Maps each granted action to whether it is granted in full.
    let mut granted: BTreeMap<(&str, &str), bool> = BTreeMap::new();
    for grant in grants {
        for action in catalog.expand(&grant.action) {
            let known = granted.get(&(action.service, action.name));
            if known == Some(&true) {
                continue;
            }
            match grant.condition_for(action) {
                Formula::False => {}
                when => {
                    let full = when == Formula::True && grant.resource == "*" && !grant.is_foreign;
                    granted.insert((action.service, action.name), full);
                }
            }
        }
    }

    let service = |service: &Service<'_>| {
        let mut levels: BTreeMap<AccessLevel, LevelAccess> = BTreeMap::new();
        for action in service.actions() {
            let level = levels.entry(action.access_level).or_default();
            level.total += 1;
            match granted.get(&(action.service, action.name)) {
                Some(true) => level.full += 1,
                Some(false) => level.limited += 1,
                None => {}
            }
        }
        let any = levels.values().any(|level| level.full + level.limited > 0);
        any.then(|| ServiceAccess { service: service.prefix.to_owned(), levels })
    };
    let mut services: Vec<ServiceAccess> = catalog.services().filter_map(service).collect();
    services.sort_by(|a, b| a.service.cmp(&b.service));
    services
}

#[cfg(test)]
mod tests;
