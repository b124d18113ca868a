//! A follower's state at a checkpoint, and the requests that it can decide.

use std::{sync::Arc, time::Duration};

use tidegate_base::UnixMillis;
use tidegate_model::{
    AccountState, Envelope, ResolvedCaller, command::caller_kind, registered_resource::ResourceArn,
};
use tidegate_policy::{Context, Decision, wildcard_matches};

use super::{
    FoldError,
    fold::GROUP,
    profile::{Profile, names_other_account},
};
use crate::{
    AuthorizationRequest, Caller, Reason, ServiceError, View, caller_token::is_caller_token,
    default_context_keys,
};

/// The reason that only a node can decide a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NeedsNode {
    /// The request contains a caller token or a web identity token.
    Token,
    /// The action is one of STS. A follower has no trust policies.
    Sts,
    /// The resource belongs to another account, or is a bucket that another account may own. A
    /// follower has neither that account's resource policies nor its organization's RCPs.
    OtherAccount,
}

/// The state of one account at a checkpoint. It is immutable.
#[derive(Debug)]
pub struct Replica {
    view: Arc<View>,
    state: Arc<AccountState>,
    profile: Profile,
    /// The condition keys of the request that opened the stream, without the time.
    context: Context,
}

impl Replica {
    pub(super) fn new(view: View, profile: Profile) -> Result<Self, FoldError> {
        let state = view.readable_account(profile.caller.account).cloned();
        let state = state.ok_or_else(|| FoldError("the account is missing".to_owned()))?;
        let envelope = Envelope { request_context: profile.context.clone(), ..Envelope::default() };
        let context = envelope.context().map_err(|error| FoldError(error.message))?;
        Ok(Self { view: Arc::new(view), state, profile, context })
    }

    /// Returns the view to decide on.
    pub fn view(&self) -> &Arc<View> {
        &self.view
    }

    /// Returns the account's state.
    pub fn account(&self) -> &Arc<AccountState> {
        &self.state
    }

    /// Returns the ID of the node that sent this state, such as `n1`.
    pub fn node(&self) -> &str {
        &self.profile.settings.node
    }

    /// Returns that node's region.
    pub fn region(&self) -> &str {
        &self.profile.settings.region
    }

    /// Returns the staleness beyond which that node refuses to decide.
    pub fn staleness_limit(&self) -> Duration {
        Duration::from_millis(self.profile.settings.staleness_limit_ms)
    }

    /// Returns the time to decide at. It differs from `wall` only in a development cluster whose
    /// clock has been set.
    pub fn now(&self, wall: UnixMillis) -> UnixMillis {
        self.profile.cluster.clock.map_or(wall, |clock| UnixMillis(clock.time_at(wall.0)))
    }

    /// Rejects the follower's own credentials once they have expired. The node reports every other
    /// way in which they end.
    ///
    /// # Errors
    ///
    /// `InvalidClientTokenId`.
    pub fn check_credentials(&self, now: UnixMillis) -> Result<(), ServiceError> {
        match self.profile.expires {
            Some(expires) if now.0 >= expires => Err(ServiceError::new(
                Reason::InvalidClientTokenId,
                format!("the follower's credentials expired at {}", UnixMillis(expires)),
            )),
            _ => Ok(()),
        }
    }

    /// Returns the follower's own principal as the caller of its decisions. Its condition keys are
    /// valid for the second that contains `now`.
    ///
    /// # Errors
    ///
    /// As for [`Self::check_credentials`].
    pub fn caller(&self, now: UnixMillis) -> Result<Caller, ServiceError> {
        self.check_credentials(now)?;
        let resolved = self.resolve_caller(now).ok_or_else(|| {
            ServiceError::new(Reason::Internal, "the follower's own principal is missing")
        })?;
        Ok(Caller {
            reference: self.profile.caller.clone(),
            account: self.state.id(),
            group: GROUP,
            state: Arc::clone(&self.state),
            resolved,
            context: self.context.clone().with_fallback(Arc::new(default_context_keys(now))),
            membership: self.view.membership(self.state.id()),
            checks: None,
            bearer: None,
        })
    }

    fn resolve_caller(&self, now: UnixMillis) -> Option<Arc<ResolvedCaller>> {
        match self.profile.caller.kind {
            caller_kind::ROOT => Some(self.state.root()),
            caller_kind::USER => self.state.resolve_user(&self.profile.user),
            _ => self.state.resolve_owner(&self.profile.caller, now.0),
        }
    }

    /// Returns the reason that `request` must not be decided on this state, if there is one.
    pub fn needs_node(&self, request: &AuthorizationRequest<'_>) -> Option<NeedsNode> {
        if request.web_identity.is_some() || is_caller_token(request.principal) {
            return Some(NeedsNode::Token);
        }
        if request.action.get(..4).is_some_and(|prefix| prefix.eq_ignore_ascii_case("sts:")) {
            return Some(NeedsNode::Sts);
        }
        let account = self.state.id();
        let involves_other_account = names_other_account(request.resource, account)
            || match request.stated_owner() {
                Ok(Some(owner)) => owner != account,
                Ok(None) => self.may_be_foreign_bucket(request.resource),
                // The request is rejected in the same way on any state.
                Err(_) => false,
            };
        involves_other_account.then_some(NeedsNode::OtherAccount)
    }

    fn may_be_foreign_bucket(&self, resource: &str) -> bool {
        self.profile.has_foreign_buckets
            && ResourceArn::containing(resource).is_some_and(|arn| arn.is_bucket())
            && self.view.directory.registered_resource(resource).is_none()
    }

    /// Returns true if the node would record this decision in the audit log. The follower must then
    /// discard it and ask a node.
    pub fn is_audited(&self, decision: &Decision, resource: &str) -> bool {
        self.profile.settings.audited.iter().any(|selector| {
            selector.is_allowed.is_none_or(|is_allowed| is_allowed == decision.is_allowed())
                && wildcard_matches(&selector.resource, resource)
        })
    }
}
