"""End dates, and sessions from a node that has not yet seen that their user is disabled."""

import datetime

import pytest

from support.callers import Connection
from support.cluster import ACCOUNT, dev_cluster
from support.sign_in import Browser, ConsoleCluster
from support.user_status import (
    assume,
    can_sign_in,
    change,
    create_role,
    create_user,
    disable,
    enable,
    start_session,
    status_of,
    works,
)


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, cls=ConsoleCluster, args=["--in-memory"]) as started:
        yield started


def test_a_session_from_a_lagging_node_stays_ended(cluster):
    root = Connection(cluster).operator
    ada, role = create_user(root, "ada"), create_role(root, "worker", ACCOUNT)
    earlier = assume(ada, role)
    root.call_ok("ClusterService/SetIssuing", id=5, allowed=True, everywhere=True)
    replica = root.connection.at("n5")
    assert works(replica.caller(ada.key))
    replica.operator.call_ok("ClusterService/FreezePropagation")
    try:
        disable(root, "ada")
        assert not works(ada)
        enable(root, "ada")
        lagging = Connection(cluster, "n5", read_your_writes=False)
        assert lagging.caller(earlier.key).call("sts GetCallerIdentity").ok, "n5 is lagging"
        session = root.connection.caller(assume(lagging.caller(ada.key), role).key)
    finally:
        replica.operator.call_ok("ClusterService/ThawPropagation")
    assert works(ada) and not works(session)
    assert "before the user was disabled" in session.call("StsService/GetCallerIdentity").message


def test_an_end_date_ends_access_and_extending_it_revives_no_session(cluster):
    root = Connection(cluster).operator
    tom = create_user(root, "tom", password=True)

    def end_in(seconds: int) -> None:
        end = datetime.datetime.fromtimestamp(cluster.now() + seconds, datetime.UTC)
        root.call_ok(
            "UserStatusService/UpdateUserStatus", user_name="tom", end_date=end.isoformat()
        )

    end_in(200)
    session, browser = start_session(tom, "GetSessionToken"), Browser(cluster).signed_in("tom")
    end_in(240)
    assert works(session) and browser.is_signed_in(), "an extension in time ends nothing"
    cluster.advance_clock(241)
    assert not (works(tom) or works(session) or browser.is_signed_in() or can_sign_in(tom))
    assert status_of(root, "tom")["state"] == "ended"
    assert "end date" in change(root, "EnableUser", "tom").message

    end_in(86_400)
    assert works(tom) and can_sign_in(tom) and works(start_session(tom, "GetSessionToken"))
    assert not works(session) and not browser.is_signed_in()
