//! The audit record of a request in progress.
//!
//! The pipeline begins and finishes the record; codecs and handlers add to it through their
//! [`Context`](crate::Context). A record that is dropped unfinished, because the client
//! disconnected, is written as `RequestCanceled`.

mod budget;
mod delegated;
mod entry;
mod steps;

use core::fmt::Display;
use std::sync::Arc;

use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{AUTHORIZATION, USER_AGENT},
};
use parking_lot::Mutex;
use serde_json::{Map, Value, json};
use tidegate_audit::{
    Event, Identity, OutboxEvent, Pool,
    redaction::{self, Redactor},
    truncate_text, uuid,
};
use tidegate_audit_log::{Payer, Reservation, administrator::flag_administrator_change};
use tidegate_authn::merkle;
use tidegate_aws_protocol::Code;
use tidegate_model::AccountState;
use tidegate_net::platform::random_id;
use tidegate_proto::peer::v1::IngressInfo;
use tidegate_service::{Caller, CheckLog, Reason, ServiceError};

pub(crate) use self::steps::StepTemplate;
use super::facts::{self, KeyMembers};
use crate::{
    condition_keys::requested_region,
    error::ApiError,
    operation::{Flag, Kind, Operation},
    request::{Protocol, RequestHead, claimed_access_key, header},
    state::Api,
};

/// The response header that contains the event ID.
static EVENT_ID: HeaderName = HeaderName::from_static("x-tidegate-event-id");
/// A voter uses the forwarding node's timestamp if it is within this many milliseconds of its own.
const FORWARDED_SKEW_MAX_MS: u64 = 60_000;
/// The error code of a request whose client disconnected.
const CANCELED: &str = "RequestCanceled";

/// The redacted members of a request or response.
pub type Members = Map<String, Value>;

/// The audit record of one attempt at a request.
#[derive(Debug)]
pub struct AuditRecord {
    api: Arc<Api>,
    head: Arc<RequestHead>,
    checks: CheckLog,
    /// `None` for decisions, which are recorded individually, and once the record is finished.
    draft: Mutex<Option<Box<Draft>>>,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
struct Draft {
    event: Event,
    attribution: Attribution,
    request: KeyMembers,
    response: KeyMembers,
    redactor: Redactor,
    /// Keeps concurrent requests from being admitted to the same room in the log.
    reservation: Option<Reservation>,
    /// The caller's account before the request.
    account: Option<Arc<AccountState>>,
    /// True once a Raft log entry contains the event.
    is_in_log_entry: bool,
    /// True once the change in such an entry has been applied.
    has_taken_effect: bool,
    /// True if the request's parameters cannot be recorded in full.
    is_too_large: bool,
    returns_secret: bool,
    /// True for the dry run of a change set, and for its steps.
    is_dry_run: bool,
    /// See [`AuditRecord::exempt_from_limits`].
    is_exempt: bool,
    /// See [`AuditRecord::also_record_as`].
    second_operation: Option<Operation>,
    /// See [`AuditRecord::attribute_to_client`].
    is_delegated: bool,
    /// True for a gateway's write until [`AuditRecord::charge_to`] names a payer. It must not
    /// change anything before then, because its record is not committed with it and may be dropped.
    is_lookup: bool,
}

/// The budget that an event counts against.
#[derive(Clone, Copy, Debug, Default)]
enum Attribution {
    /// The client has not authenticated. A failure is only counted.
    #[default]
    Unknown,
    /// See [`AuditRecord::unauthenticated`].
    Unauthenticated,
    Caller(Payer),
}

impl AuditRecord {
    pub(crate) fn begin(api: &Arc<Api>, head: &Arc<RequestHead>) -> Self {
        let is_recorded = head.operation.kind != Kind::Decision;
        // A gateway's client can make a write fail even before its handler runs.
        let is_lookup = head.operation.kind == Kind::Write && head.operation.has(Flag::Delegated);
        let draft = is_recorded.then(|| Draft {
            event: new_event(api, head),
            is_lookup,
            ..Draft::default()
        });
        Self {
            api: Arc::clone(api),
            head: Arc::clone(head),
            checks: CheckLog::default(),
            draft: Mutex::new(draft.map(Box::new)),
        }
    }

    fn operation(&self) -> &Operation {
        &self.head.operation
    }

    pub(super) fn service_name(&self) -> &'static str {
        self.operation().service.name()
    }

    fn with_draft<T>(&self, change: impl FnOnce(&mut Draft) -> T) -> Option<T> {
        self.draft.lock().as_deref_mut().map(change)
    }

    /// Sets a member of `additionalEventData`.
    pub(crate) fn note(&self, name: &str, value: impl Display) {
        self.with_draft(|draft| draft.event.set_fact(name, value.to_string()));
    }

    /// Names the event after another registry row, for a request whose effect is not known until
    /// its handler runs. The request is still handled as its own row specifies.
    pub(crate) fn record_as(&self, operation: &Operation) {
        self.with_draft(|draft| name_event(&mut draft.event, operation));
    }

    /// Adds an event for a second effect of the same commit. It is written if the request succeeds.
    pub fn also_record_as(&self, operation: &Operation) {
        self.with_draft(|draft| draft.second_operation = Some(*operation));
    }

    /// Lets the request proceed even if the audit budget is exhausted or this node cannot write its
    /// audit log; the event is still recorded. For steps that revoke or restore access and cannot
    /// be repeated at will. To bypass the budget, call it before identifying the caller.
    pub fn exempt_from_limits(&self) {
        self.with_draft(|draft| draft.is_exempt = true);
    }

    /// Records the request as failed, before a commit that is a consequence of the failure.
    pub fn fail(&self, error: &ApiError) {
        self.with_draft(|draft| draft.fail(Some(failure_of(error))));
    }

    /// Returns true if the request has been attributed to a caller or an account.
    pub(crate) fn is_attributed(&self) -> bool {
        self.with_draft(|draft| !matches!(draft.attribution, Attribution::Unknown)).unwrap_or(false)
    }

    /// Records `requestParameters`. `redact` passes every value through the redactor.
    pub fn request(&self, redact: impl FnOnce(&mut Redactor) -> Members) {
        self.with_draft(|draft| {
            let members = redact(&mut draft.redactor);
            draft.request = KeyMembers::from_request(&members);
            let is_read = self.operation().kind == Kind::Read;
            let bytes_max =
                if is_read { redaction::READ_BYTES_MAX } else { redaction::REQUEST_BYTES_MAX };
            let (request, is_complete) = redaction::serialize_members(&members, bytes_max);
            draft.is_too_large = !(is_read || is_complete && OutboxEvent::has_room_for(&request));
            draft.event.request = request;
        });
    }

    /// Fails if the request is a change or a session whose parameters cannot be recorded in full.
    pub(crate) fn check_size(&self) -> Result<(), ServiceError> {
        let is_too_large = self.with_draft(|draft| draft.is_too_large);
        if is_too_large == Some(true) { Err(too_large()) } else { Ok(()) }
    }

    /// Records `responseElements`, if the operation's record has them.
    pub fn response(&self, redact: impl FnOnce(&mut Redactor) -> Members) {
        if !self.operation().records_response() {
            return;
        }
        self.with_draft(|draft| {
            let mut redactor = Redactor::default();
            let mut members = redact(&mut redactor);
            // IAM returns an entity's policy documents percent-encoded.
            for (name, value) in members.values_mut().filter_map(Value::as_object_mut).flatten() {
                if let ("assumeRolePolicyDocument" | "document", Value::String(text)) =
                    (&**name, value)
                {
                    *text = tidegate_aws_protocol::percent_encode(text);
                }
            }
            draft.response = KeyMembers::from_response(&members);
            draft.event.response =
                redaction::serialize_members(&members, redaction::RESPONSE_BYTES_MAX).0;
            draft.returns_secret = redactor.has_redacted();
        });
    }

    /// Attributes the request to an authenticated caller, and records the caller's permission
    /// checks from now on.
    ///
    /// # Errors
    /// `Overloaded` if the caller or its account has exhausted its audit budget.
    pub fn identify(&self, caller: &mut Caller) -> Result<(), ServiceError> {
        let is_recorded = self.with_draft(|draft| {
            facts::describe_credentials(&mut draft.event, &self.api.cluster, caller);
            if let (Protocol::Aws, Some(region)) = (self.head.protocol, requested_region(caller)) {
                region.clone_into(&mut draft.event.region);
            }
            draft.account = Some(Arc::clone(&caller.state));
        });
        if is_recorded.is_none() {
            return Ok(());
        }
        self.checks.set_meter(self.api.limits.steps.meter(self.api.tenancy(caller.account)));
        caller.checks = Some(self.checks.clone());
        let paying = self.api.payer(caller).as_u64();
        self.attribute(caller.account.as_u64(), paying, facts::identity(caller))
    }

    /// Like [`Self::identify`], for a caller whom an identity token, an instance secret or the
    /// recovery key authenticates.
    pub(crate) fn identify_as(&self, account: u64, identity: Identity) -> Result<(), ServiceError> {
        self.attribute(account, account, identity)
    }

    /// Records the request although its client has not authenticated, as for a failed sign-in.
    /// `describe` sets the account, the identity and the outcome. `is_bounded` is true if a lockout
    /// limits the number of such requests. An error message that `describe` sets takes precedence
    /// over the handler's error.
    pub fn unauthenticated(&self, is_bounded: bool, describe: impl FnOnce(&mut Event)) {
        self.with_draft(|draft| {
            // An event in a log entry keeps the budget that admitted it.
            if !draft.is_in_log_entry {
                draft.attribution = Attribution::Unauthenticated;
                draft.event.payer = 0;
                draft.event.set_pool(if is_bounded { Pool::Lockout } else { Pool::SignIn });
            }
            describe(&mut draft.event);
        });
    }

    /// Logs the caller's permission checks, although the request has no record.
    pub(crate) fn log_checks(&self, caller: &mut Caller) {
        self.checks.keep_history();
        caller.checks = Some(self.checks.clone());
    }

    pub(crate) fn any_check_allowed(&self) -> bool {
        self.checks.any_allowed()
    }

    /// Returns the event ID and time that accompany the request if it is forwarded.
    pub(crate) fn arrival(&self) -> Option<IngressInfo> {
        self.with_draft(|Draft { event, .. }| IngressInfo {
            event_id: event.id.clone(),
            time: event.time,
            tls: event.tls.clone(),
        })
    }

    /// Abandons the record, because another node or a later attempt records the request.
    pub(crate) fn discard(&self) {
        *self.draft.lock() = None;
    }

    /// Derives the checks, resources, other account and alarm facts from what is known so far.
    fn describe(&self, draft: &mut Draft, succeeds: bool) {
        if draft.is_delegated {
            return;
        }
        let (event, operation) = (&mut draft.event, self.operation());
        for check in self.checks.take() {
            facts::add_check(event, &check);
        }
        let own = draft.account.as_deref().filter(|own| !draft.request.is_for_other(own));
        // `log_entry` has already added the request's resources.
        if !draft.is_in_log_entry {
            facts::add_resources(event, own, &draft.request);
        }
        facts::add_resources(event, None, &draft.response);
        let members = [&draft.request, &draft.response];
        let other =
            facts::other_account(operation, event, members, || self.api.audit_log.operator());
        event.shared_with = other.unwrap_or(0);
        if let Some(before) = own.filter(|_| succeeds) {
            // A write gets here twice: before the change and after it. Before a step of a change
            // set, only its own view has the earlier steps.
            let cluster = &self.api.cluster;
            let view = if draft.is_in_log_entry {
                cluster.views.load()
            } else {
                self.head.load_view(cluster)
            };
            let account = view.account(before.id()).map_or(before, Arc::as_ref);
            flag_administrator_change(event, account);
        }
    }

    /// Writes the record and adds its event ID to the response headers.
    ///
    /// # Errors
    ///
    /// `DiskFull` if the response contains credentials whose record is not durable. The client must
    /// not receive them.
    pub(crate) async fn finish(
        &self,
        error: Option<&ApiError>,
        headers: &mut HeaderMap,
    ) -> Result<(), ServiceError> {
        let log = &self.api.audit_log;
        let Some(mut draft) = self.draft.lock().take() else { return Ok(()) };
        let failure = error.map(failure_of);
        let payer = match draft.attribution {
            Attribution::Caller(payer) => payer,
            Attribution::Unauthenticated => {
                draft.fail(failure);
                self.append_unauthenticated(&mut draft);
                return Ok(());
            }
            Attribution::Unknown => {
                if let Some(error) = error {
                    self.count_failure(error.aws().code);
                }
                return Ok(());
            }
        };
        let is_dry_run = draft.is_dry_run || draft.request.get(facts::DRY_RUN).is_some();
        let failure = failure
            .or(is_dry_run.then_some(("DryRunOperation", "The request would have succeeded.")));
        self.describe(&mut draft, failure.is_none());
        draft.fail(failure);
        let payer = self.settle(&mut draft, payer, failure.is_some());
        let is_session = self.operation().kind == Kind::Session;
        if is_session && failure.is_none() && !draft.is_in_log_entry {
            // A request that is forwarded twice creates two sessions, each with its own event.
            draft.event.id = random_id(self.api.cluster.platform.as_ref()).to_vec().into();
        }
        insert_event_id(&draft.event, headers);
        let must_persist = failure.is_none()
            && (is_session
                || draft.returns_secret
                || !(draft.event.read_only || draft.is_lookup || draft.is_in_log_entry));
        let persisted = match (must_persist && is_session).then(|| self.check_room_for(&mut draft))
        {
            Some(Err(error)) => Err(error),
            _ if must_persist => Box::pin(log.persist(&draft.event, is_session)).await,
            _ => Ok(()),
        };
        if let Err(error) = &persisted {
            let error = ApiError::from(error.clone());
            let (code, message) = failure_of(&error);
            draft.event.fail(code, message);
        }
        // A permitted dry run returns outputs, so it is recorded beyond the budget for rejections.
        let is_permitted_dry_run = draft.is_dry_run && error.is_none();
        let is_vital = must_persist || draft.is_in_log_entry || is_permitted_dry_run;
        log.append(&draft.event, payer, persisted.is_ok() && is_vital);
        if let Some(operation) = draft.second_operation.filter(|_| failure.is_none()) {
            log.append(&second_event(&draft.event, &operation), payer, true);
        }
        draft.reservation = None;
        log.backpressure().await;
        persisted
    }

    fn append_unauthenticated(&self, draft: &mut Draft) {
        draft.event.abridge();
        if draft.is_in_log_entry {
            self.api.audit_log.append_reserved(&draft.event);
        } else {
            self.api.audit_log.append_unauthenticated(&draft.event);
        }
    }

    /// Counts the request towards its source's aggregated authentication failures.
    pub(crate) fn count_failure(&self, code: Code) {
        let RequestHead { parts, source, .. } = &*self.head;
        let address = source.address.to_string();
        self.api.audit_log.count_failure(
            &address,
            &truncate_text(&claimed_access_key(parts)),
            code,
        );
    }
}

impl Drop for AuditRecord {
    fn drop(&mut self) {
        let Some(mut draft) = self.draft.get_mut().take() else { return };
        let failure = Some((CANCELED, "The client disconnected before the response was sent."));
        match draft.attribution {
            Attribution::Caller(payer) => {
                self.describe(&mut draft, false);
                draft.fail(failure);
                let payer = self.settle(&mut draft, payer, true);
                let is_vital = draft.is_in_log_entry;
                self.api.audit_log.append(&draft.event, payer, is_vital);
            }
            Attribution::Unauthenticated => {
                draft.fail(failure);
                self.append_unauthenticated(&mut draft);
            }
            Attribution::Unknown => {}
        }
    }
}

impl Draft {
    /// Sets the error code and message, if the request failed and the event has none yet.
    fn fail(&mut self, failure: Option<(&str, &str)>) {
        let (Some((code, message)), event) = (failure, &mut self.event) else { return };
        if !event.error_message.is_empty() {
            return;
        }
        // The change may still take effect. The voters then record that under the original ID.
        if matches!(code, CANCELED | "ServiceUnavailable" | "InternalFailure") {
            if event.request_id.is_empty() {
                event.request_id = uuid(&event.id);
            }
            event.id = event.derived_id(b"unknown");
        }
        // A denial drops the parameters, but those of an applied change must stay.
        let applied = self.has_taken_effect.then(|| event.request.clone());
        // A policy's denial quotes no secret, and a caller must not hide it by sending part of its
        // text as one.
        let is_denial = code == "AccessDenied" && message.contains(" is not authorized to perform");
        event.fail(code, if is_denial { message } else { self.redactor.filter_message(message) });
        if let Some(request) = applied {
            event.request = request;
        }
    }
}

fn too_large() -> ServiceError {
    let message = "The request is too large to be recorded in the audit log. Remove whitespace \
         from its documents, or send its tags separately.";
    ServiceError::new(Reason::LimitExceeded, message)
}

/// Returns the error code and message that an event has for `error`.
fn failure_of(error: &ApiError) -> (&str, &str) {
    (error.exception().unwrap_or(error.aws().code.exception_name()), &error.aws().message)
}

fn name_event(event: &mut Event, operation: &Operation) {
    operation.service.name().clone_into(&mut event.service);
    operation.name.clone_into(&mut event.name);
    event.read_only = operation.is_read_only();
}

/// Returns a successful event for `operation` with the caller and source of `first`.
fn second_event(first: &Event, operation: &Operation) -> Event {
    let mut event = Event { id: first.derived_id(operation.name.as_bytes()), ..first.clone() };
    name_event(&mut event, operation);
    event.facts.clear();
    event.response = json!({ operation.name: "Success" }).to_string();
    event.error_code.clear();
    event.error_message.clear();
    event
}

fn new_event(api: &Api, head: &RequestHead) -> Event {
    let RequestHead { operation, parts, source, .. } = head;
    let bytes = |name| parts.headers.get(name).map_or_default(HeaderValue::as_bytes);
    let arrival = source.forwarded.as_ref().and_then(|forwarded| forwarded.arrival.as_ref());
    // An unsigned operation's `Authorization` header is never verified.
    let signature = if operation.has(Flag::Unsigned) { &[] } else { bytes(AUTHORIZATION) };
    let id = match (arrival.map(|arrival| &arrival.event_id[..]), signature) {
        (None | Some([]), _) | (_, []) => random_id(api.cluster.platform.as_ref()).to_vec(),
        // Every voter derives the same ID, and the forwarding node cannot choose that of another
        // request.
        (Some(id), signature) => merkle::leaf([id, signature]).split_at(16).0.to_vec(),
    };
    // Joined as in `aws:UserAgent`, so that the record shows what the policies saw.
    let agents: Vec<_> =
        parts.headers.get_all(USER_AGENT).iter().map(HeaderValue::as_bytes).collect();
    let now = api.audit_log.now();
    let time = arrival.map(|arrival| arrival.time);
    Event {
        id: id.into(),
        time: time.filter(|time| time.abs_diff(now) < FORWARDED_SKEW_MAX_MS).unwrap_or(now),
        service: operation.service.name().to_owned(),
        name: operation.name.to_owned(),
        read_only: operation.is_read_only(),
        is_status_read: operation.has(Flag::Status),
        permission_change: operation.permission_change().into(),
        region: head.endpoint_region(api.cluster.region.as_str()).to_owned(),
        address: source.address.to_string(),
        user_agent: truncate_text(&String::from_utf8_lossy(&agents.join(&b','))),
        request_id: head.request_id.clone(),
        tls: truncate_text(arrival.map_or(&source.tls, |arrival| &arrival.tls)),
        host: truncate_text(header(parts, "host").unwrap_or_default()),
        ..Event::default()
    }
}

fn insert_event_id(event: &Event, headers: &mut HeaderMap) {
    if let Ok(mut id) = HeaderValue::from_str(&uuid(&event.id)) {
        // IDs never repeat, so they would only crowd HTTP/2's header table. One in 2,048 is still
        // indexed, which keeps the header's name in the table.
        id.set_sensitive(!matches!(*event.id, [0, ..0x20, ..]));
        headers.insert(&EVENT_ID, id);
    }
}
