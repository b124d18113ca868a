"""pytest fixtures. A cluster starts when the first test needs it, and is reset between tests."""

import contextlib
import os
import pathlib
import sys
from collections.abc import Generator

import pytest

from pytest_tidegate.cluster import Clock, Cluster, Network, Propagation, TidegateError
from pytest_tidegate.isolation import away_from_aws, mentions_fixtures, refusing_requests

_GATEWAY = pytest.StashKey[Cluster]()
_COLLECTION = pytest.StashKey[contextlib.ExitStack]()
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


def _isolate_collection(config: pytest.Config) -> None:
    """A client keeps the credentials that it finds when its module is imported."""
    if _COLLECTION not in config.stash:
        stack = config.stash[_COLLECTION] = contextlib.ExitStack()
        config.add_cleanup(stack.close)
        if mentions_fixtures(config):
            stack.enter_context(away_from_aws())


def pytest_load_initial_conftests(early_config: pytest.Config) -> None:
    _isolate_collection(early_config)


@pytest.hookimpl(tryfirst=True)
def pytest_sessionstart(session: pytest.Session) -> None:
    """pytest-xdist's controller collects nothing, and its workers inherit its settings."""
    if session.config.pluginmanager.has_plugin("dsession"):
        session.config.stash[_COLLECTION].close()


@pytest.hookimpl(wrapper=True)
def pytest_runtestloop(session: pytest.Session) -> Generator[None, object, object]:
    """Gives the tests that use no fixture their own settings back."""
    session.config.stash[_COLLECTION].close()
    return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Also covers a test's other fixtures, which can run before the cluster's."""
    uses_cluster = "_tidegate_clusters" in getattr(item, "fixturenames", ())
    with away_from_aws() if uses_cluster else contextlib.nullcontext():
        return (yield)


def pytest_configure(config):
    # The earlier hook is not called if a conftest.py loads this plugin.
    _isolate_collection(config)
    description = "add services to this test's tidegate_gateway, or set its mode or nodes"
    config.addinivalue_line(
        "markers", f"tidegate(services=[], audit_only=None, nodes=None): {description}"
    )


def _printable(line: str) -> str:
    """A resource's name can contain terminal escape sequences."""
    return line if line.isprintable() else repr(line)


def _describe_finding(finding: dict) -> list[str]:
    reference = " -> ".join(filter(None, [finding["source"], finding["target"]]))
    return [f"{finding['kind']}: {reference}", f"  {finding['message']}"]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, object, object]:
    """Fails a test that has passed although its deployment may not work on AWS."""
    result = yield
    cluster = item.stash.get(_GATEWAY, None)
    if cluster and (overlooked := cluster.overlooked()):
        lines = [_printable(line) for found in overlooked for line in _describe_finding(found)]
        advice = "If the test expects this, assert on findings() or not_checked()."
        pytest.fail("\n".join([*lines, advice]), pytrace=False)
    return result


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item, call):
    """Adds the denials and findings to the report of a failed test."""
    report = yield
    if report.failed and (cluster := item.stash.get(_GATEWAY, None)):
        for title, read, describe in [
            ("Tidegate denials", cluster.denials, lambda denial: [denial["message"]]),
            ("Tidegate findings", cluster.findings, _describe_finding),
        ]:
            try:
                lines = [line for entry in read() for line in describe(entry)]
            except (TidegateError, OSError, ValueError) as error:
                lines = [f"unavailable: {error}"]
            if lines:
                report.sections.append((title, "\n".join(map(_printable, lines))))
    return report


def _gateway_options(item) -> tuple[str, ...]:
    """Returns the options of `tidegate dev` that the configuration and a test's markers select."""
    services = set(item.config.getini("tidegate_services"))
    audit_only = item.config.getini("tidegate_audit_only")
    nodes = 5 if {"tidegate_network", "tidegate_propagation"} & set(item.fixturenames) else None
    # The marker that is closest to the test comes last, and takes precedence.
    for marker in reversed(list(item.iter_markers("tidegate"))):
        more = marker.kwargs.get("services", [])
        if marker.args or marker.kwargs.keys() - {"services", "audit_only", "nodes"}:
            pytest.fail(
                "the tidegate marker takes only services, audit_only and nodes", pytrace=False
            )
        services.update(more.split() if isinstance(more, str) else more)
        nodes = marker.kwargs.get("nodes") or nodes
        if marker.kwargs.get("audit_only") is not None:
            audit_only = marker.kwargs["audit_only"]
    options = [f"--enable-service={name}" for name in sorted(services)]
    options = ["--enable-all-services"] if "all" in services else options
    if nodes and not any(arg.startswith("--nodes") for arg in item.config.getini("tidegate_args")):
        options.append(f"--nodes={nodes}")
    return ("--mock", *options, "--audit-only") if audit_only else ("--mock", *options)


def _forget_default_session(monkeypatch) -> None:
    """`boto3.client` caches credentials in the default session."""
    if boto3 := sys.modules.get("boto3"):
        monkeypatch.setattr(boto3, "DEFAULT_SESSION", None)


def _use_metadata_service(patch, cluster: Cluster, url: str) -> None:
    for variable in _CREDENTIALS:
        patch.delenv(variable)
    patch.setenv("AWS_CONFIG_FILE", f"{cluster.environment()['AWS_CONFIG_FILE']}-imds")
    patch.setenv("AWS_EC2_METADATA_SERVICE_ENDPOINT", url)
    patch.setenv("AWS_EC2_METADATA_DISABLED", "false")
    patch.setenv("AWS_METADATA_SERVICE_TIMEOUT", "30")


def _with_regions(cluster: Cluster) -> Cluster:
    if cluster.region == cluster.home_region:
        message = "this fixture needs five nodes: request it as an argument, without --nodes 1"
        pytest.fail(message, pytrace=False)
    return cluster


@pytest.fixture(scope="session")
def _tidegate_clusters(pytestconfig, tmp_path_factory):
    """A function that returns an empty cluster for a set of options."""
    common = list(pytestconfig.getini("tidegate_args"))
    if seed := pytestconfig.getini("tidegate_seed"):
        common += ["--seed", str(pytestconfig.rootpath / seed)]
    clusters = {}

    # `tidegate dev races` sees only the requests to its own cluster.
    races = os.environ.get("TIDEGATE_RACES") and os.environ["TIDEGATE_PROFILE"]

    def empty_cluster(*options: str) -> Cluster:
        options = () if races else options
        if options in clusters:
            clusters[options].reset()
        elif races:
            clusters[options] = Cluster(pathlib.Path(races).parent)
        else:
            directory = tmp_path_factory.mktemp("tidegate")
            clusters[options] = running.enter_context(Cluster.start(directory, *options, *common))
        return clusters[options]

    with contextlib.ExitStack() as running:
        yield empty_cluster


@pytest.fixture
def _tidegate_isolation() -> Generator[None, None, None]:
    """Covers a test that requests its cluster dynamically."""
    with refusing_requests():
        yield


@pytest.fixture
def tidegate(request, monkeypatch, _tidegate_clusters, _tidegate_isolation) -> Cluster:
    """An empty cluster. The environment points AWS clients at it, as the operator."""
    if "tidegate_gateway" in request.fixturenames:
        cluster = request.node.stash[_GATEWAY] = _tidegate_clusters(*_gateway_options(request.node))
    else:
        cluster = _tidegate_clusters()

    # The developer's own settings could send a test's requests to AWS.
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        monkeypatch.delenv(name)
    # A cluster with a gateway has its own files.
    files = {"AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull}
    for name, value in (files | cluster.environment()).items():
        if value is None:
            monkeypatch.delenv(name, raising=False)
        else:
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
    """`with tidegate_role(name, service=None) as session` points AWS clients at a role's session.

    With `imds=True`, `name` is an EC2 instance, and clients use its metadata service.
    """

    @contextlib.contextmanager
    def assume(name: str, service: str | None = None, imds: bool = False):
        import boto3

        credentials = tidegate.credentials(name, service, imds)
        with pytest.MonkeyPatch.context() as patch:
            for variable, member in _CREDENTIALS.items():
                patch.setenv(variable, credentials[member])
            if region := credentials["Region"]:
                patch.setenv("AWS_REGION", region)
                patch.setenv("AWS_DEFAULT_REGION", region)
            _forget_default_session(patch)
            if imds:
                _use_metadata_service(patch, tidegate, credentials["MetadataEndpoint"])
            session = boto3.Session(*map(os.environ.get, _CREDENTIALS), region)
            # After the block, the session would find the root user's credentials instead.
            session.get_credentials()
            yield session

    return assume


@pytest.fixture
def tidegate_propagation(tidegate) -> Propagation:
    """Delays changes: `set(model)` and `with frozen()`."""
    return Propagation(_with_regions(tidegate))


@pytest.fixture
def tidegate_network(tidegate) -> Network:
    """Disconnects a region: `with partition()`."""
    return Network(_with_regions(tidegate))


@pytest.fixture
def tidegate_clock(tidegate) -> Clock:
    """Moves the cluster's clock: `advance(duration)`."""
    return Clock(tidegate)
