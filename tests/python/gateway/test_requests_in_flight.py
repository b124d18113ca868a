"""Requests that are on their way to the store while another gateway deletes their bucket."""

import concurrent.futures
import signal
import threading

import pytest

from support.faulty_store import faulty_store
from support.gateway import on_stores, running_gateway
from support.wait import wait_until


@pytest.fixture(scope="module")
def delayed(gateway):
    """A second gateway for the same store. Its `store` is a proxy that can delay requests."""
    with (
        faulty_store(gateway.store) as proxy,
        running_gateway(gateway.cluster, proxy, "--upstream-kind", proxy.kind) as delayed,
    ):
        yield delayed


def send(gateway, who, method: str, path: str, body=b"") -> int | str:
    """Returns the error code, or else the status."""
    response = gateway.request(who, method, f"/{path}", body=body)
    return response.code or response.status


@on_stores("minio")
@pytest.mark.parametrize(("method", "key"), [("PUT", "/key"), ("DELETE", "")])
def test_a_name_stays_reserved_until_the_store_has_responded(
    gateway, delayed, tenant, other_tenant, method, key
):
    ada, bob, results = tenant.root, other_tenant.root, []
    bucket = gateway.create_bucket(ada)

    def change_hands():
        results.append(send(gateway, ada, "DELETE", bucket))
        results.append(send(gateway, bob, "PUT", bucket))

    delayed.store.once("before", method, bucket + key, change_hands)
    send(delayed, ada, method, bucket + key)
    assert results == [204, "OperationAborted"]
    wait_until(lambda: send(gateway, bob, "PUT", bucket) == 200, "the name is free")
    assert gateway.store.keys(bucket) == []


@on_stores("minio")
def test_a_gateway_that_was_paused_does_not_return_the_next_owners_object(
    gateway, delayed, tenant, other_tenant
):
    ada, bob, results = tenant.root, other_tenant.root, []
    bucket = gateway.create_bucket(ada)

    def change_hands():
        delayed.process.send_signal(signal.SIGSTOP)
        try:
            results.append(send(gateway, ada, "DELETE", bucket))
            results.append(send(gateway, bob, "PUT", bucket))
            results.append(send(gateway, bob, "PUT", f"{bucket}/key", b"secret"))
        finally:
            delayed.process.send_signal(signal.SIGCONT)

    delayed.store.once("before", "GET", f"{bucket}/key", change_hands)
    assert send(delayed, ada, "GET", f"{bucket}/key") == "NoSuchBucket"
    assert results == [204, 200, 200]


@on_stores("minio")
def test_a_gateway_that_was_paused_does_not_read_a_bucket_that_was_created_again(
    gateway, delayed, tenant, other_tenant
):
    ada, bob, results = tenant.root, other_tenant.root, []
    bucket = gateway.create_bucket(ada)

    def create_again():
        delayed.process.send_signal(signal.SIGSTOP)
        try:
            # The name's detour through another account outlasts the request's lease.
            for who, method in (ada, "DELETE"), (bob, "PUT"), (bob, "DELETE"), (ada, "PUT"):
                results.append(send(gateway, who, method, bucket))
            results.append(send(gateway, ada, "PUT", f"{bucket}/key", b"secret"))
        finally:
            delayed.process.send_signal(signal.SIGCONT)

    delayed.store.once("before", "GET", f"{bucket}/key", create_again)
    assert send(delayed, ada, "GET", f"{bucket}/key") == "NoSuchBucket"
    assert results == [204, 200, 204, 200, 200]


@on_stores("seaweedfs")
def test_no_upload_succeeds_that_is_deleted_with_its_bucket(gateway, delayed, tenant):
    ada, results = tenant.root, []
    bucket = gateway.create_bucket(ada)
    arrived, is_found_empty = threading.Event(), threading.Event()

    def delay_upload():
        arrived.set()
        is_found_empty.wait(60)

    delayed.store.once("before", "PUT", f"{bucket}/early", delay_upload)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        early = pool.submit(send, delayed, ada, "PUT", f"{bucket}/early", b"data")
        assert arrived.wait(60)

        def finish_uploads():
            is_found_empty.set()
            results.append(early.result())
            results.append(send(gateway, ada, "PUT", f"{bucket}/late", b"data"))

        delayed.store.once("before", "DELETE", bucket, finish_uploads)
        assert send(delayed, ada, "DELETE", bucket) == 204
    assert results == ["OperationAborted"] * 2

    assert send(gateway, ada, "PUT", bucket) == 200
    assert send(gateway, ada, "PUT", f"{bucket}/key", b"data") == 200
    assert send(gateway, ada, "DELETE", bucket) == "BucketNotEmpty"
    assert send(gateway, ada, "PUT", f"{bucket}/key", b"data") == 200
