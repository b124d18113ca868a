"""Writes recorded.jsonl: the requests that real clients send to a loopback server.

Usage: record.py AWS_CLI RCLONE NODE_PROJECT > recorded.jsonl
NODE_PROJECT is a directory with @aws-sdk/client-s3 and @aws-sdk/s3-request-presigner installed.
Each line contains the client, the expected operation and key, and the request.
"""
import contextlib, http.server, json, os, subprocess, sys, threading, urllib.request
import boto3, botocore, botocore.config

KEY = "dir/a b+c&é%?.txt"
OMITTED = ("authorization", "user-agent", "amz-sdk-invocation-id", "amz-sdk-request")
seen = []

class Handler(http.server.BaseHTTPRequestHandler):
    def record(self):
        body = self.rfile.read(int(self.headers.get("content-length", 0))).decode()
        headers = [[k.lower(), v] for k, v in self.headers.items() if k.lower() not in OMITTED]
        seen.append(dict(method=self.command, target=self.path, headers=headers, body=body))
        self.send_response(403); self.send_header("content-length", "0"); self.end_headers()
    do_GET = do_PUT = do_POST = do_HEAD = do_DELETE = record
    def log_message(self, *_): pass

server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()
URL = f"http://127.0.0.1:{server.server_port}"
os.environ.pop("AWS_CA_BUNDLE", None)
os.environ.update(AWS_ACCESS_KEY_ID="test", AWS_SECRET_ACCESS_KEY="test", AWS_DEFAULT_REGION="us-east-1", AWS_REGION="us-east-1", AWS_ENDPOINT_URL=URL)

def record(client, operation, has_key, call):
    seen.clear()
    with contextlib.suppress(botocore.exceptions.ClientError, OSError, SyntaxError): call()
    print(json.dumps(dict(client=client, operation=operation, key=KEY if has_key else None, **seen[0]), separators=(",", ":")))

s3 = boto3.client("s3", endpoint_url=URL, config=botocore.config.Config(signature_version="s3v4", retries={"total_max_attempts": 1}))
s3.meta.events.register("before-sign.s3", lambda request, **_: request.headers.__delitem__("Expect"))
TAGS = {"TagSet": [dict(Key="k", Value="v")]}
REQUIRED = dict(
    Bucket="bucket", Key=KEY, UploadId="id", PartNumber=1, CopySource=dict(Bucket="source", Key=KEY), Policy="{}",
    Delete={"Objects": [dict(Key=KEY)], "Quiet": True}, ObjectAttributes=["ETag", "ObjectSize"], Tagging=TAGS,
    VersioningConfiguration={"Status": "Enabled"}, PublicAccessBlockConfiguration={"BlockPublicPolicy": True},
    CORSConfiguration={"CORSRules": [dict(AllowedMethods=["GET"], AllowedOrigins=["*"])]},
    NotificationConfiguration={"QueueConfigurations": [dict(QueueArn="arn:aws:sqs:us-east-1:111122223333:q", Events=["s3:ObjectCreated:*"])]},
    OwnershipControls={"Rules": [{"ObjectOwnership": "BucketOwnerEnforced"}]},
    AccelerateConfiguration={"Status": "Enabled"}, WebsiteConfiguration={"IndexDocument": {"Suffix": "index.html"}}, Id="daily",
    InventoryConfiguration=dict(Id="daily", IsEnabled=True, IncludedObjectVersions="All", Schedule={"Frequency": "Daily"}, Destination={"S3BucketDestination": dict(Bucket="arn:aws:s3:::reports", Format="CSV")}),
    Expression="SELECT * FROM S3Object", ExpressionType="SQL", InputSerialization={"CSV": {}}, OutputSerialization={"JSON": {}},
    ServerSideEncryptionConfiguration={"Rules": [{"BucketKeyEnabled": True}]})
OPTIONAL = dict(
    MultipartUpload={"Parts": [dict(PartNumber=1, ETag='"e"')]}, LegalHold={"Status": "ON"}, Body=b"data", RestoreRequest={"Days": 1},
    Retention=dict(Mode="GOVERNANCE", RetainUntilDate="2099-01-01T00:00:00Z"), Metadata={"a": "b"},
    ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"}, CreateBucketConfiguration={"LocationConstraint": "eu-west-1"},
    LifecycleConfiguration={"Rules": [dict(Status="Enabled", Filter={"Prefix": ""}, Expiration={"Days": 1})]})
table = open(os.path.join(os.path.dirname(__file__), "../../src/s3/operation.rs")).read().split("\noperations! {\n")[1].split("}")[0]
for name in [row.split(":")[0].strip() for row in table.split(";")[:-1]]:
    shape = s3.meta.service_model.operation_model(name).input_shape
    arguments = {m: REQUIRED[m] for m in shape.required_members} | {m: v for m, v in OPTIONAL.items() if m in shape.members}
    if name in ("PutBucketAcl", "PutObjectAcl"): arguments["ACL"] = "private"
    record("boto3", name, "Key" in arguments, lambda: getattr(s3, botocore.xform_name(name))(**arguments))
record("boto3", "GetObject", True, lambda: urllib.request.urlopen(s3.generate_presigned_url("get_object", dict(Bucket="bucket", Key=KEY))))

def run(*command, **extra): return lambda: subprocess.run(command, capture_output=True, input=b"data", **extra)
aws, rclone, node_project = sys.argv[1:]
record("cli", "PutObject", True, run(aws, "s3", "cp", "-", f"s3://bucket/{KEY}"))
record("cli", "ListObjectsV2", False, run(aws, "s3", "ls", "s3://bucket/dir/"))
flags = ["--s3-provider=Other", "--s3-env-auth", f"--s3-endpoint={URL}", "--s3-no-check-bucket", "--retries=1", "--low-level-retries=1"]
record("rclone", "ListObjects", False, run(rclone, "lsf", ":s3:bucket/dir/", *flags))
record("rclone", "HeadObject", True, run(rclone, "cat", f":s3:bucket/{KEY}", *flags))
record("rclone", "ListBuckets", False, run(rclone, "lsd", ":s3:", *flags))
for name, presign in [("PutObject", 0), ("CopyObject", 0), ("GetObject", 1), ("PutObject", 1)]:
    arguments = dict(Bucket="bucket", Key=KEY, Body="data", Metadata={"a": "b"}, CopySource="source/key")
    script = f"""const s = require("@aws-sdk/client-s3"), c = new s.S3Client({{endpoint: "{URL}", forcePathStyle: true}});
    const command = new s.{name}Command({json.dumps(arguments)});
    {presign} ? require("@aws-sdk/s3-request-presigner").getSignedUrl(c, command).then(u => fetch(u, {{method: "{name[:3].upper()}"}})) : c.send(command);"""
    record("javascript", name, True, run("node", "-e", script, cwd=node_project))
