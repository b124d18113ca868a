//! Service-specific credentials.

use base64::{Engine as _, engine::general_purpose::STANDARD_NO_PAD};
use tidegate_authn::{Secret, hash_password};
use tidegate_aws_protocol::{Code, Fields};
use tidegate_base::UnixMillis;
use tidegate_model::{
    AccountState, Collection, ResourceKind,
    ids::{self, IdKind},
    resource::{Resource, ResourceBody, ServiceCredential, owned_name, split_owned_name},
    sign_in::DAY_MILLIS,
};
use tidegate_service::{Reason, ServiceError};

use crate::{
    context::{Authorized, Context, ResourceRef},
    error::ApiError,
    ops::iam::{
        credentials::owned,
        shapes,
        support::{
            canonical_user_name, check_user, create_resource, missing_user_or, new_resource, page,
            page_start, reply, update_resource, user_or_caller,
        },
    },
};

const KIND: ResourceKind = ResourceKind::ServiceCredential;
/// Services that take a user name and a password.
const PASSWORD_SERVICES: [&str; 2] = ["cassandra.amazonaws.com", "codecommit.amazonaws.com"];
/// Services that take an API key, which can expire.
const API_KEY_SERVICES: [&str; 2] = ["bedrock.amazonaws.com", "logs.amazonaws.com"];

fn check_service(service: &str) -> Result<(), ApiError> {
    if PASSWORD_SERVICES.contains(&service) || API_KEY_SERVICES.contains(&service) {
        return Ok(());
    }
    let message =
        format!("No such service {service} is supported for Service Specific Credentials");
    Err(ApiError::new(Code::NoSuchEntity, message))
}

fn body(resource: &Resource) -> ServiceCredential {
    match &resource.body {
        Some(ResourceBody::ServiceCredential(body)) => body.clone(),
        _ => ServiceCredential::default(),
    }
}

/// Returns a credential without its secret.
fn metadata(now: u64, user: &str, resource: &Resource) -> Fields {
    let credential = body(resource);
    let expires = credential.expires;
    let status =
        if expires != 0 && now >= expires { "Expired" } else { shapes::status(credential.active) };
    let is_api_key = API_KEY_SERVICES.contains(&credential.service.as_str());
    let name = if is_api_key { "ServiceCredentialAlias" } else { "ServiceUserName" };
    Fields::new()
        .with("UserName", user)
        .with("Status", status)
        .with(name, credential.user_name)
        .with("CreateDate", UnixMillis(resource.created))
        .with_some("ExpirationDate", (expires != 0).then_some(UnixMillis(expires)))
        .with("ServiceSpecificCredentialId", split_owned_name(&resource.name).1)
        .with("ServiceName", credential.service)
}

/// Returns the output of the operations that reveal the secret.
fn with_secret(now: u64, user: &str, resource: &Resource, secret: &str) -> Fields {
    let is_api_key = API_KEY_SERVICES.contains(&body(resource).service.as_str());
    let name = if is_api_key { "ServiceCredentialSecret" } else { "ServicePassword" };
    Fields::new()
        .with("ServiceSpecificCredential", metadata(now, user, resource).with(name, secret))
}

/// A generated password and its hash.
///
/// Only the hash is stored, yet a retry must return the password of the attempt that committed. So
/// the password is derived from the sealing key, the hash's random salt and the request's
/// idempotency key, which is never stored.
struct Password {
    idempotency_key: String,
    secret: String,
    hash: String,
}

impl Password {
    async fn generate(cx: &Context, _authorized: Authorized) -> Result<Self, ApiError> {
        Self::derive(cx, cx.peek_idempotency_key()?, cx.random_id()).await
    }

    async fn derive(
        cx: &Context,
        idempotency_key: String,
        salt: [u8; 16],
    ) -> Result<Self, ApiError> {
        let input = [&salt, idempotency_key.as_bytes()].concat();
        let secret = hex::encode(cx.cluster_key().derive_secret("service credential", &input));
        let password = Secret::new(secret.clone());
        let permit = cx.limits().password_hashes.acquire(cx.tenancy(cx.caller()?.account)).await;
        let hashed = cx.run_blocking(move || {
            let _permit = permit;
            hash_password(&password, &salt)
        });
        let hash = hashed.await?.map_err(ApiError::internal)?;
        Ok(Self { idempotency_key, secret, hash })
    }

    /// Returns the password of the `stored` credential, which is an earlier attempt's if the commit
    /// was a replay.
    async fn committed_secret(self, cx: &Context, stored: &Resource) -> Result<String, ApiError> {
        let stored_hash = body(stored).hash;
        if self.hash == stored_hash {
            return Ok(self.secret);
        }
        let credential = format!("the credential {}", split_owned_name(&stored.name).1);
        cx.check_secret_retry(
            &credential,
            "Get a new secret with ResetServiceSpecificCredential.",
        )?;
        if let Some(salt) = salt_of(&stored_hash) {
            let earlier = Self::derive(cx, self.idempotency_key, salt).await?;
            if earlier.hash == stored_hash {
                return Ok(earlier.secret);
            }
        }
        let message = "the original response with the secret was lost: try again";
        Err(ServiceError::new(Reason::UnknownOutcome, message).into())
    }
}

/// Returns the salt of a hash in the PHC string format.
fn salt_of(hash: &str) -> Option<[u8; 16]> {
    STANDARD_NO_PAD.decode(hash.rsplit('$').nth(1)?).ok()?.try_into().ok()
}

/// Returns the user name that the service sees. As in AWS, further credentials are numbered.
fn service_user(account: &AccountState, user: &str, service: &str, id: &str) -> String {
    if API_KEY_SERVICES.contains(&service) {
        let tail = id.get(16..).unwrap_or_default();
        return format!("{user}-{tail}-at-{}", account.id());
    }
    let names: Vec<String> =
        account.owned_by(KIND, user).map(|resource| body(&resource.value).user_name).collect();
    let name = |n: usize| match n {
        0 => format!("{user}-at-{}", account.id()),
        n => format!("{user}+{n}-at-{}", account.id()),
    };
    (0..=names.len()).map(name).find(|n| !names.contains(n)).unwrap_or_else(|| name(0))
}

pub(crate) async fn create(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let (user, service) = (input.required_text("UserName"), input.required_text("ServiceName"));
    let days = input.integer("CredentialAgeDays").and_then(|d| u64::try_from(d).ok());
    let id = ids::unique_id(IdKind::ServiceCredential, &cx.random_id());
    let name = owned_name(&user, &id);
    let command = |body| {
        let new = Resource {
            id: id.clone(),
            ..new_resource(&name, ResourceBody::ServiceCredential(body))
        };
        create_resource(KIND, new)
    };
    let mut caller = cx.caller()?.clone();
    if let Some(days) = days {
        // The command has the expiry time, but policies refer to the age.
        caller.context.insert("iam:ServiceSpecificCredentialAgeDays", days.to_string());
    }

    let base = ServiceCredential { service: service.clone(), ..ServiceCredential::default() };
    let authorized = cx.authorize_command_as(&caller, &command(base))?;
    let user_first = |error| missing_user_or(&caller.state, &user, error);
    check_service(&service).map_err(user_first)?;
    if days.is_some() && !API_KEY_SERVICES.contains(&service.as_str()) {
        let message = format!("CredentialAgeDays is not supported for {service}.");
        return Err(user_first(ApiError::invalid(message)));
    }
    let now = cx.now().0;
    let view = cx.current_view()?;
    let account = view.account(cx.caller()?.account)?;
    let user_name = service_user(account, &canonical_user_name(account, &user), &service, &id);
    let password = Password::generate(cx, authorized).await?;
    let expires = days.map_or(0, |d| now.saturating_add(d.saturating_mul(DAY_MILLIS)));
    let credential = ServiceCredential {
        service,
        user_name,
        hash: password.hash.clone(),
        active: true,
        expires,
    };
    let committed = cx.commit_as(&caller, command(credential)).await?;
    let created = reply!(committed, Resource)?;
    let secret = password.committed_secret(cx, &created).await?;
    let user = canonical_user_name(&committed.account, &user);
    Ok(with_secret(now, &user, &created, &secret))
}

pub(crate) async fn reset(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let user = user_or_caller(cx, input)?;
    let name = owned_name(&user, &input.required_text("ServiceSpecificCredentialId"));
    let command = |hash| {
        let body = ServiceCredential { hash, ..ServiceCredential::default() };
        update_resource(KIND, &name, ResourceBody::ServiceCredential(body))
    };
    // A non-empty hash distinguishes a reset from an update.
    let authorized = cx.authorize_command(&command("-".to_owned()))?;
    let password = Password::generate(cx, authorized).await?;
    let committed = cx.commit(command(password.hash.clone())).await?;
    let created = reply!(committed, Resource)?;
    let secret = password.committed_secret(cx, &created).await?;
    let user = canonical_user_name(&committed.account, &user);
    Ok(with_secret(cx.now().0, &user, &created, &secret))
}

pub(crate) async fn list(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    let service = input.text_or_empty("ServiceName");
    if !service.is_empty() {
        check_service(&service)?;
    }
    let all = input.boolean("AllUsers").unwrap_or(false);
    let name = if all { String::new() } else { user_or_caller(cx, input)? };
    let resource = if all { ResourceRef::All(Collection::Users) } else { ResourceRef::User(&name) };
    let (_, account) = cx.read(resource).await?;
    check_user(&account, &name)?;
    let now = cx.now().0;
    let matches_service =
        |resource: &Resource| service.is_empty() || body(resource).service == service;
    let is_owned =
        |resource: &Resource| all || split_owned_name(&resource.name).0.eq_ignore_ascii_case(&name);
    // The names of a user's credentials have a common prefix.
    let first = account.owned_by(KIND, &name).next().filter(|_| !all);
    let first = first.map_or_default(|resource| resource.value.name.to_ascii_lowercase());
    let items = account
        .resources_from(KIND, &page_start(cx, input).max(first))
        .take_while(|resource| is_owned(&resource.value))
        .filter(|resource| matches_service(&resource.value))
        .map(|resource| {
            let user = canonical_user_name(&account, split_owned_name(&resource.value.name).0);
            let credential = owned::effective(&account, &resource.value, now);
            (credential.name.to_ascii_lowercase(), metadata(now, &user, &credential))
        });
    page(cx, input, "ServiceSpecificCredentials", items)
}

pub(crate) async fn update(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    // No InvalidInput is documented here.
    let active = owned::read_status(input).map_err(|error| ApiError::invalid(error.to_string()))?;
    let body = ResourceBody::ServiceCredential(ServiceCredential {
        active,
        ..ServiceCredential::default()
    });
    owned::update(cx, input, KIND, "ServiceSpecificCredentialId", body).await
}

pub(crate) async fn delete(cx: &Context, input: &Fields) -> Result<Fields, ApiError> {
    owned::delete(cx, input, KIND, "ServiceSpecificCredentialId").await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_salt_is_recovered_from_a_hash() {
        let hash = hash_password(&Secret::new("password".to_owned()), &[7; 16]).unwrap();
        assert_eq!(salt_of(&hash), Some([7; 16]));
        assert_eq!(salt_of(""), None);
    }
}
