//! Condition key lookup. Some keys are derived from the request, and the rest come from its
//! context.

use core::fmt;

use crate::{
    AccountId, Organization, Principal, PrincipalKind, Request, Value,
    global_keys::{self, GlobalKey, Source},
    injected_bugs::{Bug, bug},
};

/// A condition key referenced by a policy. Names, including tag keys, are case-insensitive.
///
/// Keys derived from the principal, its session or the resource are never read from the request
/// context, so the context cannot be used for impersonation. The exception is resource keys in a
/// request without resource attributes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the variant and field names are self-explanatory")]
pub enum Key {
    PrincipalArn,
    PrincipalAccount,
    PrincipalOrgId,
    PrincipalOrgPaths,
    PrincipalType,
    PrincipalIsService,
    PrincipalServiceName,
    PrincipalServiceNames,
    PrincipalTag(Box<str>),
    UserId,
    Username,
    /// A session key, lowercased.
    Session(Box<str>),
    ResourceAccount,
    ResourceOrgId(Box<str>),
    ResourceOrgPaths(Box<str>),
    /// Contains the full lowercased key.
    ResourceTag(Box<str>),
    /// The first service in the call chain. Contains the lowercased key.
    CalledViaFirst(Box<str>),
    /// The last service in the call chain. Contains the lowercased key.
    CalledViaLast(Box<str>),
    /// Any other key, lowercased.
    Context(Box<str>),
}

/// The service keys that are always multivalued (AWS, "Multivalued context keys"), in lowercase.
const MULTIVALUED_SERVICE_KEYS: [&str; 2] = ["dynamodb:attributes", "sts:transitivetagkeys"];

/// [`global_keys::CALLED_VIA`] in lowercase, which is faster to look up in a context.
const CALLED_VIA: &str = "aws:calledvia";

/// The values of one key in one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variant and field names are self-explanatory")]
pub enum Values<'a> {
    One(&'a str),
    Many(&'a [String]),
}

impl<'a> Values<'a> {
    /// Iterates over the values.
    pub fn iter(self) -> impl Iterator<Item = &'a str> {
        let (one, many) = match self {
            Self::One(text) => (Some(text), [].as_slice()),
            Self::Many(texts) => (None, texts),
        };
        one.into_iter().chain(many.iter().map(String::as_str))
    }
}

impl<'a> From<&'a Value> for Values<'a> {
    fn from(value: &'a Value) -> Self {
        match value {
            Value::One(text) => Self::One(text),
            Value::Many(texts) => Self::Many(texts),
        }
    }
}

impl Key {
    /// Parses a condition key name, ignoring case.
    pub fn new(name: &str) -> Self {
        let name = name.to_ascii_lowercase();
        let Some(global) = global_keys::lookup_plain(&name) else { return Self::with_tag(name) };
        if global.source == Source::Session {
            return Self::Session(name.into());
        }
        match global.name {
            global_keys::PRINCIPAL_ARN => Self::PrincipalArn,
            global_keys::PRINCIPAL_ACCOUNT => Self::PrincipalAccount,
            global_keys::PRINCIPAL_ORG_ID => Self::PrincipalOrgId,
            global_keys::PRINCIPAL_ORG_PATHS => Self::PrincipalOrgPaths,
            global_keys::PRINCIPAL_TYPE => Self::PrincipalType,
            global_keys::PRINCIPAL_IS_AWS_SERVICE => Self::PrincipalIsService,
            global_keys::PRINCIPAL_SERVICE_NAME => Self::PrincipalServiceName,
            global_keys::PRINCIPAL_SERVICE_NAMES_LIST => Self::PrincipalServiceNames,
            global_keys::USER_ID => Self::UserId,
            global_keys::USERNAME => Self::Username,
            global_keys::RESOURCE_ACCOUNT => Self::ResourceAccount,
            global_keys::CALLED_VIA_FIRST => Self::CalledViaFirst(name.into()),
            global_keys::CALLED_VIA_LAST => Self::CalledViaLast(name.into()),
            global_keys::RESOURCE_ORG_ID => Self::ResourceOrgId(name.into()),
            global_keys::RESOURCE_ORG_PATHS => Self::ResourceOrgPaths(name.into()),
            _ => Self::Context(name.into()),
        }
    }

    /// Parses a tag key, or falls back to a context key.
    fn with_tag(name: String) -> Self {
        if let Some(tag) = global_keys::tag_name(&name, global_keys::PRINCIPAL_TAG) {
            return Self::PrincipalTag(tag.into());
        }
        if global_keys::is(&name, global_keys::RESOURCE_TAG) {
            Self::ResourceTag(name.into())
        } else {
            Self::Context(name.into())
        }
    }

    /// Returns the key's row in the table of global keys, if it has one.
    pub fn global(&self) -> Option<&'static GlobalKey> {
        match self {
            Self::PrincipalTag(_) | Self::ResourceTag(_) => {
                global_keys::all().iter().find(|global| global.name == self.name_or_prefix())
            }
            _ => global_keys::lookup(self.name_or_prefix()),
        }
    }

    /// Returns `true` if the key is always multivalued and so cannot be used as a policy variable.
    pub fn is_multivalued(&self) -> bool {
        let name = self.name_or_prefix();
        match global_keys::lookup_plain(name) {
            Some(global) => global.multivalued,
            None => MULTIVALUED_SERVICE_KEYS.contains(&name),
        }
    }

    /// Returns the key's name, but only the prefix of a principal or resource tag.
    fn name_or_prefix(&self) -> &str {
        match self {
            Self::PrincipalArn => global_keys::PRINCIPAL_ARN,
            Self::PrincipalAccount => global_keys::PRINCIPAL_ACCOUNT,
            Self::PrincipalOrgId => global_keys::PRINCIPAL_ORG_ID,
            Self::PrincipalOrgPaths => global_keys::PRINCIPAL_ORG_PATHS,
            Self::PrincipalType => global_keys::PRINCIPAL_TYPE,
            Self::PrincipalIsService => global_keys::PRINCIPAL_IS_AWS_SERVICE,
            Self::PrincipalServiceName => global_keys::PRINCIPAL_SERVICE_NAME,
            Self::PrincipalServiceNames => global_keys::PRINCIPAL_SERVICE_NAMES_LIST,
            Self::PrincipalTag(_) => global_keys::PRINCIPAL_TAG,
            Self::UserId => global_keys::USER_ID,
            Self::Username => global_keys::USERNAME,
            Self::ResourceAccount => global_keys::RESOURCE_ACCOUNT,
            Self::ResourceOrgId(_) => global_keys::RESOURCE_ORG_ID,
            Self::ResourceOrgPaths(_) => global_keys::RESOURCE_ORG_PATHS,
            Self::ResourceTag(_) => global_keys::RESOURCE_TAG,
            Self::CalledViaFirst(_) => global_keys::CALLED_VIA_FIRST,
            Self::CalledViaLast(_) => global_keys::CALLED_VIA_LAST,
            Self::Session(name) | Self::Context(name) => name,
        }
    }

    /// Returns the key's values in `request`, or `None` if it is absent.
    pub fn values<'a>(&self, request: &'a Request<'a>) -> Option<Values<'a>> {
        if request.context.is_overriding() {
            return self.simulated(request);
        }
        if bug(Bug::ContextOverridesPrincipal) {
            let from_context = request.context.get(&self.to_string());
            return from_context.map(Values::from).or_else(|| self.resolve(request));
        }
        self.resolve(request)
    }

    /// Returns the values in a simulation, where the caller may be unspecified or lack a unique ID.
    fn simulated<'a>(&self, request: &'a Request<'a>) -> Option<Values<'a>> {
        let known = || match self.resolve(request)? {
            _ if self.is_principal_key() && request.principal.arn.is_empty() => None,
            Values::One("") if *self == Self::UserId => None,
            values => Some(values),
        };
        request.context.get(&self.to_string()).map(Values::from).or_else(known)
    }

    /// Returns `true` if the key is derived from the principal.
    fn is_principal_key(&self) -> bool {
        match self {
            Self::PrincipalArn
            | Self::PrincipalAccount
            | Self::PrincipalOrgId
            | Self::PrincipalOrgPaths
            | Self::PrincipalType
            | Self::PrincipalIsService
            | Self::PrincipalServiceName
            | Self::PrincipalServiceNames
            | Self::PrincipalTag(_)
            | Self::UserId
            | Self::Username
            | Self::Session(_) => true,
            Self::ResourceAccount
            | Self::ResourceOrgId(_)
            | Self::ResourceOrgPaths(_)
            | Self::ResourceTag(..)
            | Self::CalledViaFirst(_)
            | Self::CalledViaLast(_)
            | Self::Context(_) => false,
        }
    }

    fn resolve<'a>(&self, request: &'a Request<'a>) -> Option<Values<'a>> {
        let principal = request.principal;
        let from_context = |name: &str| request.context.get_lower(name).map(Values::from);
        let one = match self {
            // The context cannot override an identity provider's claims.
            Self::Context(name) => return session(principal, name).or_else(|| from_context(name)),
            Self::Session(name) => return session(principal, name),
            // Derive both from `aws:CalledVia` if it is present.
            Self::CalledViaFirst(name) => match from_context(CALLED_VIA) {
                Some(chain) => chain.iter().next(),
                None => return from_context(name),
            },
            Self::CalledViaLast(name) => match from_context(CALLED_VIA) {
                Some(chain) => chain.iter().last(),
                None => return from_context(name),
            },
            Self::PrincipalArn => signed_arn(principal),
            Self::UserId => (principal.kind == PrincipalKind::Anonymous || has_arn(principal))
                .then_some(&*principal.user_id),
            Self::Username => principal.username.as_deref(),
            Self::PrincipalAccount => principal.account.as_ref().map(AccountId::as_str),
            Self::PrincipalOrgId => request.principal_organization().map(Organization::id),
            Self::PrincipalOrgPaths => {
                return request.principal_organization().map(|o| Values::Many(o.paths()));
            }
            Self::PrincipalType => Some(principal.kind.type_name()),
            Self::PrincipalIsService => is_service(principal),
            Self::PrincipalServiceName => {
                (principal.kind == PrincipalKind::Service).then_some(&*principal.arn)
            }
            Self::PrincipalServiceNames => {
                let service = principal.kind == PrincipalKind::Service;
                return service.then_some(Values::Many(&principal.service_names));
            }
            Self::PrincipalTag(tag) if bug(Bug::TagKeysAreCaseSensitive) => {
                principal.tags.iter().find(|(key, _)| **key == **tag).map(|(_, value)| &**value)
            }
            Self::PrincipalTag(tag) => match principal.tag(tag) {
                None => return request.context.principal_tag(tag).map(Values::from),
                own => own,
            },
            Self::ResourceAccount => request.owner(),
            Self::ResourceTag(name) => match request.resource_facts {
                Some(facts) if !bug(Bug::ContextOverridesResource) => facts.tag(tag_key(name)),
                _ => return from_context(name),
            },
            Self::ResourceOrgId(name) => match request.resource_organization() {
                Some(organization) => Some(organization.id()),
                None if request.resource_facts.is_some() => None,
                None => return from_context(name),
            },
            Self::ResourceOrgPaths(name) => {
                return match request.resource_organization() {
                    Some(organization) => Some(Values::Many(organization.paths())),
                    None if request.resource_facts.is_some() => None,
                    None => from_context(name),
                };
            }
        };
        one.map(Values::One)
    }

    /// Iterates over the further values that a tag key may have, such as those of tags that differ
    /// only in case.
    pub(crate) fn tag_variants<'a>(
        &'a self,
        request: &'a Request<'a>,
    ) -> impl Iterator<Item = &'a str> {
        let (prefix, name) = match self {
            Self::Context(name) | Self::ResourceTag(name) => ("", &**name),
            Self::PrincipalTag(name) => (global_keys::PRINCIPAL_TAG, &**name),
            _ => ("", ""),
        };
        request.context.prefixed_tag_variants(prefix, name)
    }

    /// Returns the value of a single-valued key, as substituted for a policy variable.
    pub fn single<'a>(&self, request: &'a Request<'a>) -> Option<&'a str> {
        match self.values(request)? {
            Values::One(text) => Some(text),
            Values::Many(_) => None,
        }
    }
}

fn session<'a>(principal: &'a Principal, name: &str) -> Option<Values<'a>> {
    match &principal.session {
        Some(session) => session.get_lower(name).map(Values::from),
        None if bug(Bug::MfaIsFalseForLongTermKeys)
            && global_keys::is(name, global_keys::MULTI_FACTOR_AUTH_PRESENT) =>
        {
            Some(Values::One("false"))
        }
        None => None,
    }
}

/// Returns `false` for services, identity provider users and anonymous callers, which have no ARN.
fn has_arn(principal: &Principal) -> bool {
    !principal.kind.is_accountless()
}

fn signed_arn(principal: &Principal) -> Option<&str> {
    if bug(Bug::PrincipalArnIsSessionArn) {
        return has_arn(principal).then_some(&*principal.arn);
    }
    has_arn(principal).then_some(&*principal.principal_arn)
}

/// Only signed requests have the key (AWS, "`aws:PrincipalIsAWSService`").
fn is_service(principal: &Principal) -> Option<&'static str> {
    match principal.kind {
        PrincipalKind::Service => Some("true"),
        PrincipalKind::Anonymous | PrincipalKind::Federated => None,
        _ => Some("false"),
    }
}

/// Extracts the tag key from an `aws:ResourceTag/` key.
pub(crate) fn tag_key(name: &str) -> &str {
    name.get(global_keys::RESOURCE_TAG.len()..).unwrap_or_default()
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name_or_prefix())?;
        match self {
            Self::PrincipalTag(tag) => f.write_str(tag),
            Self::ResourceTag(name) => f.write_str(tag_key(name)),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;
