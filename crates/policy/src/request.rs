//! The question: who wants to do what to what, under which circumstances.

use std::sync::Arc;

use crate::{AccountId, Action, Budget, Context, Organization, Principal};

/// A request to be decided. Everything that the decision depends on besides the policies is in here.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// Who.
    pub principal: &'a Principal,
    /// What.
    pub action: &'a Action,
    /// On what: an ARN, or `*` for actions that know no resource.
    pub resource: &'a str,
    /// The account that owns the resource, where its own policy has a say across accounts; `None`: only the caller's side is asked.
    pub resource_account: Option<AccountId>,
    /// Whose the resource is for conditions. `None`: it is of [`Request::resource_account`], else of the account in its ARN, else the caller's.
    pub owner: Option<AccountId>,
    /// What else is known of the resource. `None`: only what the context says of it.
    pub resource_facts: Option<&'a ResourceFacts>,
    /// Where the caller's account stands in its organization, unless the principal itself says it.
    pub organization: Option<&'a Organization>,
    /// What else is known: condition keys that do not follow from the fields above.
    pub context: &'a Context,
    /// The work that evaluation may do; unlimited by default.
    pub budget: Budget<'a>,
}

/// What is known of a resource besides its name and its owner. When it is given, the keys that follow from it (`aws:ResourceTag/…`,
/// `aws:ResourceOrgID`, `aws:ResourceOrgPaths`) are answered from here alone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ResourceFacts {
    /// Where the resource's account stands in its organization.
    pub organization: Option<Arc<Organization>>,
    /// The resource's tags, keys as typed.
    pub tags: Vec<(Arc<str>, Arc<str>)>,
    /// Whether the resource's policy must allow whatever others do, as that of a KMS key must. (A role's trust policy is known by
    /// its source.)
    pub policy_must_allow: bool,
}

impl ResourceFacts {
    /// The value of the resource's tag `key`, compared without regard to case.
    pub fn tag(&self, key: &str) -> Option<&str> {
        let found = self.tags.iter().find(|(k, _)| k.eq_ignore_ascii_case(key));
        found.map(|(_, value)| &**value)
    }
}

impl<'a> Request<'a> {
    /// A request on a resource of the caller's own account, of which nothing is known but its name.
    pub fn new(
        principal: &'a Principal,
        action: &'a Action,
        resource: &'a str,
        context: &'a Context,
    ) -> Self {
        Self {
            principal,
            action,
            resource,
            resource_account: None,
            owner: None,
            resource_facts: None,
            organization: None,
            context,
            budget: Budget::UNLIMITED,
        }
    }

    /// Where the caller's account stands in its organization.
    pub(crate) fn principal_organization(&self) -> Option<&'a Organization> {
        self.principal.organization.as_deref().or(self.organization)
    }

    /// Whether the resource belongs to another account than the caller.
    pub fn crosses_accounts(&self) -> bool {
        self.resource_account.is_some_and(|owner| self.principal.account != Some(owner))
    }

    /// The number of the account that owns the resource.
    pub(crate) fn owner(&self) -> Option<&str> {
        let said = self.resource_account.as_ref().or(self.owner.as_ref()).map(AccountId::as_str);
        said.or_else(|| AccountId::digits_in_arn(self.resource))
            .or_else(|| self.principal.account.as_ref().map(AccountId::as_str))
    }

    /// Where the resource's account stands in its organization, unless only the context can know.
    pub(crate) fn resource_organization(&self) -> Option<&'a Organization> {
        let is_own = || self.owner() == self.principal.account.as_ref().map(AccountId::as_str);
        match self.resource_facts {
            Some(facts) => facts.organization.as_deref(),
            None if !is_own() => None,
            None => self.principal_organization(),
        }
    }
}
