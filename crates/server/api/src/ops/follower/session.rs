//! The task that serves one follower: it handles requests, revalidates the caller and decides when
//! to send an update.

use std::sync::Arc;

use futures::StreamExt as _;
use tidegate_cluster::{ClusterHandle, config::audit::Effect};
use tidegate_model::node_local::follower_phase;
use tidegate_policy::{Principal, catalog};
use tidegate_proto::follower::v1::{self as pb, follow_response::Event};
use tidegate_service::{
    Caller, NotServing, Reason, ServiceError, check,
    follower::{
        AuditSelector, Cursor, NodeSettings, Projector, TOKENS_PER_MESSAGE_MAX,
        USES_PER_MESSAGE_MAX,
    },
};
use tokio::{
    sync::mpsc,
    time::{Instant, sleep, sleep_until},
};

use super::{ACTION, tokens::PendingTokens};
use crate::{
    consistency::{ReadView, parse_tokens},
    error::ApiError,
    followers::{Registered, SentView},
    ops::{
        feed::{self, PACE, REVALIDATE_INTERVAL, STALL_TIMEOUT},
        wire::MessageStream,
    },
    state::Api,
    usage::FollowerStream,
};

/// The messages, tokens and uses that are read per [`PACE`]. Flow control holds back the rest.
const INPUT_ITEMS_MAX: usize = 256;

/// A checkpoint that the follower has not acknowledged yet.
pub(super) struct Unacknowledged {
    pub(super) view: SentView,
    pub(super) sent_at: Instant,
}

pub(super) struct Session {
    pub(super) api: Arc<Api>,
    pub(super) caller: Caller,
    /// The cursor of the last checkpoint, or the one that the follower started with.
    pub(super) cursor: Cursor,
    /// `None` while a job uses it.
    pub(super) projector: Option<Projector>,
    pub(super) output: mpsc::Sender<pb::FollowResponse>,
    /// The number of checkpoints so far.
    pub(super) sequence: u64,
    pub(super) unacknowledged: Option<Unacknowledged>,
    pub(super) tokens: PendingTokens,
    /// The last ping received, and the last one that a checkpoint has named.
    pub(super) ping: u64,
    pub(super) answered_ping: u64,
    registered: Registered,
    reports: FollowerStream,
    input: MessageStream<pb::FollowRequest>,
    has_input_ended: bool,
    /// Counts toward [`INPUT_ITEMS_MAX`].
    input_items: usize,
    last_heard: Instant,
    /// The minute in which the caller's credentials were last recorded as used.
    used_minute: u64,
    /// The highest apply version that the follower understands.
    apply_version_max: u32,
    /// Set once the follower must stop deciding.
    revocation: Option<pb::Revocation>,
}

fn settings(cluster: &ClusterHandle) -> NodeSettings {
    let audited = cluster.config.audit.decisions.iter().map(|selector| AuditSelector {
        is_allowed: selector.effect.map(|effect| effect == Effect::Allow),
        resource: selector.resource.clone(),
    });
    NodeSettings {
        node: cluster.me.to_string(),
        region: cluster.region.to_string(),
        staleness_limit_ms: cluster.config.limits.staleness_hard_ms,
        audited: audited.collect(),
    }
}

impl Session {
    pub(super) fn new(
        api: Arc<Api>,
        caller: Caller,
        cursor: Cursor,
        registered: Registered,
        reports: FollowerStream,
        input: MessageStream<pb::FollowRequest>,
        output: mpsc::Sender<pb::FollowResponse>,
    ) -> Self {
        Self {
            projector: Some(Projector::new(settings(&api.cluster))),
            api,
            caller,
            cursor,
            output,
            sequence: 0,
            unacknowledged: None,
            tokens: PendingTokens::default(),
            ping: 0,
            answered_ping: 0,
            registered,
            reports,
            input,
            has_input_ended: false,
            input_items: 0,
            last_heard: Instant::now(),
            used_minute: 0,
            apply_version_max: 1,
            revocation: None,
        }
    }

    /// Serves the follower, and returns the messages that end the stream.
    pub(super) async fn run(
        mut self,
        first: pb::FollowRequest,
        apply_version_max: u32,
    ) -> Vec<Result<pb::FollowResponse, ApiError>> {
        self.apply_version_max = apply_version_max.max(1);
        let (api, output) = (Arc::clone(&self.api), self.output.clone());
        api.cluster.metrics.followers.connected.inc();
        let result = tokio::select! {
            biased;
            () = output.closed() => Ok(()),
            () = api.stopped() => api.check_running().map_err(ApiError::from),
            result = self.serve(first) => result,
        };
        api.cluster.metrics.followers.connected.dec();
        let revocation = self
            .revocation
            .map(|revocation| pb::FollowResponse { event: Some(Event::Revocation(revocation)) });
        revocation.map(Ok).into_iter().chain(result.err().map(Err)).collect()
    }

    async fn serve(&mut self, first: pb::FollowRequest) -> Result<(), ApiError> {
        let mut changes = self.api.cluster.views.changes();
        self.receive(first)?;
        loop {
            let view = self.authorize()?;
            if self.is_update_due(&view) {
                self.reports.advance(follower_phase::OPENED);
                self.send_update(view).await?;
                self.last_heard = Instant::now();
            } else {
                drop(view);
            }
            if self.has_input_ended {
                return Ok(());
            }
            let waiting_since = self.unacknowledged.as_ref().map_or(self.last_heard, |u| u.sent_at);
            if waiting_since.elapsed() > STALL_TIMEOUT {
                return Err(self.stalled().into());
            }
            let next_pass = Instant::now() + PACE;
            self.input_items = 0;
            tokio::select! {
                biased;
                message = self.input.next() => self.receive_next(message)?,
                Ok(()) = changes.changed() => {}
                () = sleep(REVALIDATE_INTERVAL) => {}
            }
            while Instant::now() < next_pass {
                let can_read = !self.has_input_ended && self.input_items < INPUT_ITEMS_MAX;
                tokio::select! {
                    biased;
                    () = sleep_until(next_pass) => break,
                    message = self.input.next(), if can_read => {
                        self.receive_next(message)?;
                    }
                }
            }
        }
    }

    /// Returns the current view, if this node may serve it and the caller may still follow.
    pub(super) fn authorize(&mut self) -> Result<ReadView, ServiceError> {
        let (cluster, caller) = (&self.api.cluster, &mut self.caller);
        cluster.check_ready()?;
        let (view, now) = (ReadView::current(cluster), cluster.platform.wall());
        let result = caller.revalidate(&view, now).and_then(|()| check(caller, ACTION, "*"));
        if let Err(error) = result {
            let cursor = self.cursor.revoked(&view, caller.account, &error);
            self.revocation =
                cursor.map(|cursor| pb::Revocation { cursor: cursor.to_bytes(), apply_version: 0 });
            return Err(error);
        }
        let (account, apply_version) = (caller.account, view.apply_version_of(caller.account));
        if apply_version > self.apply_version_max {
            let cursor = self.cursor.requiring(&view, &view.positions_of(&view.groups_of(account)));
            self.revocation = Some(pb::Revocation { cursor: cursor.to_bytes(), apply_version });
            let cause = NotServing::UnsupportedVersion;
            let message = format!("the follower {cause} of account {account}: upgrade it");
            return Err(ServiceError::new(Reason::AccountFenced, message));
        }
        feed::check_fresh(cluster, &view, &view.groups_of(account))?;
        // An open stream is a use, or the inactivity control would deactivate its access key.
        self.api.usage.record_stream(caller, "follower", &mut self.used_minute, now);
        Ok(view)
    }

    /// Writes to other accounts cause no update. The next ping reports their positions.
    fn is_update_due(&self, view: &ReadView) -> bool {
        let is_current = |projector: &Projector| projector.is_current(view, &self.caller.state);
        self.unacknowledged.is_none()
            && (self.ping > self.answered_ping
                || self.tokens.has_results(&view.positions)
                || !self.projector.as_ref().is_some_and(is_current))
    }

    /// Counts a follower that has stalled, and returns the error that ends its stream.
    pub(super) fn stalled(&self) -> ServiceError {
        self.api.cluster.metrics.followers.stalls.inc();
        let message = "the follower is too slow to read, ping or acknowledge: reconnect";
        ServiceError::new(Reason::Overloaded, message)
    }

    fn receive_next(
        &mut self,
        message: Option<Result<pb::FollowRequest, ApiError>>,
    ) -> Result<(), ApiError> {
        self.has_input_ended = message.is_none();
        message.map_or(Ok(()), |message| self.receive(message?))
    }

    fn receive(&mut self, message: pb::FollowRequest) -> Result<(), ApiError> {
        let pb::FollowRequest { start, ping, acknowledged, tokens, uses, uses_complete, closing } =
            message;
        if start.is_some() {
            return Err(ApiError::invalid("only the first message can have `start`"));
        }
        if tokens.len() > TOKENS_PER_MESSAGE_MAX || uses.len() > USES_PER_MESSAGE_MAX {
            return Err(ApiError::invalid(format!(
                "a message can have at most {TOKENS_PER_MESSAGE_MAX} tokens and \
                 {USES_PER_MESSAGE_MAX} uses"
            )));
        }
        if acknowledged > self.sequence {
            return Err(ApiError::invalid(format!("checkpoint {acknowledged} has not been sent")));
        }
        let cluster = &self.api.cluster;
        self.last_heard = Instant::now();
        self.input_items += 1 + tokens.len() + uses.len();
        self.ping = self.ping.max(ping);
        if let Some(checkpoint) = self.unacknowledged.take_if(|_| acknowledged == self.sequence) {
            self.registered.acknowledge(checkpoint.view);
        }
        for token in tokens {
            self.tokens.add(token, |token| parse_tokens(cluster, [token]).ok());
        }
        for used in &uses {
            self.record_use(used);
        }
        if uses_complete {
            self.reports.advance(if closing {
                follower_phase::CLOSED
            } else {
                follower_phase::REPORTING
            });
        }
        Ok(())
    }

    /// Records a use as a decision at this node would. Unknown principals are ignored.
    fn record_use(&self, pb::Use { entity_id: id, service }: &pb::Use) {
        let (state, account) = (&self.caller.state, self.caller.account);
        let principal = if id.is_empty() {
            Principal::root(account)
        } else if let Some(user) = state.user_by_id(id) {
            Principal::user(account, &user.path, &user.name, id)
        } else if state.has_role(id) {
            Principal::role_session(account, "/", "", id, "")
        } else {
            return;
        };
        // Otherwise `s3:Anything` would be recorded as an action.
        let service = catalog::service(service).map_or("", |service| service.prefix);
        self.api.usage.record_decision(&principal, service, self.api.cluster.platform.wall());
    }
}
