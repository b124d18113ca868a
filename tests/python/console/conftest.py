"""Servers that the modules of this folder can share."""

import pytest

from support.chromium import launch_chromium
from support.cluster import dev_cluster, module_cluster
from support.sign_in import ConsoleCluster


@pytest.fixture(scope="package")
def folder_cluster(tidegate):
    with dev_cluster(tidegate, nodes=1, cls=ConsoleCluster) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def shared_cluster(request):
    """Tests use new accounts or unique names, and never move its clock or partition it."""
    with module_cluster(request, "folder_cluster", cls=ConsoleCluster) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def chromium():
    with launch_chromium() as chromium:
        yield chromium
