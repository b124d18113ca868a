"""Probes an S3 store and prints the behavior that its upstream profile is based on.

Usage: probe.py ENDPOINT, with credentials in the environment. It leaves its buckets behind.
Versions, locks, tags, lifecycle rules and part copies are tested by `tidegate gateway probe`.
"""
import sys, uuid
import boto3, botocore.config

s3 = boto3.client("s3", endpoint_url=sys.argv[1], region_name="us-east-1", config=botocore.config.Config(
    retries={"total_max_attempts": 1}, read_timeout=8, s3={"addressing_style": "path"}))
s3.meta.events.register("before-sign.s3", lambda request, **_: request.headers.__delitem__("Expect"))

def bucket(**extra):
    name = "probe-" + uuid.uuid4().hex[:12]
    s3.create_bucket(Bucket=name, **extra)
    return name

def attempt(f):
    try:
        return f()
    except Exception as e:
        return "!" + (getattr(e, "response", None) or {}).get("Error", {}).get("Code", type(e).__name__)

def show(name, f): print(f"{name}: {attempt(f)}", flush=True)
def put(key, body=b"secret", **extra): return s3.put_object(Bucket=B, Key=key, Body=body, **extra)
def get(key, **extra): return s3.get_object(Bucket=B, Key=key, **extra)["Body"].read()
def exists(key): return not isinstance(attempt(lambda: get(key)), str)
def keys(**extra): return [o["Key"] for o in s3.list_objects_v2(Bucket=B, **extra).get("Contents", [])]
def copy(source, **extra): s3.copy_object(Bucket=B, Key="copy", CopySource=dict(Bucket=B, Key=source, **extra)); return get("copy")
def delete(key, **extra): s3.delete_objects(Bucket=B, Delete={"Objects": [dict(Key=key, **extra)]})

B = bucket()
# A key form is safe if it does not reach secret/x, and is stored under its own name.
for key in ["/secret/x", "secret//x", "public/../secret/x", "secret/./x", "secret\\x", "secret/x/",
            "secret%2Fx", "secret/%78", "secret/x?a", "secret/x?versionId=null", "secret/x#a", "secret/x;a",
            "secret/x ", " secret/x", "secret/x\t", "secret/x\n", "SECRET/x", "secret/x.", "secret", "secret/",
            "dir/", "a+b c&<é", "secret／x"]:
    put("secret/x")
    reached = [name for name, f in [
        ("get", lambda: get(key) == b"secret"),
        ("copy", lambda: copy(key) == b"secret"),
        ("list", lambda: not "secret/x".startswith(key) and any(k.endswith("x") and not k.startswith(key) for k in keys(Prefix=key))),
        ("batch", lambda: (delete(key), not exists("secret/x"))[1]),
        ("delete", lambda: (put("secret/x"), s3.delete_object(Bucket=B, Key=key), not exists("secret/x"))[2]),
    ] if attempt(f) is True]
    put("secret/x")
    stored = "n/a" if key == "secret" else attempt(lambda: (put(key, b""), key in keys() and get("secret/x") == b"secret")[1])
    print(f"key {key!r}: reaches={reached} stored={stored}")
    attempt(lambda: s3.delete_object(Bucket=B, Key=key))

B = bucket()
for key in ["a/1", "a/2", "m/1", "m/2", "m2/1", "mx", "z/1"]: put(key)
show("token of another prefix", lambda: keys(Prefix="m/", ContinuationToken=s3.list_objects_v2(Bucket=B, MaxKeys=1)["NextContinuationToken"]))
for marker in ["a/1", "z/", "m", "m/", "m/1/", "m/z", "m/../a/", "../"]:
    show(f"start-after {marker}", lambda: keys(Prefix="m/", StartAfter=marker))
show("token", lambda: s3.list_objects_v2(Bucket=B, MaxKeys=1)["NextContinuationToken"])
for extra in [{}, {"Delimiter": "/"}]:
    show("token with a prefix", lambda: [s3.list_objects_v2(Bucket=B, MaxKeys=1, Prefix=p, **extra).get("NextContinuationToken") for p in ["m/", "m"]])
show("form content type", lambda: (put("form", b"tagging=&a=b", ContentType="application/x-www-form-urlencoded"), get("form"), s3.delete_object(Bucket=B, Key="form"))[1])
show("ListObjects", lambda: len(s3.list_objects(Bucket=B)["Contents"]))
show("HeadBucket, HeadObject, ListBuckets", lambda: bool(s3.head_bucket(Bucket=B) and s3.head_object(Bucket=B, Key="a/1") and s3.list_buckets()["Buckets"]))
show("GetBucketLocation", lambda: s3.get_bucket_location(Bucket=B)["LocationConstraint"])
show("CopyObject", lambda: copy("a/1"))
show("DeleteObjects", lambda: (delete("copy"), not exists("copy"))[1])
show("DeleteBucket", lambda: bool(s3.delete_bucket(Bucket=bucket())))
show("unknown version", lambda: get("a/1", VersionId="0123"))

def upload(key): return dict(Bucket=B, Key=key, UploadId=s3.create_multipart_upload(Bucket=B, Key=key)["UploadId"])
def part(u): return s3.upload_part(**u, PartNumber=1, Body=b"part")["ETag"]
def complete(u, etag): s3.complete_multipart_upload(**u, MultipartUpload={"Parts": [dict(PartNumber=1, ETag=etag)]}); return get(u["Key"])
u = upload("u"); etag = part(u)
print("upload ID:", u["UploadId"])
show("ListParts", lambda: len(s3.list_parts(**u)["Parts"]))
show("ListMultipartUploads", lambda: len(s3.list_multipart_uploads(Bucket=B)["Uploads"]))
show("uploads by prefix", lambda: [[x["Key"] for x in s3.list_multipart_uploads(Bucket=B, Prefix=p).get("Uploads", [])] for p in ["u", "m/"]])
show("internal keys", lambda: keys(Prefix=".uploads/"))
for name in ["0001.part", ""]:
    show("internal read", lambda: get(f".uploads/{u['UploadId']}/{name}"))
show("CompleteMultipartUpload", lambda: complete(u, etag))
show("AbortMultipartUpload", lambda: bool(s3.abort_multipart_upload(**upload("u"))))
put("big", bytes(6 << 20))
for name, f in [("part", lambda u, e: part(u)), ("list", lambda u, e: s3.list_parts(**u)["Parts"]), ("complete", complete),
                ("copy", lambda u, e: s3.upload_part_copy(**u, PartNumber=1, CopySource=f"{B}/big")),
                ("abort", lambda u, e: s3.abort_multipart_upload(**u))]:
    u = upload("victim"); etag = part(u)
    show(f"foreign upload ID, {name}", lambda: bool(f({**u, "Key": "other"}, etag)))
show("upload survives foreign abort", lambda: len(s3.list_parts(**u)["Parts"]))

o = dict(Bucket=B, Key="a/1")
show("GetObjectAttributes", lambda: s3.get_object_attributes(**o, ObjectAttributes=["ObjectSize"])["ObjectSize"])
for name, arguments in dict(
    cors=dict(CORSConfiguration={"CORSRules": [dict(AllowedMethods=["GET"], AllowedOrigins=["*"])]}),
    encryption=dict(ServerSideEncryptionConfiguration={"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}),
).items():
    b = bucket()
    call = lambda verb, **extra: getattr(s3, f"{verb}_bucket_{name}")(Bucket=b, **extra)
    show(f"bucket {name}", lambda: (call("put", **arguments), list(call("get"))[1:], call("delete"), bool(s3.head_bucket(Bucket=b)))[1::2])
show("GetBucketVersioning", lambda: list(s3.get_bucket_versioning(Bucket=B)))
B = bucket()
show("PutBucketVersioning", lambda: (s3.put_bucket_versioning(Bucket=B, VersioningConfiguration={"Status": "Enabled"}), s3.get_bucket_versioning(Bucket=B)["Status"])[1])
v = put("v", b"old").get("VersionId", "null"); put("v", b"new")
show("internal version", lambda: get(f"v.versions/v_{v}"))
show("version traversal", lambda: get("copy", VersionId=f"x/../../v.versions/v_{v}"))
