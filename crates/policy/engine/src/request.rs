//! Authorization requests.

use std::sync::Arc;

use tidegate_base::ArnRef;

use crate::{
    AccountId, Action, Budget, Context, Organization, Principal, ProviderClaims,
    catalog::ServiceDefinitions, key::Key, template::is_subject,
};

/// An authorization request: every input to a decision except the policies.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub principal: &'a Principal,
    pub action: &'a Action,
    /// The resource ARN, or `*` for actions without a resource.
    pub resource: &'a str,
    /// The resource's account, if cross-account rules should apply. If `None`, the request is
    /// evaluated as same-account.
    pub resource_account: Option<AccountId>,
    /// The resource's account for condition keys, used if [`Request::resource_account`] is unset.
    /// Defaults to the account in the ARN, then to the caller's.
    pub owner: Option<AccountId>,
    /// Resource attributes. If `None`, they are read from the context.
    pub resource_facts: Option<&'a ResourceFacts>,
    /// The caller's position in its organization, used if the principal does not specify one.
    pub organization: Option<&'a Organization>,
    /// The position of the resource's account in its organization. If set, it overrides
    /// [`Request::resource_facts`] and the context.
    pub owner_organization: Option<&'a Organization>,
    /// Condition keys that cannot be derived from the other fields.
    pub context: &'a Context,
    /// The limit on evaluation work; unlimited by default.
    pub budget: Budget<'a>,
    /// The account's own services. They improve explanations and never affect the decision.
    pub services: Option<&'a ServiceDefinitions>,
}

/// Attributes of a resource. When present, the context cannot supply `aws:ResourceTag/*`,
/// `aws:ResourceOrgID` and `aws:ResourceOrgPaths`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceFacts {
    /// The position of the resource's account in its organization.
    pub organization: Option<Arc<Organization>>,
    /// The resource's tags, with keys in their original case.
    pub tags: Vec<(Arc<str>, Arc<str>)>,
    /// Whether access always requires an allow in the resource-based policy, as it does for KMS
    /// keys. Trust policies are recognized by their source instead.
    pub policy_must_allow: bool,
}

impl ResourceFacts {
    /// Returns the value of the tag `key`, ignoring the key's case.
    pub fn tag(&self, key: &str) -> Option<&str> {
        let found = self.tags.iter().find(|(k, _)| k.eq_ignore_ascii_case(key));
        found.map(|(_, value)| &**value)
    }
}

/// Returns the ARN that policies are matched against when a request for `action` names no resource.
///
/// S3 authorizes `s3:ListAllMyBuckets` on the literal text `arn:aws:s3:::*`, and AWS's managed
/// policies depend on that. `caller_arn` selects the partition.
pub fn implied_resource(action: &str, caller_arn: &str) -> Option<&'static str> {
    action.eq_ignore_ascii_case("s3:ListAllMyBuckets").then(|| {
        match ArnRef::parse(caller_arn).map(|arn| arn.partition) {
            Some("aws-cn") => "arn:aws-cn:s3:::*",
            Some("aws-us-gov") => "arn:aws-us-gov:s3:::*",
            _ => "arn:aws:s3:::*",
        }
    })
}

impl<'a> Request<'a> {
    /// Creates a same-account request without resource attributes. The resource `*` is replaced
    /// with the action's [`implied_resource`], if it has one.
    pub fn new(
        principal: &'a Principal,
        action: &'a Action,
        resource: &'a str,
        context: &'a Context,
    ) -> Self {
        let resource = match resource {
            "*" => implied_resource(action.lower(), &principal.arn).unwrap_or(resource),
            _ => resource,
        };
        Self {
            principal,
            action,
            resource,
            resource_account: None,
            owner: None,
            resource_facts: None,
            organization: None,
            owner_organization: None,
            context,
            budget: Budget::UNLIMITED,
            services: None,
        }
    }

    /// Returns the resource for messages and suggested statements, which is `*` if it is implied.
    pub fn named_resource(&self) -> &'a str {
        let implied = implied_resource(self.action.lower(), &self.principal.arn);
        if implied == Some(self.resource) { "*" } else { self.resource }
    }

    /// Returns the caller's position in its organization.
    pub(crate) fn principal_organization(&self) -> Option<&'a Organization> {
        self.principal.organization.as_deref().or(self.organization)
    }

    /// Returns the claims of the principal's session, or those that a trust policy is tested with.
    #[inline]
    fn provider_claims(&self) -> Option<&ProviderClaims> {
        let of_session = self.principal.session.as_ref().and_then(|s| s.provider_claims());
        of_session.or_else(|| self.context.provider_claims())
    }

    /// Returns `true` if the request has an identity provider's claims or an application's lists.
    #[inline]
    pub(crate) fn has_supplied_values(&self) -> bool {
        self.provider_claims().is_some() || self.context.has_supplied_values()
    }

    /// Returns `true` if the request's identity provider or an application, rather than AWS's
    /// definition of `key`, determines whether it is a list.
    pub(crate) fn is_supplied(&self, key: &Key) -> bool {
        if self.context.is_supplied_list(key) {
            return true;
        }
        let Key::Context(key) = key else { return false };
        self.provider_claims().is_some_and(|claims| claims.name(key).is_some())
    }

    /// Returns `true` if `key` is a claim that the provider asserted and the session did not store.
    pub(crate) fn is_unknown_claim(&self, key: &Key) -> bool {
        let Some(session) = &self.principal.session else { return false };
        let Some(claims) = session.provider_claims() else { return false };
        let Key::Context(key) = key else { return claims.is_subject_shared && is_subject(key) };
        let Some(name) = claims.name(key) else { return false };
        self.budget.spend(claims.unknown().len());
        let matches =
            |listed: &String| listed == ProviderClaims::ALL || listed.eq_ignore_ascii_case(name);
        session.get_lower(key).is_none() && claims.unknown().iter().any(matches)
    }

    /// Returns `true` if the resource and the caller are in different accounts.
    pub fn is_cross_account(&self) -> bool {
        self.resource_account.is_some_and(|owner| self.principal.account != Some(owner))
    }

    /// Returns the ID of the account that owns the resource.
    pub(crate) fn owner(&self) -> Option<&str> {
        let explicit =
            self.resource_account.as_ref().or(self.owner.as_ref()).map(AccountId::as_str);
        explicit
            .or_else(|| AccountId::digits_in_arn(self.resource))
            .or_else(|| self.principal.account.as_ref().map(AccountId::as_str))
    }

    /// Returns the resource's position in its organization, if it is known without the context.
    pub(crate) fn resource_organization(&self) -> Option<&'a Organization> {
        let is_own = || self.owner() == self.principal.account.as_ref().map(AccountId::as_str);
        match self.resource_facts {
            _ if self.owner_organization.is_some() => self.owner_organization,
            Some(facts) => facts.organization.as_deref(),
            None if !is_own() => None,
            None => self.principal_organization(),
        }
    }
}
