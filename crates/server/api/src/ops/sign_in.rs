//! Administers console sign-in: profiles, sessions, lockouts and identity providers.
//!
//! A signed-in user needs no permission to see their own profile and sessions, or to revoke those
//! sessions.

pub(crate) mod providers;

use std::collections::BTreeMap;

use tidegate_base::{AccountId, text::trim_credential};
use tidegate_model::{
    AccountState, Command,
    node_local::ROOT_ENTITY,
    sign_in::{
        ChangeSignIn, NewProvider, RevokeSignIns, SignInChange, SignInProvider, SignInSession,
    },
};
use tidegate_proto::{common::v1::ResponseMetadata, iam::v1 as pb};
use tidegate_service::{Caller, ServiceError};

use super::wire::{self, no_such, optional_time};
use crate::{
    context::{Context, ResourceRef},
    error::ApiError,
    passwords,
};

/// The user name that represents the root user, and account-wide settings.
const ROOT: &str = "";

pub(crate) async fn get_profile(
    cx: &Context,
    request: pb::GetSignInProfileRequest,
) -> Result<pb::GetSignInProfileResponse, ApiError> {
    let caller = cx.caller()?;
    let caller_session = own_session(cx, &request.user_name, "")?;
    let user = user_or_caller(caller, &request.user_name);
    let (_, account) = match caller_session {
        Some(_) => cx.read_own_sign_in().await?,
        None => cx.read_as(caller, "iam:ListMFADevices", ResourceRef::User(user)).await?,
    };
    account.user_id(user).ok_or_else(|| no_such("user", user))?;
    let now = cx.now().0;
    // A role has no user name either, and must not be mistaken for the root user.
    let is_role = caller_session
        .is_some_and(|caller_session| user == ROOT && caller_session.entity != ROOT_ENTITY);
    let profile = if is_role {
        pb::GetSignInProfileResponse::default()
    } else {
        profile(&account, user, now)
    };
    let recovery =
        account.sign_in_state(ROOT).map(|root| &root.recovery).filter(|r| r.is_open(now));
    Ok(pb::GetSignInProfileResponse {
        root_recovery_due: recovery.and_then(|recovery| optional_time(recovery.due)),
        consistency_metadata: wire::read_metadata(cx)?,
        ..profile
    })
}

pub(crate) async fn list_sessions(
    cx: &Context,
    request: pb::ListSessionsRequest,
) -> Result<pb::ListSessionsResponse, ApiError> {
    let (caller, role) = (cx.caller()?, request.role_name.as_str());
    let caller_session = own_session(cx, &request.user_name, role)?;
    let user = user_or_caller(caller, &request.user_name);
    let (_, account) = match (caller_session, role) {
        (Some(_), _) => cx.read_own_sign_in().await?,
        (None, "") => cx.read(ResourceRef::User(user)).await?,
        (None, _) => cx.read(ResourceRef::Role(role)).await?,
    };
    let entity = match role {
        "" => account.user_id(user).ok_or_else(|| no_such("user", user))?,
        _ => &account.role(role).ok_or_else(|| no_such("role", role))?.value.id,
    };
    let now = cx.now().0;
    let is_listed = |session: &&SignInSession| {
        account.is_valid_sign_in(session, now)
            && caller_session.map_or(session.entity == entity, |caller_session| {
                caller_session.has_same_owner(session)
            })
    };
    let sorted: BTreeMap<_, _> =
        account.sign_in_sessions().filter(is_listed).map(|s| (s.id.clone(), s)).collect();
    let (page, next_page_token) =
        cx.page(request.page_size, &request.page_token, sorted.into_iter())?;
    Ok(pb::ListSessionsResponse {
        sessions: page.into_iter().map(|session| to_session(session, caller)).collect(),
        next_page_token,
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn revoke_sessions(
    cx: &Context,
    request: pb::RevokeSessionsRequest,
) -> Result<pb::RevokeSessionsResponse, ApiError> {
    let is_own = own_session(cx, &request.user_name, &request.role_name)?.is_some();
    let user = user_or_caller(cx.caller()?, &request.user_name);
    let revoke = RevokeSignIns { role: request.role_name, is_own, id: request.session_id };
    let metadata = commit(cx, user, SignInChange::RevokeSignIns(revoke)).await?;
    Ok(pb::RevokeSessionsResponse { metadata })
}

pub(crate) async fn unlock_user(
    cx: &Context,
    request: pb::UnlockUserRequest,
) -> Result<pb::UnlockUserResponse, ApiError> {
    let user = user_or_caller(cx.caller()?, &request.user_name);
    Ok(pb::UnlockUserResponse { metadata: commit(cx, user, SignInChange::Unlock(true)).await? })
}

pub(crate) async fn set_root_password(
    cx: &Context,
    request: pb::SetRootPasswordRequest,
) -> Result<pb::SetRootPasswordResponse, ApiError> {
    cx.authorize_command(&command(ROOT, SignInChange::SetRootPassword(String::new())))?;
    let account = &cx.caller()?.state;
    let password = request.password.trim_end_matches(['\r', '\n']);
    let remembered = account.password_history_len(ROOT);
    let hash = passwords::hash(cx, account, ROOT, password, remembered).await?;
    // Detection rules look for this event.
    cx.audit().also_record_as(&crate::operation::PASSWORD_UPDATED);
    let metadata = commit(cx, ROOT, SignInChange::SetRootPassword(hash)).await?;
    Ok(pb::SetRootPasswordResponse { metadata })
}

pub(crate) async fn cancel_root_recovery(
    cx: &Context,
    _request: pb::CancelRootRecoveryRequest,
) -> Result<pb::CancelRootRecoveryResponse, ApiError> {
    let metadata = commit(cx, ROOT, SignInChange::CancelRecovery(true)).await?;
    Ok(pb::CancelRootRecoveryResponse { metadata })
}

pub(crate) async fn get_settings(
    cx: &Context,
    _request: pb::GetSignInSettingsRequest,
) -> Result<pb::GetSignInSettingsResponse, ApiError> {
    let (_, account) = cx.read(ResourceRef::Account).await?;
    let providers = account
        .sign_in_providers()
        .map(|(resource, provider)| to_provider(cx, account.id(), &resource.name, provider));
    Ok(pb::GetSignInSettingsResponse {
        rules: if account.is_pci() { "pci" } else { "modern" }.to_owned(),
        providers: providers.collect(),
        consistency_metadata: wire::read_metadata(cx)?,
    })
}

pub(crate) async fn set_rules(
    cx: &Context,
    request: pb::SetSignInRulesRequest,
) -> Result<pb::SetSignInRulesResponse, ApiError> {
    let is_pci = match request.rules.as_str() {
        "pci" => true,
        "modern" => false,
        _ => return Err(ApiError::invalid("rules must be `modern` or `pci`")),
    };
    let metadata = commit(cx, ROOT, SignInChange::SetPci(is_pci)).await?;
    Ok(pb::SetSignInRulesResponse { metadata })
}

pub(crate) async fn put_provider(
    cx: &Context,
    request: pb::PutSignInProviderRequest,
) -> Result<pb::PutSignInProviderResponse, ApiError> {
    cx.authorize_command(&command(ROOT, SignInChange::PutProvider(NewProvider::default())))?;
    if cx.config().console.url.is_empty() {
        return Err(ApiError::invalid(format!("console.url is not set on {}", cx.node())));
    }
    let mut provider = SignInProvider {
        arn: request.provider_arn.clone(),
        client_id: request.client_id.clone(),
        allows_unsolicited: request.allow_unsolicited,
        scopes: providers::parse_scopes(&request.scopes)?,
        ..SignInProvider::default()
    };
    providers::resolve_endpoints(cx, &request, &mut provider).await?;
    let (id, secret) = (hex::encode(cx.random_id()), trim_credential(&request.client_secret));
    if !secret.is_empty() {
        provider.sealed_secret = cx.seal_secret(&id, secret.as_bytes())?;
    }
    let described = to_provider(cx, cx.caller()?.account, &request.name, &provider);
    let change = SignInChange::PutProvider(NewProvider { name: request.name, id, provider });
    let metadata = commit(cx, ROOT, change).await?;
    Ok(pb::PutSignInProviderResponse { provider: Some(described), metadata })
}

pub(crate) async fn delete_provider(
    cx: &Context,
    request: pb::DeleteSignInProviderRequest,
) -> Result<pb::DeleteSignInProviderResponse, ApiError> {
    let metadata = commit(cx, ROOT, SignInChange::DeleteProvider(request.name)).await?;
    Ok(pb::DeleteSignInProviderResponse { metadata })
}

fn command(user: &str, change: SignInChange) -> Command {
    Command::ChangeSignIn(ChangeSignIn { user: user.to_owned(), change: Some(change) })
}

async fn commit(
    cx: &Context,
    user: &str,
    change: SignInChange,
) -> Result<Option<ResponseMetadata>, ServiceError> {
    let result = cx.commit(command(user, change)).await?;
    wire::write_metadata(cx, &result)
}

/// Returns `user`, or the caller's user name if it is empty.
fn user_or_caller<'a>(caller: &'a Caller, user: &'a str) -> &'a str {
    if user.is_empty() {
        caller.resolved.principal.username.as_deref().unwrap_or(ROOT)
    } else {
        user
    }
}

/// Returns the caller's sign-in session, if the request names neither a user nor a role.
fn own_session<'cx>(
    cx: &'cx Context,
    user: &str,
    role: &str,
) -> Result<Option<&'cx SignInSession>, ApiError> {
    let caller = cx.caller()?;
    match (user, role) {
        ("", "") => Ok(caller.state.own_session(&caller.reference, cx.now().0)),
        ("", _) | (_, "") => Ok(None),
        _ => Err(ApiError::invalid("specify a user or a role, not both")),
    }
}

fn profile(account: &AccountState, user: &str, now: u64) -> pb::GetSignInProfileResponse {
    let sign_in_state = account.sign_in_state(user).cloned().unwrap_or_default();
    let factor = |serial_number, kind: &str, label: &str, created| pb::MfaDevice {
        serial_number,
        kind: kind.to_owned(),
        label: label.to_owned(),
        created: optional_time(created),
    };
    let passkeys = sign_in_state.passkeys.iter().map(|passkey| {
        factor(account.passkey_arn(user, passkey), "passkey", &passkey.label, passkey.created)
    });
    let devices = account.mfa_devices_of(user).map(|(resource, device)| {
        factor(account.mfa_serial(resource), "totp", &resource.name, device.enabled)
    });
    let lockout = &sign_in_state.lockout;
    pb::GetSignInProfileResponse {
        has_password: account.password(user).is_some(),
        mfa_devices: passkeys.chain(devices).collect(),
        recovery_codes: u32::try_from(sign_in_state.recovery_codes.len()).unwrap_or(u32::MAX),
        failed_attempts: lockout.failed_attempts(now),
        locked_until: optional_time(lockout.shared.until).filter(|_| lockout.is_locked(false, now)),
        last_sign_in: optional_time(sign_in_state.signed_in),
        ..Default::default()
    }
}

fn to_session(session: &SignInSession, caller: &Caller) -> pb::SignInSession {
    pb::SignInSession {
        session_id: session.id.clone(),
        client: if session.grant.is_some() { "cli" } else { "browser" }.to_owned(),
        subject: session.subject.clone(),
        display_name: session.display_name.clone(),
        factor: session.factor.clone(),
        address: session.address.clone(),
        device: device_name(&session.user_agent),
        signed_in: optional_time(session.authenticated),
        expires: optional_time(session.expires),
        is_current: session.id == caller.reference.access_key,
    }
}

fn to_provider(
    cx: &Context,
    account: AccountId,
    name: &str,
    provider: &SignInProvider,
) -> pb::SignInProvider {
    let origin = &cx.config().console.url;
    pb::SignInProvider {
        name: name.to_owned(),
        provider_arn: provider.arn.clone(),
        sign_in_url: format!("{origin}/signin/sso?account={account}&provider={name}"),
        redirect_url: providers::redirect_url(origin, account, name, provider),
        allow_unsolicited: provider.allows_unsolicited,
        scopes: providers::scope(provider),
        userinfo: !provider.userinfo_url.is_empty(),
    }
}

/// Returns a readable name for a `User-Agent` header, such as `Firefox on Linux`.
pub(crate) fn device_name(user_agent: &str) -> String {
    const BROWSERS: &[(&str, &str)] =
        &[("Firefox/", "Firefox"), ("Edg/", "Edge"), ("Chrome/", "Chrome"), ("Safari/", "Safari")];
    const SYSTEMS: &[(&str, &str)] = &[
        ("Android", "Android"),
        ("iPhone", "iOS"),
        ("Windows", "Windows"),
        ("Mac OS", "macOS"),
        ("Linux", "Linux"),
    ];
    let find = |names: &[(&str, &'static str)]| {
        names.iter().find(|(marker, _)| user_agent.contains(marker)).map(|(_, name)| *name)
    };
    let browser = find(BROWSERS).unwrap_or("Unknown browser");
    find(SYSTEMS).map_or(browser.to_owned(), |system| format!("{browser} on {system}"))
}
