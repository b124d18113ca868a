"""The code blocks of the pages in the group "operations". See support/recipes.py."""

import pytest

from support.recipes import pages_in_group, run_page


@pytest.mark.parametrize("page", pages_in_group("operations"))
def test_page(page, tidegate):
    run_page(page, tidegate)
