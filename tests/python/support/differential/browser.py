"""A page in Chromium that uses the presigned URLs and forms of its server, from another origin."""

import contextlib
import http.server
import re
import threading

from support.chromium import launch_chromium
from support.differential.harness import SMALL, Side

OPTIONS = ()
UNSUPPORTED = {"garage": ["GET without CORS rules"]}

# Fails if the browser does not let the page read the response.
FETCH = """async ({url, method, headers, body, fields}) => {
    if (fields) {
        const form = new FormData();
        Object.entries(fields).forEach(([name, value]) => form.append(name, value));
        form.append("file", new Blob([body]), "chosen.txt");
        body = form;
    }
    const response = await fetch(url, {method, headers, body, cache: "no-store"});
    const etag = response.headers.get("ETag");
    return {status: response.status, etag, text: await response.text()};
}"""


def policy(bucket: str) -> list[dict]:
    """From "Download and upload objects with presigned URLs" in the S3 User Guide: the signer needs
    the operation's permission. `s3:ListBucket` reveals that an object is missing."""
    return [
        {"Action": "s3:ListBucket", "Resource": bucket},
        {"Action": ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"], "Resource": f"{bucket}/*"},
    ]


class BlankPage(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()

    def log_message(self, *_):
        pass


@contextlib.contextmanager
def open_page():
    """Yields a page and its origin."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), BlankPage) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        try:
            with launch_chromium() as browser:
                page, origin = browser.new_page(), f"http://localhost:{site.server_port}"
                page.goto(origin)
                yield page, origin
        finally:
            site.shutdown()


class Application:
    """The requests of the page, and the server that signs them."""

    def __init__(self, side: Side, page):
        self.side, self.page = side, page
        self.s3 = side.server.client("s3", side.user)

    def url(self, operation: str, key: str, **parameters) -> str:
        parameters |= {"Bucket": self.side.bucket, "Key": key}
        return self.s3.generate_presigned_url(operation, parameters)

    def fetch(self, status: int, url: str, method="GET", **request) -> dict:
        response = self.page.evaluate(FETCH, {"url": url, "method": method} | request)
        assert response["status"] == status, response
        return response

    def error(self, status: int, url: str, method="GET", **request) -> str:
        return re.search("<Code>(.*?)<", self.fetch(status, url, method, **request)["text"])[1]

    def stored(self, key: str) -> tuple:
        stored = self.s3.get_object(Bucket=self.side.bucket, Key=key)
        assert stored["Body"].read() == SMALL
        return stored["ContentType"], stored["Metadata"]

    def put(self):
        url = self.url("put_object", "put.txt", ContentType="text/csv", Metadata={"by": "ada"})
        headers = {"Content-Type": "text/csv", "x-amz-meta-by": "ada"}
        etag = self.fetch(200, url, "PUT", headers=headers, body=SMALL.decode())["etag"]
        return etag, self.stored("put.txt")

    def put_in_parts(self):
        target = {"Bucket": self.side.bucket, "Key": "parts.txt"}
        upload = self.s3.create_multipart_upload(**target, ContentType="text/csv")["UploadId"]
        url = self.url("upload_part", "parts.txt", UploadId=upload, PartNumber=1)
        part = {"PartNumber": 1, "ETag": self.fetch(200, url, "PUT", body=SMALL.decode())["etag"]}
        parts = {"Parts": [part]}
        self.s3.complete_multipart_upload(**target, UploadId=upload, MultipartUpload=parts)
        return self.stored("parts.txt")

    def form(self, key: str, fields: dict, size_max=100) -> dict:
        conditions = [{name: value} for name, value in fields.items()]
        conditions.append(["content-length-range", 1, size_max])
        form = self.s3.generate_presigned_post(self.side.bucket, key, fields, conditions)
        return form | {"method": "POST", "body": SMALL.decode()}

    def post(self):
        fields = {"Content-Type": "text/csv", "x-amz-meta-by": "ada"}
        self.fetch(204, **self.form("form/${filename}", fields))
        return self.stored("form/chosen.txt")

    def post_for_document(self):
        response = self.fetch(201, **self.form("201.txt", {"success_action_status": "201"}))
        return re.search("<Key>(.*?)<", response["text"])[1]

    def post_too_much(self):
        code = self.error(400, **self.form("large.txt", {}, size_max=5))
        assert "large.txt" not in self.side.keys()
        return code


def run(side: Side) -> None:
    with open_page() as (page, origin):
        app, owner = Application(side, page), side.server.client("s3", side.owner)
        rule = {
            "AllowedOrigins": [origin],
            "AllowedMethods": ["GET", "PUT", "POST", "DELETE"],
            "AllowedHeaders": ["*"],
            "ExposeHeaders": ["ETag"],
        }

        def allow_origin():
            owner.put_bucket_cors(Bucket=side.bucket, CORSConfiguration={"CORSRules": [rule]})

        owner.put_object(Bucket=side.bucket, Key="a b.txt", Body=SMALL)
        url = app.url("get_object", "a b.txt")
        side.step("GET without CORS rules", lambda: app.fetch(200, url))
        side.step("PutBucketCors", allow_origin)
        side.step("GET", lambda: app.fetch(200, url))
        ranged = {"Range": "bytes=2-6", "X-Requested-With": "fetch"}
        side.step("GET with a preflight", lambda: app.fetch(206, url, headers=ranged))
        side.step("PUT", app.put)
        side.step("PUT of a part", app.put_in_parts)
        side.step("POST", app.post)
        side.step("POST for status 201", app.post_for_document)
        side.step("POST of too much", app.post_too_much)
        side.step("missing key", lambda: app.error(404, app.url("get_object", "missing")))
        side.step("wrong signature", lambda: app.error(403, url.replace("a%20b", "other")))
        side.step("DELETE", lambda: app.fetch(204, app.url("delete_object", "a b.txt"), "DELETE"))
