"""The bytes in the access log and the metrics, and the host in `Location`."""

import re
import urllib.request

from support.gateway import on_stores


def test_bytes_are_counted_for_the_signers_account(gateway, tenant):
    path = f"/{gateway.create_bucket(tenant.root)}/k"

    def totals() -> list[int]:
        text = urllib.request.urlopen(f"{gateway.admin_url}/metrics").read().decode()
        pattern = rf'_bytes_total{{account="{tenant.id}"}} (\d+)'
        return [int(re.search(name + pattern, text)[1]) for name in ("received", "sent")]

    before, size = totals(), 300_000
    for method, headers, body, expected in [
        ("PUT", {}, bytes(size), (size, 0)),
        ("GET", {}, b"", (0, size)),
        ("GET", {"range": "bytes=0-9"}, b"", (0, 10)),
        ("HEAD", {}, b"", (0, 0)),
    ]:
        response = gateway.request(tenant.root, method, path, headers, body)
        record = gateway.record(response.headers["x-amz-request-id"])
        assert (record["bytes_in"], record["bytes_out"]) == expected
    assert totals() == [before[0] + size, before[1] + size + 10]


@on_stores("garage", "minio")
def test_location_names_the_host_that_the_client_used(gateway, shared_tenant):
    root, host = shared_tenant.root, "files.example.org:8443"
    name = {"Bucket": gateway.create_bucket(root), "Key": "a b"}
    s3, path = gateway.client("s3", root), f"/{name['Bucket']}/a%20b"
    upload = s3.create_multipart_upload(**name)["UploadId"]
    etag = s3.upload_part(**name, UploadId=upload, PartNumber=1, Body=b"x")["ETag"]
    part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
    body = f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>".encode()
    response = gateway.request(root, "POST", f"{path}?uploadId={upload}", {"host": host}, body)
    assert f"<Location>http://{host}{path}</Location>" in response.body.decode()
