"""Fields of IamService's responses that AWS's shapes lack, or that AWS omits from lists."""

import pytest

from support.callers import Connection, policy_document, trust_policy
from support.cluster import ACCOUNT

BOUNDARY = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
TAGS = [{"key": "team", "value": "blue"}]
DOCUMENT = policy_document({"Action": "s3:GetObject"})


@pytest.fixture(scope="module")
def root(cluster):
    return Connection(cluster).operator


@pytest.fixture(scope="module")
def iam(root):
    return lambda name, **parameters: root.call_ok(f"IamService/{name}", **parameters)


def test_user(root, iam):
    request = {"user_name": "ada", "path": "/ada/", "permissions_boundary": BOUNDARY, "tags": TAGS}
    dry_run = iam("CreateUser", **request, validate_only=True)
    assert dry_run["user"]["user_name"] == "ada" and "metadata" not in dry_run, dry_run

    created = iam("CreateUser", **request, request_id="create-ada")
    user, metadata = created["user"], created["metadata"]
    assert metadata["request_id"] == "create-ada" and metadata["token"], metadata
    assert user["etag"] == metadata["revision"] and user["created_by"], user
    assert (user["permissions_boundary"], user["tags"]) == (BOUNDARY, TAGS), user
    read = iam("GetUser", user_name="ada")
    assert read["user"] == user and read["consistency_metadata"]["token"], read
    assert iam("ListUsers", path_prefix="/ada/")["users"] == [user]

    update = {"user_name": "ada", "new_path": "/moved/", "etag": user["etag"]}
    updated = iam("UpdateUser", **update)["user"]
    assert updated["path"] == "/moved/" and updated["etag"] != user["etag"], updated
    assert root.call("IamService/UpdateUser", update).code == "CONCURRENT_MODIFICATION"


def test_group_returns_more_members_than_one_page(iam):
    group = iam("CreateGroup", group_name="crowd", path="/crowd/")["group"]
    assert group["etag"] and iam("ListGroups", path_prefix="/crowd/")["groups"] == [group]
    for n in range(101):
        iam("CreateUser", user_name=f"member{n}")
        iam("AddUserToGroup", group_name="crowd", user_name=f"member{n}")
    read = iam("GetGroup", group_name="crowd")
    assert len(read["users"]) == 101 and all(user["etag"] for user in read["users"])
    assert iam("ListGroupsForUser", user_name="member0")["groups"] == [read["group"]]


def test_role(iam):
    role = iam(
        "CreateRole",
        role_name="worker",
        path="/worker/",
        assume_role_policy_document=trust_policy(
            {"AWS": f"arn:aws:iam::{ACCOUNT}:root"}, "sts:AssumeRole"
        ),
        max_session_duration=7200,
        permissions_boundary=BOUNDARY,
        tags=TAGS,
    )["role"]
    assert role["etag"] and role["max_session_duration"] == 7200, role
    assert (role["permissions_boundary"], role["tags"]) == (BOUNDARY, TAGS), role
    assert iam("GetRole", role_name="worker")["role"] == role
    assert iam("ListRoles", path_prefix="/worker/")["roles"] == [role]


def test_policy(iam):
    request = {"policy_name": "reader", "policy_document": DOCUMENT, "description": "reads"}
    policy = iam("CreatePolicy", **request)["policy"]
    arn = {"policy_arn": policy["arn"]}
    assert policy["etag"] and policy["description"] == "reads", policy
    assert iam("GetPolicy", **arn)["policy"] == policy
    assert iam("ListPolicies")["policies"] == [policy]

    version = iam("CreatePolicyVersion", **arn, policy_document=DOCUMENT)["policy_version"]
    assert version["document"] == DOCUMENT, version
    assert iam("ListPolicyVersions", **arn)["versions"][0] == version

    iam("CreateUser", user_name="attached")
    iam("AttachUserPolicy", user_name="attached", **arn)
    iam("CreateUser", user_name="bounded", permissions_boundary=policy["arn"])
    assert iam("ListEntitiesForPolicy", **arn)["entities"] == ["user/attached"]


def test_replayed_access_key_has_the_same_secret(iam):
    iam("CreateUser", user_name="keyed")
    request = {"user_name": "keyed", "request_id": "create-key"}
    first = iam("CreateAccessKey", **request)["access_key"]
    assert first["secret_access_key"]
    assert iam("CreateAccessKey", **request)["access_key"] == first
    assert iam("ListAccessKeys", user_name="keyed")["access_keys"] == [first["access_key"]]
