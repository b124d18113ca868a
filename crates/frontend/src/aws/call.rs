//! One call from its bytes to its answer, and what every handler does the same way.

use std::{
    net::{IpAddr, Ipv4Addr},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use http::{Method, Request, Response, request::Parts};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use tidegate_authn::Presented;
use tidegate_aws_protocol::{Asked, AwsError, Code, Fields, Form as Parameters, Service, Value};
use tidegate_model::{AccountState, Command, Reply, ResourceKind};
use tidegate_policy::AccountId;
use tidegate_replica::{Clock, GroupId};
use tidegate_service::{Caller, Reason, ServiceError, View, check_session};
use tokio::sync::Semaphore;

use super::{
    headers::{self, Wanted},
    recorded,
    response::{self, Answered, Form, Outcome, internal},
};
use tidegate_api::{
    authenticate::{self, Came, Named},
    ops::{cloudtrail, federation, iam},
};
use tidegate_api::{
    context::{self, Authorized, Consistency, Done, Evidence, ReadView, Subject},
    forward::{self, Destination},
};
use tidegate_audit_log::log;
use tidegate_cluster::{cluster::Cluster, propagation_delay::Model};
use tidegate_net::{connection::PeerIdentity, telemetry::trace};

/// How long the body of a request may take to arrive.
const BODY_WAIT_MAX: Duration = Duration::from_secs(30);
/// The same of one that names no access key.
const UNSIGNED_WAIT_MAX: Duration = Duration::from_secs(5);
/// Of a request whose key is unknown nobody reads the body. But a client that still sends does not hear the answer: so much is let in.
const UNHEARD: (Duration, usize) = (Duration::from_secs(1), 64 << 10);
/// What a change of tags adds to the kind of a resource.
const TAGS_OF_RESOURCES: u32 = 100;

/// A call of somebody who proved who he is, with an input within its constraints.
pub(super) struct Call<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) caller: &'a Caller,
    pub(super) asked: Asked,
    pub(super) input: &'a Fields,
    wanted: &'a Wanted,
}

/// A refusal, and whose call it was, where that is known.
struct Refused(Option<Service>, AwsError);

impl From<AwsError> for Refused {
    fn from(refusal: AwsError) -> Self {
        Self(None, refusal)
    }
}

impl From<ServiceError> for Refused {
    fn from(e: ServiceError) -> Self {
        Self(None, e.into())
    }
}

/// Answers one request.
pub(super) async fn answer(
    cluster: &Cluster,
    places: &Semaphore,
    request: Request<Incoming>,
    peer: &PeerIdentity,
) -> Response<Full<Bytes>> {
    let id = response::request_id(cluster);
    if let Some(document) = federation::published(cluster, &request) {
        return document;
    }
    if request.method() == Method::OPTIONS {
        return response::preflight();
    }
    let span = tracing::info_span!("call", path = "aws", node = %cluster.me);
    let parent = request.headers().get("traceparent").and_then(|v| v.to_str().ok());
    trace::follow(&span, parent);
    let (mut parts, incoming) = request.into_parts();
    log::call::arrive(cluster, &mut parts, Some(peer));
    let body = match body(cluster, &parts, incoming, peer.address).await {
        Ok(body) => body,
        Err(refusal) => {
            log::call::count(
                cluster,
                &peer.address.to_string(),
                log::call::named_key(&parts),
                refusal.code,
            );
            return turned_away(cluster, &parts, &id, &refusal);
        }
    };
    let Ok(_place) = places.try_acquire() else {
        return turned_away(cluster, &parts, &id, &throttled());
    };
    arrived(cluster, &parts, &body, peer, &id, span).await
}

/// Answers a request that the console has signed for a person.
pub(crate) async fn from_console(
    cluster: &Cluster,
    mut parts: Parts,
    body: &Bytes,
    peer: &PeerIdentity,
) -> Response<Full<Bytes>> {
    log::call::arrive(cluster, &mut parts, Some(peer));
    let span = tracing::info_span!("call", path = "console", node = %cluster.me);
    arrived(cluster, &parts, body, peer, &response::request_id(cluster), span).await
}

/// Answers a request whose body has arrived: here, or by a voter.
async fn arrived(
    cluster: &Cluster,
    parts: &Parts,
    body: &Bytes,
    peer: &PeerIdentity,
    id: &str,
    span: tracing::Span,
) -> Response<Full<Bytes>> {
    let (address, place) = (peer.address, peer.place.as_deref());
    let came = Came { parts, body, address, place, carrier: None };
    let end = cluster.platform.monotonic() + cluster.patience();
    loop {
        let record = came.record(cluster, id);
        let served =
            Box::pin(tracing::Instrument::instrument(serve(cluster, &came, id), span.clone()));
        let served = record.scope(served);
        let (answer, to) =
            if cluster.carries() { forward::noting(served).await } else { (served.await, None) };
        let Some(to) = to else { return finish(cluster, record, id, answer).await };
        let refusal: AwsError = match record.scope(carry(cluster, to, &came)).await {
            Ok(Some(answer)) => return answer,
            Ok(None) if to.optional => return finish(cluster, record, id, answer).await,
            Ok(None) if cluster.platform.monotonic() < end => {
                record.discard();
                continue;
            }
            Ok(None) => forward::elsewhere().into(),
            Err(error) => error.into(),
        };
        let answer = response::refused(cluster, id, (None, Form::Xml), &refusal);
        record.refuse(refusal);
        return finish(cluster, record, id, answer).await;
    }
}

/// Records a call before its answer leaves.
async fn finish(
    cluster: &Cluster,
    record: log::Call<'_>,
    id: &str,
    mut answer: Response<Full<Bytes>>,
) -> Response<Full<Bytes>> {
    match record.finish(answer.status().is_success(), answer.headers_mut()).await {
        Ok(()) => answer,
        Err(error) => response::refused(cluster, id, (None, Form::Xml), &error.into()),
    }
}

/// Has a voter answer, and where the caller wants to read what he wrote waits until this node has it, too. `None`: the call is to be
/// answered here after all.
async fn carry(
    cluster: &Cluster,
    to: Destination,
    came: &Came<'_>,
) -> Result<Option<Response<Full<Bytes>>>, ServiceError> {
    let Some(carried) = forward::carry(cluster, to, &came.kept()).await? else { return Ok(None) };
    log::call::answered_elsewhere();
    let answer = forward::answered_full(carried)?;
    let wanted = Wanted::read(cluster, came.parts.uri.path(), &came.parts.headers)?;
    if let (true, Some(token)) = (wanted.settled || to.settled, headers::token(answer.headers())) {
        context::view(cluster, &Consistency::at_least(cluster, core::iter::once(token))?, &[])
            .await?;
    }
    Ok(Some(answer))
}

/// Answers a call that another node brought.
pub(crate) async fn carried(
    cluster: &Cluster,
    parts: &Parts,
    body: &Bytes,
    source: Option<IpAddr>,
    carrier: Option<&str>,
) -> Response<Full<Bytes>> {
    let id = response::request_id(cluster);
    let address = source.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    let came = Came { parts, body, address, place: None, carrier };
    let served = Box::pin(async {
        let record = came.record(cluster, &id);
        let answer = record.scope(Box::pin(serve(cluster, &came, &id))).await;
        finish(cluster, record, &id, answer).await
    });
    forward::brought(authenticate::presented(&came).ok().as_ref(), &parts.headers, served).await
}

/// The signature of a call that another node brought, if whoever made it holds the secret.
pub(crate) async fn verified(
    cluster: &Cluster,
    parts: &Parts,
    body: &Bytes,
    source: Option<IpAddr>,
    carrier: Option<&str>,
) -> Result<Presented, String> {
    let address = source.unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED));
    let known =
        authenticate::known(cluster, &Came { parts, body, address, place: None, carrier }).await;
    known.map(|(_, presented, _)| presented).map_err(|refusal| refusal.message)
}

async fn serve(cluster: &Cluster, came: &Came<'_>, id: &str) -> Response<Full<Bytes>> {
    if cloudtrail::is_meant(came.parts) {
        return Box::pin(cloudtrail::serve(cluster, came, id)).await;
    }
    let form = Form::wanted(&came.parts.headers);
    match run(cluster, came, id).await {
        Ok((service, body, evidence)) => {
            response::good(cluster, id, (service, form), body, evidence.as_ref())
        }
        Err(Refused(service, refusal)) => {
            log::call::refused(|| refusal.clone());
            response::refused(cluster, id, (service, form), &refusal)
        }
    }
}

/// Refuses a call before it is read, in the protocol that its client speaks.
fn turned_away(
    cluster: &Cluster,
    parts: &Parts,
    id: &str,
    refusal: &AwsError,
) -> Response<Full<Bytes>> {
    if cloudtrail::is_meant(parts) {
        return cloudtrail::refused(cluster, id, refusal, None);
    }
    response::refused(cluster, id, (None, Form::Xml), refusal)
}

pub(super) fn throttled() -> AwsError {
    AwsError::new(Code::Throttling, "Rate exceeded")
}

/// The whole body of a request. Where too many are on their way one that began long ago is given up.
async fn body(
    cluster: &Cluster,
    parts: &Parts,
    body: Incoming,
    address: IpAddr,
) -> Result<Bytes, AwsError> {
    let limited = Limited::new(body, cluster.config.limits.message_bytes_max);
    let malformed = |why: String| AwsError::new(Code::MalformedInput, why);
    let place = cluster.arrivals.take(address).ok_or_else(throttled)?;
    let wait = match authenticate::named(cluster, parts, headers::has_tokens(&parts.headers)) {
        Named::Key => BODY_WAIT_MAX,
        Named::Nobody => UNSIGNED_WAIT_MAX,
        Named::Unknown(refusal) => {
            let rest = Limited::new(limited, UNHEARD.1).collect();
            let _unheard = tokio::time::timeout(UNHEARD.0, rest).await;
            return Err(refusal.into());
        }
    };
    let collected = tokio::select! {
        biased;
        collected = tokio::time::timeout(wait, limited.collect()) => collected,
        () = place.gone() => return Err(throttled()),
    };
    match collected {
        Ok(Ok(collected)) => Ok(collected.to_bytes()),
        Ok(Err(e)) if e.is::<http_body_util::LengthLimitError>() => Err(AwsError::new(
            Code::RequestEntityTooLarge,
            format!(
                "a body of more than {} bytes is too large",
                cluster.config.limits.message_bytes_max
            ),
        )),
        Ok(Err(e)) => Err(malformed(format!("the body did not arrive whole: {e}"))),
        Err(_) => Err(malformed("the body did not arrive in time".to_owned())),
    }
}

fn form(parts: &Parts, body: &[u8]) -> Result<Parameters, AwsError> {
    let body = core::str::from_utf8(body)
        .map_err(|_| AwsError::new(Code::MalformedQueryString, "the body is not UTF-8"))?;
    Ok(Parameters::read(&[parts.uri.query().unwrap_or_default(), body])?)
}

async fn run(
    cluster: &Cluster,
    came: &Came<'_>,
    id: &str,
) -> Result<(Service, String, Option<Evidence>), Refused> {
    cluster.check_ready()?;
    let Came { parts, body: bytes, .. } = *came;
    let wanted = Wanted::read(cluster, parts.uri.path(), &parts.headers)?;
    // Whose key is new is known once the tokens that came along are covered.
    context::view(cluster, &wanted.before, &[]).await?;
    let read = form(parts, bytes);
    if let Some(asked) = read.as_ref().ok().and_then(federation::asked) {
        let known = |refusal: AwsError| Refused(Some(Service::Sts), refusal);
        let (form, asked) = (read?, asked.map_err(known)?);
        let served = federation::serve(cluster, came, &wanted, asked, &form);
        let Answered { output, evidence } = Box::pin(served).await.map_err(known)?;
        let body = written(came, asked, &output, id).map_err(known)?;
        return Ok((Service::Sts, body, evidence));
    }
    let (service, caller) = authenticate::caller(cluster, came).await?;
    let known = |refusal: AwsError| Refused(Some(service), refusal);
    if let Some(place) = came.place {
        place.belongs_to(caller.account.as_u64());
    }
    log::call::name(service.scope(), "UnknownOperation");
    let form = read.map_err(known)?;
    let asked = Asked::read(&form, Some(service)).map_err(known)?;
    let input = recorded::input(asked, &form);
    let share = cluster.calls.take(caller.account.as_u64());
    let _share = share.ok_or_else(|| known(throttled()))?;
    check_session(&caller.reference, asked.service.scope(), &asked.operation.name)
        .map_err(|e| known(e.into()))?;
    let input = input.map_err(known)?;
    let (principal, now) = (&caller.resolved.principal, cluster.platform.wall());
    cluster.uses.accesses.note_call(principal, service.scope(), &asked.operation.name, now);
    let call = Call { cluster, caller: &caller, asked, input: &input, wanted: &wanted };
    let Answered { output, evidence } = iam::run(&call).await.map_err(known)?;
    let body = written(came, asked, &output, id).map_err(known)?;
    Ok((service, body, evidence))
}

/// The body of an answer in the form that is asked for.
fn written(came: &Came<'_>, asked: Asked, output: &Fields, id: &str) -> Result<String, AwsError> {
    recorded::output(asked, output);
    let written = match Form::wanted(&came.parts.headers).of(Some(asked.service)) {
        Form::Json => asked.answer_json(output, id),
        Form::Xml => asked.answer(output, id),
    };
    written.map_err(|e| internal(&e))
}

impl Call<'_> {
    /// The same call where `caller` is described with more circumstances.
    pub(super) fn described<'c>(&'c self, caller: &'c Caller) -> Call<'c> {
        Call { caller, ..*self }
    }

    /// A text of the input; empty where it is not there.
    pub(super) fn text(&self, name: &str) -> String {
        self.input.text_or_empty(name)
    }

    /// The user that the call means: the named one, or else the caller.
    pub(super) fn user_name(&self) -> String {
        context::own_name(self.caller, &self.text("UserName"))
    }

    /// The groups that every answer about the caller's account rests on.
    fn groups(&self, view: &View) -> Vec<GroupId> {
        view.groups_of(self.caller.account)
    }

    /// The view and the account in it, if the caller may do this to the subject.
    pub(super) async fn read(
        &self,
        subject: Subject<'_>,
    ) -> Result<(ReadView, Arc<AccountState>), AwsError> {
        let action = format!("{}:{}", self.asked.service.scope(), self.asked.operation.name);
        let read = context::read(self.cluster, self.caller, &self.wanted.reads, &action, subject);
        Ok(read.await?)
    }

    /// The groups that an answer rests on which also says something of another account.
    pub(super) fn groups_with(&self, other: Option<AccountId>) -> Vec<GroupId> {
        let present = self.cluster.views.load();
        let mut groups = self.groups(&present);
        for group in other.iter().flat_map(|account| present.groups_of(*account)) {
            if !groups.contains(&group) {
                groups.push(group);
            }
        }
        groups
    }

    /// The view that the call asks for, of these groups.
    pub(super) async fn view_of(&self, groups: &[GroupId]) -> Result<ReadView, AwsError> {
        Ok(context::view(self.cluster, &self.wanted.reads, groups).await?)
    }

    /// The answer to a read that rests on these groups.
    pub(super) fn seen_of(&self, seen: &ReadView, groups: &[GroupId], output: Fields) -> Outcome {
        let evidence = context::evidence(self.cluster, seen, groups)?;
        Ok(Answered { output, evidence: Some(evidence) })
    }

    /// The view that the call asks for.
    pub(super) async fn view(&self) -> Result<ReadView, AwsError> {
        Ok(context::view_of(self.cluster, &self.wanted.reads, self.caller.account).await?)
    }

    /// The answer to a read.
    pub(super) fn seen(&self, seen: &ReadView, output: Fields) -> Outcome {
        let evidence = context::evidence(self.cluster, seen, &self.groups(seen))?;
        Ok(Answered { output, evidence: Some(evidence) })
    }

    /// Where changes of this kind are settled, so is the one that this call makes, also when the whole call is carried to a voter.
    pub(super) fn settles(&self, kind: ResourceKind) {
        if self.cluster.propagation_delay.setting().0 == Model::AwsLike && SETTLED.contains(&kind) {
            forward::settle();
        }
    }

    /// Refuses unless the caller may bring this command. A handler asks it first where it has to look
    /// at a secret or do much work before the command is whole.
    pub(super) fn may(&self, command: &Command) -> Result<Authorized, AwsError> {
        Ok(context::may(self.cluster, self.caller, command)?)
    }

    /// Brings a command into the log of the caller's account.
    pub(super) async fn change(&self, command: Command) -> Result<Done, AwsError> {
        let settled =
            self.wanted.settled || settles(self.cluster.propagation_delay.setting().0, &command);
        if settled {
            forward::settle();
        }
        let done = context::mutate(self.cluster, self.caller, String::new(), false, command);
        let done = Box::pin(done).await?;
        if let (true, Some((group, index))) = (settled, done.place) {
            let origin = self.cluster.origin(group);
            let positions = Clock::from_iter([(origin, index)]);
            context::covering(self.cluster, &positions).await?;
        }
        Ok(done)
    }

    /// The answer to a change.
    pub(super) fn changed(&self, done: &Done, output: Fields) -> Outcome {
        let (group, index) = done.place.unwrap_or((self.caller.group, 0));
        let token = context::token_of(self.cluster, self.caller.account, group, index)?;
        let decision_id = context::decision_id(self.cluster);
        log::call::note("decisionId", &decision_id);
        let evidence = Evidence { token, staleness: None, decision_id, caller: None };
        Ok(Answered { output, evidence: Some(evidence) })
    }

    /// A change whose answer says nothing but that it was made.
    pub(super) async fn just(&self, command: Command) -> Outcome {
        let done = self.change(command).await?;
        self.changed(&done, Fields::new())
    }

    /// One page of a list, as members of the output: the items under `name`, whether there are more, and the marker of the next page.
    pub(super) fn page(
        &self,
        name: &str,
        items: impl Iterator<Item = (String, Value)>,
    ) -> Result<Fields, AwsError> {
        let (page, more) = self.items(items)?;
        Ok(more.with(name, Value::List(page)))
    }

    /// One page of a list whose items do not all stand in one place of the answer.
    pub(super) fn items<T>(
        &self,
        items: impl Iterator<Item = (String, T)>,
    ) -> Result<(Vec<T>, Fields), AwsError> {
        let size = self.input.integer("MaxItems").and_then(|n| u32::try_from(n).ok()).unwrap_or(0);
        let (operation, marker) = (self.asked.operation.name.as_str(), self.text("Marker"));
        let (page, next) = context::page(self.cluster, operation, size, &marker, items)
            .map_err(|_| AwsError::new(Code::ValidationError, "Invalid Marker."))?;
        let fields = Fields::new().with("IsTruncated", !next.is_empty());
        Ok((page, fields.with_text("Marker", &next)))
    }
}

/// The entity that a command gave back, as a handler expects it.
pub(super) fn given<T>(done: &Done, of: impl FnOnce(&Reply) -> Option<T>) -> Result<T, AwsError> {
    done.reply.reply.as_ref().and_then(of).ok_or_else(|| {
        internal(&ServiceError::new(Reason::Internal, "a command gave another answer than its own"))
    })
}

/// "The user with name X cannot be found."
pub(super) fn no_such(what: &str, name: &str) -> AwsError {
    AwsError::new(Code::NoSuchEntity, format!("The {what} with name {name} cannot be found."))
}

/// What clients of AWS read right after they have changed it.
const SETTLED: [ResourceKind; 4] = [
    ResourceKind::AccountAlias,
    ResourceKind::OidcProvider,
    ResourceKind::PasswordPolicy,
    ResourceKind::SamlProvider,
];

/// Whether a change is settled at this node before it is answered, though nobody asked for that. Under the `aws-like` model those of account
/// settings and identity providers are: clients of AWS read them right after the change and do not try again, as the AWS provider of
/// Terraform does (`aws_iam_account_password_policy`, say), while they wait for users, roles and policies.
fn settles(model: Model, command: &Command) -> bool {
    let kind = match command {
        Command::ChangeResource(change) => Some(change.kind),
        Command::ChangeTags(change) => change.kind.checked_sub(TAGS_OF_RESOURCES),
        _ => None,
    };
    let is_kind = |of: &ResourceKind| kind == Some(*of as u32);
    model == Model::AwsLike && SETTLED.iter().any(is_kind)
}

#[cfg(test)]
mod tests {
    use tidegate_model::{
        command::PutInline,
        resource::{ChangeResource, ChangeTags},
    };

    use super::*;

    #[test]
    fn what_aws_answers_from_the_writer_is_settled_under_its_model_alone() {
        let change = |kind: ResourceKind| {
            Command::ChangeResource(ChangeResource { kind: kind as u32, ..Default::default() })
        };
        let tags = |kind| Command::ChangeTags(ChangeTags { kind, ..Default::default() });
        let saml = ResourceKind::SamlProvider as u32 + TAGS_OF_RESOURCES;
        for (command, settled) in [
            (change(ResourceKind::PasswordPolicy), true),
            (change(ResourceKind::AccountAlias), true),
            (change(ResourceKind::InstanceProfile), false),
            (tags(saml), true),
            (tags(3), false),
            (Command::PutInline(PutInline::default()), false),
        ] {
            assert_eq!(settles(Model::AwsLike, &command), settled, "{command:?}");
            assert!(!settles(Model::Instant, &command), "{command:?}");
            assert!(!settles(Model::GoogleLike, &command), "{command:?}");
        }
    }
}
