"""Floods that once exhausted `serve`. `release/test_caller_cost.py` tries all combinations."""

import pytest

from support.stalls import ADDRESSES, Stall, http1, running_scene


@pytest.fixture(scope="module")
def scene(tidegate, stores):
    with running_scene(tidegate, stores("garage")) as scene:
        yield scene


def test_request_heads_are_charged(scene):
    stalls = []
    # The second head is the largest that is accepted.
    for size in (250_000, 65_000):
        headers = scene.host | {"user-agent": "\xff" * size}
        request = http1("POST", "/?Action=AssumeRoleWithSAML", headers, missing=1)
        stalls.append(Stall(scene.serve.port, request, connections=2_000, addresses=ADDRESSES[:1]))
    scene.check(*stalls)


def test_a_link_counts_against_its_signer(scene):
    link = scene.link("GET", f"/{scene.bucket}/small")
    assert scene.serve.request(None, "GET", link).status == 200
    request = http1("GET", link, scene.host)
    scene.check(
        Stall(
            scene.serve.port,
            request,
            connections=5_100,
            addresses=ADDRESSES[:1],
            awaits_response=True,
        )
    )


def test_unfinished_bodies_leave_room_for_a_user(scene):
    target, stalls = f"/{scene.bucket}?delete", []
    # The small bodies take what is too little for another large one.
    for size in (4 << 20, 128 << 10):
        request = http1("POST", target, scene.host, b" " * size, missing=1)
        stalls.append(
            Stall(scene.serve.port, request, connections=13 * 16, addresses=ADDRESSES[1:14])
        )
    scene.check(*stalls)
