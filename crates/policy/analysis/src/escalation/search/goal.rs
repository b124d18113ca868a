//! Tests whether credentials meet the goal as they are. If so, the *end* of a path is a request
//! that shows it.

use std::{borrow::Cow, sync::Arc};

use tidegate_base::AccountId;
use tidegate_policy::{
    Action, CompiledPolicy, PolicyKind, PolicySet, Request, StatementEffect, catalog,
    internals::{CompiledStatement, simulated_context},
};

use crate::{
    escalation::{
        Condition, ConditionKind, Goal, Limit, Step,
        engine::{Engine, Meter},
        permit::{Attempt, Owner, Permit, Target, example, is_environment},
        steps::most_certain,
        world::{Account, Entity, Identity, Kind, Memo, Policy, PolicyStatement, StepAction},
    },
    glob::Glob,
    reachability::{
        Caller, CallerKind, Outcome, Unknowns,
        documents::DocumentCache,
        prove::{Budget, Query},
        simplify::{Simplifier, allows_everything, has_deny},
    },
};

/// Actions that an administrator has unless an SCP denies them.
pub(super) const PROBES: [&str; 5] =
    ["iam:PutRolePolicy", "iam:CreateUser", "ec2:RunInstances", "s3:GetObject", UNLISTED_ACTION];
/// An action that no policy lists.
pub(super) const UNLISTED_ACTION: &str = "any:Thing";
/// The reference for administrator access. `NotAction` never allows Tidegate's own actions.
const ALL_OF_AWS: &str =
    r#"{"Statement": {"Effect": "Allow", "NotAction": "tidegate:*", "Resource": "*"}}"#;
/// The work that one proof is charged.
const PROOF_WORK: usize = 2_000;

impl Engine<'_> {
    /// Returns the end of a path if `caller` meets the goal, in whichever account.
    pub(super) fn end<'i>(&self, caller: &'i Identity) -> Option<&'i Step> {
        let home = caller.home.as_ref()?;
        self.memoize(&caller.end, || match &self.options.goal {
            Goal::Administrator => self.has_everything(caller, home),
            Goal::Access { action, resource } => self.has_access(caller, action, resource),
            Goal::Principals(arns) => {
                let entity = &caller.entity;
                let is_listed =
                    entity.groups.iter().chain([&entity.arn]).any(|arn| arns.contains(&**arn));
                is_listed.then(|| Step { actor: entity.arn.to_string(), ..Step::default() })
            }
        })
    }

    /// Returns the cached result of a test of the goal, and records the limit that it met.
    pub(super) fn memoize<'m, T>(
        &self,
        memo: &'m Memo<T>,
        test: impl FnOnce() -> Option<T>,
    ) -> Option<&'m T> {
        if memo.get().is_none() && !self.meter.is_spent() {
            // Other searches share the result, so it must not depend on renaming.
            let aliases = self.aliases.take();
            let (end, limit) = self.meter.observe(test);
            self.aliases.replace(aliases);
            if !self.meter.is_spent() {
                memo.get_or_init(|| (end.map(Box::new), limit));
            }
        }
        let (end, limit) = memo.get()?;
        if let Some(limit) = limit {
            self.meter.record(limit.clone());
        }
        end.as_deref()
    }

    /// Returns `true` if the goal lists a group of `home`.
    pub(crate) fn has_goal_group(&self, home: &Account) -> bool {
        let Goal::Principals(arns) = &self.options.goal else { return false };
        let prefix = home.arn(Kind::Group, "");
        arns.range(prefix.clone()..).next().is_some_and(|arn| arn.starts_with(&prefix))
    }

    /// Returns `false` if `statement` covers neither the action of a step nor that of the goal.
    pub(crate) fn is_relevant(&self, statement: PolicyStatement<'_>) -> bool {
        if !statement.actions.is_empty() || self.may_cover_service_write(statement) {
            return true;
        }
        let Goal::Access { action, .. } = &self.options.goal else { return false };
        let goal = Glob::new(&action.to_ascii_lowercase());
        statement.compiled.actions.negated || !overlapping(statement, &goal, &self.meter).is_empty()
    }

    fn has_access(&self, caller: &Identity, action: &str, resource: &str) -> Option<Step> {
        let actions = self.sample_actions(caller, action);
        let steps = actions.iter().filter_map(|a| self.permit_action(caller, a, resource));
        most_certain(steps, Step::is_certain)
            .or_else(|| actions.iter().find_map(|a| self.permit_elsewhere(caller, a, resource)))
    }

    /// Finds a request for another account's resource, if the goal leaves the owner open.
    fn permit_elsewhere(&self, caller: &Identity, action: &str, resource: &str) -> Option<Step> {
        let is_open = self.options.account.is_none() && AccountId::in_arn(resource).is_none();
        // Roles in other accounts are either in the input or listed as not examined.
        if !is_open || is_assume(action) || !caller.depends_on_owner() {
            return None;
        }
        let mut step = self.permit_owned(caller, action, resource, Owner::Other)?;
        let text = "a resource in another account, with an Allow in its policy";
        step.conditions.push(ConditionKind::Data.needs(text));
        Some(step)
    }

    /// Returns `true` if only the SCPs or RCPs may keep `caller` from the access that is sought.
    pub(super) fn has_blocked_access(&self, caller: &Identity) -> bool {
        let Goal::Access { action, resource } = &self.options.goal else { return false };
        let free = Identity::external((*caller.entity).clone(), caller.principal.clone());
        self.sample_actions(caller, action).iter().any(|action| {
            self.permit_owned(&free, action, resource, Owner::Departed).is_some()
                && self.permit_any(caller, action, resource).is_none()
        })
    }

    /// Returns actions that match the pattern `action`, one for each way to match the policies.
    fn sample_actions(&self, caller: &Identity, action: &str) -> Vec<String> {
        if !action.contains(['*', '?']) {
            return vec![action.to_owned()];
        }
        let within = if action == "*" { "*:*".to_owned() } else { action.to_ascii_lowercase() };
        let glob = Glob::new(&within);
        let statements = caller.binding_policies().flat_map(|policy| policy.statements());
        let samples =
            self.samples(statements.flat_map(|s| overlapping(s, &glob, &self.meter)), &within);
        samples.iter().filter(|action| Action::parse(action).is_ok()).cloned().collect()
    }

    /// Finds an allowed request for `action` on a resource that matches the pattern `resource`.
    fn permit_action(&self, caller: &Identity, action: &str, resource: &str) -> Option<Step> {
        let home = caller.home.as_ref()?;
        if is_assume(action) {
            return self.permit_assuming(caller, action, resource);
        }
        let other_owner = AccountId::in_arn(resource).filter(|owner| *owner != home.id);
        if other_owner.is_some_and(|owner| self.account(owner).is_some()) {
            return None;
        }

        let Some(entity) = home.entities.get(resource) else {
            let mut step = self.permit_any(caller, action, resource)?;
            if let Some(owner) = other_owner {
                let text = format!("an Allow in the resource's policy in account {owner}");
                step.conditions.push(ConditionKind::Data.needs(text));
            }
            return Some(step);
        };
        // The entity's tags are known, but the call's other arguments are not.
        self.permit_on_entity(caller, action, entity).or_else(|| {
            let step = self.permit_any(caller, action, resource)?;
            let assumes_tags = step.context.keys().any(|key| key.contains(":resourcetag/"));
            (!step.is_certain() && !assumes_tags).then_some(step)
        })
    }

    /// Finds an allowed request to assume a role of the input that matches `pattern`.
    fn permit_assuming(&self, caller: &Identity, action: &str, pattern: &str) -> Option<Step> {
        let accounts = self.accounts.by_id.values();
        let roles = accounts.flat_map(|account| account.candidates(Kind::Role, pattern));
        let roles = roles.filter(|role| self.meter.matches(pattern, &role.arn));
        let steps = roles.filter_map(|role| {
            let step = self.permit_on_entity(caller, action, role)?;
            if let Some(problem) = &role.trust.as_ref()?.problem {
                self.meter.record(Limit::Unreadable(problem.clone()));
                return None;
            }
            Some(step)
        });
        most_certain(steps, Step::is_certain)
    }

    fn permit_on_entity(&self, caller: &Identity, action: &str, entity: &Entity) -> Option<Step> {
        let Permit { mut step, values, .. } = self.permit(caller, &Attempt::on(action, entity))?;
        // The last request has no call that could carry its arguments.
        if !step.conditions.contains(&Condition::hidden()) {
            for (key, value) in values.0 {
                step.context.insert(key.to_ascii_lowercase(), value);
            }
        }
        Some(step)
    }

    /// Finds a context in which `caller` is allowed everything that the SCPs leave open.
    ///
    /// Sample requests dismiss most principals and determine the context, such as MFA. A
    /// proof then covers all other requests.
    fn has_everything(&self, caller: &Identity, home: &Account) -> Option<Step> {
        let open = home.open_actions.get_or_init(|| open_actions(home, &self.meter));
        if !open.iter().all(|action| caller.may(action)) {
            return None;
        }

        let mut probes: Vec<_> =
            open.iter().map(|a| (StepAction::new(a), "*".to_owned())).collect();
        let statements = caller.entity.policies().flat_map(|policy| policy.statements());
        probes.extend(statements.filter_map(|statement| self.excluded(caller, home, statement)));
        let attempt = |action: &str| Attempt::new(action, Target::Everything(&probes));
        let permits = open.iter().filter_map(|action| self.permit(caller, &attempt(action)));
        let permit = most_certain(permits, |permit| permit.step.is_certain())?;
        (is_unrestricted(&caller.policies) || self.lacks_nothing(caller, home, &permit))
            .then_some(permit.step)
    }

    /// Returns a request that the SCPs leave open, and that `statement` denies or leaves out.
    fn excluded(
        &self,
        caller: &Identity,
        home: &Account,
        statement: PolicyStatement<'_>,
    ) -> Option<(Cow<'static, StepAction>, String)> {
        let actions = &statement.compiled.actions;
        let excludes_listed = statement.is_allow() == actions.negated;
        if !excludes_listed {
            return None;
        }

        let patterns = self.patterns(caller, statement.resources().first());
        let resource = match patterns.first() {
            Some(pattern) if !statement.has_not_resource() => example(pattern),
            _ => "*".to_owned(),
        };
        let action = StepAction::new(&example(actions.patterns.first()?));
        if action.action.service() == "tidegate" {
            return None;
        }

        let is_open = self.meter.evaluate(|budget| {
            is_open(home, &Request { budget, ..action.on(&resource) }, &self.meter)
        })?;
        is_open.then_some((action, resource))
    }

    /// Proves that `AdministratorAccess` would allow no more, in the context of `permit`.
    fn lacks_nothing(&self, caller: &Identity, home: &Account, permit: &Permit) -> bool {
        let mut principal = caller.principal.clone();
        principal.session = permit.session.clone().or(principal.session);
        let attempt = Attempt::new(&permit.step.action, Target::Resource("*"));
        let context = simulated_context(attempt.context(&self.context, &permit.values));
        let request = Request::new(&principal, &attempt.action.action, "*", &context);
        let mut own = Simplifier::default().resolve(&caller.policies, &request, is_environment);
        if is_unrestricted(&own) {
            return true;
        }

        own.service_control.clone_from(&home.service_control);
        let identity =
            Policy::parse(ALL_OF_AWS, PolicyKind::Identity).compiled.into_iter().collect();
        let all = PolicySet { identity, boundary: None, ..own.clone() };
        let documents = DocumentCache::new(&[&own, &all]);
        let is_role = caller.entity.kind == Kind::Role;
        let kind = if is_role { CallerKind::RoleSession } else { CallerKind::User };
        let class =
            Caller { kind, name: Arc::clone(&principal.arn), principal, open: Unknowns::Nothing };
        let query =
            Query { denied_by: Some(&own), owner: Some(home.id), ..Query::new(&documents, &all) };

        self.meter.spend(PROOF_WORK);
        let outcome = query.prove([&class.into()], &Budget::new(&|| self.meter.spend(1))).outcome();
        if outcome == Outcome::Unknown {
            self.meter.record(Limit::Work);
        }
        outcome == Outcome::Proved
    }
}

/// Returns the statement's action patterns that share an action with `glob`.
fn overlapping<'s>(statement: PolicyStatement<'s>, glob: &Glob, meter: &Meter<'_>) -> Vec<&'s str> {
    let patterns = statement.compiled.actions.patterns.iter().map(|pattern| &**pattern);
    let patterns = patterns.take_while(|p| meter.tick(4 * p.len() * glob.steps().len()));
    patterns.filter(|p| !glob.is_trivially_disjoint(p) && Glob::new(p).intersects(glob)).collect()
}

fn is_assume(action: &str) -> bool {
    action.to_ascii_lowercase().starts_with("sts:assumerole")
}

/// Returns `true` if the identity policies and the boundary allow everything, and deny nothing.
fn is_unrestricted(set: &PolicySet) -> bool {
    let allows_all =
        |policy: &Arc<CompiledPolicy>| policy.statements().iter().any(allows_everything);
    set.identity.iter().any(allows_all)
        && set.boundary.iter().all(allows_all)
        && !set.identity.iter().chain(&set.boundary).any(|policy| has_deny(policy))
}

/// Returns `true` if the SCPs allow `request` for some caller and context.
fn is_open(home: &Account, request: &Request<'_>, meter: &Meter<'_>) -> bool {
    let denies = |s: &CompiledStatement| {
        s.effect == StatementEffect::Deny
            && s.conditions.is_empty()
            && s.covers_action(request)
            && s.covers_resource(request)
    };
    let bytes: usize = home.scps.iter().map(|policy| policy.text().len()).sum();
    meter.tick(16 * bytes)
        && home.service_control.iter().all(|level| {
            level.iter().any(|policy| policy.may_allow(request))
                && !level.iter().flat_map(|policy| policy.statements()).any(denies)
        })
}

/// Returns some actions that the SCPs leave open. If there is none, nobody is an administrator.
pub(super) fn open_actions(home: &Account, meter: &Meter<'_>) -> Vec<String> {
    let is_open = |action: &String| is_open(home, &StepAction::new(action).on("*"), meter);
    let usual: Vec<String> = PROBES.map(str::to_owned).into_iter().filter(is_open).collect();
    if !usual.is_empty() {
        return usual;
    }

    // The SCPs allow only what they list, in an `Allow` or in the `NotAction` of a `Deny`.
    let statements = home.scps.iter().flat_map(|policy| policy.statements());
    let listing = statements.filter(|s| s.is_allow() != s.compiled.actions.negated);
    let patterns = listing.flat_map(|s| &s.compiled.actions.patterns).filter(|p| &***p != "*");
    let actions = patterns.take_while(|_| meter.poll()).flat_map(|pattern| {
        let known = catalog::expand(pattern).first().map(ToString::to_string);
        known.into_iter().chain([example(pattern)])
    });
    actions.filter(is_open).take(PROBES.len()).collect()
}
