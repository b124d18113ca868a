//! The permissions that an operation needs: one rule, for the serving node and for `apply`.
//!
//! A need is an action, the entity that it is done to, and the condition keys that AWS documents for
//! the action. All three are computed from the operation and the account's state, never from the
//! caller's spelling: see [`Subject`].

mod changes;
mod subject;

use tidegate_policy::{Action, Context, Decision, Organization, PrincipalKind, Request, Value};

use crate::{AccountState, Command, Rejection, Resolved, record::Tag};

pub use subject::{Collection, Subject};

/// The condition keys by which a call says in which organization the caller's account is.
const ORGANIZATION: [&str; 2] = ["aws:PrincipalOrgID", "aws:PrincipalOrgPaths"];

/// One permission that an operation needs.
#[derive(Clone, Debug)]
pub struct Need {
    action: String,
    subject: Subject,
    keys: Vec<(String, Value)>,
}

impl Need {
    /// The permission to do `action`, such as `iam:GetUser`, to `subject`.
    pub fn new(action: &str, subject: Subject) -> Self {
        Self { action: action.to_owned(), subject, keys: Vec::new() }
    }

    /// The same where the action also knows `key`.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl Into<Value>) -> Self {
        self.keys.push((key.to_owned(), value.into()));
        self
    }

    /// The same where the action knows the permissions boundary that the subject has.
    #[must_use]
    pub fn with_own_boundary(self) -> Self {
        let boundary = self.subject.boundary().to_owned();
        self.with_text("iam:PermissionsBoundary", &boundary)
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

    /// Asks the caller's policies. `None`: they allow it. Otherwise `tell` makes the refusal, given
    /// the request, the decision and AWS's sentence.
    ///
    /// `circumstances`: the condition keys that the serving node knows of the call. `organization`: that
    /// of the caller's account.
    pub fn refused<R>(
        &self,
        caller: &Resolved,
        circumstances: &Context,
        organization: Option<&Organization>,
        tell: impl FnOnce(&Request<'_>, &Decision, String) -> R,
    ) -> Option<Result<R, tidegate_policy::ActionError>> {
        let refusal = |request: &Request<'_>, decision: &Decision| {
            decision.denied_sentence(request).map(|sentence| tell(request, decision, sentence))
        };
        self.decide(caller, circumstances, organization, refusal).transpose()
    }

    /// The same for a reader of every decision, also of an allow.
    pub fn decide<R>(
        &self,
        caller: &Resolved,
        circumstances: &Context,
        organization: Option<&Organization>,
        read: impl FnOnce(&Request<'_>, &Decision) -> R,
    ) -> Result<R, tidegate_policy::ActionError> {
        let action = Action::parse(&self.action)?;
        let mut context = self.context(circumstances);
        if let Some(organization) = organization {
            // All accounts of a cluster are of one organization.
            context.insert("aws:ResourceOrgID", organization.id());
            context.insert("aws:ResourceOrgPaths", organization.paths().to_vec());
        }
        let request = Request {
            organization,
            ..Request::new(&caller.principal, &action, self.resource(), &context)
        };
        Ok(read(&request, &caller.authorize(&request)))
    }
}

/// The organization that the circumstances in the log name.
pub(crate) fn organization(circumstances: &Context) -> Option<Organization> {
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
