"""Updates sdk.txt: the line below each `#>` call becomes the request that botocore sends for it.

Usage: python record.py

Nothing is sent, and the expectations are left as they are.
"""

import json
import pathlib
import urllib.parse

import botocore.session
from botocore.awsrequest import AWSPreparedRequest
from botocore.config import Config

CASES = pathlib.Path(__file__).with_name("sdk.txt")
REGION = "us-east-1"
ACCOUNT = "123456789012"
HEADERS = ("content-type", "x-amz-target")


class Recorded(Exception):
    """Ends a call before its request is sent. The argument is the request."""


def intercept(request: AWSPreparedRequest, **_: object) -> None:
    raise Recorded(request)


def text(value: bytes | str | None) -> str:
    return value.decode() if isinstance(value, bytes) else value or ""


def describe(signing_name: str, request: AWSPreparedRequest) -> str:
    """Formats a request as `SERVICE METHOD URI [HEADER:VALUE]... [BODY]`."""
    target = urllib.parse.urlsplit(request.url)._replace(scheme="", netloc="").geturl()
    words = [signing_name, request.method, target]
    for name in HEADERS:
        if name in request.headers:
            words.append(f"{name}:{text(request.headers[name]).replace(' ', '')}")
    return " ".join([*words, text(request.body)]).rstrip()


def record(session: botocore.session.Session, call: str) -> str:
    """Returns the request of a call of the form `SERVICE Operation PARAMETERS`."""
    service, operation, parameters = call.replace("~", f"{REGION}:{ACCOUNT}").split(" ", 2)
    client = session.create_client(
        service,
        region_name=REGION,
        endpoint_url="http://127.0.0.1:9",
        aws_access_key_id="test",
        aws_secret_access_key="test",
        config=Config(parameter_validation=False, retries={"total_max_attempts": 1}),
    )
    client.meta.events.register("before-send", intercept)
    try:
        getattr(client, botocore.xform_name(operation))(**json.loads(parameters))
    except Recorded as recorded:
        return describe(client.meta.service_model.signing_name, recorded.args[0])
    raise AssertionError(f"no request was recorded for {call}")


def main() -> None:
    session = botocore.session.get_session()
    lines = []
    follows_call = False
    for line in CASES.read_text().splitlines():
        # Expectations are indented, so any other line below a call is its old request.
        if not follows_call or line.startswith(" "):
            lines.append(line)
        follows_call = line.startswith("#> ")
        if follows_call:
            lines.append(record(session, line.removeprefix("#> ")))
    CASES.write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
