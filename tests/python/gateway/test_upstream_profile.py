"""A profile file turns on the features of an unrecognized store, and nothing else.

The probes that wait for a lock to expire are in `release/test_gateway_probe.py`.
"""

import json
import uuid

import pytest

from support.gateway import running_gateway
from support.gateway_services import fails
from support.probe import buckets, probe

FEATURES = [
    *("versioning:uuid", "object-lock", "lifecycle", "tags", "part-copy", "directory-markers"),
    "if-none-match:PutObject",
]
OTHER = ("--upstream-kind", "other")


def write_profile(folder, store, **changes) -> tuple[str, str]:
    fields = {"url": store.url, "server": "MinIO", "store_id": "", "features": FEATURES}
    (folder / "store.json").write_text(json.dumps(fields | changes))
    return "--upstream-profile", str(folder / "store.json")


@pytest.fixture(scope="module")
def probed(gateways, stores, tmp_path_factory):
    return gateways("minio", *OTHER, *write_profile(tmp_path_factory.mktemp("p"), stores("minio")))


def test_a_probe_turns_on_only_what_it_sees(tidegate, stores, gateway_cluster, tenant, tmp_path):
    store, file = stores("garage"), tmp_path / "store.json"
    before = buckets(store)
    verdicts = probe(tidegate, store, file)
    assert buckets(store) == before
    assert {name for name in verdicts if verdicts[name] == "yes"} == {
        "part-copy",
        "directory-markers",
    }
    assert verdicts["if-none-match:PutObject"] == "no: the header is ignored"
    assert verdicts["lifecycle"].startswith("unknown: rules are stored")
    with running_gateway(gateway_cluster, store, *OTHER, "--upstream-profile", file) as gateway:
        bucket = gateway.create_bucket(tenant.root)
        assert gateway.request(tenant.root, "PUT", f"/{bucket}/dir/").status == 200
        assert gateway.request(tenant.root, "GET", f"/{bucket}?lifecycle").status == 501


def test_the_features_of_a_profile_work(probed, tenant):
    s3, bucket = probed.client("s3", tenant.root), probed.create_bucket(tenant.root)
    key = {"Bucket": bucket, "Key": "key"}
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    old = s3.put_object(**key, Body=b"old")["VersionId"]
    s3.put_object(**key, Body=b"new", Tagging="team=red")
    assert s3.get_object(**key, VersionId=old)["Body"].read() == b"old"
    assert len(s3.list_object_versions(Bucket=bucket)["Versions"]) == 2
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=key)
    tags = s3.get_object_tagging(Bucket=bucket, Key="copy")["TagSet"]
    assert tags == [{"Key": "team", "Value": "red"}]
    rule = {"Status": "Enabled", "Filter": {"Prefix": "tmp/"}, "Expiration": {"Days": 1}}
    s3.put_bucket_lifecycle_configuration(Bucket=bucket, LifecycleConfiguration={"Rules": [rule]})
    upload = s3.create_multipart_upload(**key)["UploadId"]
    s3.upload_part_copy(**key, UploadId=upload, PartNumber=1, CopySource=key)

    locked = f"{bucket}-locked"
    s3.create_bucket(Bucket=locked, ObjectLockEnabledForBucket=True)
    held = s3.put_object(Bucket=locked, Key="key", ObjectLockLegalHoldStatus="ON")["VersionId"]
    with fails("InvalidRequest"):
        s3.delete_object(Bucket=locked, Key="key", VersionId=held)


def test_policies_see_the_features_of_a_profile(probed, tenant):
    bucket = probed.create_bucket(tenant.root)
    user = tenant.user(
        {"Action": "s3:PutObject*", "Condition": {"Null": {"s3:if-none-match": "false"}}},
        {"Action": "s3:GetObject", "Condition": {"StringEquals": {"s3:ExistingObjectTag/k": "v"}}},
    )

    def status(method, key, **headers):
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        return probed.request(user, method, f"/{bucket}/{key}", headers).status

    assert status("PUT", "a") == 403
    assert [status("PUT", "a", if_none_match="*") for _ in range(2)] == [200, 412]
    assert status("PUT", "b", if_none_match="*", x_amz_tagging="k=v") == 200
    assert [status("GET", key) for key in "ab"] == [403, 200]


def test_every_other_restriction_stays(probed, tenant):
    bucket = probed.create_bucket(tenant.root)
    hold, version = {"x-amz-object-lock-legal-hold": "ON"}, uuid.uuid4()
    copy = {"x-amz-copy-source": f"{bucket}/key"}
    upload = probed.client("s3", tenant.root).create_multipart_upload(Bucket=bucket, Key="other")
    cases = [
        *(
            ("PUT", f"/{key}", {}, 400)
            for key in ("a//b", "a/../b", "a%5Cb", "a.versions/b", "a%0D")
        ),
        ("GET", f"/key?versionId={version.hex}", {}, 400),
        ("GET", "/key?attributes", {"x-amz-object-attributes": "ETag"}, 501),
        ("GET", "?encryption", {}, 501),
        ("PUT", "/key", {"x-amz-server-side-encryption": "AES256"}, 501),
        ("PUT", "/dir/", hold, 501),
        ("PUT", "/key", {"if-match": '"0"'}, 501),
        ("PUT", "/key", copy | {"if-none-match": "*"}, 501),
    ]
    for method, target, headers, status in cases:
        response = probed.request(tenant.root, method, f"/{bucket}{target}", headers)
        assert response.status == status, (target, headers, response)
    foreign = f"/{bucket}/key?partNumber=1&uploadId={upload['UploadId']}"
    assert probed.request(tenant.root, "PUT", foreign, copy).code == "NoSuchUpload"


def test_an_upload_id_can_start_as_in_ceph(probed, tenant):
    bucket = probed.create_bucket(tenant.root)
    for target, code in [
        ("/k?uploadId=2~a-B_c", "NoSuchUpload"),
        ("?key-marker=k&upload-id-marker=2~a%2Fb&uploads=", "InvalidArgument"),
        ("/k?uploadId=2~..", "InvalidArgument"),
        ("/k?uploadId=~root", "InvalidArgument"),
        ("/k?versionId=2~a", "InvalidArgument"),
    ]:
        assert probed.request(tenant.root, "GET", f"/{bucket}{target}").code == code, target


def test_a_recognized_store_keeps_its_profile(gateway_cluster, stores, tenant, tmp_path):
    store = stores("garage")
    with running_gateway(gateway_cluster, store, *write_profile(tmp_path, store)) as gateway:
        assert "--upstream-profile is ignored: garage has a built-in" in gateway.log.read_text()
        bucket = gateway.create_bucket(tenant.root)
        assert gateway.request(tenant.root, "GET", f"/{bucket}?tagging").status == 501


@pytest.mark.parametrize(
    ("changes", "error"),
    [
        ({"url": "http://127.0.0.1:1"}, "its URL is"),
        ({"server": "RustFS"}, "its Server header is"),
        ({"store_id": "tidegate-store-0000000000000000"}, "it lacks the bucket"),
        ({"features": ["encryption"]}, "unknown variant `encryption`"),
        ({"kind": "minio"}, "unknown field `kind`"),
    ],
)
def test_a_wrong_profile_stops_the_gateway(gateway_cluster, stores, tmp_path, changes, error):
    store = stores("minio")
    arguments = (*OTHER, *write_profile(tmp_path, store, **changes))
    with (
        pytest.raises(AssertionError, match=error),
        running_gateway(gateway_cluster, store, *arguments),
    ):
        pass
