//! An attacker who tries IAM and STS calls at random. It reads no policy and uses none of the
//! search's logic: only enforcement decides which calls succeed.

use rand::{
    RngExt as _,
    seq::{IndexedRandom as _, SliceRandom as _},
};
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use tidegate_model::{AccountState, CallerRef, EntityKind, command::ResourceChange};
use tidegate_policy_analysis::escalation::{Call, Tags};
use tidegate_service::{AssumeRole, Caller};

use super::{
    generator::{ACCOUNTS, ADMINISTRATOR, document},
    options,
};
use crate::{
    Sandbox,
    commands::{self, PASSWORD, Target, login_profile, to_tags},
    goal::is_administrator,
    sandbox::delete_access_key,
};

/// Makes up to `length` successful calls. Returns them if they lead to an administrator.
pub(super) fn walk(
    sandbox: &Sandbox,
    start: &str,
    length: usize,
    rng: &mut ChaCha8Rng,
) -> Option<Vec<String>> {
    let mut sandbox = sandbox.clone();
    sandbox.context = options().request_context();
    let held = vec![sandbox.impersonate(start).unwrap()];
    let mut walk = Walk { sandbox, held, rng, log: Vec::new() };
    loop {
        let mut callers = walk.callers();
        if callers.iter().any(|caller| is_administrator(caller, &[].into()).unwrap()) {
            return Some(walk.log);
        }
        callers.shuffle(walk.rng);
        if walk.log.len() == length || !callers.iter().any(|caller| walk.step(caller)) {
            return None;
        }
    }
}

struct Walk<'a> {
    sandbox: Sandbox,
    held: Vec<CallerRef>,
    rng: &'a mut ChaCha8Rng,
    log: Vec<String>,
}

fn arns(state: &AccountState, kind: EntityKind) -> Vec<String> {
    let arn = |path: &str, name: &str| state.arn(kind, path, name);
    match kind {
        EntityKind::User => state.users().map(|e| arn(&e.value.path, &e.value.name)).collect(),
        EntityKind::Group => state.groups().map(|e| arn(&e.value.path, &e.value.name)).collect(),
        EntityKind::Role => state.roles().map(|e| arn(&e.value.path, &e.value.name)).collect(),
    }
}

impl Walk<'_> {
    fn callers(&self) -> Vec<Caller> {
        self.held.iter().filter_map(|held| self.sandbox.caller(held).ok()).collect()
    }

    /// Tries calls in random order until one succeeds.
    fn step(&mut self, caller: &Caller) -> bool {
        let mut calls = self.entity_calls(&caller.state);
        calls.extend(self.other_calls(&caller.state));
        calls.shuffle(self.rng);
        let found = calls.iter().find(|(arn, call)| self.attempt(caller, arn, call).is_some());
        let actor = &caller.resolved.principal.arn;
        self.log.extend(found.map(|(arn, call)| format!("{actor}: {call:?} on {arn}")));
        found.is_some()
    }

    fn pick(&mut self, items: &[impl ToString]) -> String {
        items.choose(self.rng).unwrap().to_string()
    }

    fn sometimes<T>(&mut self, value: T) -> Option<T> {
        self.rng.random_ratio(1, 3).then_some(value)
    }

    fn tags(&mut self) -> Tags {
        [("team".to_owned(), self.pick(&["red", "red", "blue", "green"]))].into()
    }

    fn optional_tags(&mut self) -> Tags {
        let tags = self.tags();
        self.sometimes(tags).unwrap_or_default()
    }

    fn policy(&mut self, state: &AccountState) -> String {
        let index = self.rng.random_range(0..state.policies().len());
        let any = state.policy_arn(&state.policies().nth(index).unwrap().meta);
        let named = |name| format!("arn:aws:iam::{}:policy/{name}", state.id());
        self.pick(&[ADMINISTRATOR, ADMINISTRATOR, &any, &named("p0"), &named("new")])
    }

    fn trust(&mut self) -> String {
        let caller = self.callers().choose(self.rng).unwrap().clone();
        let principal = self.pick(&["*", &*caller.resolved.principal.principal_arn]);
        let allow = json!({"Effect": "Allow", "Action": "sts:*", "Principal": {"AWS": principal}});
        document(&[allow]).to_string()
    }

    /// Returns every call on an existing user, group or role, with random arguments.
    fn entity_calls(&mut self, state: &AccountState) -> Vec<(String, Call)> {
        let (mut all, users, trust) = (Vec::new(), arns(state, EntityKind::User), self.trust());
        for kind in [EntityKind::User, EntityKind::Group, EntityKind::Role] {
            for arn in arns(state, kind) {
                let name = Target::new(&arn).name.to_ascii_lowercase();
                let inline = || state.inline(kind, &name).map(|policy| policy.name.clone());
                let names: Vec<_> = inline().chain(["new".to_owned()]).collect();
                let mut calls = vec![
                    Call::PutPolicy { name: self.pick(&names) },
                    Call::AttachPolicy { policy: self.policy(state) },
                ];
                calls.extend(inline().map(|name| Call::DeletePolicy { name }));
                let attached = state.attached(kind, &name).map(ToString::to_string);
                calls.extend(attached.map(|policy| Call::DetachPolicy { policy }));
                if kind != EntityKind::Group {
                    calls.extend([
                        Call::PutBoundary { policy: self.policy(state) },
                        Call::DeleteBoundary,
                        Call::Tag { tags: self.tags() },
                        Call::Untag { keys: vec!["team".to_owned()] },
                    ]);
                }
                match kind {
                    EntityKind::User => calls.extend([
                        Call::CreateAccessKey,
                        Call::DeleteAccessKey,
                        Call::CreateLoginProfile,
                        Call::UpdateLoginProfile,
                        Call::DeleteLoginProfile,
                        Call::EnableMfaDevice,
                        Call::DeactivateMfaDevice,
                    ]),
                    EntityKind::Group => calls.extend([
                        Call::AddUserToGroup { user: self.pick(&users) },
                        Call::RemoveUserFromGroup { user: self.pick(&users) },
                    ]),
                    EntityKind::Role => {
                        calls.push(Call::UpdateAssumeRolePolicy { document: trust.clone() });
                    }
                }
                all.extend(calls.into_iter().map(|call| (arn.clone(), call)));
            }
        }
        all
    }

    /// Returns the calls that change managed policies, create entities and assume roles.
    fn other_calls(&mut self, state: &AccountState) -> Vec<(String, Call)> {
        let mut all = Vec::new();
        for policy in state.policies() {
            let mut calls = vec![
                Call::CreatePolicyVersion,
                Call::Untag { keys: vec!["team".to_owned()] },
                Call::Tag { tags: self.tags() },
            ];
            if policy.meta.last_version > 1 {
                let version = format!("v{}", self.rng.random_range(1..=policy.meta.last_version));
                calls.push(Call::SetDefaultPolicyVersion { version: version.clone() });
                calls.push(Call::DeletePolicyVersion { version });
            }
            all.extend(calls.into_iter().map(|call| (state.policy_arn(&policy.meta), call)));
        }
        for name in ["new", "dev/other"] {
            let (policy, tags, trust) = (self.policy(state), self.optional_tags(), self.trust());
            let boundary = self.sometimes(policy);
            let arn = |kind| format!("arn:aws:iam::{}:{kind}/{name}", state.id());
            all.extend([
                (arn("group"), Call::CreateGroup),
                (arn("policy"), Call::CreatePolicy { tags: tags.clone() }),
                (arn("user"), Call::CreateUser { boundary: boundary.clone(), tags: tags.clone() }),
                (arn("role"), Call::CreateRole { trust, boundary, tags }),
            ]);
        }
        for account in ACCOUNTS {
            let state = self.sandbox.account(account.parse().unwrap()).unwrap();
            for arn in arns(&state, EntityKind::Role) {
                for is_plain in [true, false] {
                    let tags = if is_plain { Tags::new() } else { self.optional_tags() };
                    let call = Call::AssumeRole {
                        session_name: self.pick(&["ci-1", "walk"]),
                        external_id: self.rng.random_bool(0.5).then(|| "secret".to_owned()),
                        source_identity: self.sometimes("ada".to_owned()).filter(|_| !is_plain),
                        transitive_tag_keys: tags
                            .keys()
                            .filter_map(|key| self.sometimes(key.clone()))
                            .collect(),
                        tags,
                    };
                    all.push((arn.clone(), call));
                }
            }
        }
        all
    }

    /// Makes one call. Returns `None` if it is rejected.
    fn attempt(&mut self, caller: &Caller, arn: &str, call: &Call) -> Option<()> {
        let (target, sandbox, state) = (Target::new(arn), &mut self.sandbox, &caller.state);
        let (account, user) = (caller.account.as_u64(), target.name);
        let command = match call.clone() {
            Call::AssumeRole {
                session_name,
                external_id,
                source_identity,
                tags,
                transitive_tag_keys,
            } => {
                let request = AssumeRole {
                    role_arn: arn.to_owned(),
                    session_name,
                    tags: to_tags(tags),
                    transitive_tag_keys,
                    source_identity: source_identity.unwrap_or_default(),
                    external_id: external_id.unwrap_or_default(),
                    ..AssumeRole::default()
                };
                let new = sandbox.assume_role(caller, &request).ok()?;
                return self.keep(new);
            }
            Call::CreateAccessKey => {
                let (command, new) = sandbox.new_access_key(state, user);
                return sandbox.commit(caller, command).ok().map(|()| self.held.push(new));
            }
            Call::EnableMfaDevice => {
                let owner =
                    self.callers().into_iter().find(|c| *c.resolved.principal.arn == *arn)?;
                let device = format!("device{}", self.rng.random::<u64>());
                self.sandbox.commit(caller, commands::create_device(&device)).ok()?;
                let command = commands::enable_device(&device, user, self.sandbox.now.0);
                self.sandbox.commit(caller, command).ok()?;
                self.held.push(self.sandbox.with_mfa(&owner).ok()?);
                return Some(());
            }
            Call::DeleteAccessKey => delete_access_key(state, user),
            Call::CreateLoginProfile => login_profile(user, PASSWORD, ResourceChange::Create),
            Call::UpdateLoginProfile => login_profile(user, PASSWORD, ResourceChange::Update),
            Call::DeleteLoginProfile => login_profile(user, "", |_| ResourceChange::Delete(true)),
            Call::DeactivateMfaDevice => commands::deactivate_devices(state, user).pop()?,
            call => target.change(call, &sandbox.entropy()).unwrap(),
        };
        sandbox.commit(caller, command).ok()?;
        self.held.extend(sandbox.sign_in(account, user, PASSWORD));
        Some(())
    }

    /// Keeps a role session, unless the attacker has an equivalent one.
    fn keep(&mut self, new: CallerRef) -> Option<()> {
        let is_equivalent = |old: &CallerRef| {
            let (access_key, lineage) = (new.access_key.clone(), new.lineage.clone());
            new == CallerRef { access_key, lineage, ..old.clone() }
        };
        (!self.held.iter().any(is_equivalent)).then(|| self.held.push(new))
    }
}
