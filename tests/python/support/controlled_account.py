"""An account with passwords, for tests of the sign-in and key controls."""

import itertools

from support.callers import Connection, Key
from support.sign_in import PASSWORD, Browser, ConsoleCluster, Page, totp

NUMBERS = itertools.count()
ADMINISTRATOR = "arn:aws:iam::aws:policy/AdministratorAccess"
ENROLL = "Add an authenticator app"
REASON = "Reason for signing in"
MFA_PROMPT = "Multi-factor authentication"


class ControlledAccount:
    """A new account whose root user has `PASSWORD`. Every change waits until n1 has it."""

    def __init__(self, cluster: ConsoleCluster):
        name = f"controlled-{next(NUMBERS)}"
        self.cluster, self.email = cluster, f"{name}@example.com"
        self.id, self.keys = cluster.create_account(name)
        self.connection = Connection(cluster)
        self.iam = cluster.client("iam", path="/read-your-writes", keys=self.keys)
        password = cluster.folder / "password"
        password.write_text(PASSWORD + "\n")
        self.tidegate("sign-in", "root-password", password)

    def tidegate(self, *args):
        """Runs the CLI as the root user."""
        profile, text = (
            self.cluster.folder / f"{self.id}.toml",
            self.cluster.profile_path.read_text(),
        )
        for operator, own in zip(self.cluster.keys, self.keys):
            text = text.replace(operator, own)
        profile.touch(0o600)
        profile.write_text(text)
        return self.cluster.tidegate_json(*args, env={"TIDEGATE_PROFILE": str(profile)})

    def set_controls(self, **update) -> None:
        self.connection.caller(Key(*self.keys)).call_ok("ControlService/SetControls", update=update)
        self.connection.sync()

    def grant_exception(self, control: str, user: str, days: int, approver=None) -> None:
        """An empty `user` is the root user. `approver` is a key, by default the root user's."""
        self.connection.caller(Key(*(approver or self.keys))).call_ok(
            "ControlService/CreateControlException",
            control=control,
            user_name=user,
            root=not user,
            duration=f"{days * 86400}s",
            reason="migration",
        )
        self.connection.sync()

    def create_user(self, name: str, **login) -> str:
        """Creates an administrator who has `PASSWORD`, and returns the name."""
        self.iam.create_user(UserName=name)
        self.iam.attach_user_policy(UserName=name, PolicyArn=ADMINISTRATOR)
        self.iam.create_login_profile(UserName=name, Password=PASSWORD, **login)
        return name

    def create_key(self, name: str) -> tuple[str, str]:
        key = self.iam.create_access_key(UserName=name)["AccessKey"]
        return key["AccessKeyId"], key["SecretAccessKey"]

    def begin(self, name: str, password: str = PASSWORD) -> tuple[Browser, Page]:
        """Submits a password in a new browser, as the root user if `name` is an email address."""
        browser = Browser(self.cluster)
        return browser, browser.sign_in(name, password, account=self.id)

    def enroll(self, browser: Browser, page: Page) -> Page:
        """Submits the enrollment form with the right code."""
        assert page.heading == ENROLL, page
        code = totp(page.codes[0], self.cluster.now())
        return browser.send("/signin/enroll", page.hidden | {"code": code})

    def records(self, event: str) -> list[dict]:
        return self.tidegate("audit", "search", "--event", event, "--limit", "1000")["Records"]
