//! Changes that make an entity accept a later call: its trust policy, tags and boundary, and the
//! identity providers that it trusts.

use std::{collections::BTreeSet, rc::Rc};

use tidegate_base::AccountId;
use tidegate_policy::{Principal, iam_arn};

use super::{Actor, Move, Scope};
use crate::escalation::{
    Call, ConditionKind,
    engine::Engine,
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

impl Engine<'_> {
    /// Adds what the policies of `holder` ask for to `demands`. Returns `true` if any of it is new.
    pub(crate) fn add_demands(&self, demands: &mut Demands, holder: &Identity) -> bool {
        if self.meter.is_spent() {
            return false;
        }
        let size = |demands: &Demands| demands.tags.len() + demands.boundaries.len();
        let before = size(demands);
        self.meter.spend_steps(before);
        let statements = holder.binding_policies().flat_map(|policy| policy.statements());
        for statement in
            statements.filter(|s| s.actions.has_iam_or_sts()).take_while(|_| !self.meter.is_spent())
        {
            self.add_resource_hints(&mut demands.tags, holder, statement);
            for (condition, entry) in statement.conditions() {
                if entry.key.eq_ignore_ascii_case("iam:PermissionsBoundary") {
                    let patterns = self.patterns(holder, condition.templates());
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
        let targets = |actions: &[&str], kind| {
            let found = self.targets(&actor.1, actions, kind, scope).into_iter();
            found.take_while(|_| !self.meter.is_spent()).filter_map(|entity| match scope {
                _ if entity.is_protected() => None,
                Scope::Input => (!world.is_replaced(&entity.arn)).then(|| world.current(&entity)),
                Scope::Altered(_) => Some(entity),
            })
        };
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
                let mut hints = demands.tags.clone();
                for statement in target.trust.iter().flat_map(|trust| trust.statements()) {
                    self.add_resource_hints(&mut hints, &actor.1, statement);
                }
                let changes = self.retag(actor, &target, &hints).into_iter();
                moves.extend(changes.map(|change| change.preparing(&target)));
            }
        }
        let Some(home) = &actor.1.home else { return moves };
        for kind in [Kind::Role, Kind::User].into_iter().filter(|_| !demands.boundaries.is_empty())
        {
            let action = kind.action("Put", "PermissionsBoundary");
            let mut boundaries = None;
            for target in targets(&[&action], kind) {
                for arn in boundaries.get_or_insert_with(|| self.demanded_boundaries(home, demands))
                {
                    if !self.meter.spend_steps(256) {
                        break;
                    }
                    moves.extend(self.set_boundary(
                        world,
                        actor,
                        &Attempt::on(&action, &target),
                        arn,
                    ));
                }
            }
        }
        if matches!(scope, Scope::Input) {
            let own =
                self.accounts.providers.iter().filter(|p| AccountId::in_arn(p) == Some(home.id));
            let own = own.take_while(|_| self.meter.spend_steps(256));
            moves.extend(own.filter_map(|arn| self.change_provider(actor, home, arn)));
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
        actor: &Actor,
        attempt: &Attempt<'_>,
        arn: &str,
    ) -> Option<Move> {
        let target = attempt.entity().filter(|target| target.boundary_arn() != Some(arn))?;
        let attempt = attempt.clone().with("iam:PermissionsBoundary", Some(arn));
        let step = self.call(&actor.1, &attempt, Call::PutBoundary { policy: arn.to_owned() })?;
        let grant = self.managed_grant(world, target, arn)?;
        let change = Change::Boundary(Rc::clone(&target.arn), Some(grant));
        Some(Move::new(vec![(actor.0, step)], change).preparing(target))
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
        let (create, delete, updates): (_, _, &[_]) = if iam_arn::has_type(arn, "saml-provider") {
            ("iam:CreateSAMLProvider", "iam:DeleteSAMLProvider", &["iam:UpdateSAMLProvider"])
        } else {
            (
                "iam:CreateOpenIDConnectProvider",
                "iam:DeleteOpenIDConnectProvider",
                &[
                    "iam:UpdateOpenIDConnectProviderThumbprint",
                    "iam:AddClientIDToOpenIDConnectProvider",
                ],
            )
        };
        let (existing, blank) = (home.entities.get(arn), Entity::new(Kind::Other, home.id, arn));
        let call = |action, provider| {
            self.call(actor, &Attempt::on(action, provider), Call::ChangeProvider)
        };
        let edit = |provider| {
            let update = updates.iter().find_map(|action| call(*action, provider));
            let replace = || Some(vec![call(delete, provider)?, call(create, &blank)?]);
            update.map(|step| vec![step]).or_else(replace)
        };
        let steps = match existing {
            Some(provider) => edit(&**provider)?,
            None if home.is_live => vec![call(create, &blank)?],
            None => edit(&blank).or_else(|| {
                let mut step = call(create, &blank)?;
                step.conditions.push(ConditionKind::Data.needs(format!("{arn} not to exist yet")));
                Some(vec![step])
            })?,
        };
        Some(Move {
            acts: steps.into_iter().map(|step| (*number, step)).collect(),
            obtains: Some(Identity::external(blank, Principal::federated(arn))),
            ..Move::default()
        })
    }
}
