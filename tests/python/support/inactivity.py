"""An account with the inactivity control, on a cluster whose clock the tests advance."""

import itertools

from support.callers import Caller, Connection, Key
from support.sign_in import ConsoleCluster
from support.wait import wait_until

DAY = 86_400
NUMBERS = itertools.count()


def advance_days(cluster: ConsoleCluster, days: int) -> None:
    """Advances the clock. Uses are rounded up to the minute, so it adds two minutes."""
    seconds = days * DAY + 120
    cluster.tidegate("cluster", "set-clock", "--advance", f"{seconds}s", "--at", "n1")
    cluster.clock_offset += seconds


class Account:
    """Disables users and keys after 90 days, with 14 days of warning."""

    def __init__(self, cluster: ConsoleCluster):
        self.cluster, self.connection = cluster, Connection(cluster)
        self.root, self.id = self.connection.create_account(f"inactivity-{next(NUMBERS)}")
        self.set_controls(inactive_days=90, inactive_warning_days=14)

    def set_controls(self, **update) -> None:
        self.root.call_ok("ControlService/SetControls", update=update)

    def create_user(self, name: str) -> Caller:
        self.root.call_ok("IamService/CreateUser", user_name=name)
        return self.create_key(name)

    def create_key(self, name: str) -> Caller:
        key = self.root.call_ok("IamService/CreateAccessKey", user_name=name)["access_key"]
        key = Key(key["access_key"]["access_key_id"], key["secret_access_key"])
        return self.connection.caller(key, name)

    def listing(self) -> dict:
        return self.root.call_ok("InactivityService/ListInactiveIdentities")

    def wait_for(self, expected: dict) -> None:
        """Waits until exactly these user names and key IDs are listed, in these states."""

        def states() -> dict:
            listed = self.listing().get("identities", [])
            return {i.get("access_key_id") or i["user_name"]: i["state"] for i in listed}

        try:
            wait_until(lambda: states() == expected, f"the listing is {expected}")
        except AssertionError as error:
            raise AssertionError(f"{error}: {self.listing()}") from None

    def cause(self, name: str) -> str:
        """Returns why a user is disabled, or an empty string."""
        found = self.root.call_ok("UserStatusService/GetUserStatus", user_name=name)
        return found["status"].get("cause", "")

    def tidegate(self, *args) -> str:
        """Runs the CLI as the account's root user."""
        text = (self.cluster.data / "profile.toml").read_text()
        for old, new in zip(
            self.cluster.keys, (self.root.key.id, self.root.key.secret), strict=True
        ):
            text = text.replace(old, new)
        profile = self.cluster.data / f"{self.id}.toml"
        profile.touch(mode=0o600)
        profile.write_text(text)
        env = {"TIDEGATE_PROFILE": str(profile)}
        return self.cluster.tidegate(*args, "--at", "n1", env=env).stdout


def works(caller: Caller) -> bool:
    """Makes a request, which counts as a use if it succeeds."""
    return caller.call("StsService/GetCallerIdentity").ok


def all_in(state: str, *callers: Caller) -> dict:
    """Returns the listing in which these users and their keys are in one state."""
    return {name: state for caller in callers for name in (caller.name, caller.key.id)}
