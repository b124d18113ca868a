//! The one place where a call becomes an event.
//!
//! A door begins a [`Call`], runs the handler in its scope, and finishes it. The code in between tells
//! the present call what it finds out, through the functions of this module. Outside a scope they do
//! nothing. A call that is dropped, since its client has hung up, is recorded too.

use std::{
    net::IpAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{AUTHORIZATION, HOST, USER_AGENT},
    request::Parts,
};
use parking_lot::Mutex;
use prost::Message as _;
use serde_json::{Map, Value};
use tidegate_audit::{
    Event, Failure, Identity, Pending, alarms, cut,
    members::{self, Sieve},
    uuid,
};
use tidegate_authn::merkle;
use tidegate_aws_protocol::{AwsError, Code};
use tidegate_consensus::ENTRY_MAX;
use tidegate_model::{AccountState, Command, Envelope};
use tidegate_proto::peer::v1::Arrival;
use tidegate_service::{Caller, Reason, ServiceError};

use super::facts::{self, Named};
use crate::{context, forward};
use tidegate_audit_log::{
    backlog::Payer,
    log::{check_writable, now, operator, unrecorded},
};
use tidegate_cluster::audit_outbox;
use tidegate_cluster::cluster::Cluster;
use tidegate_net::connection::PeerIdentity;

/// The header of an answer that names its event.
static EVENT_ID: HeaderName = HeaderName::from_static("x-tidegate-event-id");
/// A voter takes a carrier's time if it is this near to its own, in milliseconds.
const CARRIED_MILLIS: u64 = 60_000;
/// A call waits so many times, each this long, for room in the backlog.
const CROWDED: (u32, Duration) = (100, Duration::from_millis(10));
/// Upper bound on the key and length prefix of [`Envelope::audit`].
const AUDIT_PREFIX_BYTES: usize = 8;
/// The code of a call whose client has hung up.
const CANCELED: &str = "RequestCanceled";

/// The harmless members of a request or an answer.
pub(crate) type Members = Map<String, Value>;

tokio::task_local! {
    static PRESENT: Arc<Mutex<Draft>>;
}

/// An event while its call runs.
#[derive(Debug, Default)]
struct Draft {
    event: Event,
    /// Its account is 0 until the caller is known.
    payer: Payer,
    request: Named,
    response: Named,
    sieve: Sieve,
    /// The caller's account as the call found it.
    state: Option<Arc<AccountState>>,
    /// The last refusal that was made for the client.
    refusal: Option<AwsError>,
    /// Its code, where the service has a finer one.
    exception: Option<String>,
    /// True once a log entry carries the event.
    is_ordered: bool,
    gives_secret: bool,
    /// True once the event is recorded, or is another node's to record.
    is_over: bool,
}

fn with<T>(change: impl FnOnce(&mut Draft) -> T) -> Option<T> {
    PRESENT.try_with(|draft| change(&mut draft.lock())).ok()
}

/// Sets one of Tidegate's own facts.
pub(crate) fn note(name: &str, value: &dyn core::fmt::Display) {
    with(|draft| draft.event.note(name, value.to_string()));
}

/// Names the operation.
pub(crate) fn name(service: &str, operation: &str) {
    with(|Draft { event, .. }| {
        service.clone_into(&mut event.service);
        event.name = cut(operation);
        event.read_only = facts::is_read(operation);
    });
}

/// Names a caller whose signature is verified. From now on the call has a record.
///
/// # Errors
/// `Overloaded`: the caller or its account has written too much. The call is only counted.
pub(crate) fn identify(cluster: &Cluster, caller: &mut Caller) -> Result<(), ServiceError> {
    let vouched = with(|draft| {
        if let Some(days) = facts::quiet_days(cluster, caller) {
            draft.event.note(alarms::QUIET, days.to_string());
        }
        draft.state = Some(Arc::clone(&caller.state));
        caller.witness = Some(|action, resource, decision| {
            with(|draft| facts::add_check(&mut draft.event, action, resource, decision));
        });
        draft.vouch(cluster, caller.account.as_u64(), facts::identity(caller))
    });
    vouched.unwrap_or(Ok(()))
}

/// The same for a caller whom an identity provider or an instance's secret has proven.
pub(crate) fn vouch(
    cluster: &Cluster,
    account: u64,
    identity: Identity,
) -> Result<(), ServiceError> {
    with(|draft| draft.vouch(cluster, account, identity)).unwrap_or(Ok(()))
}

/// Notes the request, as `read` passes it through the sieve.
pub(crate) fn request(read: impl FnOnce(&mut Sieve) -> Members) {
    with(|draft| {
        let members = read(&mut draft.sieve);
        draft.request = Named::of_request(&members);
        draft.event.request = members::written(&members);
    });
}

/// The same for the answer.
pub(crate) fn response(read: impl FnOnce(&mut Sieve) -> Members) {
    with(|draft| {
        if facts::keeps_answer(&draft.event.name) {
            let mut sieve = Sieve::default();
            let mut members = read(&mut sieve);
            // IAM answers with the policies of an entity percent-encoded.
            for (name, value) in members.values_mut().filter_map(Value::as_object_mut).flatten() {
                if let ("assumeRolePolicyDocument" | "document", Value::String(text)) =
                    (&**name, value)
                {
                    *text = tidegate_aws_protocol::percent_encoded(text);
                }
            }
            draft.response = Named::of_response(&members);
            draft.event.response = members::written(&members);
            draft.gives_secret = sieve.has_withheld();
        }
    });
}

/// Notes the refusal that the client is about to get.
pub(crate) fn refused(refusal: impl FnOnce() -> AwsError) {
    with(|draft| draft.refusal = Some(refusal()));
}

/// The same with a code of the service's own.
pub(crate) fn refused_as(refusal: &AwsError, exception: Option<&str>) {
    with(|draft| {
        (draft.refusal, draft.exception) = (Some(refusal.clone()), exception.map(str::to_owned));
    });
}

/// Leaves the record to the voter that has answered.
pub(crate) fn answered_elsewhere() {
    with(|draft| draft.is_over = true);
}

/// Encodes a client's command with the present call's event in it.
///
/// # Errors
/// `DiskFull`: this node can't write records.
pub(crate) fn entry(cluster: &Cluster, envelope: &Envelope) -> Result<Bytes, ServiceError> {
    // A recovery must go through. The others are steps around the call's own change.
    if matches!(
        envelope.command,
        Some(
            Command::RecoverGroups(_)
                | Command::ReserveAlias(_)
                | Command::ReleaseAlias(_)
                | Command::SignIn(_)
        )
    ) {
        return Ok(envelope.to_bytes());
    }
    check_writable(cluster)?;
    let audit = with(|draft| {
        // STS only uses up a one-time code.
        if draft.event.read_only || draft.event.service == "sts" {
            return None;
        }
        draft.describe(cluster, true);
        let room = ENTRY_MAX.saturating_sub(envelope.encoded_len() + AUDIT_PREFIX_BYTES);
        let audit = Pending::to_entry(&draft.event, cluster.me.0, room);
        draft.is_ordered = audit.is_some();
        audit
    });
    Ok(match audit.flatten() {
        Some(audit) => Envelope { audit, ..envelope.clone() }.to_bytes(),
        None => envelope.to_bytes(),
    })
}

/// Gives a call its event id and time at the first door. They go along when it is carried.
pub(crate) fn arrive(cluster: &Cluster, parts: &mut Parts, peer: Option<&PeerIdentity>) {
    if parts.extensions.get::<Arrival>().is_none() {
        let tls = peer.map(|peer| peer.tls.to_string()).unwrap_or_default();
        parts.extensions.insert(Arrival {
            event_id: context::draw(cluster).to_vec().into(),
            time: now(cluster),
            tls,
        });
    }
}

/// The same for a call that has begun without them: few calls over gRPC are carried.
pub(crate) fn hand_on(parts: &mut Parts) {
    if parts.extensions.get::<Arrival>().is_none() {
        with(|Draft { event, .. }| {
            parts.extensions.insert(Arrival {
                event_id: event.id.clone(),
                time: event.time,
                tls: event.tls.clone(),
            });
        });
    }
}

/// Counts a call that was refused before its caller was known.
pub(crate) fn count(cluster: &Cluster, address: &str, access_key: &str, code: Code) {
    let (error_code, _, is_callers_fault) = code.row();
    if is_callers_fault && code != Code::Throttling {
        let view = cluster.views.load();
        let state = view
            .directory
            .account_of_key(access_key)
            .and_then(|account| view.account(account).ok());
        let account = state
            .filter(|state| state.access_key(access_key).is_some())
            .map(|state| state.id().as_u64());
        cluster.trail.failures.lock().count(Failure {
            address,
            access_key,
            account,
            error_code,
            time: now(cluster),
        });
    }
}

/// The key id that a request names, proven or not.
pub(crate) fn named_key(parts: &Parts) -> &str {
    let header = parts.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    // Most clients begin the header this way, and a prefix is cheaper than a search.
    let usual = header.and_then(|text| text.strip_prefix("AWS4-HMAC-SHA256 Credential="));
    let other = || Some(header.or(parts.uri.query())?.split_once("Credential=")?.1);
    let rest = usual.or_else(other).unwrap_or_default();
    rest.get(..rest.bytes().position(|byte| matches!(byte, b'/' | b'%')).unwrap_or(rest.len()))
        .unwrap_or_default()
}

impl Draft {
    fn vouch(
        &mut self,
        cluster: &Cluster,
        account: u64,
        identity: Identity,
    ) -> Result<(), ServiceError> {
        self.payer = Payer::of(account, &identity, self.payer.time);
        self.is_over =
            !cluster.trail.backlog.lock().admits(self.payer, &identity, &self.event.name);
        (self.event.account, self.event.identity) = (account, identity);
        if self.is_over {
            return Err(ServiceError::new(
                Reason::Overloaded,
                "too many calls for the audit trail: see the setting audit.daily_bytes_max",
            ));
        }
        Ok(())
    }

    /// Derives resources, the other account and the facts for alarms from what is known by now.
    fn describe(&mut self, cluster: &Cluster, succeeds: bool) {
        let event = &mut self.event;
        // `entry` has added the request's resources to an ordered event.
        if !self.is_ordered {
            facts::add_resources(event, self.state.as_deref(), &self.request);
        }
        facts::add_resources(event, None, &self.response);
        let other =
            facts::other_account(event, [&self.request, &self.response], || operator(cluster));
        event.shared_with = other.unwrap_or(0);
        let is_open = succeeds && facts::changes_policies(event);
        if let Some(before) = self.state.as_ref().filter(|_| is_open) {
            // The first call sees the account before the change, the second one after it.
            let view = cluster.views.load();
            facts::note_administrator(event, view.account(before.id()).unwrap_or(before));
        }
    }

    fn fail(&mut self, code: &str, message: &str) {
        let event = &mut self.event;
        // The change may take effect all the same. The voters then record that under the first id.
        if matches!(code, CANCELED | "ServiceUnavailable" | "InternalFailure") {
            if event.request_id.is_empty() {
                event.request_id = uuid(&event.id);
            }
            event.id = event.derived_id(b"unknown");
        }
        event.fail(code, self.sieve.message(message));
    }
}

/// Stores an event before its answer leaves. Only a session can still be refused: a change is made.
async fn make_durable(cluster: &Cluster, event: &Event) -> Result<(), ServiceError> {
    let is_session = facts::gives_session(&event.name);
    if is_session {
        check_writable(cluster)?;
    }
    if audit_outbox::persist(cluster, event).await.is_ok() {
        return Ok(());
    }
    cluster.trail.troubles.lock().insert("its store has not taken records that must be durable");
    if is_session { unrecorded(cluster) } else { Ok(()) }
}

/// One try of a call at a door.
#[derive(Debug)]
pub(crate) struct Call<'c> {
    cluster: &'c Cluster,
    draft: Arc<Mutex<Draft>>,
}

impl<'c> Call<'c> {
    /// Begins an event. `region` is that of the node that the client called.
    pub(crate) fn begin(
        cluster: &'c Cluster,
        parts: &Parts,
        address: Option<IpAddr>,
        region: &str,
        request_id: &str,
    ) -> Self {
        let header = |name| parts.headers.get(name).map(HeaderValue::as_bytes).unwrap_or_default();
        let authorization = header(AUTHORIZATION);
        let arrival = parts.extensions.get::<Arrival>();
        let id = match arrival.map(|arrival| &arrival.event_id[..]).unwrap_or_default() {
            id if id.is_empty() || authorization.is_empty() => context::draw(cluster).to_vec(),
            // A forwarding node can't give one request the id of another.
            id if forward::is_brought() => {
                merkle::leaf([id, authorization]).split_at(16).0.to_vec()
            }
            id => id.to_vec(),
        };
        let now = now(cluster);
        let time = arrival.map(|arrival| arrival.time);
        let time = time.filter(|time| time.abs_diff(now) < CARRIED_MILLIS).unwrap_or(now);
        let own = || Some(&*parts.extensions.get::<PeerIdentity>()?.tls);
        let tls = arrival.map(|arrival| &*arrival.tls).or_else(own);
        let host = parts.uri.authority().map(|host| host.as_str().into());
        let host = host.unwrap_or_else(|| String::from_utf8_lossy(header(HOST)));
        let event = Event {
            id: id.into(),
            time,
            region: region.to_owned(),
            identity: Identity { access_key: cut(named_key(parts)), ..Identity::default() },
            address: address.map(|address| address.to_string()).unwrap_or_default(),
            user_agent: cut(&String::from_utf8_lossy(header(USER_AGENT))),
            request_id: request_id.to_owned(),
            tls: cut(tls.unwrap_or_default()),
            host: cut(&host),
            ..Event::default()
        };
        let draft = Draft { event, payer: Payer::nobody(time), ..Draft::default() };
        Self { cluster, draft: Arc::new(Mutex::new(draft)) }
    }

    /// Runs a part of the call.
    pub(crate) fn scope<F: Future>(&self, part: F) -> impl Future<Output = F::Output> + use<F> {
        PRESENT.scope(Arc::clone(&self.draft), part)
    }

    /// Ends a try that a voter has answered, or that is made again.
    pub(crate) fn discard(self) {
        self.draft.lock().is_over = true;
    }

    /// Gives the event of a call whose caller proved nothing, for the door to complete.
    pub(super) fn into_event(self) -> Event {
        let mut draft = self.draft.lock();
        draft.is_over = true;
        core::mem::take(&mut draft.event)
    }

    /// Notes a refusal that the door itself gives.
    pub(crate) fn refuse(&self, refusal: AwsError) {
        self.draft.lock().refusal = Some(refusal);
    }

    /// Completes the event. Gives whether it must be durable before the answer; `None`: there is none.
    fn close(&self, succeeded: bool) -> Option<bool> {
        let draft = &mut *self.draft.lock();
        // A carried call that belongs to other voters goes on there.
        draft.is_over |= forward::is_brought() && forward::wanted();
        let unnamed = || {
            AwsError::new(Code::MalformedInput, "The call names no operation, or can't be read.")
        };
        let refusal = (!succeeded).then(|| draft.refusal.take().unwrap_or_else(unnamed));
        if let Some(refusal) = refusal.as_ref().filter(|_| draft.payer.account == 0) {
            let event = &draft.event;
            count(self.cluster, &event.address, &event.identity.access_key, refusal.code);
        }
        if draft.is_over || draft.payer.account == 0 {
            return None;
        }
        let is_dry = succeeded && draft.request.get(facts::DRY_RUN).is_some();
        draft.describe(self.cluster, succeeded && !is_dry);
        match refusal {
            Some(refusal) => {
                let exception = draft.exception.take();
                draft.fail(exception.as_deref().unwrap_or(refusal.code.row().0), &refusal.message);
            }
            None if is_dry => draft.fail("DryRunOperation", "The request would have succeeded."),
            // A carried call that comes twice begins two sessions.
            None if facts::gives_session(&draft.event.name) => {
                draft.event.id = context::draw(self.cluster).to_vec().into();
            }
            None => {}
        }
        Some(
            succeeded
                && !is_dry
                && (draft.gives_secret || !(draft.event.read_only || draft.is_ordered)),
        )
    }

    /// Records the call, and names its event in the answer's headers.
    ///
    /// # Errors
    /// `DiskFull`: the answer holds a session that can't be recorded. The client must not get it.
    pub(crate) async fn finish(
        self,
        succeeded: bool,
        answer: &mut HeaderMap,
    ) -> Result<(), ServiceError> {
        let Some(is_durable) = self.close(succeeded) else { return Ok(()) };
        let (cluster, trail) = (self.cluster, &self.cluster.trail);
        let (mut event, payer, is_ordered) = {
            let mut draft = self.draft.lock();
            draft.is_over = true;
            (core::mem::take(&mut draft.event), draft.payer, draft.is_ordered)
        };
        if let Ok(mut id) = HeaderValue::from_str(&uuid(&event.id)) {
            // No id comes twice, so it stays out of HTTP/2's table. One in 2,048 goes in, for the header's name.
            // Each answer is compared with all that are in there.
            id.set_sensitive(!matches!(*event.id, [0, ..0x20, ..]));
            answer.insert(&EVENT_ID, id);
        }
        let outcome =
            if is_durable { Box::pin(make_durable(cluster, &event)).await } else { Ok(()) };
        if let Err(error) = &outcome {
            event.fail("ServiceUnavailable", &error.message);
        }
        let is_vital = outcome.is_ok() && (is_durable || is_ordered);
        let encoded = event.encode_to_vec();
        trail.backlog.lock().push_encoded(encoded, payer, is_vital);
        for _ in 0..CROWDED.0 {
            if !trail.backlog.lock().is_crowded() || trail.is_failing.load(Ordering::Acquire) {
                break;
            }
            trail.hurry.notify_one();
            tokio::time::sleep(CROWDED.1).await;
        }
        outcome
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let draft = &mut *self.draft.lock();
        if !draft.is_over && draft.payer.account != 0 {
            draft.describe(self.cluster, false);
            draft.fail(CANCELED, "The client did not wait for the answer.");
            let mut backlog = self.cluster.trail.backlog.lock();
            backlog.push_encoded(draft.event.encode_to_vec(), draft.payer, !draft.event.read_only);
        }
    }
}
