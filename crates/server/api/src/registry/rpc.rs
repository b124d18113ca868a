//! Tidegate's own gRPC methods, whose handlers take and return protobuf messages.
//!
//! A row only names the handler. Everything else comes from the method's declaration in `proto/`.

use std::{
    collections::BTreeMap,
    future::{Ready, ready},
    sync::{Arc, LazyLock},
};

use bytes::Bytes;
use futures::{StreamExt as _, future::BoxFuture, stream};
use prost::Message;
use tidegate_proto::{
    DeclaredMethod,
    change::v1::{ApplyChangeSetRequest, ApplyChangeSetResponse},
    gateway::v1::{MultiplexRequest, MultiplexResponse},
};
use tidegate_service::Reason;

use super::{Route, aws, operation};
pub use crate::ops::wire::MessageStream;
use crate::{
    context::ClusterContext,
    error::ApiError,
    limits::streams::with_permit,
    operation::{Flag, Kind, Operation, Service},
    ops::{
        admin::{
            access_keys, accounts, backup, cluster, development, group_time, membership, migration,
            node, organization_members, quotas, recovery, spares,
        },
        audit,
        change_sets::{self, StepKind, StepRoute},
        compliance, decision, escalation, follower, gateway, hardware_tokens,
        inbox::REVALIDATE_INTERVAL,
        propagation, quarantine, resources, service_definitions, sign_in, watch, workload,
    },
};

/// A handler function from `I` to `O`. Most handlers take only the [`Context`](crate::Context).
pub type Call<I, O> = for<'a> fn(&'a ClusterContext, I) -> BoxFuture<'a, Result<O, ApiError>>;

/// A handler that takes and returns encoded messages, without gRPC's length prefix.
#[derive(Clone, Copy, Debug)]
pub enum Handler {
    /// One request message and one response message.
    Unary(Call<Bytes, Bytes>),
    /// One request message and a stream of response messages.
    ServerStreaming(Call<Bytes, MessageStream<Bytes>>),
    /// A stream in each direction.
    Bidirectional(Call<MessageStream<Bytes>, MessageStream<Bytes>>),
}

/// Returns the route of a method by its path, such as `/tidegate.audit.v1.AuditService/ListSinks`.
pub fn find(path: &str) -> Option<&'static Route<Handler>> {
    static INDEX: LazyLock<BTreeMap<&str, &Route<Handler>>> =
        LazyLock::new(|| ROUTES.iter().map(|(path, route)| (*path, route)).collect());
    INDEX.get(path).copied()
}

/// Opens a stream that carries the unary decisions of `GatewayService`.
fn multiplex(
    cx: &ClusterContext,
    input: MessageStream<MultiplexRequest>,
) -> Ready<Result<MessageStream<MultiplexResponse>, ApiError>> {
    let methods = ROUTES.iter().filter_map(|(path, route)| {
        let (operation, Handler::Unary(handler)) = (route.operation, route.handler) else {
            return None;
        };
        let is_carried = operation.namespace == "gateway" && operation.kind == Kind::Decision;
        is_carried.then_some((*path, operation, handler))
    });
    ready(gateway::multiplex(cx, input, methods))
}

fn apply_change_set(
    cx: &ClusterContext,
    request: ApplyChangeSetRequest,
) -> BoxFuture<'_, Result<ApplyChangeSetResponse, ApiError>> {
    Box::pin(change_sets::apply(cx, request, find_step))
}

/// Returns the operation that a step of a change set names, with or without its service's prefix.
fn find_step(name: &str) -> Option<StepRoute> {
    let without_prefix = |service: Service| match name.split_once(':') {
        Some((prefix, rest)) if prefix == service.name() => rest,
        _ => name,
    };
    if let Some(route) = aws::find(Service::Iam, without_prefix(Service::Iam)) {
        return Some(StepRoute { operation: route.operation, kind: StepKind::Iam(route.handler) });
    }
    let name = without_prefix(Service::Tidegate);
    let (path, route) = ROUTES.iter().find(|(_, route)| route.operation.name == name)?;
    let Handler::Unary(handler) = route.handler else { return None };
    Some(StepRoute { operation: route.operation, kind: StepKind::Rpc(path, handler) })
}

fn decode<T: Message + Default>(message: Bytes) -> Result<T, ApiError> {
    T::decode(message).map_err(|error| ApiError::invalid(format!("invalid message: {error}")))
}

#[expect(clippy::needless_pass_by_value, reason = "passed to `map`")]
fn encode<T: Message>(message: T) -> Bytes {
    message.encode_to_vec().into()
}

fn encode_stream<T: Message + 'static>(messages: MessageStream<T>) -> MessageStream<Bytes> {
    messages.map(|message| message.map(encode)).boxed()
}

/// Ends a response stream once the caller's credentials are no longer valid. They are checked
/// before each message, and while the stream is idle. Bidirectional handlers check for themselves,
/// in the view that each response comes from.
fn while_authenticated(
    cx: &ClusterContext,
    mut messages: MessageStream<Bytes>,
) -> Result<MessageStream<Bytes>, ApiError> {
    let (cluster, mut caller) = (Arc::clone(cx.cluster()?), cx.caller()?.clone());
    let is_revocation = cx.operation().has(Flag::Revocation);
    Ok(Box::pin(async_stream::try_stream! {
        loop {
            let message = match tokio::time::timeout(REVALIDATE_INTERVAL, messages.next()).await {
                Ok(Some(message)) => Some(message),
                Ok(None) => break,
                Err(_idle) => None,
            };
            let status = caller.revalidate(&cluster.views.load(), cluster.platform.wall());
            // A caller that quarantines its own key must still learn how far that has got.
            let is_quarantined = status.as_ref().is_err_and(|e| e.reason == Reason::Quarantined);
            if !(is_revocation && is_quarantined) {
                status?;
            }
            if let Some(message) = message {
                yield message?;
            }
        }
    }))
}

/// Runs `open` if the caller's tenant has room for another stream, which then holds that place.
fn limit_stream<'a>(
    cx: &'a ClusterContext,
    open: BoxFuture<'a, Result<MessageStream<Bytes>, ApiError>>,
) -> BoxFuture<'a, Result<MessageStream<Bytes>, ApiError>> {
    Box::pin(async move {
        let tenancy = cx.tenancy(cx.caller()?.account);
        match cx.limits().streams.try_acquire(cx.operation().name, tenancy) {
            Ok(permit) => Ok(with_permit(open.await?, permit)),
            // A revocation still takes effect and is confirmed, but its progress is not reported.
            Err(error) if cx.operation().has(Flag::Revocation) => {
                let mut messages = open.await?;
                let first = messages.next().await;
                let end: Result<Bytes, ApiError> = Err(error.into());
                Ok(stream::iter(first.into_iter().chain([end])).boxed())
            }
            Err(error) => Err(ApiError::from(error)),
        }
    })
}

macro_rules! handler {
    (unary $handler:path) => {
        Handler::Unary(|cx, message| {
            Box::pin(async move { $handler(cx, decode(message)?).await.map(encode) })
        })
    };
    (streaming $handler:path) => {
        Handler::ServerStreaming(|cx, message| {
            let open = async move {
                while_authenticated(cx, encode_stream($handler(cx, decode(message)?).await?))
            };
            limit_stream(cx, Box::pin(open))
        })
    };
    (bidirectional $handler:path) => {
        Handler::Bidirectional(|cx, messages| {
            let messages = messages.map(|message| decode(message?)).boxed();
            let open = async move { $handler(cx, messages).await.map(encode_stream) };
            limit_stream(cx, Box::pin(open))
        })
    };
}

/// Builds an entry of [`ROUTES`] from a method's declaration and its handler.
macro_rules! route {
    ($path:literal, $area:literal, $shape:ident $handler:path, $($columns:tt)*) => {
        (
            $path,
            Route {
                operation: Operation { namespace: $area, ..operation!($($columns)*) },
                handler: handler!($shape $handler),
            },
        )
    };
}

macro_rules! handlers {
    ($($name:ident => $handler:path;)*) => {
        /// Every method with its path.
        pub static ROUTES: &[(&str, Route<Handler>)] =
            &[$(tidegate_proto::with_declaration!($name, route, $handler),)*];

        // Does not compile unless each declared method has exactly one row.
        #[deny(unreachable_patterns)]
        const _: fn(DeclaredMethod) = |method| match method {
            $(DeclaredMethod::$name)|* => {}
        };
    };
}

handlers! {
    // DecisionService
    Authorize => decision::authorize;
    BatchAuthorize => decision::batch_authorize;
    AuthorizeStream => decision::authorize_stream;
    Explain => decision::explain;
    PlanResources => decision::plan_resources;

    // FollowerService
    Follow => follower::follow;

    // ChangeService
    ApplyChangeSet => apply_change_set;
    Watch => watch::watch;

    // GatewayService
    AuthorizeSignedRequest => gateway::authorize_signed_request;
    VerifySignatures => gateway::verify_signatures;
    Multiplex => multiplex;

    // AccountService
    CreateAccount => accounts::create;
    GetAccount => accounts::get;
    ListAccounts => accounts::list;
    DeleteAccount => accounts::delete;
    ReopenAccount => accounts::reopen;
    AddOrganizationMember => organization_members::add;
    RemoveOrganizationMember => organization_members::remove;
    ListQuotas => quotas::list;
    SetQuota => quotas::set;
    ImportAccessKey => access_keys::import;

    // AnalysisService
    FindEscalationPaths => escalation::find_paths;

    // IamService
    ImportHardwareToken => hardware_tokens::import;
    DeleteHardwareToken => hardware_tokens::delete;

    // SignInService
    GetSignInProfile => sign_in::get_profile;
    ListSessions => sign_in::list_sessions;
    RevokeSessions => sign_in::revoke_sessions;
    UnlockUser => sign_in::unlock_user;
    SetRootPassword => sign_in::set_root_password;
    CancelRootRecovery => sign_in::cancel_root_recovery;
    GetSignInSettings => sign_in::get_settings;
    SetSignInRules => sign_in::set_rules;
    PutSignInProvider => sign_in::put_provider;
    DeleteSignInProvider => sign_in::delete_provider;

    // UserStatusService
    DisableUser => compliance::users::disable;
    EnableUser => compliance::users::enable;
    UpdateUserStatus => compliance::users::update;
    SetUserMfaRequirement => compliance::users::set_mfa_requirement;
    GetUserStatus => compliance::users::get;
    ListUserStatuses => compliance::users::list;

    // AuditService
    LookupEvents => audit::lookup_events;
    FollowEvents => audit::follow_events;
    ListDigests => audit::list_digests;
    ListSinks => audit::list_sinks;
    CreateSink => audit::create_sink;
    DeleteSink => audit::delete_sink;
    ResumeSinks => audit::resume_sinks;

    // PropagationService
    WaitForPropagation => propagation::wait;
    WatchPropagation => propagation::watch;
    GetReplicationStatus => propagation::get_replication_status;
    ListFollowers => propagation::list_followers;

    // QuarantineService
    Quarantine => quarantine::create;
    ListQuarantines => quarantine::list;
    LiftQuarantine => quarantine::lift;
    RevokeSessionsBefore => quarantine::revoke_sessions_before;

    // ControlService
    GetControls => compliance::controls::get;
    PreviewControls => compliance::controls::preview;
    SetControls => compliance::controls::set;
    GetControlMinimum => compliance::controls::get_minimum;
    PreviewControlMinimum => compliance::controls::preview_minimum;
    SetControlMinimum => compliance::controls::set_minimum;
    CreateControlException => compliance::exceptions::create;
    ListControlExceptions => compliance::exceptions::list;
    DeleteControlException => compliance::exceptions::delete;

    // AccessReviewService
    StartAccessReview => compliance::reviews::start;
    ListAccessReviews => compliance::reviews::list;
    GetAccessReview => compliance::reviews::get;
    ListAccessReviewItems => compliance::reviews::list_items;
    AssignAccessReviewItems => compliance::reviews::assign;
    DecideAccessReviewItems => compliance::reviews::decide;
    SignOffAccessReview => compliance::reviews::sign_off;
    CancelAccessReview => compliance::reviews::cancel;
    ExportAccessReview => compliance::reviews::export;
    PutAccessReviewSchedule => compliance::reviews::put_schedule;

    // InstanceService
    RegisterInstance => workload::register_instance;
    ListInstances => workload::list_instances;
    DeregisterInstance => workload::deregister_instance;

    // WorkloadService
    GetRoleCredentials => workload::get_role_credentials;

    // ResourceService
    ClaimResource => resources::claim;
    ConfirmResourceClaim => resources::confirm_claim;
    ActivateResource => resources::activate;
    ReleaseResource => resources::release;
    AdoptResource => resources::adopt;
    PutResourcePolicy => resources::put_policy;
    DeleteResourcePolicy => resources::delete_policy;
    PutPublicAccessBlock => resources::put_public_access_block;
    PutCorsConfiguration => resources::put_cors_configuration;
    GetResource => resources::get;
    ListResources => resources::list;

    // BucketService
    ListAccessibleBuckets => resources::buckets::list;
    GetBucketPolicy => resources::buckets::get_policy;
    PutBucketPolicy => resources::buckets::put_policy;

    // InactivityService
    ListInactiveIdentities => compliance::inactivity::list;

    // DefinitionService
    PutServiceDefinition => service_definitions::put;
    GetServiceDefinition => service_definitions::get;
    ListServiceDefinitions => service_definitions::list;
    DeleteServiceDefinition => service_definitions::delete;

    // ReportService
    GetComplianceReport => compliance::report::get;

    // MembershipService
    DescribeMembership => membership::describe;
    ListEndpoints => membership::list_endpoints;
    CreateJoinToken => membership::create_join_token;
    DrainNode => membership::drain_node;
    SetSpare => spares::set_spare;
    RetireNode => membership::retire_node;
    EvictNode => membership::evict_node;
    TransferLeader => membership::transfer_leader;
    ResetGroupTime => group_time::reset;
    AddGroup => membership::add_group;
    MigrateAccount => migration::migrate_account;
    RecoverCluster => recovery::recover_cluster;
    RecoverClusterWithKey => recovery::recover_cluster_with_key;

    // ClusterService
    DescribeCluster => cluster::describe;
    DescribeNode => node::describe;
    RegisterNode => cluster::register_node;
    ChangeVoters => cluster::change_voters;
    RemoveNode => cluster::remove_node;
    SetIssuing => cluster::set_issuing;
    CreateBackup => backup::create;
    RecordBackup => backup::record;
    SetClock => development::set_clock;
    SetLink => development::set_link;
    ListLinks => development::list_links;
    ClearLinks => development::clear_links;
    SetPropagationModel => development::set_propagation_model;
    FreezePropagation => development::freeze_propagation;
    ThawPropagation => development::thaw_propagation;
    HoldChange => development::hold_change;
    ReleaseChange => development::release_change;
    ListHeldChanges => development::list_held_changes;
}
