//! Assuming roles, with each session that policies can tell apart.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use tidegate_base::AccountId;
use tidegate_policy::{
    PrincipalKind,
    global_keys::{self, REQUEST_TAG},
    iam_arn,
};

use super::{Hints, Hop, Scope};
use crate::{
    escalation::{
        Call, ConditionKind, NEW_NAME,
        engine::Engine,
        permit::{Attempt, Permit},
        world::{Entity, Identity, Origin, Session, StepAction},
    },
    glob::Glob,
};

impl Engine<'_> {
    pub(super) fn role_hops(&self, actor: &Identity, scope: Scope<'_>) -> Vec<Hop> {
        let roles = match scope {
            Scope::Input => self.assumable_roles(actor),
            Scope::Altered(entities) => entities.iter().collect(),
        };
        self.meter.spend(roles.len() / 16);
        let is_named = |role: &&Rc<Entity>| {
            let mut statements = role.trust.iter().flat_map(|trust| trust.statements());
            statements.any(|s| s.compiled.match_principal(&actor.principal, false).is_some())
        };
        roles.into_iter().filter(is_named).flat_map(|role| self.assume(actor, role)).collect()
    }

    /// Returns a superset of the input's roles that `actor` can assume.
    pub(super) fn assumable_roles<'e>(&'e self, actor: &'e Identity) -> Vec<&'e Rc<Entity>> {
        let mut roles: Vec<_> = self.accounts.naming(&actor.principal).collect();
        roles.extend(self.accounts.trusting("*"));
        let patterns = self.allowed_patterns(actor, "sts:AssumeRole");
        if !patterns.is_empty() {
            let trusting = self.accounts.trusting(actor.entity.account.as_str());
            let is_allowed =
                |r: &&Rc<Entity>| patterns.iter().any(|p| self.meter.matches(p, &r.arn));
            if self.meter.spend(trusting.len() * patterns.len() / 16) {
                roles.extend(trusting.iter().filter(is_allowed));
            }
        }
        if actor.principal.kind == PrincipalKind::Federated {
            // STS accepts a provider only for the roles of the provider's account.
            let account = AccountId::in_arn(&actor.entity.arn);
            roles.retain(|role| account.is_none_or(|account| account == role.account));
        }
        let distinct: BTreeMap<_, _> = roles.into_iter().map(|role| (&role.arn, role)).collect();
        distinct.into_values().collect()
    }

    /// Returns the request to assume `role`, with the attributes that the new session inherits.
    pub(crate) fn assume_request<'r>(actor: &Identity, role: &'r Entity) -> Attempt<'r> {
        let action = match actor.principal.kind {
            PrincipalKind::Federated if iam_arn::has_type(&actor.entity.arn, "saml-provider") => {
                "sts:AssumeRoleWithSAML"
            }
            PrincipalKind::Federated => "sts:AssumeRoleWithWebIdentity",
            _ => "sts:AssumeRole",
        };
        let mut attempt = Attempt::on(action, role);
        if let Some(inherited) = &actor.session.source_identity {
            attempt = attempt.with("sts:SourceIdentity", Some(inherited));
        }
        // An inherited tag cannot be set again.
        for key in actor.session.transitive_tags.keys() {
            attempt = attempt.with(&global_keys::tag_key(REQUEST_TAG, key), None);
        }
        attempt
    }

    /// Returns a hop to a plain session of `role`, and to each session that may be allowed more.
    fn assume(&self, actor: &Identity, role: &Rc<Entity>) -> Vec<Hop> {
        let attempt = Self::assume_request(actor, role);
        let Some(plain) = self.permit(actor, &attempt) else { return Vec::new() };
        let Some(session) = self.identity(role, Origin::Assumed.into()) else { return Vec::new() };
        let mut hints = self.principal_hints(&session).clone();
        let tagging = StepAction::new("sts:TagSession");
        if role.trust.iter().all(|trust| trust.allowed.contains(&tagging) == Some(false)) {
            hints.remove_tags();
        }
        let permits = [plain].into_iter().chain(self.follow_hints(actor, &attempt, &hints));
        permits.filter_map(|permit| self.session_hop(actor, role, permit, &hints)).collect()
    }

    /// Turns an allowed request into a hop. The session keeps its name only if `hints` ask for one.
    fn session_hop(
        &self,
        actor: &Identity,
        role: &Rc<Entity>,
        Permit { mut step, values, .. }: Permit,
        hints: &Hints,
    ) -> Option<Hop> {
        let tags = values.tags();
        let name = values.get("sts:RoleSessionName");
        let is_transitive = values.get("sts:TransitiveTagKeys").is_some();
        let transitive = if is_transitive { tags.clone() } else { BTreeMap::new() };

        let inherited = || actor.session.transitive_tags.clone().into_iter();
        let mut session = Session {
            origin: Origin::Assumed,
            name: name.filter(|name| hints.has_session_name() && *name != NEW_NAME).cloned(),
            source_identity: values.get("sts:SourceIdentity").cloned(),
            tags: inherited().chain(tags.clone()).collect(),
            transitive_tags: inherited().chain(transitive.clone()).collect(),
        };
        if actor.principal.kind == PrincipalKind::Federated {
            session.origin = Origin::Unknown;
            let text = format!("a token or assertion that {} accepts", actor.entity.arn);
            step.conditions.push(ConditionKind::Federation.needs(text));
        } else if actor.home.is_none() {
            step.conditions.push(ConditionKind::OutsideAccount.needs(match &*actor.entity.arn {
                "*" => "credentials in any other account".to_owned(),
                _ => format!("credentials and permission in account {}", actor.entity.account),
            }));
        }
        let call = Call::AssumeRole {
            session_name: name.map_or(NEW_NAME, String::as_str).to_owned(),
            external_id: values.get("sts:ExternalId").cloned(),
            source_identity: session.source_identity.clone(),
            tags,
            transitive_tag_keys: transitive.into_keys().collect(),
        };
        Self::hop(vec![step.calling(call)], self.identity(role, session))
    }

    /// Returns patterns for the roles outside the input that the actor may be able to assume.
    pub(crate) fn unexamined_roles(&self, actor: &Identity) -> BTreeSet<String> {
        if !actor.may("sts:AssumeRole") || !self.meter.poll() {
            return BTreeSet::new();
        }
        let is_outside = |pattern: &str| {
            let is_read = AccountId::in_arn(pattern).is_some_and(|id| self.account(id).is_some());
            if actor.home.is_none() || is_read {
                return false;
            }
            pattern == "*"
                || pattern.contains(":role/")
                || Glob::new(pattern).intersects(&Glob::new("arn:aws:iam::????????????:role/*"))
        };
        let patterns = self.allowed_patterns(actor, "sts:AssumeRole").into_iter();
        let patterns = patterns.take_while(|pattern| self.meter.tick(128 * pattern.len()));
        patterns.filter(|pattern| is_outside(pattern)).map(Into::into).collect()
    }
}
