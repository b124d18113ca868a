//! Accounts and what is in them over gRPC. Each handler translates, calls once, and translates back.

mod accounts;
mod attachments;
pub(crate) mod calls;
mod groups;
mod hardware_tokens;
mod inline;
mod keys;
mod policies;
mod quotas;
mod roles;
mod shapes;
mod sign_in;
mod users;

use std::sync::Arc;

use tidegate_model::{
    AccountState, Command, EntityKind, PolicyState, Reply,
    command::{self, ReplyBox},
    ids::{self, IdKind},
    record,
};
use tidegate_policy::{AccountId, UnixMillis, aws_managed};
use tidegate_proto::{
    common::v1::{Consistency, ResponseMetadata},
    iam::v1::{self as pb, account_service_server::AccountService, iam_service_server::IamService},
};
use tidegate_replica::GroupId;
use tidegate_service::{Caller, Reason, ServiceError};
use tonic::{Request, Response, Status};

pub(super) use self::calls::page;
use self::{
    calls::{Subject, evidence, mutate, own_name, read},
    shapes::{
        access_key, attached_name, aws_policy, created, group, last_used, policy, role, tags, user,
        version, version_number,
    },
};
use super::{methods::methods, status::refuse};
use tidegate_api::context::{self, draw};
pub(super) use tidegate_api::ops::sign_in::SignInHandler;
use tidegate_api::ops::{
    admin::cluster::{confirmed, operator},
    wire::{self, ReadView},
};
use tidegate_cluster::cluster::Cluster;

/// Serves accounts, for operators.
#[derive(Clone, Debug)]
pub(crate) struct AccountHandler(pub(crate) Arc<Cluster>);

/// Serves what is in the caller's account.
#[derive(Clone, Debug)]
pub(crate) struct IamHandler(pub(crate) Arc<Cluster>);

fn invalid(message: impl Into<String>) -> Status {
    refuse(ServiceError::new(Reason::ValidationError, message))
}

fn no_such(what: &str, name: &str) -> Status {
    refuse(ServiceError::new(
        Reason::NoSuchEntity,
        format!("The {what} with name {name} cannot be found."),
    ))
}

/// See [`context::secret`].
fn secret(cluster: &Cluster, key_id: &str) -> Result<(String, Vec<u8>), Status> {
    context::secret(cluster, key_id).map_err(refuse)
}

// The file of each entity holds the code of its methods.
methods! {
    IamService for IamHandler;
    create_user(pb::CreateUserRequest) -> pb::CreateUserResponse;
    get_user(pb::GetUserRequest) -> pb::GetUserResponse;
    update_user(pb::UpdateUserRequest) -> pb::UpdateUserResponse;
    delete_user(pb::DeleteUserRequest) -> pb::DeleteUserResponse;
    list_users(pb::ListUsersRequest) -> pb::ListUsersResponse;
    create_group(pb::CreateGroupRequest) -> pb::CreateGroupResponse;
    get_group(pb::GetGroupRequest) -> pb::GetGroupResponse;
    delete_group(pb::DeleteGroupRequest) -> pb::DeleteGroupResponse;
    list_groups(pb::ListGroupsRequest) -> pb::ListGroupsResponse;
    add_user_to_group(pb::AddUserToGroupRequest) -> pb::AddUserToGroupResponse;
    remove_user_from_group(pb::RemoveUserFromGroupRequest) -> pb::RemoveUserFromGroupResponse;
    list_groups_for_user(pb::ListGroupsForUserRequest) -> pb::ListGroupsForUserResponse;
    create_role(pb::CreateRoleRequest) -> pb::CreateRoleResponse;
    get_role(pb::GetRoleRequest) -> pb::GetRoleResponse;
    update_assume_role_policy(pb::UpdateAssumeRolePolicyRequest) -> pb::UpdateAssumeRolePolicyResponse;
    delete_role(pb::DeleteRoleRequest) -> pb::DeleteRoleResponse;
    list_roles(pb::ListRolesRequest) -> pb::ListRolesResponse;
    create_policy(pb::CreatePolicyRequest) -> pb::CreatePolicyResponse;
    get_policy(pb::GetPolicyRequest) -> pb::GetPolicyResponse;
    delete_policy(pb::DeletePolicyRequest) -> pb::DeletePolicyResponse;
    list_policies(pb::ListPoliciesRequest) -> pb::ListPoliciesResponse;
    create_policy_version(pb::CreatePolicyVersionRequest) -> pb::CreatePolicyVersionResponse;
    get_policy_version(pb::GetPolicyVersionRequest) -> pb::GetPolicyVersionResponse;
    list_policy_versions(pb::ListPolicyVersionsRequest) -> pb::ListPolicyVersionsResponse;
    set_default_policy_version(pb::SetDefaultPolicyVersionRequest) -> pb::SetDefaultPolicyVersionResponse;
    delete_policy_version(pb::DeletePolicyVersionRequest) -> pb::DeletePolicyVersionResponse;
    list_entities_for_policy(pb::ListEntitiesForPolicyRequest) -> pb::ListEntitiesForPolicyResponse;
    attach_user_policy(pb::AttachUserPolicyRequest) -> pb::AttachUserPolicyResponse;
    detach_user_policy(pb::DetachUserPolicyRequest) -> pb::DetachUserPolicyResponse;
    list_attached_user_policies(pb::ListAttachedUserPoliciesRequest) -> pb::ListAttachedUserPoliciesResponse;
    put_user_policy(pb::PutUserPolicyRequest) -> pb::PutUserPolicyResponse;
    delete_user_policy(pb::DeleteUserPolicyRequest) -> pb::DeleteUserPolicyResponse;
    get_user_policy(pb::GetUserPolicyRequest) -> pb::GetUserPolicyResponse;
    list_user_policies(pb::ListUserPoliciesRequest) -> pb::ListUserPoliciesResponse;
    attach_group_policy(pb::AttachGroupPolicyRequest) -> pb::AttachGroupPolicyResponse;
    detach_group_policy(pb::DetachGroupPolicyRequest) -> pb::DetachGroupPolicyResponse;
    list_attached_group_policies(pb::ListAttachedGroupPoliciesRequest) -> pb::ListAttachedGroupPoliciesResponse;
    put_group_policy(pb::PutGroupPolicyRequest) -> pb::PutGroupPolicyResponse;
    delete_group_policy(pb::DeleteGroupPolicyRequest) -> pb::DeleteGroupPolicyResponse;
    get_group_policy(pb::GetGroupPolicyRequest) -> pb::GetGroupPolicyResponse;
    list_group_policies(pb::ListGroupPoliciesRequest) -> pb::ListGroupPoliciesResponse;
    attach_role_policy(pb::AttachRolePolicyRequest) -> pb::AttachRolePolicyResponse;
    detach_role_policy(pb::DetachRolePolicyRequest) -> pb::DetachRolePolicyResponse;
    list_attached_role_policies(pb::ListAttachedRolePoliciesRequest) -> pb::ListAttachedRolePoliciesResponse;
    put_role_policy(pb::PutRolePolicyRequest) -> pb::PutRolePolicyResponse;
    delete_role_policy(pb::DeleteRolePolicyRequest) -> pb::DeleteRolePolicyResponse;
    get_role_policy(pb::GetRolePolicyRequest) -> pb::GetRolePolicyResponse;
    list_role_policies(pb::ListRolePoliciesRequest) -> pb::ListRolePoliciesResponse;
    put_user_permissions_boundary(pb::PutUserPermissionsBoundaryRequest) -> pb::PutUserPermissionsBoundaryResponse;
    delete_user_permissions_boundary(pb::DeleteUserPermissionsBoundaryRequest) -> pb::DeleteUserPermissionsBoundaryResponse;
    put_role_permissions_boundary(pb::PutRolePermissionsBoundaryRequest) -> pb::PutRolePermissionsBoundaryResponse;
    delete_role_permissions_boundary(pb::DeleteRolePermissionsBoundaryRequest) -> pb::DeleteRolePermissionsBoundaryResponse;
    create_access_key(pb::CreateAccessKeyRequest) -> pb::CreateAccessKeyResponse;
    update_access_key(pb::UpdateAccessKeyRequest) -> pb::UpdateAccessKeyResponse;
    delete_access_key(pb::DeleteAccessKeyRequest) -> pb::DeleteAccessKeyResponse;
    list_access_keys(pb::ListAccessKeysRequest) -> pb::ListAccessKeysResponse;
    import_hardware_token(pb::ImportHardwareTokenRequest) -> pb::ImportHardwareTokenResponse;
    delete_hardware_token(pb::DeleteHardwareTokenRequest) -> pb::DeleteHardwareTokenResponse;
}
