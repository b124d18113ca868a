//! Selects the service control policies (SCPs), resource control policies (RCPs) and organization
//! condition keys of a request. Enforcement, decisions, plans and simulations all use this module.
//!
//! SCPs come from the principal's account, and RCPs from the account that owns the resource. The
//! management account has neither. The policy engine exempts service-linked roles, and limits RCPs
//! to the services that support them. See `docs/adr/0040-keep-organizations-in-the-directory.md`.

use std::{borrow::Cow, sync::Arc};

use tidegate_base::AccountId;
use tidegate_model::{
    Membership, RequiredPermission, TargetResource, record::Role, service_linked,
};
use tidegate_policy::{Budget, Context, Decision, Guardrails, Request, WorkLimit, global_keys};

use super::ENFORCEMENT_STEPS;
use crate::{Caller, ServiceError, View};

/// The organization keys that the policy engine can read from a request's context.
const CONTEXT_KEYS: [&str; 4] = [
    global_keys::RESOURCE_ORG_ID,
    global_keys::RESOURCE_ORG_PATHS,
    global_keys::SOURCE_ORG_ID,
    global_keys::SOURCE_ORG_PATHS,
];

/// Returns the guardrails of a request, given the memberships of the principal's account and of the
/// resource's. The owner of a resource that has none, such as `*`, is the principal's account.
pub fn guardrails<'a>(
    principal: Option<&'a Membership>,
    owner: Option<&'a Membership>,
) -> Guardrails<'a> {
    let mut guardrails = Guardrails::default();
    if let Some(member) = principal {
        guardrails.principal_organization = Some(&*member.organization);
        guardrails.service_control = member.service_control.as_slice();
    }
    if let Some(member) = owner {
        guardrails.owner_organization = Some(&*member.organization);
        guardrails.resource_control = member.resource_control.as_slice();
    }
    guardrails
}

/// Returns the guardrails for a service or an identity provider that assumes `role`. As in AWS,
/// RCPs do not affect assuming a service-linked role.
pub(crate) fn role_guardrails<'a>(owner: Option<&'a Membership>, role: &Role) -> Guardrails<'a> {
    let mut guardrails = guardrails(None, owner);
    if role.path.starts_with(service_linked::PATH) {
        guardrails.resource_control = &[];
    }
    guardrails
}

/// The memberships of the two accounts in a request.
pub(crate) struct Memberships<'a> {
    principal: Option<&'a Membership>,
    owner: Cow<'a, Option<Arc<Membership>>>,
}

impl<'a> Memberships<'a> {
    /// Looks up the memberships for a principal of the caller's account, or for one without an
    /// account if `caller` is `None`. The default `owner` is the principal's account.
    pub(crate) fn new(view: &View, caller: Option<&'a Caller>, owner: Option<AccountId>) -> Self {
        let caller = caller.filter(|caller| caller.resolved.principal.account.is_some());
        let owner = match caller.filter(|caller| owner.is_none_or(|id| id == caller.account)) {
            Some(caller) => Cow::Borrowed(&caller.membership),
            None => Cow::Owned(owner.and_then(|owner| view.membership(owner))),
        };
        Self { principal: caller.and_then(|caller| caller.membership.as_deref()), owner }
    }

    pub(crate) fn guardrails(&self) -> Guardrails<'_> {
        guardrails(self.principal, self.owner.as_deref())
    }
}

impl Caller {
    /// Decides one of the caller's own permissions on Tidegate's APIs. Apart from assuming a role,
    /// only actions that do not support RCPs can name another account's resource.
    pub(crate) fn authorize(&self, request: &Request<'_>) -> Decision {
        let member = self.membership.as_deref();
        let is_own = || AccountId::in_arn(request.resource).is_none_or(|id| id == self.account);
        let guardrails = guardrails(member, member.filter(|_| is_own()));
        self.resolved.authorize_within(&guardrails, None, request)
    }

    /// Returns true if the caller has `permission`. Records nothing.
    ///
    /// # Errors
    /// `LimitExceeded` if `budget` runs out.
    pub(crate) fn is_allowed(
        &self,
        permission: &RequiredPermission,
        budget: Budget<'_>,
    ) -> Result<bool, ServiceError> {
        let decide = |request: &Request<'_>| self.authorize(&Request { budget, ..*request });
        let decision = permission
            .with_request(&self.resolved.principal, &self.context, decide)
            .map_err(ServiceError::internal)?;
        budget.check()?;
        Ok(decision.is_allowed())
    }

    /// Returns true if the caller may read all SCPs and RCPs that apply to its own account. A check
    /// that takes too much work counts as denied.
    pub fn can_read_guardrails(&self, view: &View) -> bool {
        let member = view.membership(self.account);
        let guardrails = guardrails(member.as_deref(), member.as_deref());
        let limit = WorkLimit::new(ENFORCEMENT_STEPS);
        guardrails.is_empty() || can_read(view, self, &guardrails, limit.budget()).unwrap_or(false)
    }

    /// Returns true if SCPs or RCPs apply to the caller's account.
    pub fn has_guardrails(&self) -> bool {
        let has_rcps = |member: &Membership| !member.resource_control.is_empty();
        self.has_scps() || self.membership.as_deref().is_some_and(has_rcps)
    }

    /// Returns true if SCPs apply to the caller's account.
    pub fn has_scps(&self) -> bool {
        self.membership.as_ref().is_some_and(|member| !member.service_control.is_empty())
    }
}

impl View {
    /// Adds the `aws:ResourceOrg*` keys to a permission whose resource may be in another account
    /// than the caller's.
    pub fn with_resource_organization(&self, permission: RequiredPermission) -> RequiredPermission {
        match AccountId::in_arn(permission.resource()).and_then(|owner| self.membership(owner)) {
            Some(owner) => permission
                .with(global_keys::RESOURCE_ORG_ID, owner.organization.id())
                .with(global_keys::RESOURCE_ORG_PATHS, owner.organization.paths().to_vec()),
            None => permission,
        }
    }

    /// Adds the `aws:SourceOrg*` keys of a service that acts for a resource of `account`.
    pub(crate) fn add_source_organization(&self, account: AccountId, context: &mut Context) {
        if let Some(source) = self.membership(account) {
            context.insert(global_keys::SOURCE_ORG_ID, source.organization.id());
            context.insert(global_keys::SOURCE_ORG_PATHS, source.organization.paths().to_vec());
        }
    }
}

/// Returns a client's context without the keys that only the directory can supply.
pub(crate) fn without_organization_keys(context: &Context) -> Cow<'_, Context> {
    let is_listed = |key: &str| CONTEXT_KEYS.iter().any(|listed| listed.eq_ignore_ascii_case(key));
    let mut context = Cow::Borrowed(context);
    if context.keys().any(is_listed) {
        context.to_mut().retain(|key| !is_listed(key));
    }
    context
}

/// Returns true if the Organizations API would show the caller the text and the targets of every
/// policy in `guardrails`.
///
/// # Errors
/// `LimitExceeded` if `budget` runs out.
pub(crate) fn can_read(
    view: &View,
    caller: &Caller,
    guardrails: &Guardrails<'_>,
    budget: Budget<'_>,
) -> Result<bool, ServiceError> {
    let organization = view.directory.organization_of(caller.account);
    let Some(organization) = organization
        .filter(|found| found.is_readable_by(caller.account) && !guardrails.has_foreign_rcps())
    else {
        return Ok(false);
    };
    for policy in guardrails.service_control.iter().chain(guardrails.resource_control).flatten() {
        let id = policy.source().arn().and_then(|arn| arn.rsplit('/').next());
        let Some(record) = id.and_then(|id| organization.policy(id)) else { return Ok(false) };
        let tags = organization.tags(&record.id);
        for action in ["organizations:DescribePolicy", "organizations:ListTargetsForPolicy"] {
            let target = TargetResource::from_trusted_arn(&record.arn).with_tags(tags);
            let permission = RequiredPermission::new(action, target)
                .with("organizations:PolicyType", record.policy_type().aws_name());
            if !caller.is_allowed(&view.with_resource_organization(permission), budget)? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
