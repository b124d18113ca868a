"""pytest fixtures. A cluster starts when the first test needs it, and is reset for each test."""

import os
import sys

import pytest

from pytest_tidegate.cluster import Clock, Cluster, Network, Propagation


def pytest_addoption(parser):
    parser.addini("tidegate_seed", "Seed file of Tidegate's clusters, relative to the rootdir")


def _start(config, tmp_path_factory, *args: str):
    if seed := config.getini("tidegate_seed"):
        args = (*args, "--seed", str(config.rootpath / seed))
    return Cluster.start(tmp_path_factory.mktemp("tidegate"), *args)


@pytest.fixture(scope="session")
def _tidegate_cluster(pytestconfig, tmp_path_factory):
    with _start(pytestconfig, tmp_path_factory) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def _tidegate_moto_cluster(pytestconfig, tmp_path_factory):
    try:
        from moto.server import ThreadedMotoServer
    except ImportError as error:
        pytest.fail(f"tidegate_gateway needs `pip install 'moto[server]'`: {error}", pytrace=False)
    moto = ThreadedMotoServer("127.0.0.1", port=0, verbose=False)
    moto.start()
    try:
        upstream = "http://{}:{}".format(*moto.get_host_and_port())
        with _start(pytestconfig, tmp_path_factory, "--upstream", upstream) as cluster:
            yield cluster
    finally:
        moto.stop()


@pytest.fixture
def tidegate(request, monkeypatch) -> Cluster:
    """A freshly reset cluster. The environment points AWS clients at it, as the operator."""
    with_moto = "tidegate_gateway" in request.fixturenames
    name = "_tidegate_moto_cluster" if with_moto else "_tidegate_cluster"
    cluster = request.getfixturevalue(name)
    cluster.reset()

    # The developer's own settings could send a test's requests to AWS.
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    files = {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull}
    for name, value in (cluster.environment() | files).items():
        if value is not None:
            monkeypatch.setenv(name, value)
    # `boto3.client` caches credentials in the default session.
    if boto3 := sys.modules.get("boto3"):
        monkeypatch.setattr(boto3, "DEFAULT_SESSION", None)
    return cluster


@pytest.fixture
def tidegate_gateway(tidegate) -> Cluster:
    """The `tidegate` fixture, with a gateway that enforces policies in front of an empty moto."""
    if "gateway" not in tidegate.profile["delayed"]:
        pytest.fail("request tidegate_gateway as an argument, not dynamically", pytrace=False)
    return tidegate


@pytest.fixture
def tidegate_propagation(tidegate) -> Propagation:
    """Delays changes: `set(model)` and `with frozen()`."""
    return Propagation(tidegate)


@pytest.fixture
def tidegate_network(tidegate) -> Network:
    """Disconnects a region: `with partition()`."""
    return Network(tidegate)


@pytest.fixture
def tidegate_clock(tidegate) -> Clock:
    """Moves the cluster's clock: `advance(duration)`."""
    return Clock(tidegate)
