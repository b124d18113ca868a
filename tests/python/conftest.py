"""Fixtures and hooks shared by all suites."""

import gc
import os
import pathlib

import pytest

# Must precede the first import from `support`, so that its assertions report their values.
pytest.register_assert_rewrite("support")

from support.cluster import RUNNING, module_cluster  # noqa: E402
from support.tools import REPOSITORY, isolate_environment  # noqa: E402


def pytest_configure():
    isolate_environment()


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Keeps the garbage collector from scanning the modules and tests, which live until the end."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()


def fail_if_skipped_in_ci(report) -> None:
    if report.skipped and os.environ.get("CI"):
        reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else report.longrepr
        report.outcome = "failed"
        report.longrepr = f"skipping is not allowed when CI is set: {reason}"


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report():
    report = yield
    fail_if_skipped_in_ci(report)
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport():
    report = yield
    if report.failed:
        for running in RUNNING:
            report.sections.append((f"end of {running.log}", running.log_tail()))
    fail_if_skipped_in_ci(report)
    return report


@pytest.fixture(scope="session")
def tidegate() -> str:
    """The absolute path of the binary under test."""
    target = REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target")
    path = pathlib.Path(os.environ.get("TIDEGATE") or target / "debug/tidegate").absolute()
    if not path.is_file():
        pytest.fail(f"{path} does not exist: run `cargo demo`, or set TIDEGATE", pytrace=False)
    return str(path)


@pytest.fixture(scope="session")
def protos() -> pathlib.Path:
    """The root of the Protocol Buffers definitions."""
    return REPOSITORY / "proto"


@pytest.fixture(scope="module")
def cluster(request):
    """The cluster of one module. It has one node unless the module is marked `replicated`."""
    with module_cluster(request) as started:
        yield started


@pytest.fixture(scope="module")
def memory_cluster(request):
    """Like `cluster`, but it keeps its state in memory and can be reset."""
    with module_cluster(request, args=["--in-memory"]) as started:
        yield started


@pytest.fixture
def empty_cluster(request):
    """A cluster without any state from earlier tests. Mark a test `replicated` to get five nodes."""
    if request.node.get_closest_marker("replicated"):
        # Five nodes take as long to reset as to start, and would use CPU between the tests.
        with module_cluster(request, args=["--in-memory"]) as started:
            yield started
    else:
        shared = request.getfixturevalue("memory_cluster")
        shared.reset()
        yield shared
