//! Derives the entities that a search can change from a snapshot's account.

use core::cell::OnceCell;
use std::{collections::BTreeMap, rc::Rc, sync::Arc};

use tidegate_policy::{CompiledPolicy, PolicyKind, PrincipalKind, iam_arn, with_rcp_full_access};

use super::{Account, Entity, Grant, Kind, Policy, Workloads};
use crate::{
    escalation::Limit,
    snapshot::{self, Attachment, Member, PolicyLevels, StoredPolicy, Unknown},
};

/// Converts accounts. Policies with the same text are summarized once, and then shared.
pub(super) struct Loader<'a> {
    by_text: BTreeMap<(PolicyKind, Option<&'a str>), Rc<Policy>>,
    should_continue: &'a dyn Fn() -> bool,
}

impl<'a> Loader<'a> {
    pub(super) fn new(should_continue: &'a dyn Fn() -> bool) -> Self {
        Self { by_text: BTreeMap::new(), should_continue }
    }

    pub(super) fn account(&mut self, input: &'a snapshot::Account) -> Account {
        let flatten = |levels: &PolicyLevels| {
            let policies = levels.iter().flatten();
            policies.map(|p| Rc::new(Policy::new(Arc::clone(p), p.document()))).collect()
        };
        let mut account = Account {
            id: input.id,
            partition: input.partition.clone(),
            organization: input.organization.clone(),
            service_control: input.service_control.clone(),
            resource_control: with_rcp_full_access(input.resource_control.clone()),
            scps: flatten(&input.service_control),
            rcps: flatten(&input.resource_control),
            is_live: input.facts.is_some(),
            is_management: input.is_management,
            is_operator: input.facts.as_ref().is_some_and(|facts| facts.is_operator),
            is_iam_delegate: input.facts.as_ref().is_some_and(|facts| facts.is_iam_delegate),
            entities: BTreeMap::new(),
            by_name: BTreeMap::new(),
            workloads: Workloads::new(input),
            open_actions: OnceCell::new(),
        };
        for (arn, versions) in &*input.managed_policies {
            let mut entity = Entity::new(Kind::Policy, input.id, arn);
            for (id, policy) in versions {
                entity
                    .versions
                    .push((id.clone(), self.policy(input, policy, PolicyKind::Identity)));
            }
            insert(entity, input, &mut account);
        }
        for group in &input.groups {
            let mut entity = Entity::new(Kind::Group, input.id, &group.arn);
            entity.grants = self.grants(input, &entity.arn, &group.policies);
            insert(entity, input, &mut account);
        }
        for member in input.members.iter().filter(|m| m.principal.kind != PrincipalKind::Root) {
            insert(self.member(input, &account, member), input, &mut account);
        }
        for provider in input.facts.iter().flat_map(|facts| &facts.providers) {
            insert(Entity::new(Kind::Other, input.id, provider), input, &mut account);
        }
        account
    }

    fn member(
        &mut self,
        input: &'a snapshot::Account,
        account: &Account,
        member: &'a Member,
    ) -> Entity {
        let kind = if member.is_any_session() { Kind::Role } else { Kind::User };
        let mut entity = Entity::new(kind, input.id, &member.arn);
        entity.unique_id = member.principal.entity_id.to_string();
        entity.has_unknown_id = member.has_unknown_id();
        entity.tags =
            member.principal.tags.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        entity.grants = self.grants(input, &entity.arn, &member.policies);
        entity.boundary = self.grants(input, &entity.arn, member.boundary.as_slice()).pop();
        entity.has_instance_profile = member.has_instance_profile;
        entity.trust = (kind == Kind::Role).then(|| self.trust(input, &member.arn));
        // A search that is stopped here reports every principal as unknown.
        let should_continue = self.should_continue;
        for group in member.groups.iter().take_while(|_| should_continue()) {
            if let Some(group) = account.entities.get(&*group.arn) {
                entity.groups.push(Rc::clone(&group.arn));
                entity.grants.extend(group.grants.iter().cloned());
            } else {
                entity.grants.extend(self.grants(
                    input,
                    &group.arn.as_str().into(),
                    &group.policies,
                ));
            }
        }
        entity
    }

    fn trust(&mut self, input: &'a snapshot::Account, role: &str) -> Rc<Policy> {
        let trust = match input.resource_policies.get(role) {
            Some(policy) => self.policy(input, policy, PolicyKind::Trust),
            None => summarize(input.trust(role)),
        };
        // The upper bound assumes that an unknown trust policy admits anyone. No path uses it.
        match trust.problem.clone() {
            None => trust,
            problem => Rc::new(Policy { problem, is_new: false, ..Policy::trusting("*") }),
        }
    }

    fn grants(
        &mut self,
        input: &snapshot::Account,
        owner: &Rc<str>,
        attachments: &'a [Attachment],
    ) -> Vec<Grant> {
        let grants = attachments.iter().map(|Attachment { name, policy }| Grant {
            owner: Rc::clone(owner),
            name: Rc::from(&**name),
            policy: self.policy(input, policy, PolicyKind::Identity),
        });
        grants.collect()
    }

    fn policy(
        &mut self,
        input: &snapshot::Account,
        stored: &'a StoredPolicy,
        kind: PolicyKind,
    ) -> Rc<Policy> {
        let key = (kind, stored.text());
        if let Some(policy) = self.by_text.get(&key) {
            return Rc::clone(policy);
        }
        if !(self.should_continue)() {
            return Rc::new(Policy::unreadable(Limit::Stopped.to_string()));
        }
        let policy =
            summarize(stored.compiled().and_then(|p| input.check_organization(p).map(|()| p)));
        // The reason why a policy is unknown names that policy, so it cannot be shared.
        if policy.problem.is_none() {
            self.by_text.insert(key, Rc::clone(&policy));
        }
        policy
    }
}

fn summarize(policy: Result<&Arc<CompiledPolicy>, Unknown>) -> Rc<Policy> {
    Rc::new(match policy {
        Ok(compiled) => Policy::new(Arc::clone(compiled), compiled.document()),
        Err(unknown) => Policy::unreadable(unknown.to_string()),
    })
}

/// Completes an entity with the facts about it, and adds it to the account.
fn insert(mut entity: Entity, input: &snapshot::Account, account: &mut Account) {
    let facts = input.facts.as_ref();
    let arn = Rc::clone(&entity.arn);
    let tags = facts.and_then(|facts| facts.tags.get(&*arn)).into_iter().flatten();
    entity.tags.extend(tags.map(|tag| (tag.key.clone(), tag.value.clone())));
    entity.credentials = facts.map(|facts| facts.users.get(&*arn).copied().unwrap_or_default());
    entity.is_disabled = facts.is_some_and(|facts| facts.disabled.contains(&*arn));
    entity.is_original = true;

    // Ties between paths must not depend on the order of the input.
    entity.grants.sort_by(|a, b| (&b.owner, &a.name).cmp(&(&a.owner, &b.name)));
    entity.groups.sort();
    entity.versions.get_mut(1..).unwrap_or_default().sort_by(|a, b| a.0.cmp(&b.0));

    let entity = Rc::new(entity);
    if !iam_arn::is_aws_managed(&arn) {
        let name = entity.name().to_ascii_lowercase();
        account.by_name.insert((entity.kind, name), Rc::clone(&entity));
    }
    account.entities.insert(arn, entity);
}
