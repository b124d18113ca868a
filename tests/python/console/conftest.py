"""Servers that the modules of this folder can share."""

import pytest

from support.chromium import launch_chromium
from support.cluster import dev_cluster
from support.sign_in import ConsoleCluster


@pytest.fixture(scope="package")
def shared_cluster(tidegate):
    """Tests use new accounts or unique names, and never move its clock or partition it."""
    with dev_cluster(tidegate, cls=ConsoleCluster) as cluster:
        yield cluster


@pytest.fixture(scope="module")
def chromium():
    with launch_chromium() as chromium:
        yield chromium
