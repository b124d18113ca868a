import functools

import pytest

from support.analysis import run_policy


@pytest.fixture
def analyze(tidegate, tmp_path):
    """Runs `tidegate policy` in the test's temporary folder."""
    return functools.partial(run_policy, tidegate, tmp_path)
