//! Tidegate's own gRPC methods, whose handlers take and return protobuf messages.

use std::{
    collections::BTreeMap,
    future::{Ready, ready},
    sync::{Arc, LazyLock},
};

use bytes::Bytes;
use futures::{StreamExt as _, future::BoxFuture, stream};
use prost::Message;
use tidegate_proto::gateway::v1::{MultiplexRequest, MultiplexResponse};
use tidegate_service::Reason;

use super::{Route, operation};
pub use crate::ops::wire::MessageStream;
use crate::{
    context::ClusterContext,
    error::ApiError,
    limits::streams::with_permit,
    operation::{Flag, Kind, Operation},
    ops::{
        admin::{
            access_keys, accounts, backup, cluster, development, group_time, membership, node,
            organization_members, quotas, recovery,
        },
        audit, compliance, decision, escalation, follower, gateway, hardware_tokens, propagation,
        quarantine, resources, service_definitions, sign_in, workload,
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

/// Ends a response stream before the first message at which the caller's credentials are no longer
/// valid. Bidirectional handlers check for themselves, in the view that each response comes from.
fn while_authenticated(
    cx: &ClusterContext,
    mut messages: MessageStream<Bytes>,
) -> Result<MessageStream<Bytes>, ApiError> {
    let (cluster, mut caller) = (Arc::clone(cx.cluster()?), cx.caller()?.clone());
    let is_revocation = cx.operation().has(Flag::Revocation);
    Ok(Box::pin(async_stream::try_stream! {
        while let Some(message) = messages.next().await {
            let status = caller.revalidate(&cluster.views.load(), cluster.platform.wall());
            // A caller that quarantines its own key must still learn how far that has got.
            let is_quarantined = status.as_ref().is_err_and(|e| e.reason == Reason::Quarantined);
            if !(is_revocation && is_quarantined) {
                status?;
            }
            yield message?;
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

/// A block is headed by the package's area and the gRPC service. A row begins with the service
/// that its audit records are attributed to.
macro_rules! operations {
    ($($area:ident . $rpc_service:ident {
        $($service:ident $name:ident => $shape:ident $handler:path,
            $kind:ident $(, $flag:ident $(($queue:ident))?)*;)*
    })*) => {
        /// Every method with its path.
        pub static ROUTES: &[(&str, Route<Handler>)] = &[$($((
            concat!(
                "/tidegate.", stringify!($area), ".v1.", stringify!($rpc_service),
                "/", stringify!($name),
            ),
            Route {
                operation: Operation {
                    namespace: stringify!($area),
                    ..operation!($service, $name, $kind $(, $flag $(($queue))?)*)
                },
                handler: handler!($shape $handler),
            },
        ),)*)*];
    };
}

operations! {
    decision.DecisionService {
        Tidegate Authorize => unary decision::authorize, Decision, UnsignedPayload;
        Tidegate BatchAuthorize => unary decision::batch_authorize, Decision, UnsignedPayload;
        Tidegate AuthorizeStream => bidirectional decision::authorize_stream,
            Decision, UnsignedPayload, StreamingInput;
        Tidegate Explain => unary decision::explain,
            Read, UnsignedPayload, CustomAuthorization, Expensive(Simulations);
        Tidegate PlanResources => unary decision::plan_resources, Decision, UnsignedPayload;
    }
    follower.FollowerService {
        Tidegate Follow => bidirectional follower::follow, Read, UnsignedPayload, StreamingInput;
    }
    gateway.GatewayService {
        Tidegate AuthorizeSignedRequest => unary gateway::authorize_signed_request,
            Decision, Delegated;
        Tidegate VerifySignatures => unary gateway::verify_signatures, Decision, Delegated;
        Tidegate Multiplex => bidirectional multiplex,
            Decision, Delegated, UnsignedPayload, StreamingInput;
    }
    iam.AccountService {
        Tidegate CreateAccount => unary accounts::create, Write;
        Tidegate GetAccount => unary accounts::get, Read;
        Tidegate ListAccounts => unary accounts::list, Read;
        Tidegate DeleteAccount => unary accounts::delete, Write;
        Tidegate AddOrganizationMember => unary organization_members::add, Write;
        Tidegate RemoveOrganizationMember => unary organization_members::remove, Write;
        Tidegate ListQuotas => unary quotas::list, Read;
        Tidegate SetQuota => unary quotas::set, Write;
        Tidegate ImportAccessKey => unary access_keys::import, Write;
    }
    iam.AnalysisService {
        Tidegate FindEscalationPaths => streaming escalation::find_paths, Read, Expensive(Searches);
    }
    iam.IamService {
        Tidegate ImportHardwareToken => unary hardware_tokens::import, Write;
        Tidegate DeleteHardwareToken => unary hardware_tokens::delete, Write;
    }
    iam.SignInService {
        Tidegate GetSignInProfile => unary sign_in::get_profile, Read;
        Tidegate ListSessions => unary sign_in::list_sessions, Read;
        Tidegate RevokeSessions => unary sign_in::revoke_sessions, Write, Revocation;
        Tidegate UnlockUser => unary sign_in::unlock_user, Write;
        Tidegate SetRootPassword => unary sign_in::set_root_password, Write;
        Tidegate CancelRootRecovery => unary sign_in::cancel_root_recovery, Write;
        Tidegate GetSignInSettings => unary sign_in::get_settings, Read;
        Tidegate SetSignInRules => unary sign_in::set_rules, Write;
        Tidegate PutSignInProvider => unary sign_in::put_provider, Write;
        Tidegate DeleteSignInProvider => unary sign_in::delete_provider, Write;
    }
    compliance.UserStatusService {
        Tidegate DisableUser => unary compliance::users::disable, Write, Revocation;
        Tidegate EnableUser => unary compliance::users::enable, Write;
        Tidegate UpdateUserStatus => unary compliance::users::update, Write;
        Tidegate SetUserMfaRequirement => unary compliance::users::set_mfa_requirement, Write;
        Tidegate GetUserStatus => unary compliance::users::get, Read;
        Tidegate ListUserStatuses => unary compliance::users::list, Read;
    }
    audit.AuditService {
        CloudTrail LookupEvents => unary audit::lookup_events, Read, CustomAuthorization;
        Tidegate FollowEvents => streaming audit::follow_events, Read, CustomAuthorization;
        Tidegate ListDigests => unary audit::list_digests, Read, CustomAuthorization, Status;
        Tidegate ListSinks => unary audit::list_sinks, Read, CustomAuthorization;
        Tidegate CreateSink => unary audit::create_sink, Write;
        Tidegate DeleteSink => unary audit::delete_sink, Write;
        Tidegate ResumeSinks => unary audit::resume_sinks, Write;
    }
    propagation.PropagationService {
        Tidegate WaitForPropagation => streaming propagation::wait, Read, Lookup;
        Tidegate WatchPropagation => streaming propagation::watch, Read, Lookup;
        Tidegate GetReplicationStatus => unary propagation::get_replication_status, Read, Status;
        Tidegate ListFollowers => unary propagation::list_followers, Read;
    }
    region.QuarantineService {
        Tidegate Quarantine =>
            streaming quarantine::create, Write, CustomAuthorization, Revocation;
        Tidegate ListQuarantines => unary quarantine::list, Read, CustomAuthorization;
        Tidegate LiftQuarantine => unary quarantine::lift, Write, CustomAuthorization;
        Tidegate RevokeSessionsBefore =>
            unary quarantine::revoke_sessions_before, Write, CustomAuthorization, Revocation;
    }
    compliance.ControlService {
        Tidegate GetControls => unary compliance::controls::get, Read;
        Tidegate PreviewControls => unary compliance::controls::preview, Read, Expensive(Reports);
        Tidegate SetControls => unary compliance::controls::set, Write;
        Tidegate GetControlMinimum => unary compliance::controls::get_minimum, Read;
        Tidegate PreviewControlMinimum =>
            unary compliance::controls::preview_minimum, Read, Expensive(Reports);
        Tidegate SetControlMinimum => unary compliance::controls::set_minimum, Write;
        Tidegate CreateControlException => unary compliance::exceptions::create, Write;
        Tidegate ListControlExceptions => unary compliance::exceptions::list, Read;
        Tidegate DeleteControlException => unary compliance::exceptions::delete, Write;
    }
    compliance.AccessReviewService {
        Tidegate StartAccessReview => unary compliance::reviews::start, Write;
        Tidegate ListAccessReviews => unary compliance::reviews::list, Read;
        Tidegate GetAccessReview => unary compliance::reviews::get,
            Read, Expensive(Reports);
        Tidegate ListAccessReviewItems => unary compliance::reviews::list_items,
            Read, Expensive(Reports);
        Tidegate AssignAccessReviewItems => unary compliance::reviews::assign, Write;
        Tidegate DecideAccessReviewItems => unary compliance::reviews::decide, Write;
        Tidegate SignOffAccessReview => unary compliance::reviews::sign_off, Write;
        Tidegate CancelAccessReview => unary compliance::reviews::cancel, Write;
        Tidegate ExportAccessReview => unary compliance::reviews::export,
            Read, Expensive(Reports);
        Tidegate PutAccessReviewSchedule => unary compliance::reviews::put_schedule, Write;
    }
    workload.InstanceService {
        Tidegate RegisterInstance => unary workload::register_instance, Write;
        Tidegate ListInstances => unary workload::list_instances, Read;
        Tidegate DeregisterInstance => unary workload::deregister_instance, Write, Revocation;
    }
    workload.WorkloadService {
        Tidegate GetRoleCredentials => unary workload::get_role_credentials,
            Session, Unsigned, AuditedAsRead;
    }
    resource.ResourceService {
        Tidegate ClaimResource => unary resources::claim, Write, Delegated;
        Tidegate ConfirmResourceClaim => unary resources::confirm_claim, Write, Delegated;
        Tidegate ActivateResource => unary resources::activate, Write, Delegated;
        Tidegate ReleaseResource => unary resources::release, Write, Delegated;
        Tidegate AdoptResource => unary resources::adopt, Write, Delegated;
        Tidegate PutResourcePolicy => unary resources::put_policy, Write, Delegated;
        Tidegate DeleteResourcePolicy =>
            unary resources::delete_policy, Write, Delegated, Revocation;
        Tidegate PutPublicAccessBlock =>
            unary resources::put_public_access_block, Write, Delegated, Revocation;
        Tidegate PutCorsConfiguration =>
            unary resources::put_cors_configuration, Write, Delegated;
        Tidegate GetResource => unary resources::get, Read, Delegated, Lookup;
        Tidegate ListResources => unary resources::list, Read, Delegated, Lookup;
    }
    compliance.InactivityService {
        Tidegate ListInactiveIdentities => unary compliance::inactivity::list,
            Read, Expensive(Reports);
    }
    definition.DefinitionService {
        Tidegate PutServiceDefinition => unary service_definitions::put, Write;
        Tidegate GetServiceDefinition => unary service_definitions::get, Read;
        Tidegate ListServiceDefinitions => unary service_definitions::list, Read;
        Tidegate DeleteServiceDefinition => unary service_definitions::delete, Write;
    }
    compliance.ReportService {
        Tidegate GetComplianceReport => unary compliance::report::get, Read, Expensive(Reports);
    }
    membership.MembershipService {
        Tidegate DescribeMembership => unary membership::describe, Read, Status;
        Tidegate ListEndpoints => unary membership::list_endpoints, Decision;
        Tidegate CreateJoinToken => unary membership::create_join_token, Session;
        Tidegate DrainNode => unary membership::drain_node, Write;
        Tidegate RetireNode => unary membership::retire_node, Write;
        Tidegate EvictNode => unary membership::evict_node, Write;
        Tidegate TransferLeader => unary membership::transfer_leader, Write;
        Tidegate ResetGroupTime => unary group_time::reset, Write;
        Tidegate AddGroup => unary membership::add_group, Write;
        Tidegate MigrateAccount => unary membership::migrate_account, Write;
        Tidegate RecoverCluster => unary recovery::recover_cluster, Write, Revocation;
        Tidegate RecoverClusterWithKey =>
            unary recovery::recover_cluster_with_key, Write, Unsigned, Recovery;
    }
    cluster.ClusterService {
        Tidegate DescribeCluster => unary cluster::describe, Read, Status;
        Tidegate DescribeNode => unary node::describe, Read, Status;
        Tidegate RegisterNode => unary cluster::register_node, Write;
        Tidegate ChangeVoters => unary cluster::change_voters, Write;
        Tidegate RemoveNode => unary cluster::remove_node, Write;
        Tidegate SetIssuing => unary cluster::set_issuing, Write, Revocation;
        Tidegate CreateBackup => streaming backup::create, Write, OmitResponse;
        Tidegate RecordBackup => unary backup::record, Write;
        Tidegate SetClock => unary development::set_clock, Write;
        Tidegate SetLink => unary development::set_link, Write;
        Tidegate ListLinks => unary development::list_links, Read;
        Tidegate ClearLinks => unary development::clear_links, Write;
        Tidegate SetPropagationModel => unary development::set_propagation_model, Write;
        Tidegate FreezePropagation => unary development::freeze_propagation, Write;
        Tidegate ThawPropagation => unary development::thaw_propagation, Write;
        Tidegate HoldChange => unary development::hold_change, Write;
        Tidegate ReleaseChange => unary development::release_change, Write;
        Tidegate ListHeldChanges => unary development::list_held_changes, Read;
    }
}
