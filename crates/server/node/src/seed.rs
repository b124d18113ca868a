//! Loads accounts with fixed IDs and keys into a development cluster, for test suites.

use futures::future::try_join_all;
use tidegate_authn::{hash_password, normalize_password};
use tidegate_base::AccountId;
use tidegate_cluster::Cluster;
use tidegate_controllers::{proposal::system_envelope, upgrade};
use tidegate_model::{
    Command, Envelope,
    command::{
        ActivateAccount, Batch, CreateAccessKey, InitAccount, ReserveAccessKey, ReserveAccount,
    },
    record::AccountPlacement,
    sign_in::{ChangeSignIn, SignInChange},
};
use tidegate_net::{blocking, platform::random_id};
use tidegate_replica::{Clock, GroupId};
use tidegate_service::{Reason, ServiceError};

/// Maximum number of commands per log entry.
const COMMANDS_MAX: usize = 128;
/// Maximum size of the commands that share a log entry. A larger command has an entry to itself.
const BATCH_BYTES_MAX: usize = 40 << 10;
/// How many accounts are loaded at once. With more, proposals could time out in the queue.
const CONCURRENT_ACCOUNTS: usize = 4;

/// An access key with a fixed ID and secret.
#[derive(Clone)]
pub struct SeedKey {
    /// The owner's user name, or empty for the root user.
    pub user: String,
    /// The access key ID.
    pub id: String,
    /// The secret access key.
    pub secret: String,
}

impl core::fmt::Debug for SeedKey {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("SeedKey").field("id", &self.id).finish_non_exhaustive()
    }
}

/// An account and its initial contents.
#[derive(Clone, Debug)]
pub struct SeedAccount {
    /// The account's ID, name, email address and partition. An existing account keeps its own.
    pub account: AccountPlacement,
    /// The commands that create the account's entities, in order.
    pub commands: Vec<Command>,
    /// The access keys of those users and of the root user.
    pub keys: Vec<SeedKey>,
}

fn creates_principal(envelope: &Envelope) -> bool {
    matches!(
        envelope.command,
        Some(Command::CreateUser(_) | Command::CreateGroup(_) | Command::CreateRole(_))
    )
}

/// Splits commands into batches that fit in a log entry.
///
/// A batch is atomic. The creation of a principal starts a new one if the commands up to the next
/// principal would not fit otherwise, so that no node sees a role with only some of its policies.
fn batches(commands: &[Envelope]) -> Vec<Vec<Envelope>> {
    let fits = |count: usize, bytes: usize| count <= COMMANDS_MAX && bytes <= BATCH_BYTES_MAX;
    let mut all = Vec::new();
    let mut batch = Vec::new();
    let mut bytes = 0;
    for set in commands.chunk_by(|_, next| !creates_principal(next)) {
        let sizes: Vec<_> = set.iter().map(|command| command.to_bytes().len()).collect();
        let mut must_split = !fits(batch.len() + set.len(), bytes + sizes.iter().sum::<usize>());
        for (command, size) in set.iter().zip(sizes) {
            if !batch.is_empty() && (must_split || !fits(batch.len() + 1, bytes + size)) {
                all.push(core::mem::take(&mut batch));
                bytes = 0;
            }
            must_split = false;
            batch.push(command.clone());
            bytes += size;
        }
    }
    if !batch.is_empty() {
        all.push(batch);
    }
    all
}

pub(crate) async fn propose(
    cluster: &Cluster,
    group: GroupId,
    account: u64,
    commands: &[Envelope],
) -> Result<Clock, ServiceError> {
    let mut index = 0;
    for commands in batches(commands) {
        let batch = Command::Batch(Batch { commands });
        let mut batch = system_envelope(account, batch);
        // The idempotency key makes retries within the proposal safe.
        batch.request_id = format!("seed-{}", hex::encode(random_id(cluster.platform.as_ref())));
        (index, _) = cluster.propose(group, &batch, cluster.config.wait_max()).await?;
    }
    Ok(Clock::from_iter([(cluster.origin(group), index)]))
}

pub(crate) fn create_key(
    cluster: &Cluster,
    account: u64,
    key: &SeedKey,
) -> Result<Envelope, ServiceError> {
    let sealed_secret = cluster.seal_secret(&key.id, key.secret.as_bytes())?;
    let create = CreateAccessKey { user: key.user.clone(), id: key.id.clone(), sealed_secret };
    Ok(system_envelope(account, Command::CreateAccessKey(create)))
}

/// Returns the commands for the account's Raft group.
fn group_commands(cluster: &Cluster, seed: &SeedAccount) -> Result<Vec<Envelope>, ServiceError> {
    let placement = &seed.account;
    let init = Command::InitAccount(InitAccount {
        name: placement.name.clone(),
        email: placement.email.clone(),
        root_key: None,
        access_role: None,
        partition: placement.partition.clone(),
        control_minimum: cluster
            .views
            .load()
            .directory
            .cluster()
            .and_then(|c| c.control_minimum.clone()),
    });
    let commands = core::iter::once(init).chain(seed.commands.iter().cloned());
    let mut all: Vec<_> = commands.map(|c| system_envelope(placement.account, c)).collect();
    for key in &seed.keys {
        all.push(create_key(cluster, placement.account, key)?);
    }
    Ok(all)
}

/// Returns the commands for the directory.
fn directory_commands(seed: &[SeedAccount], exists: impl Fn(u64) -> bool) -> Vec<Envelope> {
    let mut all = Vec::new();
    for SeedAccount { account, keys, .. } in seed {
        let number = account.account;
        if !exists(number) {
            let placement = Some(account.clone());
            all.push(Command::ReserveAccount(ReserveAccount {
                placement,
                member: None,
                home_region: String::new(),
            }));
            all.push(Command::ActivateAccount(ActivateAccount { account: number }));
        }
        for key in keys {
            let reserve = ReserveAccessKey { account: number, id: key.id.clone() };
            all.push(Command::ReserveAccessKey(reserve));
        }
    }
    all.into_iter().map(|command| system_envelope(0, command)).collect()
}

/// Creates the accounts and returns a consistency token that covers them. The directory is updated
/// last, so an account is not visible until it is complete. `directory` has further commands.
pub(crate) async fn accounts(
    cluster: &Cluster,
    seed: &[SeedAccount],
    directory: &[Command],
) -> Result<String, ServiceError> {
    let view = cluster.views.load();
    if !view.directory.cluster().is_some_and(|c| c.development) {
        let message = "accounts can only be seeded in a cluster created in development mode";
        return Err(ServiceError::new(Reason::DevelopmentOnly, message));
    }
    let mut tasks = Vec::new();
    for account in seed {
        let number = account.account.account;
        let id = AccountId::from_u64(number)
            .map_err(|e| ServiceError::new(Reason::ValidationError, e.to_string()))?;
        let group = match view.directory.account(id) {
            Some(placement) => Some(GroupId(placement.group)),
            None => view.directory.group_for(number),
        };
        let no_group =
            || ServiceError::new(Reason::NotReady, "the cluster has no Raft group for accounts");
        let group = group.ok_or_else(no_group)?;
        let commands = group_commands(cluster, account)?;
        tasks.push(async move {
            upgrade::raise_if_due(cluster, &cluster.views.load(), group).await?;
            propose(cluster, group, number, &commands).await
        });
    }
    let mut positions = Clock::default();
    while !tasks.is_empty() {
        let next = tasks.split_off(tasks.len().saturating_sub(CONCURRENT_ACCOUNTS));
        for reached in try_join_all(next).await? {
            positions.join(&reached);
        }
    }
    let exists = |number: u64| view.directory.accounts().any(|a| a.account == number);
    let mut commands = directory_commands(seed, exists);
    commands.extend(directory.iter().map(|command| system_envelope(0, command.clone())));
    if !commands.is_empty() {
        positions.join(&propose(cluster, GroupId::DIRECTORY, 0, &commands).await?);
    }
    cluster.token(&view, positions)
}

/// Sets the password of the operator's root user, in development mode, unless it has one.
pub(crate) async fn root_password(cluster: &Cluster, password: &str) -> Result<(), ServiceError> {
    let view = cluster.views.load();
    let operator = view
        .directory
        .cluster()
        .filter(|cluster| cluster.development)
        .and_then(|cluster| AccountId::from_u64(cluster.operator).ok());
    let Some(operator) = operator else { return Ok(()) };
    let (state, group) = (view.account(operator)?, view.group_of(operator)?);
    if state.password("").is_some() {
        return Ok(());
    }
    let password = normalize_password(password);
    if let Some(violation) = state.password_violation("", password.expose()) {
        return Err(ServiceError::new(Reason::PasswordPolicyViolation, violation));
    }
    let platform = cluster.platform.as_ref();
    let salt = random_id(platform);
    let hash = blocking::run(platform, move || hash_password(&password, &salt)).await;
    let hash = hash.map_err(ServiceError::internal)?.map_err(ServiceError::internal)?;
    let change = Some(SignInChange::SetRootPassword(hash));
    let command = system_envelope(
        operator.as_u64(),
        Command::ChangeSignIn(ChangeSignIn { user: String::new(), change }),
    );
    propose(cluster, group, operator.as_u64(), &[command]).await.map(drop)
}

#[cfg(test)]
mod tests {
    use tidegate_model::{
        EntityKind,
        command::{Attach, CreateRole},
    };

    use super::*;

    /// Returns the sizes of the batches for roles with these numbers of policies.
    fn batch_sizes(policy_counts: &[usize]) -> Vec<usize> {
        let attach = Attach::new(EntityKind::Role, "app".to_owned(), "reads".to_owned(), true);
        let mut commands = Vec::new();
        for count in policy_counts {
            commands.push(system_envelope(1, Command::CreateRole(CreateRole::default())));
            commands.extend(vec![system_envelope(1, Command::Attach(attach.clone())); *count]);
        }
        batches(&commands).iter().map(Vec::len).collect()
    }

    #[test]
    fn a_principal_is_split_only_if_no_batch_can_contain_it() {
        assert_eq!(batch_sizes(&[49, 49, 49]), [100, 50]);
        assert_eq!(batch_sizes(&[9, COMMANDS_MAX + 1]), [10, COMMANDS_MAX, 2]);
        assert_eq!(batch_sizes(&[]).len(), 0);
    }
}
