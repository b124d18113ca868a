"""A page object for the sign-in pages."""

from playwright.sync_api import expect

from support.chromium import SCREENSHOTS, TIMEOUT_MS, accessibility_violations, save_screenshot
from support.cluster import ACCOUNT
from support.sign_in import NEW_PASSWORD, Browser, ConsoleCluster, Page


class SignInWindow:
    """A browser window with a virtual WebAuthn authenticator."""

    def __init__(self, cluster: ConsoleCluster, chromium):
        self.cluster, self.errors = cluster, []
        self.page = page = chromium.new_page(viewport={"width": 1280, "height": 800})
        page.set_default_timeout(TIMEOUT_MS)
        page.on(
            "console",
            lambda log: (
                log.type == "error" and "//localhost" in page.url and self.errors.append(log.text)
            ),
        )
        page.on("pageerror", lambda error: self.errors.append(str(error)))
        self.devtools = page.context.new_cdp_session(page)
        self.devtools.send("WebAuthn.enable")
        options = {
            "protocol": "ctap2",
            "transport": "internal",
            "hasResidentKey": True,
            "hasUserVerification": True,
            "isUserVerified": True,
        }
        self.authenticator = self.devtools.send(
            "WebAuthn.addVirtualAuthenticator", {"options": options}
        )

    def expect_heading(self, heading: str, name: str = "", status: int = 0) -> None:
        """Waits for a page. The only error in the browser's log may be the HTTP `status`.

        A page that is given a `name` is also checked for accessibility in both color schemes.
        """
        try:
            expect(self.page.locator("h1")).to_contain_text(heading)
        except AssertionError as error:
            raise AssertionError(
                (self.page.url, self.page.inner_text("body"), self.errors)
            ) from error
        self.page.wait_for_load_state()
        for scheme in ("dark", "light") if name else ():
            self.page.emulate_media(color_scheme=scheme)
            assert not accessibility_violations(self.page), name
            for width in (390, 1280) if SCREENSHOTS else ():
                self.page.set_viewport_size({"width": width, "height": 800})
                save_screenshot(self.page, f"{name}-{width}-{scheme}")
        assert all(f"status of {status} " in error for error in self.errors), self.errors
        self.errors.clear()

    def press(self, name: str, within=None, **fields: str) -> None:
        for field, value in fields.items():
            self.page.fill(f"input[name={field}]:visible", value)
        within = within or self.page
        with self.page.expect_navigation():
            within.get_by_role("button", name=name).or_(
                within.get_by_role("link", name=name)
            ).first.click()

    def confirm(self, name: str, **fields: str) -> None:
        """Opens a dialog of the console and confirms it."""
        self.page.get_by_role("button", name=name).first.click()
        self.press(name, self.page.locator("dialog:visible"), **fields)

    def http_client(self) -> Browser:
        """Returns an HTTP client with the cookies of this window."""
        return Browser(
            self.cluster,
            "n4",
            {cookie["name"]: cookie["value"] for cookie in self.page.context.cookies()},
        )

    def submit_password(self, password: str = NEW_PASSWORD) -> None:
        self.press("Continue", account=ACCOUNT, user="ada", password=password)

    def hidden_fields(self) -> dict:
        return Page(200, None, self.page.content()).hidden
