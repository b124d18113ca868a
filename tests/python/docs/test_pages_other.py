"""The code blocks of the pages in the group "other". See support/recipes.py."""

import pytest

from support.recipes import pages_in_group, run_page


@pytest.mark.parametrize("page", pages_in_group("other"))
def test_page(page, tidegate):
    run_page(page, tidegate)
