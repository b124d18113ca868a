//! Credentials and views for the services in a development cluster's process, and for its tests.

use std::{sync::Arc, time::Duration};

use tidegate_api::{
    Api,
    consistency::{Consistency, ReadView},
    history::{Answer, Call},
};
use tidegate_base::{AccountId, Timeout};
use tidegate_cluster::{Cluster, attestation::wait_until_registered};
use tidegate_controllers::proposal::system_envelope;
use tidegate_model::{
    AccountState, Command, EntityKind,
    command::{ChangeRegistration, RegistrationChange},
    ids,
};
use tidegate_net::platform::random_id;
use tidegate_replica::GroupId;
use tidegate_service::{
    AssumeRoleAsService, AssumedRole, Impersonation, Reason, ServiceError, View,
};

use crate::{
    seed::{self, SeedKey},
    service_session::{self, ServiceSession},
};

/// The start of the year 9999, in milliseconds since the Unix epoch. A test can advance the clock,
/// so no realistic lifetime would be long enough.
const EXPIRES: u64 = 253_370_764_800_000;

/// How long [`latest_view`] waits for the leaders, which a test may have partitioned.
const STRONG_READ_TIMEOUT: Timeout = Timeout::from_secs(2);

pub(crate) fn require_development_mode(cluster: &Cluster) -> Result<(), ServiceError> {
    if Cluster::is_development(&cluster.views.load()) {
        return Ok(());
    }
    let message = "the cluster was not created in development mode";
    Err(ServiceError::new(Reason::DevelopmentOnly, message))
}

/// Finds an account in one view.
pub type AccountLookup<'a> = dyn Fn(AccountId) -> Option<Arc<AccountState>> + 'a;

/// The views of a node on which a propagation model or a history can hide writes.
#[derive(Debug)]
pub struct DelayedViews(pub(crate) std::sync::Weak<Api>);

impl DelayedViews {
    /// Runs `check` on the accounts as `call` sees them. Succeeds without running it if the node
    /// hides no writes. `describe` converts an error for the history's observer.
    pub fn check<E>(
        &self,
        call: Call,
        check: &dyn Fn(&AccountLookup<'_>) -> Result<(), E>,
        describe: fn(&E) -> Answer,
    ) -> Result<(), E> {
        let Some(api) = self.0.upgrade() else { return Ok(()) };
        let check_view = |view: &View| check(&|id| view.account(id).ok().cloned());
        let current = api.cluster.views.load();
        if let Some(history) = api.history.get() {
            let call = Call { time: api.cluster.platform.real_wall(), ..call };
            let evaluate = |view: &View| check_view(view).err().as_ref().map_or_default(describe);
            if let Some(view) = history.compare(call, &current, &Consistency::Eventual, evaluate) {
                return check_view(&view);
            }
        }
        if api.cluster.propagation_delay().is_active() { check_view(&current) } else { Ok(()) }
    }
}

/// Ends the delay of all acknowledged writes on all `nodes`, and waits until they have them.
pub(crate) async fn settle(nodes: Vec<&Cluster>, timeout: Duration) -> bool {
    let Some(first) = nodes.first() else { return false };
    let view = latest_view(first).await;
    let groups: Vec<_> = view.directory.placements().map(|found| GroupId(found.group)).collect();
    let positions = view.positions_of(&groups);
    let waits = nodes.iter().map(|node| {
        node.propagation_delay().release(&positions);
        node.views.wait_for(&positions, timeout)
    });
    futures::future::join_all(waits).await.iter().all(Option::is_some)
}

pub(crate) async fn release_resources(cluster: &Cluster) -> Result<(), ServiceError> {
    require_development_mode(cluster)?;
    let view = latest_view(cluster).await;
    let mut commands = Vec::new();
    for (_, resource) in view.directory.registered_resources(None) {
        let record = resource.record();
        let release = ChangeRegistration {
            arn: record.arn.clone(),
            owner: record.owner,
            claim_id: record.claim_id.clone(),
            change: Some(RegistrationChange::Release(false)),
            ..ChangeRegistration::default()
        };
        commands.push(system_envelope(0, Command::ChangeRegistration(release)));
    }
    seed::propose(cluster, GroupId::DIRECTORY, 0, &commands).await.map(drop)
}

/// Access to any account of a development cluster, for the mock's stacks and instances.
#[derive(Debug)]
pub struct SessionIssuer(pub(crate) std::sync::Weak<Cluster>);

impl SessionIssuer {
    /// Fails outside development mode.
    fn open(&self, account: &str) -> Result<(Arc<Cluster>, AccountId), ServiceError> {
        let stopped = || ServiceError::new(Reason::NotReady, "the node has stopped");
        let cluster = self.0.upgrade().ok_or_else(stopped)?;
        require_development_mode(&cluster)?;
        Ok((cluster, account.parse::<AccountId>().map_err(ServiceError::internal)?))
    }

    /// Issues a session of the account's root user that is limited to `policy`.
    pub async fn issue(&self, account: &str, policy: &str) -> Result<ServiceSession, ServiceError> {
        let (cluster, account) = self.open(account)?;
        service_session(&cluster, Some(account), "root", policy).await
    }

    /// Returns the account's latest state.
    pub async fn state(&self, account: &str) -> Result<AccountState, ServiceError> {
        let (cluster, account) = self.open(account)?;
        let view = latest_view(&cluster).await;
        let state = view.account(account)?;
        Ok(AccountState::clone(state))
    }

    /// Applies a command to the account, and returns its consistency token.
    pub async fn apply(&self, account: &str, command: Command) -> Result<String, ServiceError> {
        let (cluster, account) = self.open(account)?;
        let (view, number) = (cluster.views.load(), account.as_u64());
        let commands = [system_envelope(number, command)];
        let positions = seed::propose(&cluster, view.group_of(account)?, number, &commands).await?;
        cluster.token(&view, positions)
    }
}

/// Issues a session that is limited to `policy` and does not expire. It is one of the root user of
/// `root`, as from `AssumeRoot`, or else of a federated user, who cannot call IAM.
pub(crate) async fn service_session(
    cluster: &Cluster,
    root: Option<AccountId>,
    name: &str,
    policy: &str,
) -> Result<ServiceSession, ServiceError> {
    wait_until_registered(cluster, cluster.config.wait_max()).await;
    require_development_mode(cluster)?;
    service_session::issue(cluster, root, name, policy, EXPIRES)
}

/// Returns a view with the writes that any node has acknowledged, or else the current one.
pub(crate) async fn latest_view(cluster: &Cluster) -> ReadView {
    let current = cluster.views.load();
    let groups: Vec<_> = current.directory.placements().map(|found| GroupId(found.group)).collect();
    let view =
        ReadView::for_groups(cluster, &Consistency::Strong, &groups, STRONG_READ_TIMEOUT.get());
    view.await.unwrap_or_else(|_| ReadView::current(cluster))
}

/// Issues the session that a service would get for a role.
pub(crate) async fn assume_role_as_service(
    cluster: &Cluster,
    request: AssumeRoleAsService<'_>,
) -> Result<AssumedRole, ServiceError> {
    let (view, platform) = (latest_view(cluster).await, cluster.platform.as_ref());
    let (now, key) = (platform.wall(), cluster.cluster_key());
    let mut entropy = |bytes: &mut [u8]| platform.entropy(bytes);
    tidegate_service::assume_role_as_service(&view, request, now, &mut entropy, key)
}

pub(crate) async fn principal_arns(cluster: &Cluster) -> [Vec<String>; 2] {
    let view = latest_view(cluster).await;
    let operator = view.directory.cluster().map(|cluster| cluster.operator);
    let (mut own, mut others) = (Vec::new(), Vec::new());
    for placement in view.directory.accounts() {
        let id = AccountId::from_u64(placement.account).ok();
        let Some(state) = id.and_then(|id| view.account(id).ok()) else { continue };
        let arns = if Some(placement.account) == operator { &mut own } else { &mut others };
        arns.push(state.root_arn());
        let users = state.users().map(|u| (EntityKind::User, &u.value.path, &u.value.name));
        let roles = state.roles().map(|r| (EntityKind::Role, &r.value.path, &r.value.name));
        arns.extend(users.chain(roles).map(|(kind, path, name)| state.arn(kind, path, name)));
    }
    [own, others]
}

/// Credentials with which a test acts as a principal.
#[derive(Debug)]
pub enum PrincipalCredentials {
    /// A role's session.
    Session(Box<AssumedRole>),
    /// An access key. If it is new, a consistency token that covers it follows.
    AccessKey(SeedKey, Option<String>),
}

/// Returns credentials for any principal. A user gets a new access key only if it has no usable
/// one, because it can have only two.
pub(crate) async fn impersonate(
    cluster: &Cluster,
    arn: &str,
) -> Result<PrincipalCredentials, ServiceError> {
    let (view, platform) = (latest_view(cluster).await, cluster.platform.as_ref());
    let (now, key) = (platform.wall(), cluster.cluster_key());
    let mut entropy = |bytes: &mut [u8]| platform.entropy(bytes);
    let (account, user) = match tidegate_service::impersonate(&view, arn, now, &mut entropy, key)? {
        Impersonation::Session(session) => return Ok(PrincipalCredentials::Session(session)),
        Impersonation::AccessKey(account, user) => (account, user),
    };
    let state = view.account(account)?;
    let usable =
        state.own_access_keys(&user).find(|k| k.active && state.check_key_age(k, now.0).is_ok());
    if let Some(stored) = usable {
        let secret = key.open_secret(&stored.id, &stored.sealed_secret);
        let secret = String::from_utf8(secret.map_err(ServiceError::internal)?);
        let (id, secret) = (stored.id.clone(), secret.map_err(ServiceError::internal)?);
        return Ok(PrincipalCredentials::AccessKey(SeedKey { user, id, secret }, None));
    }
    let (group, number) = (view.group_of(account)?, account.as_u64());
    let id = ids::access_key_id(number, &random_id(platform));
    let new = SeedKey { user, id, secret: hex::encode(random_id(platform)) };
    let create = seed::create_key(cluster, number, &new)?;
    let positions = seed::propose(cluster, group, number, &[create]).await?;
    Ok(PrincipalCredentials::AccessKey(new, Some(cluster.token(&view, positions)?)))
}
