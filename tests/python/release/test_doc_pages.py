"""Runs the `RELEASE_PAGES` and all pages with `release` blocks in full. See support/recipes.py."""

import pytest

from support.recipes import RELEASE_TIMEOUT_SECONDS, pages, run_page

# These pages build and run the simulator.
SOAK_PAGES = {"docs/reference/performance.md"}
PAGES = [
    pytest.param(page, marks=[pytest.mark.soak] if page in SOAK_PAGES else [])
    for page in pages(release=True)
]


@pytest.mark.timeout(RELEASE_TIMEOUT_SECONDS + 100)
@pytest.mark.parametrize("page", PAGES)
def test_page(page, tidegate):
    run_page(page, tidegate, release=True)
