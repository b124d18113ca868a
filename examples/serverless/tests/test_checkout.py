"""Tests of the deployed application. They pass with either deployment."""

import json
import os
import subprocess
import uuid

import boto3
import pytest
from botocore.exceptions import ClientError

import checkout


def test_order_is_accepted(admin, as_function):
    order = str(uuid.uuid4())
    checkout.handler({"Records": [{"body": json.dumps({"id": order, "product": "tea"})}]}, None)

    s3, dynamodb = admin.client("s3"), admin.client("dynamodb")
    receipt = s3.get_object(Bucket=os.environ["BUCKET"], Key=f"receipts/{order}.txt")
    assert receipt["Body"].read() == b"1 x tea"
    item = dynamodb.get_item(TableName=os.environ["TABLE"], Key={"id": {"S": order}})["Item"]
    assert item["status"] == {"S": "accepted"}


def test_function_cannot_read_receipts(as_function):
    with pytest.raises(ClientError, match="s3:ListBucket"):
        boto3.client("s3").list_objects_v2(Bucket=os.environ["BUCKET"])


def test_resources_can_reach_each_other():
    command = ["tidegate", "dev", "findings", "--output", "json"]
    findings = json.loads(subprocess.run(command, stdout=subprocess.PIPE).stdout)["findings"]
    assert not findings, "\n".join(finding["message"] for finding in findings)
