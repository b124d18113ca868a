//! The permissions that an operation needs: one rule, for the serving node and for `apply`.
//!
//! A need is an action, the entity that it is done to, and the condition keys that AWS documents for
//! the action. All three are computed from the operation and the account's state, never from the
//! caller's spelling: see [`Subject`].

mod changes;
mod subject;

use tidegate_policy::{
    Action, Budget, Context, Organization, Principal, PrincipalKind, Request, Value, WorkLimit,
    authorize,
};

use crate::{AccountState, Command, Rejection, Resolved, record::Tag, rejection::RejectionKind};

pub use subject::{Collection, Subject};

/// The condition keys by which a call says in which organization the caller's account is.
const ORGANIZATION: [&str; 2] = ["aws:PrincipalOrgID", "aws:PrincipalOrgPaths"];

/// The work that authorizing one command may do when it is applied: five times the serving node's
/// limit. Only a caller whose policies changed after that node checked them can reach it.
///
/// This limit and the step costs in `tidegate_policy` are part of the state machine's behavior:
/// replicas that count differently can disagree about a command. Changing either requires a new
/// apply version.
const APPLY_STEPS: u64 = 100_000_000;

/// The condition key for a permissions boundary.
const BOUNDARY: &str = "iam:PermissionsBoundary";

/// The actions for which [`BOUNDARY`] is the boundary that the user or role already has. For the
/// actions that set a boundary, it is the one in the request.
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

/// Returns true if the condition key `key` refers to a tag of the resource.
pub fn is_resource_tag(key: &str) -> bool {
    key.split_once('/').is_some_and(|(prefix, _)| {
        ["aws:ResourceTag", "iam:ResourceTag"].iter().any(|tag| tag.eq_ignore_ascii_case(prefix))
    })
}

/// One permission that an operation needs.
#[derive(Clone, Debug)]
pub struct Need {
    action: String,
    subject: Subject,
    keys: Vec<(String, Value)>,
}

impl Need {
    /// Creates the permission to perform `action`, such as `iam:GetUser`, on `subject`. If the
    /// action has the subject's own permissions boundary as a condition key, it is included.
    pub fn new(action: &str, subject: Subject) -> Self {
        let has_boundary = !subject.boundary().is_empty() && uses_own_boundary(action);
        let boundary = has_boundary.then(|| (BOUNDARY.to_owned(), subject.boundary().into()));
        Self { action: action.to_owned(), keys: boundary.into_iter().collect(), subject }
    }

    /// Returns true if the value of the condition key `key`, or its absence, follows from the
    /// subject's record.
    pub fn derives(&self, key: &str) -> bool {
        is_resource_tag(key)
            || (key.eq_ignore_ascii_case(BOUNDARY) && uses_own_boundary(&self.action))
    }

    /// The same where the action also knows `key`.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.keys.push((key.to_owned(), value.into()));
        self
    }

    /// The same with `key`, unless its value is empty: a key without a value is absent.
    #[must_use]
    fn with_text(self, key: &str, value: &str) -> Self {
        if value.is_empty() { self } else { self.with(key, value) }
    }

    /// The same for a request that puts `tags` on the subject and takes off those of the keys `removed`.
    #[must_use]
    fn with_request_tags(mut self, tags: &[Tag], removed: &[String]) -> Self {
        let keys: Vec<String> =
            tags.iter().map(|t| &t.key).chain(removed).map(ToOwned::to_owned).collect();
        for tag in tags {
            self = self.with(&format!("aws:RequestTag/{}", tag.key), tag.value.as_str());
        }
        if keys.is_empty() { self } else { self.with("aws:TagKeys", keys) }
    }

    /// The action, with its service.
    pub fn action(&self) -> &str {
        &self.action
    }

    /// The ARN of the subject.
    pub fn resource(&self) -> &str {
        self.subject.arn()
    }

    /// The condition keys that the operation and its subject add to the circumstances of a call.
    pub fn keys(&self) -> impl Iterator<Item = (&str, &Value)> {
        self.keys.iter().map(|(key, value)| (key.as_str(), value))
    }

    /// Everything that policies may ask: the circumstances of the call, the subject's tags, and the
    /// operation's own keys, which nothing in the circumstances can replace.
    pub fn context(&self, circumstances: &Context) -> Context {
        let mut context = circumstances.clone();
        context.speak_of_iam_tags();
        for tag in self.subject.tags() {
            context.insert(&format!("aws:ResourceTag/{}", tag.key), tag.value.as_str());
            if self.subject.has_iam_tags() {
                context.insert(&format!("iam:ResourceTag/{}", tag.key), tag.value.as_str());
            }
        }
        for (key, value) in &self.keys {
            context.insert(key, value.clone());
        }
        context
    }

    /// Refuses whoever is not the root user where the root user is the subject. No policy can allow it:
    /// who could make credentials of the root user would be it. A session of a role comes here by
    /// leaving out the user's name.
    ///
    /// # Errors
    /// AWS's `ValidationError`.
    pub fn check_root(&self, caller: &Resolved) -> Result<(), Rejection> {
        if !self.subject.is_root() || caller.principal.kind == PrincipalKind::Root {
            return Ok(());
        }
        Err(Rejection::invalid("Must specify userName when calling with non-User credentials"))
    }

    /// Builds the request that policies are evaluated against, and passes it to `evaluate`.
    /// Enforcement and the decision API both use it, so they see the same condition keys.
    pub fn with_request<R>(
        &self,
        principal: &Principal,
        circumstances: &Context,
        organization: Option<&Organization>,
        evaluate: impl FnOnce(&Request<'_>) -> R,
    ) -> Result<R, tidegate_policy::ActionError> {
        let action = Action::parse(&self.action)?;
        let mut context = self.context(circumstances);
        if let Some(organization) = organization {
            // All accounts of a cluster are of one organization.
            context.insert("aws:ResourceOrgID", organization.id());
            context.insert("aws:ResourceOrgPaths", organization.paths().to_vec());
        }
        let request =
            Request { organization, ..Request::new(principal, &action, self.resource(), &context) };
        Ok(evaluate(&request))
    }
}

/// Authorizes a command's `needs` when it is applied, with the request context from the log.
///
/// # Errors
/// `AccessDenied`; `LimitExceeded` after [`APPLY_STEPS`]; those of [`Need::check_root`].
pub(crate) fn reauthorize(
    needs: &[Need],
    caller: &Resolved,
    context: &Context,
) -> Result<(), Rejection> {
    reauthorize_within(needs, caller, context, WorkLimit::new(APPLY_STEPS).budget())
}

fn reauthorize_within(
    needs: &[Need],
    caller: &Resolved,
    context: &Context,
    budget: Budget<'_>,
) -> Result<(), Rejection> {
    let organization = organization(context);
    for need in needs {
        need.check_root(caller)?;
        let evaluate = |request: &Request<'_>| {
            // Not `Resolved::authorize`: its step count depends on this node's cache.
            authorize(&caller.policies, &Request { budget, ..*request }).denied_sentence(request)
        };
        let denial = need
            .with_request(&caller.principal, context, organization.as_ref(), evaluate)
            .map_err(|error| Rejection::invalid(error.to_string()))?;
        budget
            .check()
            .map_err(|error| Rejection::new(RejectionKind::LimitExceeded, error.to_string()))?;
        if let Some(message) = denial {
            return Err(Rejection::new(RejectionKind::AccessDenied, message));
        }
    }
    Ok(())
}

/// The organization that the circumstances in the log name.
fn organization(circumstances: &Context) -> Option<Organization> {
    let [id, paths] = ORGANIZATION.map(|key| circumstances.get(key)?.as_slice().first());
    Some(Organization::new(id?, paths?))
}

/// The circumstances of a call from an account of `organization`, as they go into the log.
#[must_use]
pub fn within(circumstances: Context, organization: &Organization) -> Context {
    let [id, paths] = ORGANIZATION;
    circumstances.with(id, organization.id()).with(paths, organization.paths().to_vec())
}

/// The permissions that a command on this account needs. Empty: only the cluster itself may do it.
pub fn needs(command: &Command, account: &AccountState) -> Vec<Need> {
    changes::needs(command, account)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tidegate_policy::{CompiledPolicy, PolicyDocument, PolicyKind, PolicySet, PolicySource};

    use super::*;

    /// Returns a user who may do everything, unless its user agent matches an expensive pattern.
    fn user() -> Resolved {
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
        Resolved::new(principal, PolicySet { identity: identity.into(), ..PolicySet::default() })
    }

    fn create_user() -> Need {
        Need::new("iam:CreateUser", Subject::recorded("arn:aws:iam::123456789012:user/bob"))
    }

    #[test]
    fn too_much_work_rejects_the_command() {
        let context = Context::default().with("aws:UserAgent", "a".repeat(60_000));
        let rejection = reauthorize(&[create_user()], &user(), &context).unwrap_err();
        assert_eq!(rejection.kind(), RejectionKind::LimitExceeded);
    }

    #[test]
    fn the_step_count_does_not_depend_on_caches() {
        let (user, context) = (user(), Context::default().with("aws:UserAgent", "curl"));
        let steps = || {
            let limit = WorkLimit::new(APPLY_STEPS);
            reauthorize_within(&[create_user()], &user, &context, limit.budget()).unwrap();
            limit.spent()
        };
        let cold = steps();
        let action = Action::parse("iam:GetUser").unwrap();
        for _ in 0..100 {
            user.authorize(&Request::new(&user.principal, &action, "*", &context));
        }
        assert_eq!(steps(), cold);
    }
}
