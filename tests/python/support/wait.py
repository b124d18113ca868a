"""Polling for conditions."""

import time
from collections.abc import Callable
from typing import TypeVar

T = TypeVar("T")


def wait_until(
    condition: Callable[[], T], description: str, timeout: float = 90, interval_max: float = 0.5
) -> T:
    """Calls `condition` until it returns a true value, and returns that value.

    Lower `interval_max` for a condition that holds only intermittently.
    """
    deadline = time.monotonic() + timeout
    interval = 0.02
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out after {timeout} s waiting for: {description}")
        time.sleep(interval)
        interval = min(interval * 2, interval_max)
    return result
