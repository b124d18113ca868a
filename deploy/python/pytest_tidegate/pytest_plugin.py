"""pytest fixtures. A cluster starts when the first test needs it, and is reset for each test."""

import contextlib
import functools
import logging
import os
import re
import sys

import pytest

from pytest_tidegate.cluster import Clock, Cluster, Network, Propagation, TidegateError

_GATEWAY = pytest.StashKey[Cluster]()
_CREDENTIALS = {
    "AWS_ACCESS_KEY_ID": "AccessKeyId",
    "AWS_SECRET_ACCESS_KEY": "SecretAccessKey",
    "AWS_SESSION_TOKEN": "SessionToken",
}


def pytest_addoption(parser):
    parser.addini("tidegate_seed", "Seed file of Tidegate's clusters, relative to the rootdir")
    parser.addini("tidegate_args", "Further arguments of `tidegate dev`", "args")
    parser.addini("tidegate_services", "Further services of Tidegate's gateway, or all", "args")
    parser.addini("tidegate_audit_only", "Forward the requests that a policy denies", "bool", False)


def pytest_configure(config):
    description = "add services to this test's tidegate_gateway, or set its audit-only mode"
    config.addinivalue_line("markers", f"tidegate(services=[], audit_only=None): {description}")


def _describe_denial(denial: dict) -> str:
    who = denial["principal"] or "anonymous"
    if denial["resource"] is None:
        return f"{who}: {denial['action']}: {denial['error']}"
    reason = "a policy denies it" if denial["effect"] == "explicit_deny" else "no policy allows it"
    # The error names the type of policy to change, but it can be about another of the permissions.
    about = f'{re.escape(denial["action"])} on resource: "?{re.escape(denial["resource"])}"?'
    if cause := re.search(f"{about} (?:because|with) (.+)", denial["error"] or "", re.IGNORECASE):
        reason = cause[1]
    mode = "; forwarded in audit-only mode" if denial["outcome"] == "audit_only" else ""
    return f"{who}: {denial['action']} on {denial['resource']} ({reason}{mode})"


def _describe_finding(finding: dict) -> list[str]:
    reference = " -> ".join(filter(None, [finding["source"], finding["target"]]))
    return [f"{finding['kind']}: {reference}", f"  {finding['message']}"]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """Adds the denials and findings to the report of a failed test."""
    report = yield
    if report.failed and (cluster := item.stash.get(_GATEWAY, None)):
        for title, read, describe in [
            ("Tidegate denials", cluster.denials, lambda denial: [_describe_denial(denial)]),
            ("Tidegate findings", cluster.findings, _describe_finding),
        ]:
            try:
                lines = [line for entry in read() for line in describe(entry)]
            except (TidegateError, OSError, ValueError) as error:
                lines = [f"unavailable: {error}"]
            if lines:
                # A resource's name can contain terminal escape sequences.
                lines = [line if line.isprintable() else repr(line) for line in lines]
                report.sections.append((title, "\n".join(lines)))
    return report


def _gateway_options(item) -> tuple[str, ...]:
    """Returns the options of `tidegate dev` that the configuration and a test's markers select."""
    services = set(item.config.getini("tidegate_services"))
    audit_only = item.config.getini("tidegate_audit_only")
    # The marker that is closest to the test comes last, and takes precedence.
    for marker in reversed(list(item.iter_markers("tidegate"))):
        more = marker.kwargs.get("services", [])
        if marker.args or marker.kwargs.keys() - {"services", "audit_only"}:
            pytest.fail("the tidegate marker takes only services= and audit_only=", pytrace=False)
        services.update(more.split() if isinstance(more, str) else more)
        if marker.kwargs.get("audit_only") is not None:
            audit_only = marker.kwargs["audit_only"]
    options = [f"--enable-service={name}" for name in sorted(services)]
    options = ["--enable-all-services"] if "all" in services else options
    return (*options, "--audit-only") if audit_only else tuple(options)


def _forget_default_session(monkeypatch) -> None:
    """`boto3.client` caches credentials in the default session."""
    if boto3 := sys.modules.get("boto3"):
        monkeypatch.setattr(boto3, "DEFAULT_SESSION", None)


def _start(config, tmp_path_factory, *args: str):
    args = (*args, *config.getini("tidegate_args"))
    if seed := config.getini("tidegate_seed"):
        args = (*args, "--seed", str(config.rootpath / seed))
    return Cluster.start(tmp_path_factory.mktemp("tidegate"), *args)


@pytest.fixture(scope="session")
def _tidegate_cluster(pytestconfig, tmp_path_factory):
    with _start(pytestconfig, tmp_path_factory) as cluster:
        yield cluster


@pytest.fixture(scope="session")
def _tidegate_moto_clusters(pytestconfig, tmp_path_factory):
    """A function that returns the cluster for a set of gateway options. They share one moto."""
    try:
        from moto.server import ThreadedMotoServer
    except ImportError as error:
        pytest.fail(f"tidegate_gateway needs `pip install 'moto[server]'`: {error}", pytrace=False)
    # moto's server logs each request, which would bury the denials in a failed test's report.
    if (logger := logging.getLogger("werkzeug")).level == logging.NOTSET:
        logger.setLevel(logging.WARNING)
    moto = ThreadedMotoServer("127.0.0.1", port=0, verbose=False)
    moto.start()
    try:
        upstream = "http://{}:{}".format(*moto.get_host_and_port())
        start = functools.partial(_start, pytestconfig, tmp_path_factory, "--upstream", upstream)
        with contextlib.ExitStack() as clusters:
            yield functools.cache(lambda *options: clusters.enter_context(start(*options)))
    finally:
        moto.stop()


@pytest.fixture
def tidegate(request, monkeypatch) -> Cluster:
    """A freshly reset cluster. The environment points AWS clients at it, as the operator."""
    if "tidegate_gateway" in request.fixturenames:
        options = _gateway_options(request.node)
        cluster = request.getfixturevalue("_tidegate_moto_clusters")(*options)
        cluster.reset()
        request.node.stash[_GATEWAY] = cluster
    else:
        cluster = request.getfixturevalue("_tidegate_cluster")
        cluster.reset()

    # The developer's own settings could send a test's requests to AWS.
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    files = {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull}
    for name, value in (cluster.environment() | files).items():
        if value is not None:
            monkeypatch.setenv(name, value)
    _forget_default_session(monkeypatch)
    return cluster


@pytest.fixture
def tidegate_gateway(tidegate) -> Cluster:
    """The `tidegate` fixture, with a gateway that enforces policies in front of an empty moto."""
    if "gateway" not in tidegate.profile["endpoints"][-1]:
        pytest.fail("request tidegate_gateway as an argument, not dynamically", pytrace=False)
    return tidegate


@pytest.fixture
def tidegate_role(tidegate):
    """`with tidegate_role(name, service=None) as session` points AWS clients at a role's session."""

    @contextlib.contextmanager
    def assume(name: str, service: str | None = None):
        import boto3

        credentials = tidegate.credentials(name, service)
        with pytest.MonkeyPatch.context() as patch:
            for variable, member in _CREDENTIALS.items():
                patch.setenv(variable, credentials[member])
            _forget_default_session(patch)
            yield boto3.Session(*(credentials[member] for member in _CREDENTIALS.values()))

    return assume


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
