//! Obtaining a user's access key, password or MFA device.

use std::rc::Rc;

use super::{Actor, Hop, Move, Scope, most_certain};
use crate::{
    escalation::{
        Call, ConditionKind, Step,
        engine::Engine,
        permit::Attempt,
        world::{Change, Entity, Identity, Kind, Origin},
    },
    snapshot::UserFacts,
};

/// The access keys that a user can have (AWS, "IAM and AWS STS quotas").
const ACCESS_KEYS_MAX: usize = 2;

impl Engine<'_> {
    pub(super) fn user_hops(&self, actor: &Identity, scope: Scope<'_>) -> Vec<Hop> {
        let actions = ["iam:CreateAccessKey", "iam:CreateLoginProfile", "iam:UpdateLoginProfile"];
        let mut hops = Vec::new();
        for user in self.targets(actor, &actions, Kind::User, scope) {
            let hop = |steps, origin: Origin| Self::hop(steps, self.identity(&user, origin.into()));
            let is_new = |origin| user.arn != actor.entity.arn || actor.session.origin != origin;
            if is_new(Origin::AccessKey) {
                hops.extend(self.access_key(actor, &user).and_then(|s| hop(s, Origin::AccessKey)));
            }
            let requires_mfa = user.credentials.is_some_and(|facts| facts.requires_mfa);
            let console = if requires_mfa { Origin::Mfa } else { Origin::Console };
            if is_new(console) {
                hops.extend(self.password(actor, &user).and_then(|s| hop(s, console)));
            }
        }
        hops
    }

    /// Returns the calls that create an access key, deleting another if there is no room.
    fn access_key(&self, actor: &Identity, user: &Entity) -> Option<Vec<Step>> {
        let call = |action, call| self.call(actor, &Attempt::on(action, user), call);
        let mut create = call("iam:CreateAccessKey", Call::CreateAccessKey)?;
        let delete = || call("iam:DeleteAccessKey", Call::DeleteAccessKey);
        match user.credentials {
            Some(facts) if facts.access_keys >= ACCESS_KEYS_MAX => {
                return Some(vec![delete()?, create]);
            }
            None if delete().is_none_or(|delete| delete.conditions != create.conditions) => {
                let text = format!("{} to have fewer than two access keys", user.arn);
                create.conditions.push(ConditionKind::Data.needs(text));
            }
            _ => {}
        }
        Some(vec![create])
    }

    /// Returns the calls with which `actor` sets the password of `user`, and gets past its MFA.
    fn password(&self, actor: &Identity, user: &Entity) -> Option<Vec<Step>> {
        let call = |action, call| self.call(actor, &Attempt::on(action, user), call);
        let create = || call("iam:CreateLoginProfile", Call::CreateLoginProfile);
        let update = || call("iam:UpdateLoginProfile", Call::UpdateLoginProfile);
        let Some(facts) = user.credentials else {
            // An export does not show whether the user has a password.
            let created = create().map(|step| (step, "no password"));
            let (mut step, state) = created.or_else(|| Some((update()?, "a password")))?;
            let text = format!("{} to have {state} and no MFA device", user.arn);
            step.conditions.push(ConditionKind::Data.needs(text));
            return Some(vec![step]);
        };

        let mut steps = if facts.has_password {
            let delete = || call("iam:DeleteLoginProfile", Call::DeleteLoginProfile);
            let replace = core::iter::once_with(|| Some(vec![delete()?, create()?])).flatten();
            let options = update().map(|step| vec![step]).into_iter().chain(replace);
            most_certain(options, |steps| steps.iter().all(Step::is_certain))?
        } else {
            vec![create()?]
        };

        if facts.is_barred_from_sign_in {
            let text = format!("an exception that lets the service user {} sign in", user.arn);
            steps.last_mut()?.conditions.push(ConditionKind::Context.needs(text));
        }
        if facts.has_mfa {
            if let Some(mut step) = call("iam:DeactivateMFADevice", Call::DeactivateMfaDevice) {
                // Tidegate lets only an independent user remove the last required device.
                if facts.requires_mfa && facts.has_password {
                    let text = format!("credentials from a user independent of {}", user.arn);
                    step.conditions.push(ConditionKind::Context.needs(text));
                }
                steps.insert(0, step);
            } else {
                let needs = ConditionKind::Mfa.needs(format!("MFA as {}", user.arn));
                steps.last_mut()?.conditions.push(needs);
            }
        }
        Some(steps)
    }

    /// Returns the deletions that make room for credentials which only another actor can create.
    pub(super) fn make_room(&self, (number, actor): &Actor, user: &Entity) -> Vec<Move> {
        let Some(facts) = user.credentials else { return Vec::new() };
        let delete = |action, call, facts| {
            let step = self.call(actor, &Attempt::on(action, user), call)?;
            let change = Change::Credentials(Rc::clone(&user.arn), facts);
            Some(Move::new(vec![(*number, step)], change).preparing(user))
        };
        let mut moves = Vec::new();
        if facts.access_keys >= ACCESS_KEYS_MAX && self.access_key(actor, user).is_none() {
            let facts = UserFacts { access_keys: 1, ..facts };
            moves.extend(delete("iam:DeleteAccessKey", Call::DeleteAccessKey, facts));
        }
        if facts.has_password && self.password(actor, user).is_none() {
            let facts = UserFacts { has_password: false, ..facts };
            moves.extend(delete("iam:DeleteLoginProfile", Call::DeleteLoginProfile, facts));
        }
        moves
    }

    /// Returns the calls that give a held user an MFA device that the attacker controls.
    pub(crate) fn enroll_mfa(&self, subject: &Identity, actors: &[Actor]) -> Option<Move> {
        if !matches!(subject.session.origin, Origin::AccessKey | Origin::Console) {
            return None;
        }
        let attempt = Attempt::on("iam:EnableMFADevice", &subject.entity);
        let enable = self.call_by_any(actors, &attempt, Call::EnableMfaDevice)?;
        let devices = self.new_entities(subject.home.as_ref()?, Kind::Other, actors);
        let options = devices.iter().filter_map(|device| {
            let attempt = Attempt::on("iam:CreateVirtualMFADevice", device);
            self.call_by_any(actors, &attempt, Call::CreateVirtualMfaDevice)
        });
        let create = most_certain(options, |(_, step)| step.is_certain())?;
        let obtains = self.identity(&subject.entity, Origin::Mfa.into());
        Some(Move { acts: vec![create, enable], obtains, ..Move::default() })
    }
}
