"""Every client library with real names, addresses and proxy settings.

The drivers run in a private network, in which relays lead to n1.
"""

import contextlib
import select
import time

import pytest

from support import drivers
from support.client_network import IPV6, SOURCE, client_network
from support.clients import PATIENT, READ, assert_retryable
from support.faulty_node import Relay

# The certificate of n1 has this name.
NAME = "n1.dev.tidegate"
PORT = 7401
URL = f"https://{NAME}:{PORT}"
A, B, C, D = (f"192.0.2.{n}" for n in (1, 2, 3, 4))
PROXY_PORT = 3128
PROXY_VARIABLES = ["grpc_proxy", "https_proxy", "HTTPS_PROXY", "http_proxy", "all_proxy"]
# Far above the time that recovery takes, and below the 30 seconds for which gRPC caches a name.
RECOVERY = {"timeout_ms": 15_000}


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    with client_network(tmp_path_factory.mktemp("network")) as opened:
        yield opened


@pytest.fixture(scope="module", params=drivers.ALL)
def command(request, network, tmp_path_factory):
    return [*network.enter, *drivers.build(request.param, tmp_path_factory.mktemp(request.param))]


@pytest.fixture(scope="module")
def env(cluster):
    variables = drivers.client_environment(cluster, cluster.service_keys)
    return {name: value for name, value in variables.items() if "proxy" not in name.lower()}


@pytest.fixture(scope="module")
def driver(command, env):
    with drivers.running(command, env) as running:
        yield running


@pytest.fixture
def serve(cluster, network):
    """Returns a function that makes the node reachable at an address."""
    for address in A, B, C, D:
        network.assign(address)
    with contextlib.ExitStack() as stack:

        def at(address: str, port: int = PORT) -> Relay:
            relay = Relay(*cluster.urls("n1"), lambda: network.listen(address, port))
            return stack.enter_context(contextlib.closing(relay))

        yield at


def decide(driver, op: str, **options) -> None:
    """Expects an allow, from the stream with `concurrent` or from a unary call with `batch`."""
    (result,) = driver.ok(op, requests=[READ], **options)["results"]
    assert result.get("allowed"), result


def assert_reaches(driver, url: str, **options) -> None:
    for op in "concurrent", "batch":
        driver.ok("open", endpoints=[url])
        decide(driver, op, **options)


@pytest.mark.parametrize(
    ("host", "address"),
    [
        (f"{NAME}:{PORT}", IPV6),
        (f"[::1]:{PORT}", "::1"),
        (f"[0:0::1]:{PORT}", "::1"),
        (f"{NAME.upper()}:{PORT}", A),
        (f"{NAME}.:{PORT}", A),
        (NAME, A),
        (f"{NAME}:443", A),
        ("[::1]", "::1"),
        ("[::1]:443", "::1"),
    ],
)
def test_reaches_every_form_of_endpoint(driver, network, serve, host, address):
    network.names[NAME] = [address]
    serve(address, PORT if host.endswith(str(PORT)) else 443)
    assert_reaches(driver, f"https://{host}", **RECOVERY)


@pytest.mark.parametrize("first", [A, IPV6])
def test_skips_an_address_that_refuses(driver, network, serve, first):
    network.names[NAME] = [first, B]
    serve(B)
    assert_reaches(driver, URL, **RECOVERY)


@pytest.mark.parametrize(
    ("silent", "options"),
    [([A], RECOVERY), pytest.param([A, B, C], {}, marks=pytest.mark.timing)],
    ids=["one", "three within the default deadline"],
)
def test_skips_silent_addresses(driver, network, serve, silent, options):
    network.names[NAME] = [*silent, D]
    for address in silent:
        network.silence(address)
    serve(D)
    assert_reaches(driver, URL, **options)


@pytest.mark.parametrize(
    ("old", "op"),
    [
        ("refuses", "concurrent"),
        ("refuses", "batch"),
        # Each of these waits for a keepalive to time out.
        pytest.param("is silent", "concurrent", marks=pytest.mark.timing),
        pytest.param("is silent", "batch", marks=pytest.mark.timing),
    ],
)
def test_follows_a_name_to_its_new_address(driver, network, serve, old, op):
    network.names[NAME] = [A]
    first = serve(A)
    serve(B)
    driver.ok("open", endpoints=[URL])
    decide(driver, op, **PATIENT)
    network.names[NAME] = [B]
    if old == "refuses":
        with first.refusing():
            decide(driver, op, **RECOVERY)
    else:
        network.silence(A)
        # Only the default deadline: docs/reference/failures.md promises it.
        decide(driver, op)


@pytest.mark.timing
def test_recovers_as_soon_as_a_name_resolves_again(driver, network, serve):
    """Kubernetes removes the name of a pod while it restarts."""
    network.names[NAME] = []
    serve(A)
    driver.ok("open", endpoints=[URL])
    # By then, gRPC's own pause between lookups is longer than the deadline below.
    end = time.monotonic() + 11
    while time.monotonic() < end:
        assert_retryable(driver.call("batch", requests=[READ], timeout_ms=500))
    network.names[NAME] = [A]
    decide(driver, "batch", timeout_ms=3_000)


def test_ignores_proxy_variables(command, env, network, serve):
    network.names[NAME] = [A]
    serve(A)
    variables = dict.fromkeys(PROXY_VARIABLES, f"http://{SOURCE}:{PROXY_PORT}")
    with network.listen(SOURCE, PROXY_PORT) as proxy:
        with drivers.running(command, env | variables) as driver:
            assert_reaches(driver, URL, **RECOVERY)
        assert not select.select([proxy], [], [], 0)[0]
