//! Runs the steps of one path.

use std::collections::BTreeMap;

use tidegate_base::AccountId;
use tidegate_model::{ACCESS_KEYS_MAX, AccountState, CallerRef, Command, command::ResourceChange};
use tidegate_policy::{Context, global_keys};
use tidegate_policy_analysis::escalation::{Call, ConditionKind, Options, Path, Step};
use tidegate_service::{AssumeRole, Caller, Reason, ServiceError};

use crate::{
    commands::{self, PASSWORD, Target, login_profile, to_tags},
    goal,
    outcome::{Outcome, Replay},
    sandbox::{Sandbox, delete_access_key, invalid, missing},
};

impl Sandbox {
    /// Replays a path that a search with `options` found for the principal `start`.
    ///
    /// A user starts with an access key, and a role with a plain session. A step that cannot be
    /// replayed still takes effect on the copy, so that the later steps can be.
    pub fn replay(&self, start: &str, path: &Path, options: &Options) -> Replay {
        let mut sandbox = self.clone();
        let held = sandbox.impersonate(start).map(|first| (None, first)).into_iter().collect();
        let mut run = Run { sandbox, options, held, device: None, outcomes: Vec::new() };
        for step in &path.steps {
            let outcome = run.judge(step, |run, caller| run.call(step, Some(caller)));
            if matches!(outcome, Outcome::NotReplayed(_)) {
                // If this fails too, the steps that depend on it are not replayed either.
                run.call(step, None).ok();
            }
            run.outcomes.push(outcome);
        }
        let goal = run.judge(&path.end, |run, caller| {
            goal::check(&mut run.sandbox, caller, path, &options.goal)
        });
        Replay { steps: run.outcomes, goal }
    }
}

/// Returns why a copy cannot make the call, if it cannot.
fn obstacle(step: &Step) -> Option<&'static str> {
    match step.call {
        Call::Service { .. } => Some("Tidegate does not run the service's code"),
        Call::ChangeProvider => Some("it needs an identity provider"),
        _ if needs(step, ConditionKind::Federation) => Some("it needs an identity provider"),
        _ if needs(step, ConditionKind::OutsideAccount) => Some("it needs another account"),
        _ => None,
    }
}

/// Returns an error's message without the ARN of an SCP or RCP, which a member may not read.
fn message(error: &ServiceError) -> String {
    let named = error.message.split_once("control policy: ");
    named.map_or_else(|| error.message.clone(), |(text, _)| format!("{text}control policy"))
}

/// Returns `true` if `error` is one of Tidegate's limits on work or on the length of a role chain.
/// AWS has neither, so the error does not refute the path.
fn is_own_limit(step: &Step, error: &ServiceError) -> bool {
    error.reason == Reason::LimitExceeded
        && matches!(step.call, Call::Request | Call::AssumeRole { .. })
}

fn needs(step: &Step, kind: ConditionKind) -> bool {
    step.conditions.iter().any(|condition| condition.kind == kind)
}

/// Returns a step's condition keys. Without a condition, it gets only what its caller can choose.
fn context(step: &Step, options: &Options) -> Context {
    let mut context = options.request_context();
    for (key, value) in &step.context {
        let applies = if goal::is_call_key(key) {
            // IAM and STS derive these keys from the call.
            step.call == Call::Request
        } else {
            global_keys::source(key) == Some(global_keys::Source::Client)
                || !step.conditions.is_empty()
        };
        match value {
            Some(value) if applies => context.insert(key, value.as_str()),
            None if applies => context.retain(|other| other != key),
            _ => {}
        }
    }
    context
}

/// A path that is being replayed.
struct Run<'a> {
    sandbox: Sandbox,
    options: &'a Options,
    /// The credentials so far, by [`Step::credentials`].
    held: BTreeMap<Option<usize>, CallerRef>,
    /// The name of the MFA device that the path has created but not yet enabled.
    device: Option<String>,
    outcomes: Vec<Outcome>,
}

impl Run<'_> {
    /// Runs `attempt` as the step's actor, and classifies its result.
    fn judge(
        &mut self,
        step: &Step,
        attempt: impl FnOnce(&mut Self, &Caller) -> Result<(), ServiceError>,
    ) -> Outcome {
        if self.outcomes.iter().any(|outcome| matches!(outcome, Outcome::Failed(_))) {
            return Outcome::NotReplayed("an earlier step failed".to_owned());
        }
        if let Some(reason) = obstacle(step) {
            return Outcome::NotReplayed(reason.to_owned());
        }
        let has_gap = self.outcomes.iter().any(|o| matches!(o, Outcome::NotReplayed(_)));
        let conditions: Vec<_> = step.conditions.iter().map(|c| c.text.as_str()).collect();
        let conditions = conditions.join(" and ");
        match self.actor(step).and_then(|caller| attempt(self, &caller)) {
            Ok(()) if step.conditions.is_empty() => Outcome::Replayed,
            Ok(()) => Outcome::Assumed(conditions),
            Err(_) if !step.conditions.is_empty() => {
                Outcome::NotReplayed(format!("it needs {conditions}"))
            }
            Err(error) if has_gap => Outcome::NotReplayed(format!(
                "it may depend on a step that was not replayed ({})",
                message(&error)
            )),
            Err(error) if is_own_limit(step, &error) => Outcome::NotReplayed(error.message),
            Err(error) => Outcome::Failed(message(&error)),
        }
    }

    /// Authenticates the step's credentials, under its conditions.
    fn actor(&mut self, step: &Step) -> Result<Caller, ServiceError> {
        let not_held = || invalid(format!("the path has no credentials of {}", step.actor));
        self.sandbox.context = context(step, self.options);
        let caller = self.sandbox.caller(self.held.get(&step.credentials).ok_or_else(not_held)?)?;
        if *caller.resolved.principal.principal_arn != *step.actor {
            return Err(not_held());
        }
        if !needs(step, ConditionKind::Mfa) {
            return Ok(caller);
        }
        let credentials = self.sandbox.with_mfa(&caller)?;
        self.sandbox.caller(&credentials)
    }

    /// Makes the call, and keeps the credentials that it yields. Without a caller, it only produces
    /// the call's effect.
    fn call(&mut self, step: &Step, caller: Option<&Caller>) -> Result<(), ServiceError> {
        let credentials = match step.call.clone() {
            Call::AssumeRole {
                session_name,
                external_id,
                source_identity,
                tags,
                transitive_tag_keys,
            } => {
                let request = AssumeRole {
                    role_arn: step.resource.clone(),
                    session_name,
                    tags: to_tags(tags),
                    transitive_tag_keys,
                    source_identity: source_identity.unwrap_or_default(),
                    external_id: external_id.unwrap_or_default(),
                    ..AssumeRole::default()
                };
                Some(match caller {
                    Some(caller) => self.sandbox.assume_role(caller, &request)?,
                    None => CallerRef {
                        session: request.session_name,
                        session_tags: request.tags,
                        transitive_tag_keys: request.transitive_tag_keys,
                        source_identity: request.source_identity,
                        ..self.sandbox.impersonate(&step.resource)?
                    },
                })
            }
            Call::Service { .. } => Some(self.sandbox.impersonate(&step.resource)?),
            Call::CreateLoginProfile | Call::UpdateLoginProfile if caller.is_none() => {
                Some(self.sandbox.impersonate(&step.resource)?)
            }
            _ => self.call_iam(step, caller)?,
        };
        if let Some(new) = credentials {
            // A disabled user can be given a key, but the key does not work.
            self.sandbox.caller(&new)?;
            self.held.insert(Some(self.outcomes.len()), new);
        }
        Ok(())
    }

    fn call_iam(
        &mut self,
        step: &Step,
        caller: Option<&Caller>,
    ) -> Result<Option<CallerRef>, ServiceError> {
        let (target, sandbox) = (Target::new(&step.resource), &mut self.sandbox);
        let account = AccountId::in_arn(&step.actor).ok_or_else(|| missing(&step.actor))?.as_u64();
        if !sandbox.has_credentials {
            sandbox.supply_credentials(account, target.name, &step.call)?;
        }
        let (state, user) = (sandbox.account(account)?, target.name);
        let mut key = None;
        let commands = match &step.call {
            Call::CreateAccessKey => {
                let (command, credentials) = sandbox.new_access_key(&state, user);
                key = Some(credentials);
                vec![command]
            }
            Call::DeleteAccessKey => vec![delete_access_key(&state, user)],
            Call::CreateLoginProfile => vec![login_profile(user, PASSWORD, ResourceChange::Create)],
            Call::UpdateLoginProfile => vec![login_profile(user, PASSWORD, ResourceChange::Update)],
            Call::DeleteLoginProfile => {
                vec![login_profile(user, "", |_| ResourceChange::Delete(true))]
            }
            Call::CreateVirtualMfaDevice => {
                vec![commands::create_device(self.device.insert(target.path_and_name.to_owned()))]
            }
            Call::EnableMfaDevice => {
                let device = self.device.take().ok_or_else(|| missing("the MFA device"))?;
                vec![commands::enable_device(&device, user, sandbox.now.0)]
            }
            Call::DeactivateMfaDevice => commands::deactivate_devices(&state, user),
            call => Vec::from_iter(target.change(call.clone(), &sandbox.entropy())),
        };
        if commands.is_empty() || !commands.iter().all(|c| is_described_by(step, &state, c)) {
            return Err(invalid(format!("{step} does not apply to the account {}", state.id())));
        }
        for command in commands {
            match caller {
                Some(caller) => sandbox.commit(caller, command)?,
                None => sandbox.arrange(account, command)?,
            }
        }
        Ok(match step.call {
            Call::CreateLoginProfile | Call::UpdateLoginProfile => {
                Some(sandbox.sign_in(account, user, PASSWORD)?)
            }
            Call::EnableMfaDevice => {
                let mut held = self.held.values().filter_map(|held| sandbox.caller(held).ok());
                let owner = held.find(|held| *held.resolved.principal.arn == *step.resource);
                owner.map(|owner| sandbox.with_mfa(&owner)).transpose()?
            }
            _ => key,
        })
    }
}

/// Returns `true` if the command performs the action that the step reports, on its resource.
fn is_described_by(step: &Step, state: &AccountState, command: &Command) -> bool {
    let permissions = command.permissions(state);
    permissions.iter().any(|p| p.action() == step.action && p.resource() == step.resource)
}

impl Sandbox {
    /// Gives an exported user the credentials that `call` replaces or removes.
    pub(crate) fn supply_credentials(
        &mut self,
        account: u64,
        user: &str,
        call: &Call,
    ) -> Result<(), ServiceError> {
        let state = self.account(account)?;
        match call {
            Call::DeleteAccessKey => (state.own_access_keys(user).count()..ACCESS_KEYS_MAX)
                .try_for_each(|_| {
                    let (command, _) = self.new_access_key(&state, user);
                    self.arrange(account, command)
                }),
            Call::UpdateLoginProfile | Call::DeleteLoginProfile
                if state.password(user).is_none() =>
            {
                self.arrange(account, login_profile(user, "unknown", ResourceChange::Create))
            }
            Call::DeactivateMfaDevice if state.factor_count(user) == 0 => {
                let device = format!("{:x}", u128::from_le_bytes(self.entropy()));
                self.arrange(account, commands::create_device(&device))?;
                self.arrange(account, commands::enable_device(&device, user, self.now.0))
            }
            _ => Ok(()),
        }
    }
}
