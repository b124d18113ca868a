//! An authorization request as a client sends it, and its validation.

use std::{collections::BTreeMap, sync::Arc};

use tidegate_authn::{ClusterKey, IdentityToken};
use tidegate_base::AccountId;
use tidegate_policy::{
    Assumption, Budget, Context, SessionContext, UnknownKeys, Value,
    catalog::{ConditionKey, ServiceDefinitions, condition_key},
    global_keys,
};
use tidegate_service::{
    BATCH_REQUESTS_MAX, CALLER_CLAIM, ExternalSubject, ProviderKeys, Reason, STS_CLAIM,
    ServiceError, WebIdentity, open_caller_token,
};

/// The work that a request may do on a serving thread: about a millisecond.
pub const INLINE_STEPS: u64 = 1_000_000;
/// Condition keys in one request.
const CONTEXT_KEYS_MAX: usize = 512;
/// The fixed cost of a request, in steps of a [`Budget`].
const REQUEST_STEPS: usize = 1_000;
/// The cost of validating and storing one condition key.
const KEY_STEPS: usize = 500;
/// The cost of decoding a web identity token.
const TOKEN_STEPS_PER_BYTE: usize = 20;
/// How much of an invalid value an error message repeats.
const QUOTED_CHARS: usize = 200;

/// A principal, action, resource and context to decide on.
#[derive(Clone, Debug, Default)]
pub struct AuthorizationRequest {
    /// An ARN in the caller's account or a caller token; empty only with `as_caller`.
    pub principal: String,
    /// Decide for the caller itself.
    pub as_caller: bool,
    /// The action, such as `s3:GetObject`.
    pub action: String,
    /// An ARN, or `*`.
    pub resource: String,
    /// Condition keys with their values.
    pub context: Vec<(String, Vec<String>)>,
    /// The condition keys that a front end cannot determine. The request is allowed only if it
    /// would be for any values.
    pub unknown_keys: Option<Arc<UnknownKeys>>,
    /// A subject that the caller asserts, as a session of the role in `principal`.
    pub subject: Option<ExternalSubject>,
    /// An OIDC token that identifies the subject; empty if there is none.
    pub web_identity_token: String,
    /// The resource's policy as JSON; empty if there is none.
    pub resource_policy: String,
    /// The ID of the account that owns the resource; empty for the default.
    pub resource_owner: String,
    /// Leave out the message of a deny, unless the principal's status caused it.
    pub omit_message: bool,
}

fn invalid(message: String) -> ServiceError {
    ServiceError::new(Reason::ValidationError, message)
}

/// Checks the number of requests in a batch.
///
/// # Errors
/// `TooLarge` if there are too many.
pub fn check_batch_size(requests: usize) -> Result<(), ServiceError> {
    if requests > BATCH_REQUESTS_MAX {
        let message =
            format!("a batch of {requests} requests exceeds the limit of {BATCH_REQUESTS_MAX}");
        return Err(ServiceError::new(Reason::TooLarge, message));
    }
    Ok(())
}

impl AuthorizationRequest {
    /// Validates the request, and adds `global_keys` as defaults. Tokens are left unopened, so this
    /// suffices only for a request that has none.
    ///
    /// # Errors
    /// `ValidationError` or `TooLarge`; `LimitExceeded` if `budget` runs out.
    pub fn validate(
        &self,
        global_keys: &Arc<Context>,
        budget: Budget<'_>,
    ) -> Result<tidegate_service::AuthorizationRequest<'_>, ServiceError> {
        self.check_principal()?;
        let keys = self.context.len();
        if keys > CONTEXT_KEYS_MAX {
            let message = format!("{keys} condition keys exceed the limit of {CONTEXT_KEYS_MAX}");
            return Err(ServiceError::new(Reason::TooLarge, message));
        }
        budget.spend(REQUEST_STEPS + KEY_STEPS * keys);
        budget.check()?;
        let mut context = Context::default().with_fallback(Arc::clone(global_keys));
        for (name, values) in &self.context {
            // Like the other keys that describe the principal, it is never read from the context.
            let is_subject = name.eq_ignore_ascii_case(SessionContext::SUBJECT_KEY);
            let hides_default = values.is_empty() && global_keys.get(name).is_some();
            if !is_subject && !hides_default {
                context.add(name, typed_value(name, values)?);
            }
        }
        if let Some(unknown) = &self.unknown_keys {
            context.set_unknown_keys(Arc::clone(unknown), Assumption::Worst);
        }
        let Self { principal, action, resource, .. } = self;
        Ok(tidegate_service::AuthorizationRequest {
            principal,
            token_caller: None,
            action,
            resource,
            context,
            subject: self.subject.as_ref(),
            web_identity: None,
            resource_policy: &self.resource_policy,
            resource_owner: &self.resource_owner,
            omit_message: self.omit_message,
        })
    }

    /// Like [`Self::validate`], and opens the caller token and the web identity token.
    ///
    /// # Errors
    /// Those of [`Self::validate`], and `ValidationError` for a malformed web identity token.
    pub fn validate_with_keys<'a>(
        &'a self,
        key: &ClusterKey,
        global_keys: &Arc<Context>,
        provider_keys: &'a ProviderKeys,
        budget: Budget<'_>,
    ) -> Result<tidegate_service::AuthorizationRequest<'a>, ServiceError> {
        let mut validated = self.validate(global_keys, budget)?;
        validated.token_caller = open_caller_token(&self.principal, key);
        validated.web_identity = self.web_identity(key, budget)?;
        if let Some(web_identity) = &mut validated.web_identity {
            web_identity.keys = provider_keys.get(&self.web_identity_token);
        }
        Ok(validated)
    }

    /// Checks the resource and context of an application's request, after [`Self::validate`] has
    /// bounded it. Values must have the key types that `services` declare. A definition can reject
    /// a value, but never changes how policies evaluate it.
    ///
    /// # Errors
    /// `ValidationError` if the resource's account ID is malformed, or if a value does not have its
    /// key's type or would replace another one.
    pub fn check_supplied(&self, services: &ServiceDefinitions) -> Result<(), ServiceError> {
        AccountId::check_in_arn(&self.resource)
            .map_err(|error| invalid(format!("the resource's ARN has an {error}")))?;
        self.check_repeated_keys()?;
        self.context.iter().try_for_each(|(name, values)| {
            services.condition_key(name).map_or(Ok(()), |key| check_values(key, values))
        })
    }

    /// Rejects a request that names no principal, or two. An application that has lost its user's
    /// ID must not get a decision about its own permissions.
    fn check_principal(&self) -> Result<(), ServiceError> {
        let message = match (self.principal.is_empty(), self.as_caller) {
            (true, false) => {
                "the principal is empty: pass a user's or role's ARN, or set `as_caller` to decide \
                 for the caller itself"
            }
            (false, true) => "a request cannot have both a principal and `as_caller`",
            (true, true) | (false, false) => return Ok(()),
        };
        Err(invalid(message.to_owned()))
    }

    /// Rejects an entry that would hide an earlier one from the policies. Only tags can repeat a
    /// key, because [`Context::add`] keeps all of their values.
    fn check_repeated_keys(&self) -> Result<(), ServiceError> {
        if self.context.len() < 2 {
            return Ok(());
        }
        let mut latest = BTreeMap::new();
        for (name, values) in &self.context {
            // The previous entry for this key has been compared with the ones before it.
            let Some(previous_values) = latest.insert(name.to_ascii_lowercase(), values) else {
                continue;
            };
            let are_tags =
                Context::is_tag_key(name) && values.len() == 1 && previous_values.len() == 1;
            if !are_tags && previous_values != values {
                return Err(invalid(format!(
                    "the condition key {name:.QUOTED_CHARS$} is set twice, and keys are not \
                     case-sensitive: send all of its values in one entry"
                )));
            }
        }
        Ok(())
    }

    /// Returns true if deciding the request may have to wait for an identity provider.
    pub fn has_web_identity(&self) -> bool {
        !self.web_identity_token.is_empty()
    }

    fn web_identity(
        &self,
        key: &ClusterKey,
        budget: Budget<'_>,
    ) -> Result<Option<WebIdentity<'_>>, ServiceError> {
        if !self.has_web_identity() {
            return Ok(None);
        }
        budget.spend(TOKEN_STEPS_PER_BYTE * self.web_identity_token.len());
        budget.check()?;
        let token = IdentityToken::parse(&self.web_identity_token).map_err(|error| {
            invalid(format!("the web identity token is malformed: {:.400}", error.to_string()))
        })?;
        let requester = token.nested_string(STS_CLAIM, CALLER_CLAIM);
        let requester = requester.and_then(|text| open_caller_token(text, key)).map(Box::new);
        let text = self.web_identity_token.as_str();
        Ok(Some(WebIdentity { text, token: Box::new(token), requester, keys: None }))
    }
}

/// Checks values against the type of their key. Applications pass on what their users wrote, and a
/// value that no policy can parse could bypass a deny.
fn typed_value(name: &str, values: &[String]) -> Result<Value, ServiceError> {
    let key = condition_key(name);
    if let Some(key) = key {
        check_values(key, values)?;
    }
    Ok(Value::from_supplied(key, values))
}

fn check_values(key: ConditionKey<'_>, values: &[String]) -> Result<(), ServiceError> {
    let (name, expected_type) = (key.name, key.value_type);
    if let Some(value) = values.iter().find(|value| !expected_type.accepts(value)) {
        let quoted: String = value.chars().take(QUOTED_CHARS).collect();
        return Err(invalid(format!(
            "condition key {name} has type {expected_type}, but `{quoted}` is not a valid \
                 value of that type"
        )));
    }
    // A property of a subject or a resource can be an array.
    let is_property = || {
        let prefixes = [global_keys::PRINCIPAL_TAG, global_keys::RESOURCE_TAG];
        prefixes.iter().any(|prefix| global_keys::is(name, prefix))
    };
    if !key.multivalued && values.len() > 1 && !is_property() {
        return Err(invalid(format!("the condition key {name} takes one value")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(context: Vec<(String, Vec<String>)>) -> Result<(), Reason> {
        let request = AuthorizationRequest { as_caller: true, context, ..Default::default() };
        let validated = request.validate(&Arc::default(), Budget::UNLIMITED);
        validated.map(drop).map_err(|error| error.reason)
    }

    #[test]
    fn a_context_is_checked_for_types_and_size() {
        let address = |values: &[&str]| {
            vec![("aws:sourceip".to_owned(), values.iter().map(|&v| v.to_owned()).collect())]
        };
        assert_eq!(check(address(&["10.0.0.1"])), Ok(()));
        assert_eq!(check(address(&["nowhere"])), Err(Reason::ValidationError));
        assert_eq!(check(address(&["10.0.0.1", "10.0.0.2"])), Err(Reason::ValidationError));
        let keys = |count| (0..count).map(|n| (format!("a:{n}"), Vec::new())).collect();
        assert_eq!(check(keys(CONTEXT_KEYS_MAX)), Ok(()));
        assert_eq!(check(keys(CONTEXT_KEYS_MAX + 1)), Err(Reason::TooLarge));
    }
}
