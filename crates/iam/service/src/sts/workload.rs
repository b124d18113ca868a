//! Credentials for tests that run as a workload or as any principal, in development mode only.
//!
//! Nobody can authenticate as a service principal, so without this a test would have to change the
//! trust policy that it is testing.

use std::{collections::BTreeSet, sync::Arc};

use tidegate_authn::{ClusterKey, FederationKey, SessionFederation};
use tidegate_base::{AccountId, Arn, UnixMillis};
use tidegate_model::{AccountState, EntityKind, record::Role};
use tidegate_policy::{Assumption, PolicyDocument, UnknownKeys, global_keys};

use super::{
    AssumedRole, check_session_name,
    issue::{IssuedSession, SessionSpec, issue},
    trust::service_can_assume,
};
use crate::{
    Reason, ServiceError, View, default_context_keys, error::invalid,
    quarantine_status::check_not_quarantined,
};

/// The most roles that an error lists.
const LISTED_ROLES_MAX: usize = 20;

/// The longest duration of a role session in AWS.
const SESSION_MILLIS: u64 = 12 * 60 * 60 * 1000;

/// The parameters of [`assume_role_as_service`].
#[derive(Clone, Copy, Debug, Default)]
pub struct AssumeRoleAsService<'a> {
    /// The role's name or ARN.
    pub role: &'a str,
    /// A service principal, with or without `.amazonaws.com`. The default is the only one that the
    /// role trusts.
    pub service: Option<&'a str>,
    /// The session's name. The default is the role's name.
    pub session_name: Option<&'a str>,
    /// The ARN of the EC2 instance that receives the session through version 2 of its metadata
    /// service.
    pub instance: Option<&'a str>,
}

/// Issues the session that a service would get for a role.
///
/// # Errors
///
/// Fails outside development mode, if the role or the service is ambiguous, or if the role does not
/// exist, does not trust the service or is quarantined.
pub fn assume_role_as_service(
    view: &View,
    request: AssumeRoleAsService<'_>,
    now: UnixMillis,
    entropy: &mut dyn FnMut(&mut [u8]),
    key: &ClusterKey,
) -> Result<AssumedRole, ServiceError> {
    let (state, role) = find_role(view, development_operator(view)?, request.role)?;
    let name = session_name(role, request.session_name)?;
    check_trust(view, state, role, request.service, &name, now)?;
    issue_for_role(view, (state, role), &name, request.instance, now, entropy, key)
}

/// How a test can act as a principal.
#[derive(Debug)]
pub enum Impersonation {
    /// With this session of a role.
    Session(Box<AssumedRole>),
    /// With an access key of the user, whose name is empty for the root user. A user's session
    /// would get other decisions, and cannot call IAM.
    AccessKey(AccountId, String),
}

/// Finds the root user, user, role or role session that `arn` names. For a role, issues a session
/// without evaluating any policy.
///
/// # Errors
///
/// Fails outside development mode, if the principal does not exist, or if the role is quarantined.
pub fn impersonate(
    view: &View,
    arn: &str,
    now: UnixMillis,
    entropy: &mut dyn FnMut(&mut [u8]),
    key: &ClusterKey,
) -> Result<Impersonation, ServiceError> {
    development_operator(view)?;
    let account = Arn::parse(arn).ok().and_then(|arn| arn.account_id());
    let account = account.ok_or_else(|| invalid(format!("`{arn}` is not a principal's ARN")))?;
    let missing = || {
        let message = format!("the principal `{arn}` does not exist; an ARN includes the path");
        ServiceError::new(Reason::NoSuchEntity, message)
    };
    let state: &AccountState = view.find_account(account)?.ok_or_else(missing)?;
    if arn == state.root_arn() {
        return Ok(Impersonation::AccessKey(account, String::new()));
    }
    let id = state.id_of_principal(arn).ok_or_else(missing)?;
    if let Some(user) = state.user_by_id(&id) {
        return Ok(Impersonation::AccessKey(account, user.name.clone()));
    }
    let session = id.split_once(':').map(|(_, session)| session);
    let name = arn.rsplit('/').nth(usize::from(session.is_some()));
    let role = &name.and_then(|name| state.role(name)).ok_or_else(missing)?.value;
    let name = session_name(role, session)?;
    let issued = issue_for_role(view, (state, role), &name, None, now, entropy, key)?;
    Ok(Impersonation::Session(Box::new(issued)))
}

/// Returns the operator account's ID, or fails outside development mode.
fn development_operator(view: &View) -> Result<u64, ServiceError> {
    let cluster = view.directory.cluster().filter(|cluster| cluster.development);
    cluster.map(|cluster| cluster.operator).ok_or_else(|| {
        let message = "only a cluster in development mode issues credentials without a caller";
        ServiceError::new(Reason::DevelopmentOnly, message)
    })
}

fn session_name(role: &Role, requested: Option<&str>) -> Result<String, ServiceError> {
    // A role's name can be shorter than a session's.
    let name = requested.map_or_else(|| format!("{:_<2}", role.name), str::to_owned);
    check_session_name(&name)?;
    Ok(name)
}

fn issue_for_role(
    view: &View,
    (state, role): (&AccountState, &Role),
    name: &str,
    instance: Option<&str>,
    now: UnixMillis,
    entropy: &mut dyn FnMut(&mut [u8]),
    key: &ClusterKey,
) -> Result<AssumedRole, ServiceError> {
    check_not_quarantined(view, state, &role.id, now)?;
    let arn = state.session_arn(&role.name, name);
    let mut spec = SessionSpec::for_role(view, state, role, name, now, SESSION_MILLIS);
    spec.federation = instance.map(|instance| {
        let keys = [("ec2:RoleDelivery", "2.0"), ("ec2:SourceInstanceARN", instance)]
            .map(|(key, value)| FederationKey { key: key.into(), values: vec![value.into()] });
        SessionFederation { provider: String::new(), keys: keys.into() }
    });
    let IssuedSession { session, token } = issue(view, spec, entropy, key)?;
    Ok(AssumedRole { session, arn, token })
}

fn role_arn(state: &AccountState, role: &Role) -> String {
    state.arn(EntityKind::Role, &role.path, &role.name)
}

/// Finds a role by its ARN or name. A name refers to the operator account's role if it has one.
fn find_role<'v>(
    view: &'v View,
    operator: u64,
    wanted: &str,
) -> Result<(&'v AccountState, &'v Role), ServiceError> {
    let is_arn = wanted.starts_with("arn:");
    let name = if is_arn { wanted.rsplit('/').next().unwrap_or_default() } else { wanted };
    let find = |account| {
        let state: &AccountState = view.readable_account(account)?;
        let role = &state.role(name)?.value;
        (!is_arn || role_arn(state, role) == wanted).then_some((state, role))
    };
    if let Some(found) = find(operator) {
        return Ok(found);
    }
    let mut all = view.directory.accounts().filter_map(|placement| find(placement.account));
    match (all.next(), all.next()) {
        (Some(found), None) => Ok(found),
        (Some(first), Some(second)) => Err(invalid(format!(
            "several accounts have a role named `{name}`: specify an ARN, such as {} or {}",
            role_arn(first.0, first.1),
            role_arn(second.0, second.1)
        ))),
        (None, _) => {
            let states = view.directory.accounts().filter_map(|p| view.readable_account(p.account));
            let roles = states.flat_map(|state| state.roles()).take(LISTED_ROLES_MAX);
            let names: Vec<&str> = roles.map(|role| role.value.name.as_str()).collect();
            let label = if names.is_empty() { "" } else { ". Existing roles include " };
            let message = format!("the role `{wanted}` does not exist{label}{}", names.join(", "));
            Err(ServiceError::new(Reason::NoSuchEntity, message))
        }
    }
}

/// Checks that the role trusts `service`, or exactly one service if that is not specified.
fn check_trust(
    view: &View,
    state: &AccountState,
    role: &Role,
    service: Option<&str>,
    session_name: &str,
    now: UnixMillis,
) -> Result<(), ServiceError> {
    let mut context = default_context_keys(now)
        .with(global_keys::SECURE_TRANSPORT, true)
        .with("sts:RoleSessionName", session_name);
    // A test has no workload, so it may stand for any. Outside an organization, its policies may
    // also name the one that they are deployed in.
    let mut undetermined = vec![global_keys::SOURCE_ARN.to_owned()];
    if view.membership(state.id()).is_none() {
        undetermined.push("aws:SourceOrg*".to_owned());
    }
    let unknown = UnknownKeys { undetermined, inherited: Vec::new() };
    context.set_unknown_keys(Arc::new(unknown), Assumption::Best);
    let trusts =
        |service: &str| service_can_assume(view, state, role, service, "", context.clone());

    let document = state.trust(&role.name).and_then(|trust| trust.document());
    let named: BTreeSet<_> = document.iter().flat_map(PolicyDocument::service_principals).collect();
    let trusted: Vec<_> =
        named.iter().copied().filter(|service| trusts(service).unwrap_or(true)).collect();
    let arn = role_arn(state, role);
    let service = match (service, trusted.as_slice(), named.first()) {
        (Some(service), ..) if !service.contains('.') => format!("{service}.amazonaws.com"),
        (Some(service), ..) | (None, &[service], _) | (None, [], Some(&service)) => {
            service.to_owned()
        }
        (None, [], None) => {
            let message = format!(
                "the trust policy of {arn} allows no service to perform sts:AssumeRole: add the \
                 workload's service, such as lambda.amazonaws.com, or bypass the trust policy with \
                 `tidegate dev env --principal`"
            );
            return Err(ServiceError::denied(message));
        }
        (None, ..) => {
            let services = trusted.join(", ");
            return Err(invalid(format!(
                "{arn} trusts several services: specify one of {services}"
            )));
        }
    };
    if trusts(&service)? {
        return Ok(());
    }
    let others = if trusted.is_empty() { "no service".to_owned() } else { trusted.join(", ") };
    let message = format!(
        "the trust policy of {arn} does not allow {service} to perform sts:AssumeRole; it allows \
         {others}"
    );
    Err(ServiceError::denied(message))
}
