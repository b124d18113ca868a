"""Records signed requests from real clients into requests.jsonl. See README.md."""

import base64
import http.server
import io
import json
import os
import ssl
import subprocess
import tempfile
import threading
import urllib.request
from pathlib import Path

import boto3
from botocore.config import Config

DATA = b"0123456789" * 4
KEY = "dir/a b+c=\u00e9(1)*~.txt"
TMP = Path(tempfile.mkdtemp())
OUT = Path(__file__).with_name("requests.jsonl").open("w")
client = ""


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def respond(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        if self.headers.get("transfer-encoding") == "chunked":
            while size := int(self.rfile.readline(), 16):
                body += self.rfile.read(size + 2)[:-2]
            self.rfile.readline()
        if self.command == "PUT" or client not in ("restic", "rclone"):
            head = self.requestline + "\n" + "".join(f"{n}: {v}\n" for n, v in self.headers.items())
            row = {"client": client, "head": head, "body": base64.b64encode(body).decode()}
            print(json.dumps(row), file=OUT, flush=True)
        reply = b"<ListBucketResult/>" if "list-type" in self.path else b""
        self.send_response(404 if self.command == "HEAD" and self.path != "/bucket/" else 200)
        self.send_header("content-length", str(len(reply)))
        self.end_headers()
        self.wfile.write(reply)

    do_GET = do_HEAD = do_POST = do_PUT = respond

    def log_message(self, *_):
        pass


def serve(tls):
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    if tls:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(TMP / "cert", TMP / "key")
        server.socket = context.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http{'s' * tls}://127.0.0.1:{server.server_port}"


def run(command):
    subprocess.run(command, shell=True, check=False, timeout=60)


os.environ.pop("AWS_CA_BUNDLE", None)
os.environ.update(
    AWS_ACCESS_KEY_ID="AKIAIOSFODNN7EXAMPLE",
    AWS_SECRET_ACCESS_KEY="wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
    AWS_SESSION_TOKEN="session/token+1=",
    AWS_DEFAULT_REGION="us-east-1",
    AWS_REGION="us-east-1",
)
run(f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=x -keyout {TMP}/key -out {TMP}/cert")
(TMP / "data").write_bytes(DATA)
HTTP, HTTPS = serve(False), serve(True)

client = "boto3"
config = Config(signature_version="s3v4", user_agent="boto3")
plain, secure = (
    boto3.client("s3", endpoint_url=u, verify=False, config=config) for u in (HTTP, HTTPS)
)
plain.put_object(Bucket="bucket", Key=KEY, Body=DATA, Metadata={"a": "b  c"})
plain.put_object(Bucket="bucket", Key="a//../b", Body=b"")
plain.list_objects_v2(Bucket="bucket", Prefix=KEY)
secure.put_object(Bucket="bucket", Key=KEY, Body=b"")
for name in ("CRC32", "SHA1", "SHA256"):
    secure.put_object(
        Bucket="bucket",
        Key=KEY,
        Body=io.BytesIO(DATA),
        ChecksumAlgorithm=name,
        ContentEncoding="gzip",
    )
url = plain.generate_presigned_url("put_object", {"Bucket": "bucket", "Key": KEY})
urllib.request.urlopen(urllib.request.Request(url, DATA, method="PUT"))
config = Config(user_agent="boto3")
boto3.client("sqs", endpoint_url=HTTP, config=config).list_queues()
boto3.client("lambda", endpoint_url=HTTP, config=config).get_function(
    FunctionName="f:1", Qualifier="$LATEST"
)

client = "cli"
for url, option in ((HTTP, ""), (HTTPS, ""), (HTTPS, "--checksum-algorithm CRC32C")):
    run(f"$AWS_CLI --endpoint-url {url} --no-verify-ssl s3 cp {TMP}/data s3://bucket/k {option}")

client = "javascript"
(TMP / "put.js").write_text(f"""
const {{ S3Client, PutObjectCommand }} = require("@aws-sdk/client-s3");
const {{ getSignedUrl }} = require("@aws-sdk/s3-request-presigner");
const s3 = new S3Client({{ endpoint: "{HTTP}", forcePathStyle: true }});
const put = (more) => new PutObjectCommand({{ Bucket: "bucket", Key: "{KEY}", ...more }});
(async () => {{
  await s3.send(put({{ Body: "{DATA.decode()}" }}));
  await s3.send(put({{ Body: require("fs").createReadStream("{TMP}/data") }}));
  const url = await getSignedUrl(s3, put({{ Metadata: {{ a: "b c" }}, StorageClass: "GLACIER" }}));
  await fetch(url, {{ method: "PUT", body: "{DATA.decode()}" }});
}})();
""")
run(f"node {TMP}/put.js")

client = "rclone"
run(
    f"rclone copyto {TMP}/data :s3:bucket/k --s3-endpoint {HTTP} --s3-provider Other --s3-env-auth"
    " --s3-no-check-bucket --s3-no-head --retries 1"
)
client = "restic"
run(f"RESTIC_PASSWORD=x restic -r s3:{HTTP}/bucket -o s3.region=us-east-1 init --no-cache")
