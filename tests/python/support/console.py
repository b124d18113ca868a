"""A page object for the console."""

import itertools

from playwright.sync_api import expect

from support.chromium import (
    SCREENSHOTS,
    TIMEOUT_MS,
    accessibility_violations,
    copy_cookies,
    save_screenshot,
)
from support.cluster import ACCOUNT
from support.sign_in import Browser, ConsoleCluster
from support.wait import wait_until

# axe-core is slow, so successive pages alternate between the color schemes.
SCHEMES = itertools.cycle(("light", "dark"))
# Collects the controls in `unreached`, removes each when it visibly has the focus, and returns
# their number.
WATCH_FOCUS = """() => {
  const controls = 'a[href], button, input, select, textarea, summary, [tabindex="0"]';
  const all = [...document.querySelectorAll(controls)]
    .filter(e => e.checkVisibility() && !e.disabled && (e.type != 'radio' || e.checked));
  const dialog = [...document.querySelectorAll('dialog')].find(e => e.checkVisibility());
  const shows = e => [e, e.parentElement].some(e => getComputedStyle(e).outlineStyle != 'none');
  window.unreached ??= new Set();
  if (!unreached.size)
    all.filter(e => !dialog || dialog.contains(e)).forEach(e => unreached.add(e));
  addEventListener('focusin', event => shows(event.target) && unreached.delete(event.target));
  return all.length;
}"""


class Console:
    """A signed-in browser window. Use it as a context manager: its log must have no errors."""

    def __init__(self, cluster: ConsoleCluster, chromium, user: str, account=ACCOUNT, **options):
        self.errors = []
        context = chromium.new_context(
            base_url=cluster.console_url(),
            viewport={"width": 1440, "height": 900},
            reduced_motion="reduce",
            **options,
        )
        copy_cookies(Browser(cluster).signed_in(user, account=account), context)
        context.set_default_timeout(TIMEOUT_MS)
        self.page = context.new_page()
        self.page.on("console", lambda log: log.type == "error" and self.errors.append(log.text))
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))
        self.page.on("dialog", lambda dialog: self.errors.append(f"a script ran: {dialog.message}"))
        self.page.goto("/")

    def __enter__(self) -> "Console":
        return self

    def __exit__(self, failure, *_) -> None:
        # pytest shows this only if the test fails.
        print(self.page.url, self.page.inner_text("body")[:1500], sep="\n")
        errors = list(self.errors)
        self.page.context.close()
        assert failure or not errors, errors

    def cookies(self) -> dict:
        return {cookie["name"]: cookie["value"] for cookie in self.page.context.cookies()}

    def expect_text(self, text, within: str = "main") -> None:
        expect(self.page.locator(within)).to_contain_text(text)
        assert not self.errors, self.errors

    def reload_until(self, text: str) -> None:
        wait_until(lambda: text in self.page.inner_text("body") or not self.page.reload(), text)

    def check_page(self, name: str) -> None:
        """Checks accessibility, the layout on a phone and a desktop, and keyboard navigation."""
        self.page.emulate_media(color_scheme=next(SCHEMES))
        assert not accessibility_violations(self.page), name
        for width in (390, 1440):
            self.page.set_viewport_size({"width": width, "height": 900})
            assert self.page.evaluate("document.documentElement.scrollWidth") <= width, name
            for scheme in ("dark", "light") if SCREENSHOTS else ():
                self.page.emulate_media(color_scheme=scheme)
                save_screenshot(self.page, f"{name}-{width}-{scheme}")
        assert not self.errors, self.errors
        self.check_tab_order(name)

    def check_tab_order(self, name: str) -> None:
        """Checks that Tab visibly focuses every control of the page, or of its open dialog."""
        for _ in range(3):
            for _ in range(self.page.evaluate(WATCH_FOCUS) + 3):
                self.page.keyboard.press("Tab")
            missed = self.page.evaluate(
                "[...unreached].filter(e => e.isConnected).map(e => e.outerHTML)"
            )
            if not missed:
                return
        raise AssertionError((name, missed))

    def follow(self, *links: str) -> None:
        for link in links:
            with self.page.expect_navigation():
                self.page.get_by_role("link", name=link, exact=True).first.press("Enter")

    def open_form(self, button: str, section: str = "", fields: dict | None = None):
        """Fills in the form of a button by its labels, opening its dialog first if it has one."""
        scope = self.page.locator(f"section:has(> h2:text-is('{section}'))" if section else "main")
        found = scope.get_by_role("button", name=button, exact=True).first
        form = found.locator("xpath=ancestor::form")
        if found.get_attribute("popovertarget"):
            found.press("Enter")
            form = self.page.locator("dialog:visible")
        for label, value in (fields or {}).items():
            field = form.get_by_label(label).first
            (field.select_option if field.locator("option").count() else field.fill)(value)
        return form

    def submit(
        self, button: str, section: str = "", fields: dict | None = None, fails: bool = False
    ) -> None:
        form = self.open_form(button, section, fields)
        with self.page.expect_navigation():
            form.get_by_role("button", name=button, exact=True).press("Enter")
        failures = self.page.locator("#failure").all_inner_texts()
        assert bool(failures) == fails, (button, failures)

    def simulate(self, action: str, resource: str) -> None:
        self.follow("Simulator")
        self.submit("Simulate", fields={"Principal": "ada", "Action": action, "Resource": resource})
