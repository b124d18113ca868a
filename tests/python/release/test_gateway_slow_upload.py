"""An upload does not outlast its bucket, its credentials or its permissions."""

import contextlib
import time

import pytest

from support.gateway import Tenant, policy


def allow_uploads(gateway, owner, bucket: str, principal) -> None:
    put = {"Action": "s3:PutObject", "Resource": f"arn:aws:s3:::{bucket}/*", "Principal": principal}
    s3 = gateway.client("s3", owner)
    s3.delete_public_access_block(Bucket=bucket)
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(put))


@pytest.mark.parametrize(
    ("changes_hands", "is_shared", "status"),
    [(False, False, 200), (True, False, 403), (True, True, 409)],
)
def test_slow_upload(gateway, changes_hands, is_shared, status):
    owner, other = (Tenant(gateway.cluster).root for _ in range(2))
    bucket, body = gateway.create_bucket(owner), b"data" * 1000
    headers = gateway.sign(owner, "PUT", f"/{bucket}/key", body=body)
    headers |= {"Content-Length": str(len(body))}
    with contextlib.closing(gateway.connect()) as connection:
        connection.request("PUT", f"/{bucket}/key", body[:-1], headers)
        time.sleep(3)
        if changes_hands:
            assert gateway.request(owner, "DELETE", f"/{bucket}").status == 204
            assert gateway.request(other, "PUT", f"/{bucket}").status == 200
        if is_shared:
            allow_uploads(gateway, other, bucket, {"AWS": owner.arn})
        connection.send(body[-1:])
        assert connection.getresponse().status == status
    stored = gateway.store.request(gateway.store.admin, "GET", f"/{bucket}/key")
    assert (stored.body == body) != changes_hands


@pytest.mark.parametrize("is_quarantined", [False, True])
def test_an_upload_outlasts_its_url_but_not_a_quarantine(gateway, tenant, is_quarantined):
    bucket, user = gateway.create_bucket(tenant.root), tenant.user({"Action": "s3:PutObject"})
    parameters = {"Bucket": bucket, "Key": "key"}
    url = gateway.client("s3", user).generate_presigned_url("put_object", parameters, ExpiresIn=4)
    with contextlib.closing(gateway.connect()) as connection:
        connection.request("PUT", url.removeprefix(gateway.url), b"", {"Content-Length": "4"})
        time.sleep(5)
        if is_quarantined:
            gateway.cluster.tidegate("quarantine", "add", user.arn, "--reason", "test")
        connection.send(b"data")
        assert connection.getresponse().status == (403 if is_quarantined else 200)
    assert gateway.store.get(bucket, "key") == (None if is_quarantined else b"data")


@pytest.mark.parametrize(
    ("denied", "status"),
    [
        ({"Action": "*"}, 403),
        ({"Action": "s3:PutObjectTagging"}, 403),
        ({"Action": "s3:GetObject"}, 200),
        ({"Action": "*", "Condition": {"NumericGreaterThan": {"s3:signatureAge": 3000}}}, 200),
    ],
    ids=["everything", "tagging", "unrelated", "signature-age"],
)
def test_policies_are_checked_again_when_an_upload_ends(gateway, tenant, denied, status):
    bucket, user = gateway.create_bucket(tenant.root), tenant.user({"Action": "s3:*"})
    parameters = {"Bucket": bucket, "Key": "key", "Tagging": "a=b"}
    url = gateway.client("s3", user).generate_presigned_url("put_object", parameters)
    headers = {"Content-Length": "4", "x-amz-tagging": "a=b"}
    with contextlib.closing(gateway.connect()) as connection:
        connection.request("PUT", url.removeprefix(gateway.url), b"da", headers)
        time.sleep(4)
        document = policy(denied | {"Effect": "Deny"})
        tenant.iam.put_user_policy(UserName=user.name, PolicyName="Deny", PolicyDocument=document)
        connection.send(b"ta")
        assert connection.getresponse().status == status
    assert gateway.store.get(bucket, "key") == (b"data" if status == 200 else None)


@pytest.mark.parametrize("is_closed", [False, True])
def test_an_anonymous_upload_needs_its_bucket_policy_until_it_ends(gateway, tenant, is_closed):
    bucket = gateway.create_bucket(tenant.root)
    allow_uploads(gateway, tenant.root, bucket, "*")
    with contextlib.closing(gateway.connect()) as connection:
        connection.request("PUT", f"/{bucket}/key", b"da", {"Content-Length": "4"})
        time.sleep(2)
        if is_closed:
            gateway.client("s3", tenant.root).delete_bucket_policy(Bucket=bucket)
        connection.send(b"ta")
        assert connection.getresponse().status == (403 if is_closed else 200)
    assert gateway.store.get(bucket, "key") == (None if is_closed else b"data")
