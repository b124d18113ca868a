//! Maps each unary request type to its method path, response type, idempotency key and consistency
//! token.

use prost::Message;
use tidegate_proto::{
    audit, cluster, compliance, decision, definition, gateway, iam, membership, propagation,
    region, resource, sts, workload,
};

/// A request that can be passed to [`Client::send`](crate::Client::send).
pub trait Operation: Message + Clone {
    /// The method path, `/package.Service/Method`.
    const PATH: &str;
    /// The response message.
    type Response: Message + Default;

    /// Returns the request's idempotency key, or `None` if it does not have one.
    fn request_id(&mut self) -> Option<&mut String> {
        None
    }

    /// Returns the response's consistency token, if it has one.
    fn token(_response: &Self::Response) -> Option<&str> {
        None
    }
}

macro_rules! accessors {
    (change) => {
        fn request_id(&mut self) -> Option<&mut String> {
            Some(&mut self.request_id)
        }

        fn token(response: &Self::Response) -> Option<&str> {
            response.metadata.as_ref().map(|m| m.token.as_str())
        }
    };
    (read) => {
        fn token(response: &Self::Response) -> Option<&str> {
            response.consistency_metadata.as_ref().map(|e| e.token.as_str())
        }
    };
    (plain) => {};
}

macro_rules! operations {
    ($($area:ident $service:literal {
        $($kind:ident $method:ident $request:ident $response:ident;)*
    })*) => {
        $($(impl Operation for $area::v1::$request {
            const PATH: &str = concat!("/", $service, "/", stringify!($method));
            type Response = $area::v1::$response;

            accessors!($kind);
        })*)*

        /// The path, request type and response type of each operation.
        #[cfg(test)]
        const ALL: &[(&str, &str, &str)] =
            &[$($(($area::v1::$request::PATH, stringify!($request), stringify!($response)),)*)*];
    };
}

operations! {
    audit "tidegate.audit.v1.AuditService" {
        plain LookupEvents LookupEventsRequest LookupEventsResponse;
        plain ListDigests ListDigestsRequest ListDigestsResponse;
        plain ListSinks ListSinksRequest ListSinksResponse;
        change CreateSink CreateSinkRequest CreateSinkResponse;
        change DeleteSink DeleteSinkRequest DeleteSinkResponse;
        change ResumeSinks ResumeSinksRequest ResumeSinksResponse;
    }

    iam "tidegate.iam.v1.SignInService" {
        read GetSignInProfile GetSignInProfileRequest GetSignInProfileResponse;
        read ListSessions ListSessionsRequest ListSessionsResponse;
        change RevokeSessions RevokeSessionsRequest RevokeSessionsResponse;
        change UnlockUser UnlockUserRequest UnlockUserResponse;
        change SetRootPassword SetRootPasswordRequest SetRootPasswordResponse;
        change CancelRootRecovery CancelRootRecoveryRequest CancelRootRecoveryResponse;
        read GetSignInSettings GetSignInSettingsRequest GetSignInSettingsResponse;
        change SetSignInRules SetSignInRulesRequest SetSignInRulesResponse;
        change PutSignInProvider PutSignInProviderRequest PutSignInProviderResponse;
        change DeleteSignInProvider DeleteSignInProviderRequest DeleteSignInProviderResponse;
    }

    compliance "tidegate.compliance.v1.UserStatusService" {
        change DisableUser DisableUserRequest DisableUserResponse;
        change EnableUser EnableUserRequest EnableUserResponse;
        change UpdateUserStatus UpdateUserStatusRequest UpdateUserStatusResponse;
        change SetUserMfaRequirement SetUserMfaRequirementRequest SetUserMfaRequirementResponse;
        read GetUserStatus GetUserStatusRequest GetUserStatusResponse;
        read ListUserStatuses ListUserStatusesRequest ListUserStatusesResponse;
    }

    iam "tidegate.iam.v1.AccountService" {
        change CreateAccount CreateAccountRequest CreateAccountResponse;
        change DeleteAccount DeleteAccountRequest DeleteAccountResponse;
        change AddOrganizationMember AddOrganizationMemberRequest AddOrganizationMemberResponse;
        change RemoveOrganizationMember
            RemoveOrganizationMemberRequest RemoveOrganizationMemberResponse;
        read ListQuotas ListQuotasRequest ListQuotasResponse;
        change SetQuota SetQuotaRequest SetQuotaResponse;
        change ImportAccessKey ImportAccessKeyRequest ImportAccessKeyResponse;
        read GetAccount GetAccountRequest GetAccountResponse;
        read ListAccounts ListAccountsRequest ListAccountsResponse;
    }

    compliance "tidegate.compliance.v1.ControlService" {
        read GetControls GetControlsRequest GetControlsResponse;
        read PreviewControls PreviewControlsRequest PreviewControlsResponse;
        change SetControls SetControlsRequest SetControlsResponse;
        read GetControlMinimum GetControlMinimumRequest GetControlMinimumResponse;
        read PreviewControlMinimum PreviewControlMinimumRequest PreviewControlMinimumResponse;
        change SetControlMinimum SetControlMinimumRequest SetControlMinimumResponse;
        change CreateControlException CreateControlExceptionRequest CreateControlExceptionResponse;
        read ListControlExceptions ListControlExceptionsRequest ListControlExceptionsResponse;
        change DeleteControlException DeleteControlExceptionRequest DeleteControlExceptionResponse;
    }

    workload "tidegate.workload.v1.InstanceService" {
        change RegisterInstance RegisterInstanceRequest RegisterInstanceResponse;
        read ListInstances ListInstancesRequest ListInstancesResponse;
        change DeregisterInstance DeregisterInstanceRequest DeregisterInstanceResponse;
    }

    workload "tidegate.workload.v1.WorkloadService" {
        read GetRoleCredentials GetRoleCredentialsRequest GetRoleCredentialsResponse;
    }

    iam "tidegate.iam.v1.IamService" {
        change CreateUser CreateUserRequest CreateUserResponse;
        read GetUser GetUserRequest GetUserResponse;
        change UpdateUser UpdateUserRequest UpdateUserResponse;
        change DeleteUser DeleteUserRequest DeleteUserResponse;
        read ListUsers ListUsersRequest ListUsersResponse;
        change CreateGroup CreateGroupRequest CreateGroupResponse;
        read GetGroup GetGroupRequest GetGroupResponse;
        change DeleteGroup DeleteGroupRequest DeleteGroupResponse;
        read ListGroups ListGroupsRequest ListGroupsResponse;
        change AddUserToGroup AddUserToGroupRequest AddUserToGroupResponse;
        change RemoveUserFromGroup RemoveUserFromGroupRequest RemoveUserFromGroupResponse;
        read ListGroupsForUser ListGroupsForUserRequest ListGroupsForUserResponse;
        change CreateRole CreateRoleRequest CreateRoleResponse;
        read GetRole GetRoleRequest GetRoleResponse;
        change UpdateAssumeRolePolicy UpdateAssumeRolePolicyRequest UpdateAssumeRolePolicyResponse;
        change DeleteRole DeleteRoleRequest DeleteRoleResponse;
        read ListRoles ListRolesRequest ListRolesResponse;
        change CreatePolicy CreatePolicyRequest CreatePolicyResponse;
        read GetPolicy GetPolicyRequest GetPolicyResponse;
        change DeletePolicy DeletePolicyRequest DeletePolicyResponse;
        read ListPolicies ListPoliciesRequest ListPoliciesResponse;
        change CreatePolicyVersion CreatePolicyVersionRequest CreatePolicyVersionResponse;
        read GetPolicyVersion GetPolicyVersionRequest GetPolicyVersionResponse;
        read ListPolicyVersions ListPolicyVersionsRequest ListPolicyVersionsResponse;
        change SetDefaultPolicyVersion
            SetDefaultPolicyVersionRequest SetDefaultPolicyVersionResponse;
        change DeletePolicyVersion DeletePolicyVersionRequest DeletePolicyVersionResponse;
        read ListEntitiesForPolicy ListEntitiesForPolicyRequest ListEntitiesForPolicyResponse;
        change AttachUserPolicy AttachUserPolicyRequest AttachUserPolicyResponse;
        change DetachUserPolicy DetachUserPolicyRequest DetachUserPolicyResponse;
        read ListAttachedUserPolicies
            ListAttachedUserPoliciesRequest ListAttachedUserPoliciesResponse;
        change PutUserPolicy PutUserPolicyRequest PutUserPolicyResponse;
        change DeleteUserPolicy DeleteUserPolicyRequest DeleteUserPolicyResponse;
        read GetUserPolicy GetUserPolicyRequest GetUserPolicyResponse;
        read ListUserPolicies ListUserPoliciesRequest ListUserPoliciesResponse;
        change AttachGroupPolicy AttachGroupPolicyRequest AttachGroupPolicyResponse;
        change DetachGroupPolicy DetachGroupPolicyRequest DetachGroupPolicyResponse;
        read ListAttachedGroupPolicies
            ListAttachedGroupPoliciesRequest ListAttachedGroupPoliciesResponse;
        change PutGroupPolicy PutGroupPolicyRequest PutGroupPolicyResponse;
        change DeleteGroupPolicy DeleteGroupPolicyRequest DeleteGroupPolicyResponse;
        read GetGroupPolicy GetGroupPolicyRequest GetGroupPolicyResponse;
        read ListGroupPolicies ListGroupPoliciesRequest ListGroupPoliciesResponse;
        change AttachRolePolicy AttachRolePolicyRequest AttachRolePolicyResponse;
        change DetachRolePolicy DetachRolePolicyRequest DetachRolePolicyResponse;
        read ListAttachedRolePolicies
            ListAttachedRolePoliciesRequest ListAttachedRolePoliciesResponse;
        change PutRolePolicy PutRolePolicyRequest PutRolePolicyResponse;
        change DeleteRolePolicy DeleteRolePolicyRequest DeleteRolePolicyResponse;
        read GetRolePolicy GetRolePolicyRequest GetRolePolicyResponse;
        read ListRolePolicies ListRolePoliciesRequest ListRolePoliciesResponse;
        change PutUserPermissionsBoundary
            PutUserPermissionsBoundaryRequest PutUserPermissionsBoundaryResponse;
        change DeleteUserPermissionsBoundary
            DeleteUserPermissionsBoundaryRequest DeleteUserPermissionsBoundaryResponse;
        change PutRolePermissionsBoundary
            PutRolePermissionsBoundaryRequest PutRolePermissionsBoundaryResponse;
        change DeleteRolePermissionsBoundary
            DeleteRolePermissionsBoundaryRequest DeleteRolePermissionsBoundaryResponse;
        change CreateAccessKey CreateAccessKeyRequest CreateAccessKeyResponse;
        change UpdateAccessKey UpdateAccessKeyRequest UpdateAccessKeyResponse;
        change DeleteAccessKey DeleteAccessKeyRequest DeleteAccessKeyResponse;
        read ListAccessKeys ListAccessKeysRequest ListAccessKeysResponse;
        change ImportHardwareToken ImportHardwareTokenRequest ImportHardwareTokenResponse;
        change DeleteHardwareToken DeleteHardwareTokenRequest DeleteHardwareTokenResponse;
    }

    sts "tidegate.sts.v1.StsService" {
        read AssumeRole AssumeRoleRequest AssumeRoleResponse;
        plain GetCallerIdentity GetCallerIdentityRequest GetCallerIdentityResponse;
    }

    decision "tidegate.decision.v1.DecisionService" {
        read Authorize AuthorizeRequest AuthorizeResponse;
        read BatchAuthorize BatchAuthorizeRequest BatchAuthorizeResponse;
        read Explain ExplainRequest ExplainResponse;
        read PlanResources PlanResourcesRequest PlanResourcesResponse;
    }

    gateway "tidegate.gateway.v1.GatewayService" {
        read AuthorizeSignedRequest AuthorizeSignedRequestRequest AuthorizeSignedRequestResponse;
        plain VerifySignatures VerifySignaturesRequest VerifySignaturesResponse;
    }

    propagation "tidegate.propagation.v1.PropagationService" {
        plain GetReplicationStatus GetReplicationStatusRequest GetReplicationStatusResponse;
        plain ListFollowers ListFollowersRequest ListFollowersResponse;
    }

    cluster "tidegate.cluster.v1.ClusterService" {
        read DescribeCluster DescribeClusterRequest DescribeClusterResponse;
        change RegisterNode RegisterNodeRequest RegisterNodeResponse;
        change ChangeVoters ChangeVotersRequest ChangeVotersResponse;
        change RemoveNode RemoveNodeRequest RemoveNodeResponse;
        change SetIssuing SetIssuingRequest SetIssuingResponse;
        change RecordBackup RecordBackupRequest RecordBackupResponse;
        change SetClock SetClockRequest SetClockResponse;
        plain SetLink SetLinkRequest SetLinkResponse;
        plain ListLinks ListLinksRequest ListLinksResponse;
        plain ClearLinks ClearLinksRequest ClearLinksResponse;
        plain DescribeNode DescribeNodeRequest DescribeNodeResponse;
        plain SetPropagationModel SetPropagationModelRequest SetPropagationModelResponse;
        plain FreezePropagation FreezePropagationRequest FreezePropagationResponse;
        plain ThawPropagation ThawPropagationRequest ThawPropagationResponse;
        plain HoldChange HoldChangeRequest HoldChangeResponse;
        plain ReleaseChange ReleaseChangeRequest ReleaseChangeResponse;
        plain ListHeldChanges ListHeldChangesRequest ListHeldChangesResponse;
    }

    region "tidegate.region.v1.QuarantineService" {
        read ListQuarantines ListQuarantinesRequest ListQuarantinesResponse;
        change LiftQuarantine LiftQuarantineRequest LiftQuarantineResponse;
        plain RevokeSessionsBefore RevokeSessionsBeforeRequest RevokeSessionsBeforeResponse;
    }

    resource "tidegate.resource.v1.ResourceService" {
        change ClaimResource ClaimResourceRequest ClaimResourceResponse;
        change ConfirmResourceClaim ConfirmResourceClaimRequest ConfirmResourceClaimResponse;
        change ActivateResource ActivateResourceRequest ActivateResourceResponse;
        change ReleaseResource ReleaseResourceRequest ReleaseResourceResponse;
        change AdoptResource AdoptResourceRequest AdoptResourceResponse;
        change PutResourcePolicy PutResourcePolicyRequest PutResourcePolicyResponse;
        change DeleteResourcePolicy DeleteResourcePolicyRequest DeleteResourcePolicyResponse;
        change PutPublicAccessBlock PutPublicAccessBlockRequest PutPublicAccessBlockResponse;
        change PutCorsConfiguration PutCorsConfigurationRequest PutCorsConfigurationResponse;
        read GetResource GetResourceRequest GetResourceResponse;
        read ListResources ListResourcesRequest ListResourcesResponse;
    }

    compliance "tidegate.compliance.v1.InactivityService" {
        read ListInactiveIdentities ListInactiveIdentitiesRequest ListInactiveIdentitiesResponse;
    }

    compliance "tidegate.compliance.v1.ReportService" {
        read GetComplianceReport GetComplianceReportRequest GetComplianceReportResponse;
    }

    compliance "tidegate.compliance.v1.AccessReviewService" {
        change StartAccessReview StartAccessReviewRequest StartAccessReviewResponse;
        read ListAccessReviews ListAccessReviewsRequest ListAccessReviewsResponse;
        read GetAccessReview GetAccessReviewRequest GetAccessReviewResponse;
        read ListAccessReviewItems ListAccessReviewItemsRequest ListAccessReviewItemsResponse;
        change AssignAccessReviewItems
            AssignAccessReviewItemsRequest AssignAccessReviewItemsResponse;
        change DecideAccessReviewItems
            DecideAccessReviewItemsRequest DecideAccessReviewItemsResponse;
        change SignOffAccessReview SignOffAccessReviewRequest SignOffAccessReviewResponse;
        change CancelAccessReview CancelAccessReviewRequest CancelAccessReviewResponse;
        read ExportAccessReview ExportAccessReviewRequest ExportAccessReviewResponse;
        change PutAccessReviewSchedule
            PutAccessReviewScheduleRequest PutAccessReviewScheduleResponse;
    }

    definition "tidegate.definition.v1.DefinitionService" {
        change PutServiceDefinition PutServiceDefinitionRequest PutServiceDefinitionResponse;
        read GetServiceDefinition GetServiceDefinitionRequest GetServiceDefinitionResponse;
        read ListServiceDefinitions ListServiceDefinitionsRequest ListServiceDefinitionsResponse;
        change DeleteServiceDefinition
            DeleteServiceDefinitionRequest DeleteServiceDefinitionResponse;
    }

    membership "tidegate.membership.v1.MembershipService" {
        read DescribeMembership DescribeMembershipRequest DescribeMembershipResponse;
        plain ListEndpoints ListEndpointsRequest ListEndpointsResponse;
        plain CreateJoinToken CreateJoinTokenRequest CreateJoinTokenResponse;
        change DrainNode DrainNodeRequest DrainNodeResponse;
        change RetireNode RetireNodeRequest RetireNodeResponse;
        change EvictNode EvictNodeRequest EvictNodeResponse;
        plain TransferLeader TransferLeaderRequest TransferLeaderResponse;
        plain ResetGroupTime ResetGroupTimeRequest ResetGroupTimeResponse;
        plain RecoverCluster RecoverClusterRequest RecoverClusterResponse;
        plain RecoverClusterWithKey RecoverClusterWithKeyRequest RecoverClusterWithKeyResponse;
        change AddGroup AddGroupRequest AddGroupResponse;
        change MigrateAccount MigrateAccountRequest MigrateAccountResponse;
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn table_matches_proto_descriptors() {
        let files = FileDescriptorSet::decode(tidegate_proto::FILE_DESCRIPTORS).unwrap().file;
        let last = |name: &str| name.rsplit('.').next().unwrap_or_default().to_owned();
        let mut protocol = BTreeSet::new();
        for file in files.iter().filter(|f| f.package() != "tidegate.peer.v1") {
            for service in &file.service {
                for method in &service.method {
                    if method.client_streaming() || method.server_streaming() {
                        continue;
                    }
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    protocol.insert((path, last(method.input_type()), last(method.output_type())));
                }
            }
        }
        let table: BTreeSet<_> = ALL
            .iter()
            .map(|(path, request, response)| {
                ((*path).to_owned(), (*request).to_owned(), (*response).to_owned())
            })
            .collect();
        assert_eq!(table, protocol);
    }
}
