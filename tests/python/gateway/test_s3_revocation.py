"""Ways to take access away. Each applies to the next request, including presigned ones."""

import pytest

from support.aws import assert_error
from support.gateway import Identity, on_stores, policy, unique
from support.s3_clients import SMALL, Team

pytestmark = [on_stores("garage", "seaweedfs"), pytest.mark.replicated]

ALLOWED = {None}
DENIED = {"AccessDenied"}


@pytest.fixture
def team(gateway, shared_tenant):
    team = Team(gateway, shared_tenant)
    for key in ("team/a", "team/b"):
        gateway.store.put(team.bucket, key, SMALL)
    return team


def prober(team: Team, who: Identity, key="team/a"):
    """Signs a read and a write now. Returns a function that sends them and returns the errors."""
    gateway, path = team.gateway, f"/{team.bucket}/{key}"
    s3, parameters = gateway.client("s3", who), {"Bucket": team.bucket, "Key": key}
    requests = [
        ("GET", path, gateway.sign(who, "GET", path)),
        ("PUT", path, gateway.sign(who, "PUT", path, body=SMALL), SMALL),
        ("GET", s3.generate_presigned_url("get_object", parameters)),
        ("PUT", s3.generate_presigned_url("put_object", parameters), {}, SMALL),
    ]
    return lambda: {gateway.request(None, *request).code for request in requests}


def member(team: Team) -> Identity:
    """Creates a user who can access the bucket both directly and through the role."""
    return team.tenant.user({"Action": "sts:*"}, {"Action": "s3:*", "Resource": f"{team.arn}/*"})


@pytest.mark.parametrize("target", ["arn", "key_id"])
def test_a_quarantine_stops_a_user_and_the_user_s_sessions(team, target):
    user = member(team)
    own, assumed = prober(team, user), prober(team, team.tenant.assume(team.role, user))
    assert own() == assumed() == ALLOWED
    team.gateway.cluster.tidegate("quarantine", "add", getattr(user, target), "--reason", "test")
    assert own() == assumed() == DENIED
    assert prober(team, team.session)() == ALLOWED


def test_a_quarantine_at_another_node_stops_an_upload_between_its_parts(team):
    s3 = team.gateway.client("s3", team.session)
    upload = {"Bucket": team.bucket, "Key": "team/parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=SMALL)["ETag"]}
    team.gateway.cluster.tidegate("--at", "n5", "quarantine", "add", team.role, "--reason", "test")
    upload["MultipartUpload"] = {"Parts": [part]}
    assert_error("AccessDenied", 403, s3.complete_multipart_upload, **upload)
    assert team.gateway.store.get(team.bucket, "team/parts") is None


def test_a_deactivated_key_stops_working(team):
    user = member(team)
    probe = prober(team, user)
    for status, expected in [("Inactive", {"InvalidAccessKeyId"}), ("Active", ALLOWED)]:
        key = {"UserName": user.name, "AccessKeyId": user.key_id}
        team.tenant.iam.update_access_key(**key, Status=status)
        assert probe() == expected


def test_revoking_a_role_s_sessions_leaves_the_role_usable(team):
    probe = prober(team, team.session)
    assert probe() == ALLOWED
    team.gateway.cluster.tidegate("quarantine", "revoke-sessions", team.role)
    assert probe() == DENIED
    assert prober(team, team.tenant.assume(team.role, team.user))() == ALLOWED


def test_deleting_a_policy_applies_to_existing_sessions(team):
    probe = prober(team, team.session)
    assert probe() == ALLOWED
    team.tenant.iam.delete_role_policy(RoleName=team.role.rpartition("/")[2], PolicyName="Own")
    assert probe() == DENIED


@pytest.mark.parametrize("limit", ["session policy", "boundary"])
def test_a_limit_narrows_a_role_and_cannot_widen_it(team, limit):
    resources = [f"{team.arn}/team/a", f"{team.arn}/other/secret"]
    document, session = policy({"Action": "s3:*", "Resource": resources}), team.session
    if limit == "session policy":
        session = team.tenant.assume(team.role, team.user, Policy=document)
    else:
        iam, role = team.tenant.iam, team.role.rpartition("/")[2]
        created = iam.create_policy(PolicyName=unique("boundary"), PolicyDocument=document)
        arn = created["Policy"]["Arn"]
        iam.put_role_permissions_boundary(RoleName=role, PermissionsBoundary=arn)
    assert prober(team, session, "team/a")() == ALLOWED
    assert prober(team, session, "team/b")() == DENIED
    assert prober(team, session, "other/secret")() == DENIED
