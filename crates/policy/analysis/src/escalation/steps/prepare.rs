//! Changes that make an entity accept a later call: its trust policy, tags and boundary, and the
//! identity providers that it trusts.

use std::{collections::BTreeSet, rc::Rc};

use tidegate_base::AccountId;
use tidegate_policy::{Principal, iam_arn};

use super::{Actor, Move, Scope};
use crate::escalation::{
    Call, ConditionKind, Step,
    engine::{Engine, Meter},
    permit::Attempt,
    world::{Account, Change, Entity, Identity, Kind, Policy, World},
};

/// The attributes of a target that the policies of held credentials ask for.
#[derive(Clone, Default)]
pub(crate) struct Demands {
    pub(super) tags: super::Hints,
    /// Patterns for the ARNs of permissions boundaries.
    pub(super) boundaries: BTreeSet<String>,
}

/// The actions on one kind of identity provider.
struct ProviderActions {
    create: &'static str,
    delete: &'static str,
    /// Each of these is enough to make the provider accept other tokens.
    updates: &'static [&'static str],
}

const SAML: ProviderActions = ProviderActions {
    create: "iam:CreateSAMLProvider",
    delete: "iam:DeleteSAMLProvider",
    updates: &["iam:UpdateSAMLProvider"],
};

const OIDC: ProviderActions = ProviderActions {
    create: "iam:CreateOpenIDConnectProvider",
    delete: "iam:DeleteOpenIDConnectProvider",
    updates: &[
        "iam:UpdateOpenIDConnectProviderThumbprint",
        "iam:AddClientIDToOpenIDConnectProvider",
    ],
};

impl Engine<'_> {
    /// Adds what the policies of `caller` ask for to `demands`. Returns `true` if any of it is new.
    pub(crate) fn add_demands(&self, demands: &mut Demands, caller: &Identity) -> bool {
        if self.meter.is_spent() {
            return false;
        }
        let size = |demands: &Demands| demands.tags.len() + demands.boundaries.len();
        let before = size(demands);
        self.meter.spend_steps(before);

        let statements = caller.binding_policies().flat_map(|policy| policy.statements());
        let relevant = statements.filter(|statement| statement.actions.has_iam_or_sts());
        for statement in relevant.take_while(|_| !self.meter.is_spent()) {
            self.add_resource_hints(&mut demands.tags, caller, statement);
            for (condition, entry) in statement.conditions() {
                if entry.key.eq_ignore_ascii_case("iam:PermissionsBoundary") {
                    let patterns = self.patterns(caller, condition.templates());
                    demands.boundaries.extend(patterns.into_iter().map(Into::into));
                }
            }
        }
        size(demands) > before
    }

    /// Returns the preparations that `actor` can make.
    pub(crate) fn preparations(
        &self,
        world: &World,
        actor: &Actor,
        demands: &Demands,
        scope: Scope<'_>,
    ) -> Vec<Move> {
        let (_, caller) = actor;
        let targets =
            |actions: &[&str], kind| self.current_targets(world, caller, actions, kind, scope);

        let mut moves = Vec::new();
        for role in targets(&["iam:UpdateAssumeRolePolicy"], Kind::Role) {
            let mut variants = world.variants(&role.arn).iter();
            if !variants.any(|known| known.has_new_trust() && known.has_same_attributes(&role)) {
                moves.extend(self.rewrite_trust(actor, &role));
            }
        }
        for user in targets(&["iam:DeleteAccessKey", "iam:DeleteLoginProfile"], Kind::User) {
            moves.extend(self.make_room(actor, &user));
        }
        for kind in [Kind::Role, Kind::User, Kind::Policy] {
            for target in targets(&[&kind.action("Tag", ""), &kind.action("Untag", "")], kind) {
                moves.extend(self.prepare_tags(actor, &target, demands));
            }
        }

        let Some(home) = &caller.home else { return moves };
        if !demands.boundaries.is_empty() {
            for kind in [Kind::Role, Kind::User] {
                let targets = targets(&[&kind.action("Put", "PermissionsBoundary")], kind);
                moves.extend(self.prepare_boundaries(world, actor, home, targets, demands));
            }
        }
        if matches!(scope, Scope::Input) {
            let providers = self.accounts.providers.iter();
            let own = providers.filter(|arn| AccountId::in_arn(arn) == Some(home.id));
            for arn in own.take_while(|_| self.meter.spend_steps(256)) {
                moves.extend(self.change_provider(actor, home, arn));
            }
        }
        moves
    }

    /// Iterates over the current forms of the [`Self::targets`] that can be modified.
    fn current_targets<'s>(
        &'s self,
        world: &'s World,
        caller: &Identity,
        actions: &[&str],
        kind: Kind,
        scope: Scope<'_>,
    ) -> impl Iterator<Item = Rc<Entity>> + use<'s> {
        let is_input = matches!(scope, Scope::Input);
        let meter: &Meter<'_> = &self.meter;
        self.targets(caller, actions, kind, scope)
            .into_iter()
            .take_while(move |_| !meter.is_spent())
            .filter(move |entity| {
                !(entity.is_protected() || is_input && world.is_replaced(&entity.arn))
            })
            .map(move |entity| if is_input { world.current(&entity) } else { entity })
    }

    /// Returns the moves that give `target` tags which held credentials, or its own trust policy,
    /// ask for.
    fn prepare_tags(
        &self,
        actor @ (_, caller): &Actor,
        target: &Entity,
        demands: &Demands,
    ) -> Vec<Move> {
        let mut hints = demands.tags.clone();
        for statement in target.trust.iter().flat_map(|trust| trust.statements()) {
            self.add_resource_hints(&mut hints, caller, statement);
        }
        self.retag(actor, target, &hints).into_iter().map(|next| next.preparing(target)).collect()
    }

    /// Returns the moves that give one of `targets` a boundary which held credentials ask for.
    fn prepare_boundaries(
        &self,
        world: &World,
        actor: &Actor,
        home: &Account,
        targets: impl Iterator<Item = Rc<Entity>>,
        demands: &Demands,
    ) -> Vec<Move> {
        let mut moves = Vec::new();
        let mut boundaries = None;
        for target in targets {
            let arns = boundaries.get_or_insert_with(|| self.demanded_boundaries(home, demands));
            for arn in arns.iter().take_while(|_| self.meter.spend_steps(256)) {
                moves.extend(self.set_boundary(world, actor, &target, arn));
            }
        }
        moves
    }

    /// Returns the ARNs of the policies that conditions on `iam:PermissionsBoundary` name.
    pub(super) fn demanded_boundaries(&self, home: &Account, demands: &Demands) -> Vec<String> {
        let patterns = &demands.boundaries;
        if self.meter.is_spent()
            || !self.meter.spend_steps(patterns.iter().map(|p| 256 + p.len()).sum())
        {
            return Vec::new();
        }
        if !patterns.iter().any(|pattern| pattern.contains(['*', '?'])) {
            return patterns.iter().cloned().collect();
        }
        let is_named =
            |arn: &String| patterns.iter().any(|pattern| self.meter.matches(pattern, arn));
        let classes = self.classes(home, patterns);
        classes
            .iter()
            .take_while(|_| !self.meter.is_spent())
            .filter(|class| class.first().is_some_and(is_named))
            .flatten()
            .cloned()
            .collect()
    }

    fn set_boundary(
        &self,
        world: &World,
        (number, actor): &Actor,
        target: &Entity,
        arn: &str,
    ) -> Option<Move> {
        if target.boundary_arn() == Some(arn) {
            return None;
        }
        let action = target.kind.action("Put", "PermissionsBoundary");
        let attempt = Attempt::on(&action, target).with("iam:PermissionsBoundary", Some(arn));
        let step = self.call(actor, &attempt, Call::PutBoundary { policy: arn.to_owned() })?;
        let grant = self.managed_grant(world, target, arn)?;
        let change = Change::Boundary(Rc::clone(&target.arn), Some(grant));
        Some(Move::new(vec![(*number, step)], change).preparing(target))
    }

    fn rewrite_trust(&self, (number, actor): &Actor, role: &Entity) -> Option<Move> {
        let permit =
            self.permit(actor, &Attempt::with_boundary("iam:UpdateAssumeRolePolicy", role))?;
        let (trust, obtains) = self.new_trust(actor, role);
        let step =
            permit.step.calling(Call::UpdateAssumeRolePolicy { document: trust.text().into() });
        let change = Change::Trust(Rc::clone(&role.arn), trust);
        Some(Move { obtains, ..Move::new(vec![(*number, step)], change).preparing(role) })
    }

    /// Returns the trust policy that `actor` writes for `role`. If naming itself is not enough, it
    /// names everyone, which includes an account of the attacker's own. It is returned too.
    pub(super) fn new_trust(
        &self,
        actor: &Identity,
        role: &Entity,
    ) -> (Rc<Policy>, Option<Rc<Identity>>) {
        let trusting = |name: &Rc<str>| {
            self.trust_policies.get(Rc::clone(name), &self.meter, || Policy::trusting(name).into())
        };
        let own = trusting(&actor.entity.arn);
        let role = Entity { trust: Some(Rc::clone(&own)), ..role.clone() };
        match self.permit(actor, &Self::assume_request(actor, &role)) {
            Some(_) => (own, None),
            None => (trusting(&"*".into()), self.any_outsider()),
        }
    }

    /// Makes a provider that a role trusts accept the attacker's tokens.
    fn change_provider(&self, (number, actor): &Actor, home: &Account, arn: &str) -> Option<Move> {
        let actions = if iam_arn::has_type(arn, "saml-provider") { &SAML } else { &OIDC };
        let blank = Entity::new(Kind::Other, home.id, arn);
        let create =
            || self.call(actor, &Attempt::on(actions.create, &blank), Call::ChangeProvider);

        let steps = if let Some(provider) = home.entities.get(arn) {
            self.edit_provider(actor, actions, provider, create)?
        } else if home.is_live {
            vec![create()?]
        } else if let Some(steps) = self.edit_provider(actor, actions, &blank, create) {
            // An export lists no providers, but one that a role trusts probably exists.
            steps
        } else {
            let mut step = create()?;
            step.conditions.push(ConditionKind::Data.needs(format!("{arn} not to exist yet")));
            vec![step]
        };
        Some(Move {
            acts: steps.into_iter().map(|step| (*number, step)).collect(),
            obtains: Some(Identity::external(blank, Principal::federated(arn))),
            ..Move::default()
        })
    }

    /// Returns the calls that update an existing provider, or else delete it and `create` another.
    fn edit_provider(
        &self,
        actor: &Identity,
        actions: &ProviderActions,
        provider: &Entity,
        create: impl Fn() -> Option<Step>,
    ) -> Option<Vec<Step>> {
        let call = |action| self.call(actor, &Attempt::on(action, provider), Call::ChangeProvider);
        match actions.updates.iter().copied().find_map(call) {
            Some(update) => Some(vec![update]),
            None => Some(vec![call(actions.delete)?, create()?]),
        }
    }
}
