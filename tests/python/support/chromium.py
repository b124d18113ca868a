"""Chromium, driven by Playwright, and accessibility checks."""

import contextlib
import os
import pathlib
import shutil

from axe_playwright_python.sync_playwright import Axe
from playwright.sync_api import expect, sync_playwright

from support.sign_in import Browser
from support.tools import require

# Chromium without its user interface. A page costs half the CPU time of one in the full browser.
PROGRAM = "chromium-headless-shell"
TIMEOUT_MS = 90_000
# If set, the folder that receives a screenshot of every page that is checked.
SCREENSHOTS = os.environ.get("SCREENSHOTS")


@contextlib.contextmanager
def launch_chromium():
    require(PROGRAM)
    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as playwright:
        path = shutil.which(PROGRAM)
        yield playwright.chromium.launch(executable_path=path, args=["--no-sandbox"])


def copy_cookies(source: Browser, context) -> None:
    """Gives a Playwright context the session of `source`."""
    scope = {"domain": "localhost", "path": "/", "secure": True}
    context.add_cookies([{"name": k, "value": v} | scope for k, v in source.cookies.items() if v])


def accessibility_violations(page) -> list[tuple[str, str]]:
    """Returns the serious findings of axe-core, each with the first offending element."""
    found = Axe().run(page).response["violations"]
    return [
        (v["id"], v["nodes"][0]["html"]) for v in found if v["impact"] in ("serious", "critical")
    ]


def save_screenshot(page, name: str) -> None:
    if SCREENSHOTS:
        path = pathlib.Path(SCREENSHOTS, f"{name}.png")
        page.screenshot(path=path, full_page=True, caret="initial")
