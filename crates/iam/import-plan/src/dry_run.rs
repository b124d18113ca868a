//! Tries an import on an in-memory model, which applies the same rules as a cluster.

use tidegate_model::{
    AccountState, CallerRef, Command, Envelope, GroupState, Quota, Rejection, RejectionKind,
    SetQuota,
    command::{CreateAccessKey, ImportAccessKey, InitAccount, caller_kind},
    record::AccountPlacement,
};
use tidegate_replica::GroupId;

use crate::{
    plan::{Change, Plan, Step},
    report::Outcome,
};

/// Wraps a command of the cluster itself. `account` is 0 for the directory.
pub fn envelope(account: u64, command: Command) -> Envelope {
    let caller = Some(CallerRef { kind: caller_kind::SYSTEM, ..CallerRef::default() });
    Envelope { account, caller, command: Some(command), ..Envelope::default() }
}

/// A model of the accounts that an import fills. Errors are the messages that a cluster would give.
#[derive(Debug)]
pub struct DryRun {
    /// The result of the accepted changes.
    pub state: GroupState,
    /// The number of changes so far, from which unique IDs are derived.
    changes: u128,
}

impl Default for DryRun {
    fn default() -> Self {
        Self { state: GroupState::new(Self::GROUP), changes: 0 }
    }
}

impl DryRun {
    /// The Raft group of all accounts in the model.
    pub const GROUP: GroupId = GroupId(1);

    /// Tries the accounts of `plan`, with the `raised` quotas at their maximum. Each rejected step
    /// is removed from the plan and reported as skipped.
    pub fn of(plan: &mut Plan, raised: &[Quota]) -> Self {
        Self::run(plan, raised, |_| true)
    }

    /// Like [`Self::of`], for a plan that can use or change what a cluster already has. The model
    /// lacks those things, so a step is removed only if it is invalid in itself.
    pub fn of_update(plan: &mut Plan) -> Self {
        Self::run(plan, &Quota::ALL, |kind| {
            matches!(kind, RejectionKind::ValidationError | RejectionKind::MalformedPolicyDocument)
        })
    }

    fn run(plan: &mut Plan, raised: &[Quota], is_final: fn(RejectionKind) -> bool) -> Self {
        let mut model = Self::default();
        for account in &mut plan.accounts {
            let id = account.placement.account;
            let added = model.add_account(&account.placement, raised);
            let added = added.map_err(|text| Rejection::new(RejectionKind::AccountNotFound, text));
            account.steps.retain(|step| match added.clone().and_then(|()| model.step(id, step)) {
                Err(rejection) if is_final(rejection.kind()) => {
                    plan.report.add(&step.subject, Outcome::Skipped(rejection.to_string()));
                    false
                }
                _ => true,
            });
        }
        plan.report.counts = vec![("accounts", plan.accounts.len())];
        plan.report.counts.extend(model.counts());
        model
    }

    /// Adds an empty account, with the `raised` quotas at their maximum.
    pub fn add_account(
        &mut self,
        placement: &AccountPlacement,
        raised: &[Quota],
    ) -> Result<(), String> {
        let init = InitAccount { partition: placement.partition.clone(), ..InitAccount::default() };
        self.apply(placement.account, Command::InitAccount(init))?;
        raised.iter().filter_map(Self::raise).try_for_each(|c| self.apply(placement.account, c))
    }

    /// Returns the command that raises a quota to its maximum.
    pub fn raise(quota: &Quota) -> Option<Command> {
        let value = quota.max.try_into().ok()?;
        Some(Command::SetQuota(SetQuota { name: quota.name.to_owned(), value }))
    }

    /// Tries one command, for a source that substitutes something else if it is rejected.
    pub fn apply(&mut self, account: u64, command: Command) -> Result<(), String> {
        self.execute(account, command).map_err(|rejection| rejection.to_string())
    }

    fn execute(&mut self, account: u64, command: Command) -> Result<(), Rejection> {
        self.state.apply(1, 0, &envelope(account, command)).outcome.into_result().map(drop)
    }

    /// Applies all of a step's changes or none, so that nothing can depend on a skipped step.
    fn step(&mut self, account: u64, step: &Step) -> Result<(), Rejection> {
        let before = self.state.clone();
        let result = step.changes.iter().try_for_each(|change| self.change(account, change));
        if result.is_err() {
            self.state = before;
        }
        result
    }

    fn change(&mut self, account: u64, change: &Change) -> Result<(), Rejection> {
        self.changes += 1;
        let command = if let Change::CreateAccessKey(key) = change {
            let (user, id) = (key.user.clone(), key.id.clone());
            let sealed_secret = vec![0; 64];
            match &key.service_account {
                None => Command::CreateAccessKey(CreateAccessKey { user, id, sealed_secret }),
                Some(found) => Command::ImportAccessKey(ImportAccessKey {
                    user,
                    id,
                    sealed_secret,
                    is_service_account: true,
                    policy: found.policy.clone(),
                    ..ImportAccessKey::default()
                }),
            }
        } else {
            change.command(&self.changes.to_le_bytes()).ok_or_else(|| {
                Rejection::new(RejectionKind::InvalidInput, "only a gateway can register it")
            })?
        };
        self.execute(account, command)
    }

    /// Returns the number of entities of each kind, by their plural noun.
    pub fn counts(&self) -> [(&'static str, usize); 4] {
        let total =
            |count: fn(&AccountState) -> usize| self.state.accounts().map(|a| count(a)).sum();
        [
            ("users", total(|account| account.users().len())),
            ("groups", total(|account| account.groups().len())),
            ("roles", total(|account| account.roles().len())),
            ("IAM policies", total(|account| account.policies().len())),
        ]
    }
}
