"""Every page size gives the same items, in the same order, as a single page."""

import json

import pytest

NAMES = ["Alpha", "beta", "beta-2", "Beta_3", "zeta"]
AWS_POLICIES = [
    "arn:aws:iam::aws:policy/ReadOnlyAccess",
    "arn:aws:iam::aws:policy/job-function/Billing",
]
STATEMENT = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}
TRUST = {
    "Effect": "Allow",
    "Action": "sts:AssumeRole",
    "Principal": {"Service": "ec2.amazonaws.com"},
}


def document(statement):
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


@pytest.fixture
def policy_arn(iam):
    """Fills the account, and returns a policy that is both attached and used as a boundary."""
    for name in NAMES:
        arn = iam.create_policy(PolicyName=name, PolicyDocument=document(STATEMENT))["Policy"][
            "Arn"
        ]
        iam.create_user(UserName=name)
        iam.create_group(GroupName=name)
        iam.create_role(RoleName=name, AssumeRolePolicyDocument=document(TRUST))
        iam.create_instance_profile(InstanceProfileName=name)
        iam.create_virtual_mfa_device(VirtualMFADeviceName=name)
        iam.add_user_to_group(GroupName="alpha", UserName=name)
        iam.create_service_specific_credential(
            UserName=name, ServiceName="codecommit.amazonaws.com"
        )
    for name in NAMES[:3]:
        iam.attach_user_policy(UserName=name, PolicyArn=arn)
        iam.attach_group_policy(GroupName=name, PolicyArn=arn)
    for name in NAMES[2:]:
        iam.put_user_permissions_boundary(UserName=name, PermissionsBoundary=arn)
        iam.put_role_permissions_boundary(RoleName=name, PermissionsBoundary=arn)
    for managed in AWS_POLICIES:
        iam.attach_group_policy(GroupName="zeta", PolicyArn=managed)
    return arn


def read_all(call, size, arguments):
    """Returns the members of every list in the responses, and the number of pages."""
    lists, marker, pages = {}, {}, 0
    while True:
        page = call(MaxItems=size, **arguments, **marker)
        pages += 1
        for member, items in page.items():
            if isinstance(items, list):
                lists.setdefault(member, []).extend(items)
        if "Marker" not in page:
            return lists, pages
        marker = {"Marker": page["Marker"]}


# Operation, arguments and number of items.
LISTS = [
    ("list_users", {}, 5),
    ("list_groups", {}, 5),
    ("list_roles", {}, 5),
    ("list_instance_profiles", {}, 5),
    ("list_virtual_mfa_devices", {}, 5),
    ("get_group", {"GroupName": "ALPHA"}, 5),
    ("list_policies", {"Scope": "Local"}, 5),
    ("list_policies", {"OnlyAttached": True}, 3),
    ("list_service_specific_credentials", {"AllUsers": True}, 5),
    ("list_service_specific_credentials", {"UserName": "BETA"}, 1),
    ("list_entities_for_policy", {}, 11),
    ("list_entities_for_policy", {"PolicyUsageFilter": "PermissionsPolicy"}, 6),
    ("list_entities_for_policy", {"PolicyUsageFilter": "PermissionsBoundary"}, 6),
    ("list_entities_for_policy", {"EntityFilter": "Role"}, 3),
    ("get_account_authorization_details", {}, 22),
    ("get_account_authorization_details", {"Filter": ["Group", "AWSManagedPolicy"]}, 7),
]


def test_pages_add_up_to_the_whole_list(iam, policy_arn):
    for operation, arguments, count in LISTS:
        if operation == "list_entities_for_policy":
            arguments = {**arguments, "PolicyArn": policy_arn}
        call = getattr(iam, operation)
        whole, _ = read_all(call, 1000, arguments)
        assert sum(map(len, whole.values())) == count, (operation, whole)
        assert read_all(call, 1, arguments) == (whole, count), operation
        assert read_all(call, 3, arguments)[0] == whole, operation
