//! Compiles authorization details into entities. A missing or invalid policy becomes an unreadable
//! one, so that it affects only the results that depend on it.

use core::cell::OnceCell;
use std::{collections::BTreeMap, rc::Rc, sync::Arc};

use tidegate_policy::{PolicyKind, aws_managed, iam_arn, with_rcp_full_access};

use super::{Account, Entity, Grant, Kind, Policy};
use crate::{
    escalation::{AccountInput, Limit},
    reachability::{
        AttachedPolicy, BoundaryDetail, InlinePolicy, ManagedPolicyDetail, PolicyLevels,
        RoleDetail, Tag, UserDetail,
    },
};

pub(super) struct Loader<'a> {
    by_text: BTreeMap<(PolicyKind, &'a str), Rc<Policy>>,
    should_continue: &'a dyn Fn() -> bool,
}

impl<'a> Loader<'a> {
    pub(super) fn new(should_continue: &'a dyn Fn() -> bool) -> Self {
        Self { by_text: BTreeMap::new(), should_continue }
    }

    pub(super) fn account(&mut self, input: &'a AccountInput) -> Account {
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
            open_actions: OnceCell::new(),
        };
        for policy in &input.details.policies {
            insert(self.managed_policy(&account, policy), &[], input, &mut account);
        }
        for group in &input.details.group_detail_list {
            let derived = account.arn(Kind::Group, &group.group_name);
            let arn = if group.arn.is_empty() { &derived } else { &group.arn };
            let mut entity = Entity::new(Kind::Group, input.id, arn);
            let (inline, attached) = (&group.group_policy_list, &group.attached_managed_policies);
            self.add_policies(&account, &mut entity, inline, attached, None);
            insert(entity, &[], input, &mut account);
        }
        for user in &input.details.user_detail_list {
            insert(self.user(&account, user), &user.tags, input, &mut account);
        }
        for role in &input.details.role_detail_list {
            insert(self.role(&account, role), &role.tags, input, &mut account);
        }
        for provider in input.facts.iter().flat_map(|facts| &facts.providers) {
            insert(Entity::new(Kind::Other, input.id, provider), &[], input, &mut account);
        }
        account
    }

    fn managed_policy(&mut self, account: &Account, policy: &'a ManagedPolicyDetail) -> Entity {
        let mut entity = Entity::new(Kind::Policy, account.id, &policy.arn);
        let versions = &policy.policy_version_list;
        let Some(default) = versions.iter().find(|v| v.is_default_version) else { return entity };
        let others = versions
            .iter()
            .filter(|v| !v.is_default_version && !iam_arn::is_aws_managed(&policy.arn));
        for version in [default].into_iter().chain(others) {
            let compiled = self.compile(&version.document.0, PolicyKind::Identity, &policy.arn);
            entity.versions.push((version.version_id.clone(), compiled));
        }
        entity
    }

    fn user(&mut self, account: &Account, user: &'a UserDetail) -> Entity {
        let mut entity = Entity::new(Kind::User, account.id, &user.arn);
        if !user.user_id.is_empty() {
            entity.unique_id.clone_from(&user.user_id);
        }
        let (inline, attached) = (&user.user_policy_list, &user.attached_managed_policies);
        let boundary = user.permissions_boundary.as_ref();
        self.add_policies(account, &mut entity, inline, attached, boundary);
        // A search that is stopped here reports every principal as unknown.
        for name in user.group_list.iter().take_while(|_| (self.should_continue)()) {
            if let Some(group) = account.named(Kind::Group, name) {
                entity.groups.push(Rc::clone(&group.arn));
                entity.grants.extend(group.grants.iter().cloned());
            } else {
                let holder = account.arn(Kind::Group, name);
                let policy = missing(&holder);
                entity.grants.push(Grant { holder: holder.into(), name: Rc::default(), policy });
            }
        }
        entity
    }

    fn role(&mut self, account: &Account, role: &'a RoleDetail) -> Entity {
        let mut entity = Entity::new(Kind::Role, account.id, &role.arn);
        if !role.role_id.is_empty() {
            entity.unique_id.clone_from(&role.role_id);
        }
        let (inline, attached) = (&role.role_policy_list, &role.attached_managed_policies);
        let boundary = role.permissions_boundary.as_ref();
        self.add_policies(account, &mut entity, inline, attached, boundary);
        entity.has_instance_profile = !role.instance_profile_list.is_empty();
        let trust = match &role.assume_role_policy_document {
            Some(document) => self.compile(&document.0, PolicyKind::Trust, &role.arn),
            None => missing(&format!("the trust policy of {}", role.arn)),
        };
        // The upper bound assumes that an unknown trust policy admits anyone. No path uses it.
        entity.trust = Some(match trust.problem.clone() {
            None => trust,
            problem => Rc::new(Policy { problem, is_new: false, ..Policy::trusting("*") }),
        });
        entity
    }

    fn add_policies(
        &mut self,
        account: &Account,
        entity: &mut Entity,
        inline: &'a [InlinePolicy],
        attached: &[AttachedPolicy],
        boundary: Option<&BoundaryDetail>,
    ) {
        for InlinePolicy { policy_name, policy_document } in inline {
            let policy = self.compile(&policy_document.0, PolicyKind::Identity, &entity.arn);
            entity.grants.push(Grant::new(entity, policy_name, policy));
        }
        for AttachedPolicy { policy_arn } in attached {
            entity.grants.push(Grant::new(entity, policy_arn, self.attached(account, policy_arn)));
        }
        if let Some(BoundaryDetail { permissions_boundary_arn: arn }) = boundary {
            entity.boundary = Some(Grant::new(entity, arn, self.attached(account, arn)));
        }
    }

    fn attached(&mut self, account: &Account, arn: &str) -> Rc<Policy> {
        if let Some((_, policy)) = account.entities.get(arn).and_then(|p| p.versions.first()) {
            return Rc::clone(policy);
        }
        match aws_managed::find(&arn.replacen(&account.partition, "aws", 1)) {
            Some(built_in) => self.compile(&built_in.document, PolicyKind::Identity, arn),
            None => missing(arn),
        }
    }

    fn compile(&mut self, text: &'a str, kind: PolicyKind, owner: &str) -> Rc<Policy> {
        let policy = self.by_text.entry((kind, text)).or_insert_with(|| {
            let stopped = || Policy::unreadable(Limit::Stopped.to_string());
            Rc::new(if (self.should_continue)() { Policy::parse(text, kind) } else { stopped() })
        });
        match &policy.problem {
            Some(error) => Policy::unreadable(format!("invalid policy in {owner}: {error}")).into(),
            None => Rc::clone(policy),
        }
    }
}

fn missing(name: &str) -> Rc<Policy> {
    Rc::new(Policy::unreadable(format!("{name} is not in the account details")))
}

fn insert(mut entity: Entity, tags: &[Tag], input: &AccountInput, account: &mut Account) {
    let (facts, arn) = (input.facts.as_ref(), Rc::clone(&entity.arn));
    let tags = tags.iter().chain(facts.and_then(|f| f.tags.get(&*arn)).into_iter().flatten());
    entity.tags = tags.map(|tag| (tag.key.clone(), tag.value.clone())).collect();
    entity.credentials = facts.map(|facts| facts.users.get(&*arn).copied().unwrap_or_default());
    entity.is_disabled = facts.is_some_and(|facts| facts.disabled.contains(&*arn));
    entity.is_original = true;
    // Ties between paths must not depend on the order of the input.
    entity.grants.sort_by(|a, b| (&b.holder, &a.name).cmp(&(&a.holder, &b.name)));
    entity.groups.sort();
    entity.versions.get_mut(1..).unwrap_or_default().sort_by(|a, b| a.0.cmp(&b.0));
    let entity = Rc::new(entity);
    if !iam_arn::is_aws_managed(&arn) {
        let name = entity.name().to_ascii_lowercase();
        account.by_name.insert((entity.kind, name), Rc::clone(&entity));
    }
    account.entities.insert(arn, entity);
}
