"""Fixtures for the deployed example. `tidegate dev run` starts the tests as the root user."""

import boto3
import pytest


@pytest.fixture(scope="session")
def instances() -> dict[str, str]:
    """The ID of each team's instance."""
    filters = [
        {"Name": "key", "Values": ["team"]},
        {"Name": "resource-type", "Values": ["instance"]},
    ]
    tags = boto3.client("ec2").describe_tags(Filters=filters)["Tags"]
    return {tag["Value"]: tag["ResourceId"] for tag in tags}


@pytest.fixture
def session(team):
    """A session of the team's user."""
    key = boto3.resource("iam").User(team).create_access_key_pair()
    yield boto3.Session(key.id, key.secret)
    key.delete()
