"""Change sets and watches through the Python library, for the callers of `support.callers`."""

import time

import pytest
from botocore.credentials import Credentials
from tidegate import (
    AppliedChangeSet,
    Change,
    Changes,
    Client,
    Reset,
    Step,
    TidegateError,
    Watch,
)

from support.callers import TIMEOUT_SECONDS, Caller
from support.cluster import HOME_REGION


def step(operation: str, **parameters) -> Step:
    return Step(operation, parameters)


def library(caller: Caller, node: str = "n1") -> Client:
    """Returns a client of one node, which sees the earlier writes on the caller's connection."""
    cluster, key = caller.connection.cluster, caller.key
    client = Client(
        cluster.endpoint(node)["address"],
        credentials=Credentials(key.id, key.secret, key.token),
        region=HOME_REGION,
        ca_bundle=cluster.profile["ca"],
        timeout=TIMEOUT_SECONDS,
    )
    client.observe(",".join(caller.connection.token_headers().values()))
    return client


def apply(caller: Caller, *steps: Step, **options) -> AppliedChangeSet:
    """Applies a change set at n1, which then serves it to the caller's connection."""
    with library(caller) as client:
        return client.apply_change_set(steps, timeout=TIMEOUT_SECONDS, **options)


def rejection(caller: Caller, *steps: Step, **options) -> TidegateError:
    with pytest.raises(TidegateError) as caught:
        apply(caller, *steps, **options)
    assert not caught.value.outcome_unknown, caught.value
    return caught.value


def read_until(watch: Watch, arn: str) -> dict[str, Change]:
    """Reads up to the checkpoint after `arn`, and returns the last change of each ARN."""
    changes, deadline = {}, time.monotonic() + TIMEOUT_SECONDS
    for event in watch:
        assert not isinstance(event, Reset), event
        assert time.monotonic() < deadline, f"{arn} is not among {list(changes)}"
        if isinstance(event, Changes):
            changes |= {change.arn: change for change in event.changes}
        elif arn in changes:
            return changes
    raise AssertionError("the watch is closed")
