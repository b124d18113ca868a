"""Helpers for tests of the services other than S3 behind a gateway."""

import contextlib
import io
import zipfile

import pytest
from botocore.exceptions import ClientError

from support.gateway import Identity, policy, unique

DENIED = "AccessDeniedException"
LAMBDA = "lambda.amazonaws.com"


@contextlib.contextmanager
def fails(code: str, text: str = ""):
    with pytest.raises(ClientError) as caught:
        yield caught
    error = caught.value.response["Error"]
    assert error["Code"] == code and text in error["Message"], error


def hint(caught) -> str:
    """Returns the gateway's explanation of the error that `fails` caught."""
    return caught.value.response["ResponseMetadata"]["HTTPHeaders"].get("x-tidegate-hint", "")


def grant(who: Identity, action: str, **more) -> str:
    return policy({"Principal": {"AWS": who.arn}, "Action": action} | more)


def create_table(client, name=None, **parameters) -> tuple[str, str]:
    table = client.create_table(
        TableName=name or unique("table"),
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
        **parameters,
    )["TableDescription"]
    return table["TableName"], table["TableArn"]


def archive() -> bytes:
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as file:
        file.writestr("f.py", "")
    return buffer.getvalue()


def create_function(client, role: str, name=None, **code) -> str:
    return client.create_function(
        FunctionName=name or unique("function"),
        Role=role,
        Runtime="python3.12",
        Handler="f.handler",
        Code=code or {"ZipFile": archive()},
    )["FunctionArn"]


def key_of(value: str) -> dict:
    return {"id": {"S": value}}
