//! Reads that need more than a client API returns. Each goes through the request pipeline, and is
//! authorized and audited as the operation whose data it exposes.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::BoxFuture;
use tidegate_api::{
    ApiError, ClusterContext, Context, Kind, Operation, Service,
    context::ResourceRef,
    decide::{self, AuthorizationRequest},
    ops::organizations::read_all,
    pipeline::{self, Codec, Outcome},
    registry::{aws::Handler, browser, organizations},
    request::{Payload, Protocol, RequestHead},
};
use tidegate_aws_protocol::Fields;
use tidegate_console::node::{
    ConsoleError, ExplainedDecision, OrganizationRead, OrganizationSnapshot, Snapshot,
};
use tidegate_model::Collection;
use tidegate_service::{Caller, Reason, ServiceError, View};

use super::{agent::ConsoleAgent, history::History};

impl ConsoleAgent<'_> {
    async fn run<C: Codec>(
        &self,
        operation: Operation,
        codec: C,
    ) -> Result<C::Output, ConsoleError> {
        let head = RequestHead {
            session: Some(Box::new(self.user.caller.clone())),
            ..RequestHead::new(Protocol::Browser, operation, self.parts.clone(), self.source())
        };
        let payload = Payload::Buffered(bytes::Bytes::new());
        match pipeline::run(self.api, head, payload, codec).await.outcome {
            Outcome::Success(output) => Ok(output),
            Outcome::Error(error) => Err(to_console_error(error)),
            Outcome::Forwarded(_) => {
                Err(to_console_error(ApiError::internal("a read was forwarded")))
            }
        }
    }

    pub(super) async fn read_account(
        &self,
        operation: &str,
        collection: Option<Collection>,
    ) -> Result<Snapshot, ConsoleError> {
        let row = browser::OPERATIONS
            .iter()
            .find(|row| (row.service, row.kind, row.name) == (Service::Iam, Kind::Read, operation));
        let missing = || ApiError::internal(format_args!("{operation} is not a console read"));
        self.run(*row.ok_or_else(|| to_console_error(missing()))?, ReadAccount(collection)).await
    }

    pub(super) async fn read_organization(
        &self,
        read: OrganizationRead,
    ) -> Result<Option<OrganizationSnapshot>, ConsoleError> {
        let operation = match read {
            OrganizationRead::Summary => "DescribeOrganization",
            OrganizationRead::Tree => "ListAccounts",
            OrganizationRead::Policy(_) => "DescribePolicy",
        };
        let missing = || ApiError::internal(format_args!("{operation} is not registered"));
        let route = organizations::find(operation).ok_or_else(|| to_console_error(missing()))?;
        self.run(route.operation, ReadOrganization { read, handler: route.handler }).await
    }

    pub(super) async fn explain_request(
        &self,
        query: tidegate_service::AuthorizationRequest<'_>,
        positions: &[u64],
    ) -> Result<ExplainedDecision, ConsoleError> {
        let context = query.context.iter();
        let request = AuthorizationRequest {
            principal: query.principal.to_owned(),
            action: query.action.to_owned(),
            resource: query.resource.to_owned(),
            context: context.map(|(key, value)| (key.into(), value.as_slice().into())).collect(),
            ..AuthorizationRequest::default()
        };
        let history = Arc::clone(self.history);
        self.run(browser::EXPLAIN, Explain { request, positions: positions.to_vec(), history })
            .await
    }
}

fn to_console_error(error: ApiError) -> ConsoleError {
    ServiceError::from(error).into()
}

/// Returns the caller's account, if the operation is allowed on the collection, or else on `*`.
struct ReadAccount(Option<Collection>);

impl Codec for ReadAccount {
    type Input = ();
    type Output = Snapshot;

    fn decode(&self, _: &Context, _: Payload) -> Result<(), ApiError> {
        Ok(())
    }

    fn dispatch<'a>(
        &'a self,
        cx: &'a ClusterContext,
        (): (),
    ) -> BoxFuture<'a, Result<Snapshot, ApiError>> {
        Box::pin(async move {
            let (_, account) =
                cx.read(self.0.map_or(ResourceRef::Account, ResourceRef::All)).await?;
            let view = cx.current_view()?;
            let coverage = cx.coverage(&view);
            Ok(Snapshot::new(account, view, coverage, cx.now()))
        })
    }
}

/// Returns the caller's organization, if the API allows the same read.
struct ReadOrganization {
    read: OrganizationRead,
    handler: Handler,
}

impl Codec for ReadOrganization {
    type Input = Fields;
    type Output = Option<OrganizationSnapshot>;

    fn decode(&self, cx: &Context, _: Payload) -> Result<Fields, ApiError> {
        let OrganizationRead::Policy(id) = &self.read else { return Ok(Fields::new()) };
        let input = Fields::new().with("PolicyId", id.as_str());
        cx.audit().request_fields(&input);
        Ok(input)
    }

    fn dispatch<'a>(
        &'a self,
        cx: &'a ClusterContext,
        input: Fields,
    ) -> BoxFuture<'a, Result<Self::Output, ApiError>> {
        Box::pin(async move {
            let view = if matches!(self.read, OrganizationRead::Tree) {
                let view = read_all(cx, &OrganizationRead::TREE_OPERATIONS).await;
                view.map(|view| Arc::new(View::clone(&view)))
            } else {
                (self.handler)(cx, &input).await.and_then(|_| Ok(cx.current_view()?))
            };
            match view {
                Err(e) if e.exception() == Some("AWSOrganizationsNotInUseException") => Ok(None),
                view => Ok(OrganizationSnapshot::new(view?, cx.caller()?)),
            }
        })
    }
}

/// Explains a decision, and repeats it at the log positions of nodes that lag behind.
struct Explain {
    request: AuthorizationRequest,
    positions: Vec<u64>,
    history: Arc<History>,
}

impl Codec for Explain {
    type Input = ();
    type Output = ExplainedDecision;

    /// Records the request in the same form as the gRPC method does.
    fn decode(&self, cx: &Context, _: Payload) -> Result<(), ApiError> {
        let AuthorizationRequest { principal, action, resource, .. } = &self.request;
        cx.audit().request(|redactor| {
            let members = [("principal", principal), ("action", action), ("resource", resource)]
                .into_iter()
                .filter_map(|(name, text)| Some((name, redactor.filter_text(name, text)?)));
            [("request".to_owned(), members.collect())].into_iter().collect()
        });
        Ok(())
    }

    fn dispatch<'a>(
        &'a self,
        cx: &'a ClusterContext,
        (): (),
    ) -> BoxFuture<'a, Result<ExplainedDecision, ApiError>> {
        Box::pin(async move {
            let decide::ExplainedDecision { outcome, explanation, view, caller } =
                decide::explain(cx, &self.request).await?;
            let decision_at =
                |&position: &u64| Some((position, self.was_allowed(cx, &view, &caller, position)?));
            let earlier: BTreeMap<u64, bool> =
                self.positions.iter().filter_map(decision_at).collect();
            Ok(ExplainedDecision { result: outcome, explanation, allowed_at: earlier })
        })
    }
}

impl Explain {
    /// Returns whether the request was allowed at an earlier position; `None` if that is unknown.
    fn was_allowed(
        &self,
        cx: &ClusterContext,
        view: &View,
        caller: &Caller,
        position: u64,
    ) -> Option<bool> {
        let state = self.history.state_at(view.origin(caller.group), position, caller.account)?;
        let mut earlier = view.clone();
        earlier.groups.insert(caller.group.0, state);
        let mut caller = caller.without_check_log();
        if *self.request.principal == *caller.resolved.principal.arn {
            caller.state = Arc::clone(earlier.account(caller.account).ok()?);
            caller.resolved = caller.state.resolve(&caller.reference, cx.now().0).ok()?;
        }
        match decide::explain_in(cx, &earlier, &caller, &self.request) {
            Ok((outcome, explanation)) => {
                let is_allowed = explanation.decision.is_allowed();
                // The lagging node may or may not know of the veto, or of its end.
                (!is_allowed || !outcome.is_vetoed).then_some(is_allowed)
            }
            Err(error) => (error.reason == Reason::NoSuchEntity).then_some(false),
        }
    }
}
