//! Subjects that an application asserts. Nothing proves them, so they require
//! `tidegate:AssertSubject`.

use std::sync::Arc;

use tidegate_base::UnixMillis;
use tidegate_model::{AccountState, ResolvedCaller, ResourceKind, record::Tag};
use tidegate_policy::{Budget, Context, Principal, PrincipalKind, SessionContext, global_keys};

use super::{AuthorizationRequest, invalid};
use crate::{
    Caller, ServiceError,
    authenticate::{check_permissions_within, principal_permission},
    check_tags, derived_session_name,
};

pub(super) const ASSERT_SUBJECT: &str = "tidegate:AssertSubject";

/// Maximum length of a subject's ID, as in `OpenID` Connect.
const ID_CHARS_MAX: usize = 255;
/// Maximum number of attributes, as for session tags.
const ATTRIBUTES_MAX: usize = 50;
/// The fixed cost of a subject and of each attribute, in steps of a [`Budget`].
const ATTRIBUTE_STEPS: usize = 2_000;

/// The session keys that say who the principal is, rather than how it authenticated.
const IDENTITY_KEYS: [&str; 3] = [
    global_keys::FEDERATED_PROVIDER,
    global_keys::SOURCE_IDENTITY,
    global_keys::IDENTITY_STORE_USER_ID,
];

/// A user of an application who is not an IAM user.
#[derive(Clone, Debug, Default)]
pub struct ExternalSubject {
    /// The application's ID for the user.
    pub id: String,
    /// Attributes, which become principal tags.
    pub attributes: Vec<(String, String)>,
}

impl ExternalSubject {
    /// Validates the attributes and returns them as tags.
    fn tags(&self) -> Result<Vec<Tag>, ServiceError> {
        let count = self.attributes.len();
        if count > ATTRIBUTES_MAX {
            return Err(invalid(format!(
                "{count} subject attributes exceed the limit of {ATTRIBUTES_MAX}"
            )));
        }
        // Truncation leaves an invalid key invalid, and bounds the error message.
        let tag = |(key, value): &(String, String)| Tag {
            key: key.chars().take(200).collect(),
            value: value.clone(),
        };
        let tags: Vec<Tag> = self.attributes.iter().map(tag).collect();
        check_tags(&tags)
            .map_err(|error| invalid(format!("invalid subject attributes: {}", error.message)))?;
        Ok(tags)
    }
}

/// Returns a key in the request's context that policies would take as the principal's identity: a
/// session key, or a claim of one of the account's identity providers.
fn identity_key<'r>(
    state: &AccountState,
    resolved: &ResolvedCaller,
    request: &'r AuthorizationRequest<'_>,
) -> Option<&'r str> {
    // An actual session ignores the context's session keys.
    let has_session = resolved.principal.session.is_some() || request.web_identity.is_some();
    let is_identity =
        |key: &str| IDENTITY_KEYS.iter().any(|listed| listed.eq_ignore_ascii_case(key));
    (request.context.keys())
        .find(|key| (!has_session && is_identity(key)) || is_provider_claim(state, key))
}

/// Returns `true` if the lowercase `key` is a claim of one of the account's identity providers.
pub(super) fn is_provider_claim(state: &AccountState, key: &str) -> bool {
    let providers = || state.resources(ResourceKind::OidcProvider).map(|found| &*found.value.name);
    let is_claim = |provider: &str| {
        key.split_at_checked(provider.len()).is_some_and(|(prefix, rest)| {
            rest.starts_with(':') && prefix.eq_ignore_ascii_case(provider)
        })
    };
    is_claim("saml") || (!global_keys::has_aws_prefix(key) && providers().any(is_claim))
}

/// Requires `tidegate:AssertSubject` on the principal if the request asserts anything about its
/// identity. Attributes are the permission's request tags, so that a policy can restrict them.
pub(super) fn check_permission(
    state: &AccountState,
    caller: &Caller,
    resolved: &ResolvedCaller,
    request: &AuthorizationRequest<'_>,
    budget: Budget<'_>,
) -> Result<(), ServiceError> {
    let permission = || principal_permission(ASSERT_SUBJECT, resolved);
    if let Some(subject) = request.subject {
        let tags = subject.tags()?;
        budget.spend(ATTRIBUTE_STEPS * (1 + tags.len()));
        return check_permissions_within(
            caller,
            &[permission().with_request_tags(&tags, &[])],
            budget,
        );
    }
    let Some(key) = identity_key(state, resolved, request) else { return Ok(()) };
    check_permissions_within(caller, &[permission()], budget).map_err(|error| {
        error.with_hint(format!("The condition key {key:.200} asserts the principal's identity"))
    })
}

/// Returns a session of `role` named `name`, without tags or condition keys of its own.
pub(super) fn role_session(role: &Principal, name: &str) -> Principal {
    let prefix = role.arn.rsplit_once('/').map_or("", |(prefix, _)| prefix);
    Principal {
        arn: format!("{prefix}/{name}").into(),
        user_id: format!("{}:{name}", role.entity_id).into(),
        ..role.clone()
    }
}

/// Returns the session of a role that stands for `subject`, or a user with its attributes.
pub(super) fn resolve(
    entity: &ResolvedCaller,
    subject: &ExternalSubject,
    context: &Context,
    now: UnixMillis,
) -> Result<Arc<ResolvedCaller>, ServiceError> {
    let (own, id) = (&entity.principal, subject.id.as_str());
    let mut principal = match own.kind {
        PrincipalKind::User if id.is_empty() => own.clone(),
        PrincipalKind::AssumedRole => {
            if id.is_empty() || id.chars().count() > ID_CHARS_MAX || id.contains(char::is_control) {
                return Err(invalid(format!(
                    "a subject's ID must have 1 to {ID_CHARS_MAX} characters, and no control \
                     characters"
                )));
            }
            // The application knows how its user authenticated, for example with MFA.
            let described = SessionContext::from_context(context).unwrap_or_default();
            let session = described
                .iter()
                .filter(|(_, value)| !value.as_slice().is_empty())
                .fold(SessionContext::new(UnixMillis(now.0 / 1000 * 1000)), |all, (key, value)| {
                    all.with_claim(key, value.clone())
                })
                .with_claim(SessionContext::SUBJECT_KEY, id);
            // No provider has an empty ARN, so no actual session can have this name.
            role_session(own, &derived_session_name("", id)).with_session(session)
        }
        _ => {
            return Err(invalid(format!(
                "{} is not a role: a subject needs a role as the principal, or a user if it has \
                 only attributes",
                own.arn
            )));
        }
    };
    let mut tags = own.tags.to_vec();
    for (key, value) in &subject.attributes {
        // Applications pass on attributes that their users control, which must not replace the tags
        // that an administrator has set.
        match own.tag(key) {
            None => tags.push((key.as_str().into(), value.as_str().into())),
            Some(stored) if stored == value => {}
            Some(_) => {
                return Err(invalid(format!(
                    "the attribute `{key}` conflicts with a tag of {}: remove one of them",
                    own.principal_arn
                )));
            }
        }
    }
    principal.tags = tags.into();
    Ok(Arc::new(entity.with_principal(principal)))
}
