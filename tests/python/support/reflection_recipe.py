"""The baseline of the client benchmark: a driver that makes one signed unary call per decision,
with message types from reflection and botocore's signer."""

import json
import os
import pathlib
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import grpc
from botocore import auth, awsrequest, session
from google.protobuf import descriptor_pool, message_factory
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import (
    ProtoReflectionDescriptorDatabase,
)

SERVICE = "tidegate.decision.v1.DecisionService"


def connect():
    """Returns a function that fails unless a request is allowed."""
    credentials = session.Session().get_credentials()

    def sign(call, done):
        url = f"{call.service_url}/{call.method_name}"
        request = awsrequest.AWSRequest("POST", url, {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"})
        auth.SigV4Auth(credentials, "tidegate", os.environ["AWS_REGION"]).add_auth(request)
        done([(name.lower(), value) for name, value in request.headers.items()], None)

    tls = grpc.ssl_channel_credentials(pathlib.Path(os.environ["AWS_CA_BUNDLE"]).read_bytes())
    address = os.environ["TIDEGATE_ENDPOINTS"].split(",")[0].removeprefix("https://")
    signed = grpc.composite_channel_credentials(tls, grpc.metadata_call_credentials(sign, "sigv4"))
    channel = grpc.secure_channel(address, signed)
    pool = descriptor_pool.DescriptorPool(ProtoReflectionDescriptorDatabase(channel))
    method = pool.FindServiceByName(SERVICE).FindMethodByName("Authorize")
    Request, Response = map(
        message_factory.GetMessageClass, (method.input_type, method.output_type)
    )
    path = f"/{SERVICE}/Authorize"
    authorize = channel.unary_unary(path, Request.SerializeToString, Response.FromString)

    def require(request: dict) -> None:
        assert authorize(Request(request=request), timeout=10).decision.effect == 1

    return require


def bench(require, request: dict, count: int, concurrency: int) -> dict:
    def work(worker: int) -> None:
        for _ in range(worker, count, concurrency):
            require(request)

    start = time.process_time()
    with ThreadPoolExecutor(concurrency) as pool:
        list(pool.map(work, range(concurrency)))
    return {"cpu_seconds": time.process_time() - start}


if __name__ == "__main__":
    connected = connect()
    for command in map(json.loads, sys.stdin):
        result = bench(connected, **command) if command.pop("op") == "bench" else {}
        print(json.dumps(result), flush=True)
