//! The one trait through which pages meet a node, and the values that pass through it.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::future::BoxFuture;
use tidegate_model::{AccountState, Collection};
use tidegate_policy::{AccountId, Explanation, Principal, UnixMillis};
use tidegate_service::{Answered, Question, ServiceError, View};

/// A node that acts for the person who has signed in. No method does more than she may.
pub trait Node: Sync {
    /// Names the person.
    fn viewer(&self) -> Viewer;

    /// Signs a form of IAM's Query protocol and sends it through the AWS door.
    fn iam(&self, form: String) -> BoxFuture<'_, Result<IamAnswer, Refusal>>;

    /// Signs a message and sends it through the gRPC door. Gives the whole body of the answer, so a
    /// stream must end by itself.
    fn grpc<'a>(
        &'a self,
        at: At,
        path: &'a str,
        message: Vec<u8>,
    ) -> BoxFuture<'a, Result<Bytes, Refusal>>;

    /// Asks her policies about an action, and records nothing. `None`: the form names the resource.
    fn offer(&self, action: &str, arn: Option<&str>) -> Offer;

    /// Gives her account, if she may call an operation of IAM on all entities of a kind, or else on
    /// `*`. The page must show no more than that operation tells.
    fn snapshot(
        &self,
        operation: &'static str,
        collection: Option<Collection>,
    ) -> BoxFuture<'_, Result<Snapshot, Refusal>>;

    /// Does what the operation `Explain` does, and decides again at earlier positions of the log.
    fn explain<'a>(
        &'a self,
        question: Question<'a>,
        positions: &'a [u64],
    ) -> BoxFuture<'a, Result<Explained, Refusal>>;

    /// Waits a moment for the change that `token` covers, and tells how the nodes stand.
    fn pulse<'a>(&'a self, token: &'a str) -> BoxFuture<'a, Pulse>;

    /// Runs long work in the account's turn, away from the threads that answer calls.
    fn compute(&self, work: Box<dyn FnOnce() + Send>) -> BoxFuture<'_, ()>;

    /// Reads the machine's clock, which a development cluster can't set.
    fn machine_time(&self) -> UnixMillis;

    /// Waits.
    fn sleep(&self, time: Duration) -> BoxFuture<'_, ()>;
}

/// The person who looks at a page.
#[derive(Debug)]
pub struct Viewer {
    /// Her identity.
    pub principal: Principal,
    /// Her account.
    pub account: AccountId,
    /// The partition in the account's ARNs.
    pub partition: String,
    /// True in the operator's account.
    pub is_operator: bool,
    /// True in a development cluster.
    pub is_development: bool,
    /// The cluster's time.
    pub now: UnixMillis,
}

/// The node that answers a call.
#[derive(Clone, Copy, Debug)]
pub enum At {
    /// The one that serves the page.
    Here,
    /// A voter of the account. In a development cluster any node answers calls about itself.
    Node(u64),
}

/// An answer or an error of IAM.
#[derive(Debug)]
pub struct IamAnswer {
    /// Its body.
    pub xml: String,
    /// The consistency token that covers it.
    pub token: String,
}

/// A call that has failed.
#[derive(Clone, Debug)]
pub struct Refusal {
    /// The code, as the door writes it.
    pub code: String,
    /// The sentence for people.
    pub message: String,
}

impl Refusal {
    /// Makes one.
    pub fn new(code: &str, message: impl Into<String>) -> Self {
        Self { code: code.to_owned(), message: message.into() }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new("ValidationError", message)
    }

    pub(crate) fn lacking(action: &str) -> Self {
        Self::new("AccessDenied", format!("To see this you need {action}."))
    }

    /// Rewords the one error that speaks to programs. IAM has no code of its own for it.
    pub(crate) fn for_people(self) -> Self {
        if !self.message.starts_with("no outcome from group") {
            return self;
        }
        Self::new(
            &self.code,
            "Home has not answered in time. The change may still take effect, so look before you try again.",
        )
    }

    /// The HTTP status of a page that can't be shown for this reason.
    pub(crate) fn status(&self) -> u16 {
        match self.code.replace('_', "").to_ascii_lowercase().as_str() {
            "accessdenied" | "quarantined" => 403,
            "nosuchentity" => 404,
            "validationerror" | "invalidinput" | "invalidtoken" => 400,
            _ => 503,
        }
    }
}

impl From<ServiceError> for Refusal {
    fn from(error: ServiceError) -> Self {
        Self::new(error.reason.row().0, error.message)
    }
}

/// The answer of a person's policies before a form is filled in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Offer {
    /// They allow the action.
    Allowed,
    /// They may allow it with some values of the fields.
    Depends,
    /// They refuse it.
    Refused,
}

/// An account at one moment.
#[derive(Debug)]
pub struct Snapshot {
    pub(crate) account: Arc<AccountState>,
    // Private: it holds the other accounts, too.
    view: Arc<View>,
    now: UnixMillis,
}

impl Snapshot {
    /// Makes one. The view gives the last uses.
    pub fn new(account: Arc<AccountState>, view: Arc<View>, now: UnixMillis) -> Self {
        Self { account, view, now }
    }

    /// The last use of a key or a role, by its id.
    pub(crate) fn last_used(&self, id: &str) -> Option<UnixMillis> {
        let used = self.view.region.uses(self.now.0).last_used(self.account.id().as_u64(), id)?;
        Some(UnixMillis(used.minute.saturating_mul(60_000)))
    }
}

/// A decision with its reasons.
#[derive(Debug)]
pub struct Explained {
    /// The decision, which a quarantine overrides.
    pub answered: Answered,
    /// The reasoning of the policies.
    pub explanation: Explanation,
    /// For each asked position whose state the node still has: true if the policies allowed it.
    pub earlier: BTreeMap<u64, bool>,
}

/// The state of replication. The fields from `home` on need `tidegate:GetReplicationStatus`.
#[derive(Debug, Default)]
pub struct Pulse {
    /// The serving node.
    pub node: u64,
    /// Its region.
    pub region: String,
    /// Its view is at most this old. `None`: it has not heard home since its start.
    pub age: Option<Duration>,
    /// True if its view has the person's change. `None`: she has brought no good token.
    pub shows_saved: Option<bool>,
    /// The account's home region.
    pub home: String,
    /// The leader of the account's group, where the serving node votes in it.
    pub leader: Option<u64>,
    /// The serving node's position in that group.
    pub position: u64,
    /// The token of that position.
    pub token: String,
    /// True if the person may see the other nodes, but the gossip has not answered.
    pub is_blind: bool,
    /// All nodes.
    pub members: Vec<Member>,
}

/// A node as the serving one has heard of it.
#[derive(Debug, Default)]
pub struct Member {
    /// Its number.
    pub node: u64,
    /// Its region.
    pub region: String,
    /// True if it votes on the account.
    pub is_voter: bool,
    /// The time since it was heard, if that is long.
    pub silent: Option<Duration>,
    /// The time for which it has lacked a change that the serving node has.
    pub behind: Option<Duration>,
    /// Its position in the account's group.
    pub position: u64,
    /// True if it has the person's change.
    pub has_saved: bool,
    /// The nodes whose latest own records, such as quarantines, it has not confirmed.
    pub lacks_writes_of: Vec<u64>,
}
