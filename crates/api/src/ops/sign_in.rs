//! Manages the sign-in of people over gRPC.

use std::collections::BTreeMap;

use tidegate_model::{
    region::ROOT_ENTITY,
    sign_in::{ChangeSignIn, NewProvider, Provider, Revoke, Session, SignInChange},
};
use tidegate_proto::iam::v1::sign_in_service_server::SignInService;

use crate::passwords;
use tidegate_frontend::grpc::iam::{
    AccountState, Arc, Caller, Cluster, Command, Consistency, ReadView, Request, Response, Status,
    Subject, UnixMillis, evidence, invalid, methods, mutate, no_such, operations, own_name, page,
    pb, read, refuse, wire,
};
use tidegate_frontend::sign_in::{device_name, providers};

#[derive(Clone, Debug)]
pub(crate) struct SignInHandler(pub(crate) Arc<Cluster>);

methods! {
    SignInService for SignInHandler;
    get_sign_in_profile(pb::GetSignInProfileRequest) -> pb::GetSignInProfileResponse;
    list_sessions(pb::ListSessionsRequest) -> pb::ListSessionsResponse;
    revoke_sessions(pb::RevokeSessionsRequest) -> pb::RevokeSessionsResponse;
    unlock_user(pb::UnlockUserRequest) -> pb::UnlockUserResponse;
    set_root_password(pb::SetRootPasswordRequest) -> pb::SetRootPasswordResponse;
    cancel_root_recovery(pb::CancelRootRecoveryRequest) -> pb::CancelRootRecoveryResponse;
    get_sign_in_settings(pb::GetSignInSettingsRequest) -> pb::GetSignInSettingsResponse;
    set_sign_in_rules(pb::SetSignInRulesRequest) -> pb::SetSignInRulesResponse;
    put_sign_in_provider(pb::PutSignInProviderRequest) -> pb::PutSignInProviderResponse;
    delete_sign_in_provider(pb::DeleteSignInProviderRequest) -> pb::DeleteSignInProviderResponse;
}

fn about(user: &str, change: SignInChange) -> Command {
    Command::ChangeSignIn(ChangeSignIn { user: user.to_owned(), change: Some(change) })
}

fn time(millis: u64) -> Option<prost_types::Timestamp> {
    (millis > 0).then(|| wire::timestamp(UnixMillis(millis)))
}

/// The caller's sign-in session, if the request names neither a user nor a role.
fn own<'c>(
    cluster: &Cluster,
    caller: &'c Caller,
    user: &str,
    role: &str,
) -> Result<Option<&'c Session>, Status> {
    match (user, role) {
        ("", "") => Ok(caller.state.own_session(&caller.reference, cluster.platform.wall().0)),
        ("", _) | (_, "") => Ok(None),
        _ => Err(invalid("name a user or a role, not both")),
    }
}

/// Reads for a person who asks about herself. That needs no permission.
async fn read_own(
    cluster: &Cluster,
    caller: &Caller,
    consistency: Option<&Consistency>,
) -> Result<(ReadView, Arc<AccountState>), Status> {
    let view = wire::view_of(cluster, consistency, caller.account).await?;
    let state = wire::still(cluster, &view, caller)?.state;
    Ok((view, state))
}

fn profile(account: &AccountState, user: &str, now: u64) -> pb::GetSignInProfileResponse {
    let person = account.person(user).cloned().unwrap_or_default();
    let factor = |serial_number, kind: &str, label: &str, created| pb::SecondFactor {
        serial_number,
        kind: kind.to_owned(),
        label: label.to_owned(),
        created: time(created),
    };
    let passkeys = person
        .passkeys
        .iter()
        .map(|p| factor(account.passkey_arn(user, p), "passkey", &p.label, p.created));
    let devices = account
        .mfa_devices_of(user)
        .map(|(r, d)| factor(account.mfa_serial(r), "totp", &r.name, d.enabled));
    pb::GetSignInProfileResponse {
        has_password: account.password(user).is_some(),
        factors: passkeys.chain(devices).collect(),
        recovery_codes: u32::try_from(person.recovery_codes.len()).unwrap_or_default(),
        wrong_tries: person.lockout.wrong_tries(now),
        locked_until: time(person.lockout.shared.until)
            .filter(|_| person.lockout.is_locked(false, now)),
        last_sign_in: time(person.signed_in),
        ..Default::default()
    }
}

fn session(session: &Session, caller: &Caller) -> pb::SignInSession {
    pb::SignInSession {
        session_id: session.id.clone(),
        client: if session.grant.is_some() { "cli" } else { "browser" }.to_owned(),
        subject: session.subject.clone(),
        factor: session.factor.clone(),
        address: session.address.clone(),
        device: device_name(&session.user_agent),
        signed_in: time(session.authenticated),
        expires: time(session.expires),
        is_current: session.id == caller.reference.access_key,
    }
}

fn shown(
    cluster: &Cluster,
    caller: &Caller,
    name: &str,
    provider: &Provider,
) -> pb::SignInProvider {
    let origin = &cluster.config.console.url;
    pb::SignInProvider {
        name: name.to_owned(),
        provider_arn: provider.arn.clone(),
        sign_in_url: format!("{origin}/signin/sso?account={}&provider={name}", caller.account),
        redirect_url: providers::redirect_url(origin, caller.account, name, provider),
        allow_unsolicited: provider.allows_unsolicited,
    }
}

impl SignInHandler {
    async fn get_sign_in_profile(
        &self,
        request: Request<pb::GetSignInProfileRequest>,
    ) -> Result<Response<pb::GetSignInProfileResponse>, Status> {
        let (cluster, caller, r) = (&self.0, wire::caller(&request)?, request.into_inner());
        let (own, user) =
            (own(cluster, &caller, &r.user_name, "")?, own_name(&caller, &r.user_name));
        let (view, account) = match own {
            Some(_) => read_own(cluster, &caller, r.consistency.as_ref()).await?,
            None => {
                read(
                    cluster,
                    &caller,
                    r.consistency.as_ref(),
                    "iam:ListMFADevices",
                    Subject::User(&user),
                )
                .await?
            }
        };
        account.entity_of(&user).ok_or_else(|| no_such("user", &user))?;
        let now = cluster.platform.wall().0;
        // A role has no user name, and must not pass for the root user.
        let is_role = own.is_some_and(|own| user.is_empty() && own.entity != ROOT_ENTITY);
        let order =
            account.person("").map(|root| &root.recovery).filter(|order| order.is_open(now));
        Ok(Response::new(pb::GetSignInProfileResponse {
            root_recovery_due: order.and_then(|order| time(order.due)),
            evidence: evidence(cluster, &caller, &view)?,
            ..if is_role {
                pb::GetSignInProfileResponse::default()
            } else {
                profile(&account, &user, now)
            }
        }))
    }

    async fn list_sessions(
        &self,
        request: Request<pb::ListSessionsRequest>,
    ) -> Result<Response<pb::ListSessionsResponse>, Status> {
        let (cluster, caller, r) = (&self.0, wire::caller(&request)?, request.into_inner());
        let (own, user) =
            (own(cluster, &caller, &r.user_name, &r.role_name)?, own_name(&caller, &r.user_name));
        let subject =
            if r.role_name.is_empty() { Subject::User(&user) } else { Subject::Role(&r.role_name) };
        let (view, account) = match own {
            Some(_) => read_own(cluster, &caller, r.consistency.as_ref()).await?,
            None => {
                read(cluster, &caller, r.consistency.as_ref(), "tidegate:ListSessions", subject)
                    .await?
            }
        };
        let entity = match &*r.role_name {
            "" => account.entity_of(&user).ok_or_else(|| no_such("user", &user))?,
            name => &account.role(name).ok_or_else(|| no_such("role", name))?.value.id,
        };
        let now = cluster.platform.wall().0;
        let is_meant = |s: &&Session| {
            s.lasts(now) && own.map_or(s.entity == entity, |own| own.has_owner_of(s))
        };
        let all: BTreeMap<_, _> =
            account.sign_in_sessions().filter(is_meant).map(|s| (s.id.clone(), s)).collect();
        let (found, next_page_token) =
            page(cluster, "ListSessions", r.page_size, &r.page_token, all.into_iter())?;
        let sessions = found.into_iter().map(|found| session(found, &caller)).collect();
        Ok(Response::new(pb::ListSessionsResponse {
            sessions,
            next_page_token,
            evidence: evidence(cluster, &caller, &view)?,
        }))
    }

    async fn revoke_sessions(
        &self,
        request: Request<pb::RevokeSessionsRequest>,
    ) -> Result<Response<pb::RevokeSessionsResponse>, Status> {
        let (cluster, caller, r) = (&self.0, wire::caller(&request)?, request.into_inner());
        let is_own = own(cluster, &caller, &r.user_name, &r.role_name)?.is_some();
        let which = Revoke { role: r.role_name, is_own, id: r.session_id };
        let command = about(&own_name(&caller, &r.user_name), SignInChange::Revoke(which));
        let done = mutate(cluster, &caller, r.request_id, r.validate_only, command).await?;
        Ok(Response::new(pb::RevokeSessionsResponse { metadata: done.metadata }))
    }

    async fn unlock_user(
        &self,
        request: Request<pb::UnlockUserRequest>,
    ) -> Result<Response<pb::UnlockUserResponse>, Status> {
        let (cluster, caller, r) = (&self.0, wire::caller(&request)?, request.into_inner());
        let command = about(&own_name(&caller, &r.user_name), SignInChange::Unlock(true));
        let done = mutate(cluster, &caller, r.request_id, r.validate_only, command).await?;
        Ok(Response::new(pb::UnlockUserResponse { metadata: done.metadata }))
    }

    async fn set_root_password(
        &self,
        request: Request<pb::SetRootPasswordRequest>,
    ) -> Result<Response<pb::SetRootPasswordResponse>, Status> {
        let (cluster, caller, r) = (&self.0, wire::caller(&request)?, request.into_inner());
        let set = |hash| about("", SignInChange::SetRootPassword(hash));
        operations::may(cluster, &caller, &set(String::new())).map_err(refuse)?;
        let (password, state) = (r.password.trim_end_matches(['\r', '\n']), &caller.state);
        let command =
            set(passwords::hash(cluster, state, "", password, state.passwords_remembered(""))
                .await
                .map_err(refuse)?);
        let done = mutate(cluster, &caller, r.request_id, r.validate_only, command).await?;
        Ok(Response::new(pb::SetRootPasswordResponse { metadata: done.metadata }))
    }

    async fn cancel_root_recovery(
        &self,
        request: Request<pb::CancelRootRecoveryRequest>,
    ) -> Result<Response<pb::CancelRootRecoveryResponse>, Status> {
        let (cluster, caller, r) = (&self.0, wire::caller(&request)?, request.into_inner());
        let command = about("", SignInChange::CancelRecovery(true));
        let done = mutate(cluster, &caller, r.request_id, r.validate_only, command).await?;
        Ok(Response::new(pb::CancelRootRecoveryResponse { metadata: done.metadata }))
    }

    async fn get_sign_in_settings(
        &self,
        request: Request<pb::GetSignInSettingsRequest>,
    ) -> Result<Response<pb::GetSignInSettingsResponse>, Status> {
        let (cluster, caller, r) = (&self.0, wire::caller(&request)?, request.into_inner());
        let (view, account) = read(
            cluster,
            &caller,
            r.consistency.as_ref(),
            "tidegate:GetSignInSettings",
            Subject::Account,
        )
        .await?;
        Ok(Response::new(pb::GetSignInSettingsResponse {
            rules: if account.is_pci() { "pci" } else { "modern" }.to_owned(),
            providers: account
                .sign_in_providers()
                .map(|(resource, provider)| shown(cluster, &caller, &resource.name, provider))
                .collect(),
            evidence: evidence(cluster, &caller, &view)?,
        }))
    }

    async fn set_sign_in_rules(
        &self,
        request: Request<pb::SetSignInRulesRequest>,
    ) -> Result<Response<pb::SetSignInRulesResponse>, Status> {
        let (cluster, caller, r) = (&self.0, wire::caller(&request)?, request.into_inner());
        if !matches!(&*r.rules, "modern" | "pci") {
            return Err(invalid("the rules are modern or pci"));
        }
        let command = about("", SignInChange::SetPci(r.rules == "pci"));
        let done = mutate(cluster, &caller, r.request_id, r.validate_only, command).await?;
        Ok(Response::new(pb::SetSignInRulesResponse { metadata: done.metadata }))
    }

    async fn put_sign_in_provider(
        &self,
        request: Request<pb::PutSignInProviderRequest>,
    ) -> Result<Response<pb::PutSignInProviderResponse>, Status> {
        let (cluster, caller, r) = (&self.0, wire::caller(&request)?, request.into_inner());
        let put = |new| about("", SignInChange::PutProvider(new));
        let may =
            operations::may(cluster, &caller, &put(NewProvider::default())).map_err(refuse)?;
        if cluster.config.console.url.is_empty() {
            return Err(invalid(format!("{} lacks the setting console.url", cluster.me)));
        }
        let mut provider = Provider {
            arn: r.provider_arn,
            client_id: r.client_id,
            allows_unsolicited: r.allow_unsolicited,
            ..Provider::default()
        };
        providers::complete(may, cluster, &caller.state, &mut provider).await.map_err(refuse)?;
        let (id, secret) = (operations::decision_id(cluster), r.client_secret.trim());
        if !secret.is_empty() {
            provider.sealed_secret = cluster.seal_secret(&id, secret.as_bytes()).map_err(refuse)?;
        }
        let answer = shown(cluster, &caller, &r.name, &provider);
        let command = put(NewProvider { name: r.name, id, provider });
        let done = mutate(cluster, &caller, r.request_id, r.validate_only, command).await?;
        Ok(Response::new(pb::PutSignInProviderResponse {
            provider: Some(answer),
            metadata: done.metadata,
        }))
    }

    async fn delete_sign_in_provider(
        &self,
        request: Request<pb::DeleteSignInProviderRequest>,
    ) -> Result<Response<pb::DeleteSignInProviderResponse>, Status> {
        let (cluster, caller, r) = (&self.0, wire::caller(&request)?, request.into_inner());
        let command = about("", SignInChange::DeleteProvider(r.name));
        let done = mutate(cluster, &caller, r.request_id, r.validate_only, command).await?;
        Ok(Response::new(pb::DeleteSignInProviderResponse { metadata: done.metadata }))
    }
}
