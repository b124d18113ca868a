//! The AWS Organizations operations.

use super::{Route, aws::Handler, operation, routes};
use crate::ops::organizations::{accounts, delegation, organization, policies, tags, units};

/// Returns the route of an operation by its name, such as `ListRoots`.
pub fn find(name: &str) -> Option<&'static Route<Handler>> {
    ROUTES.iter().find(|route| route.operation.name == name)
}

routes! {
    Organizations;
    CreateOrganization => organization::create, Write;
    DescribeOrganization => organization::describe, Read;
    DeleteOrganization => organization::delete, Write;
    LeaveOrganization => organization::leave, Write;
    ListRoots => organization::list_roots, Read;
    DescribeResourcePolicy => organization::describe_resource_policy, Read;

    CreateOrganizationalUnit => units::create, Write;
    DescribeOrganizationalUnit => units::describe, Read;
    UpdateOrganizationalUnit => units::update, Write;
    DeleteOrganizationalUnit => units::delete, Write;
    ListOrganizationalUnitsForParent => units::list_for_parent, Read;
    ListChildren => units::list_children, Read;
    ListParents => units::list_parents, Read;

    CreateAccount => accounts::create, Write;
    DescribeCreateAccountStatus => accounts::describe_creation, Read;
    ListCreateAccountStatus => accounts::list_creations, Read;
    DescribeAccount => accounts::describe, Read;
    ListAccounts => accounts::list, Read;
    ListAccountsForParent => accounts::list, Read;
    MoveAccount => accounts::move_to_parent, Write;
    RemoveAccountFromOrganization => accounts::remove, Write;
    CloseAccount => accounts::close, Write, Revocation;

    CreatePolicy => policies::create, Write;
    DescribePolicy => policies::describe, Read;
    DescribeEffectivePolicy => policies::describe_effective, Read;
    UpdatePolicy => policies::update, Write;
    DeletePolicy => policies::delete, Write;
    ListPolicies => policies::list, Read;
    ListPoliciesForTarget => policies::list_for_target, Read;
    ListTargetsForPolicy => policies::list_targets, Read;
    AttachPolicy => policies::attach, Write;
    DetachPolicy => policies::detach, Write;
    EnablePolicyType => policies::enable_type, Write;
    DisablePolicyType => policies::disable_type, Write;

    EnableAWSServiceAccess => delegation::enable_access, Write;
    DisableAWSServiceAccess => delegation::disable_access, Write;
    ListAWSServiceAccessForOrganization => delegation::list_access, Read;
    RegisterDelegatedAdministrator => delegation::register, Write;
    DeregisterDelegatedAdministrator => delegation::deregister, Write, Revocation;
    ListDelegatedAdministrators => delegation::list_administrators, Read;
    ListDelegatedServicesForAccount => delegation::list_services, Read;

    TagResource => tags::change, Write;
    UntagResource => tags::change, Write;
    ListTagsForResource => tags::list, Read;
}
