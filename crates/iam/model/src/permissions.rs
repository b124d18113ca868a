//! The permissions that an operation requires. The serving node and `apply` share these rules.
//!
//! A required permission consists of an action, its target resource, and the condition keys that
//! AWS documents for the action. All three are computed from the operation and the account's state,
//! never from the caller's spelling of a name. See [`TargetResource`].

mod digest;
mod target;

use tidegate_policy::{
    Action, Budget, Context, Organization, Principal, PrincipalKind, Request, Value, authorize,
    global_keys,
};

pub use self::{
    digest::guardrail_digest,
    target::{Collection, TargetResource},
};
use crate::{Rejection, RejectionKind, ResolvedCaller, record::Tag};

/// Condition keys that identify the organization of the caller's account.
const ORGANIZATION_KEYS: [&str; 2] =
    [global_keys::PRINCIPAL_ORG_ID, global_keys::PRINCIPAL_ORG_PATHS];

/// The work that authorizing one command may do when it is applied: five times the serving node's
/// limit. Only a caller whose policies changed after that node checked them can reach it.
///
/// This limit and the step costs in `tidegate_policy` are part of the state machine's behavior:
/// replicas that count differently can disagree about a command. Changing either requires a new
/// apply version.
pub(crate) const APPLY_STEPS: u64 = 100_000_000;

/// The condition key for a permissions boundary.
const BOUNDARY_KEY: &str = "iam:PermissionsBoundary";

/// The actions for which [`BOUNDARY_KEY`] is the boundary that the user or role already has. For
/// the actions that set a boundary, it is the one in the request.
const OWN_BOUNDARY_ACTIONS: [&str; 15] = [
    "iam:AttachRolePolicy",
    "iam:AttachUserPolicy",
    "iam:DeleteRole",
    "iam:DeleteRolePermissionsBoundary",
    "iam:DeleteRolePolicy",
    "iam:DeleteUserPermissionsBoundary",
    "iam:DeleteUserPolicy",
    "iam:DetachRolePolicy",
    "iam:DetachUserPolicy",
    "iam:GetRole",
    "iam:PutRolePolicy",
    "iam:PutUserPolicy",
    "iam:UpdateAssumeRolePolicy",
    "iam:UpdateRole",
    "iam:UpdateRoleDescription",
];

fn uses_own_boundary(action: &str) -> bool {
    OWN_BOUNDARY_ACTIONS.iter().any(|listed| listed.eq_ignore_ascii_case(action))
}

/// Returns `true` if the condition key `key` refers to a tag of the resource.
pub fn is_resource_tag(key: &str) -> bool {
    [global_keys::RESOURCE_TAG, "iam:ResourceTag/"]
        .iter()
        .any(|prefix| global_keys::is(key, prefix))
}

/// A permission that an operation requires.
#[derive(Clone, Debug)]
pub struct RequiredPermission {
    action: String,
    target: TargetResource,
    keys: Vec<(String, Value)>,
}

impl RequiredPermission {
    /// Creates the permission to perform `action`, such as `iam:GetUser`, on `target`. Includes the
    /// target's permissions boundary if the action has it as a condition key.
    pub fn new(action: &str, target: TargetResource) -> Self {
        let has_boundary = !target.boundary().is_empty() && uses_own_boundary(action);
        let boundary = has_boundary.then(|| (BOUNDARY_KEY.to_owned(), target.boundary().into()));
        Self { action: action.to_owned(), keys: boundary.into_iter().collect(), target }
    }

    /// Returns `true` if the value of the condition key `key`, or its absence, is derived from the
    /// target's record.
    pub fn derives(&self, key: &str) -> bool {
        is_resource_tag(key)
            || (key.eq_ignore_ascii_case(BOUNDARY_KEY) && uses_own_boundary(&self.action))
    }

    /// Adds a condition key.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.keys.push((key.to_owned(), value.into()));
        self
    }

    /// Adds a condition key unless its value is empty.
    #[must_use]
    pub(crate) fn with_text(self, key: &str, value: &str) -> Self {
        if value.is_empty() { self } else { self.with(key, value) }
    }

    /// Adds the condition keys for a request that sets `tags` and removes the tag keys in
    /// `removed`.
    #[must_use]
    pub fn with_request_tags(mut self, tags: &[Tag], removed: &[String]) -> Self {
        let keys: Vec<String> =
            tags.iter().map(|t| &t.key).chain(removed).map(ToOwned::to_owned).collect();
        for tag in tags {
            self = self.with(
                &global_keys::tag_key(global_keys::REQUEST_TAG, &tag.key),
                tag.value.as_str(),
            );
        }
        if keys.is_empty() { self } else { self.with(global_keys::TAG_KEYS, keys) }
    }

    /// Returns the action, including its service prefix.
    pub fn action(&self) -> &str {
        &self.action
    }

    /// Returns the ARN of the target.
    pub fn resource(&self) -> &str {
        self.target.arn()
    }

    /// Returns the condition keys that the operation and its target add to the request context.
    pub fn keys(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.keys.iter().map(|(key, value)| (key.as_str(), value))
    }

    /// Returns the full evaluation context: the request context, the target's tags and the
    /// operation's own keys. Later ones take precedence, except among tags that differ only in
    /// case: see [`Context::add`].
    pub fn context(&self, request_context: &Context) -> Context {
        let mut context = request_context.clone();
        context.mark_iam_tag_keys(if self.action.starts_with("organizations:") {
            tidegate_policy::TagKeyCase::Distinct
        } else {
            self.target.tag_key_case()
        });
        for tag in self.target.tags() {
            context.add(
                &global_keys::tag_key(global_keys::RESOURCE_TAG, &tag.key),
                tag.value.as_str(),
            );
            if self.target.has_iam_tags() {
                context.insert(&format!("iam:ResourceTag/{}", tag.key), tag.value.as_str());
            }
        }
        for (key, value) in &self.keys {
            context.add(key, value.clone());
        }
        context
    }

    /// Checks that only the root user acts on the root user.
    ///
    /// No policy can override this, because creating root credentials is equivalent to being the
    /// root user. A role session can reach this case by omitting the user name.
    ///
    /// # Errors
    ///
    /// Returns AWS's `ValidationError` for any other caller.
    pub fn check_root(&self, caller: &ResolvedCaller) -> Result<(), Rejection> {
        if !self.target.is_root() || caller.principal.kind == PrincipalKind::Root {
            return Ok(());
        }
        Err(Rejection::invalid("Must specify userName when calling with non-User credentials"))
    }

    /// Builds the request that policies are evaluated against, and passes it to `evaluate`.
    /// Enforcement and the decision API both use it, so they see the same condition keys.
    pub fn with_request<R>(
        &self,
        principal: &Principal,
        request_context: &Context,
        evaluate: impl FnOnce(&Request<'_>) -> R,
    ) -> Result<R, tidegate_policy::ActionError> {
        let action = Action::parse(&self.action)?;
        let context = self.context(request_context);
        Ok(evaluate(&Request::new(principal, &action, self.resource(), &context)))
    }
}

/// Authorizes a command again when it is applied, using the request context from the Raft log.
/// SCPs and RCPs are in the directory, so only the serving node checks them. See
/// [`guardrail_digest`].
///
/// # Errors
///
/// Returns `AccessDenied`, `LimitExceeded` if evaluation exceeds `budget`, or an error from
/// [`RequiredPermission::check_root`].
pub(crate) fn reauthorize(
    permissions: &[RequiredPermission],
    caller: &ResolvedCaller,
    context: &Context,
    budget: Budget<'_>,
) -> Result<(), Rejection> {
    let organization = organization_from_context(context);
    let organization = organization.as_ref();
    for permission in permissions {
        permission.check_root(caller)?;
        let evaluate = |request: &Request<'_>| {
            // Not `ResolvedCaller::authorize`: its step count depends on this node's cache.
            authorize(&caller.policies, &Request { organization, budget, ..*request })
                .access_denied_message(request)
        };
        let denial = permission
            .with_request(&caller.principal, context, evaluate)
            .map_err(|error| Rejection::invalid(error.to_string()))?;
        budget
            .check()
            .map_err(|error| Rejection::new(RejectionKind::LimitExceeded, error.to_string()))?;
        if let Some(message) = denial {
            return Err(Rejection::denied(message));
        }
    }
    Ok(())
}

/// Returns the organization recorded in a logged request context.
fn organization_from_context(request_context: &Context) -> Option<Organization> {
    let [id, paths] = ORGANIZATION_KEYS.map(|key| request_context.get(key)?.as_slice().first());
    Some(Organization::new(id?, paths?))
}

/// Adds the caller's organization to a request context before it is written to the Raft log.
#[must_use]
pub fn with_organization(
    request_context: Context,
    organization_from_context: &Organization,
) -> Context {
    let [id, paths] = ORGANIZATION_KEYS;
    request_context
        .with(id, organization_from_context.id())
        .with(paths, organization_from_context.paths().to_vec())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tidegate_policy::{
        CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, PolicySource, WorkLimit,
    };

    use super::*;

    /// Returns a user who is allowed everything unless the user agent matches an expensive pattern.
    fn user() -> ResolvedCaller {
        let pattern = format!("*?{}b", "a".repeat(2_000));
        let deny = format!(
            r#""Effect":"Deny","Condition":{{"StringLike":{{"aws:UserAgent":"{pattern}"}}}}"#
        );
        let identity = [r#""Effect":"Allow""#, deny.as_str()].map(|rule| {
            let text = format!(
                r#"{{"Version":"2012-10-17","Statement":{{{rule},"Action":"*","Resource":"*"}}}}"#
            );
            let document = PolicyDocument::parse(&text, PolicyKind::Identity).unwrap();
            Arc::new(CompiledPolicy::compile(PolicySource::Session(0), &document))
        });
        let principal = Principal::user("123456789012".parse().unwrap(), "/", "ada", "AIDA1");
        ResolvedCaller::new(
            principal,
            PolicySet { identity: [identity.as_slice(); 3].concat(), ..PolicySet::default() },
        )
    }

    fn create_user() -> RequiredPermission {
        RequiredPermission::new(
            "iam:CreateUser",
            TargetResource::from_trusted_arn("arn:aws:iam::123456789012:user/bob"),
        )
    }

    #[test]
    fn rejects_command_over_work_limit() {
        let context = Context::default().with("aws:UserAgent", "a".repeat(60_000));
        let limit = WorkLimit::new(APPLY_STEPS);
        let rejection =
            reauthorize(&[create_user()], &user(), &context, limit.budget()).unwrap_err();
        assert_eq!(rejection.kind(), RejectionKind::LimitExceeded);
    }

    #[test]
    fn step_count_is_independent_of_caches() {
        let (user, context) = (user(), Context::default().with("aws:UserAgent", "curl"));
        let steps = || {
            let limit = WorkLimit::new(APPLY_STEPS);
            reauthorize(&[create_user()], &user, &context, limit.budget()).unwrap();
            limit.spent()
        };
        let cold = steps();
        let action = Action::parse("iam:GetUser").unwrap();
        for _ in 0..1_000 {
            user.authorize(&Request::new(&user.principal, &action, "*", &context));
        }
        assert_eq!(steps(), cold);
    }
}
