"""Metrics, and the files in deploy/monitoring. release/test_alerts.py injects real faults."""

import re
import subprocess

import pytest
from botocore.exceptions import ClientError

from support.agent import ADMIN_LISTEN, running_agent
from support.gateway import Identity, running_gateway, running_store
from support.production import ONE_VOTER, THREE_VOTERS, production_cluster
from support.prometheus import (
    MONITORING,
    alert_rules,
    all_rules,
    dashboard_queries,
    running_prometheus,
)
from support.tools import REPOSITORY, require
from support.wait import wait_until

GUIDE = "docs/guides/monitoring.md"
REQUESTS = "tidegate_requests_total"
# Has a series for each of the operator's sinks, and the test cluster has none.
NOT_EXPORTED = {"tidegate_audit_sink_failing"}


@pytest.fixture(scope="module")
def cluster(tidegate):
    with production_cluster(tidegate, (*ONE_VOTER, "--replica", "eu-central-1")) as started:
        yield started


@pytest.mark.parametrize(
    "command", ["check config prometheus.yml", "test rules alerts.test.yml forecasts.test.yml"]
)
def test_promtool(command):
    require("promtool")
    subprocess.run(["promtool", *command.split()], cwd=MONITORING, check=True)


def test_every_alert_has_a_runbook_entry_and_a_unit_test():
    names = {rule["alert"] for rule in alert_rules()}
    assert set(re.findall(r"(?m)^### (Tidegate\w+)$", (REPOSITORY / GUIDE).read_text())) == names
    tests = "".join(file.read_text() for file in MONITORING.glob("*.test.yml"))
    assert set(re.findall(r'alertname="(\w+)"', tests)) == names
    for rule in alert_rules():
        assert rule["annotations"]["runbook_url"] == f"{GUIDE}#{rule['alert'].lower()}"


def test_alerts_and_dashboard_find_their_series(cluster, tmp_path):
    with (
        running_store("rclone") as store,
        running_gateway(cluster, store) as gateway,
        running_agent(cluster, cluster.keys, args=ADMIN_LISTEN) as agent,
        running_prometheus(cluster, [gateway], [agent]) as prometheus,
    ):
        # Before any fault: Prometheus sees no increase in a counter that first appears at 1.
        expressions = " ".join(rule["expr"] for rule in all_rules())
        selectors = set(re.findall(r"\btidegate_\w+\b(?!:)(?:\{[^}]*\})?", expressions))
        for selector in selectors - NOT_EXPORTED:
            wait_until(lambda selector=selector: prometheus.query(selector), selector)

        cluster.tidegate("backup", "create", "--to", tmp_path)
        iam, pending = cluster.client("iam"), dashboard_queries()
        operator = Identity(*cluster.keys)

        def all_have_data():
            iam.create_group(GroupName="traffic")
            iam.delete_group(GroupName="traffic")
            with pytest.raises(iam.exceptions.NoSuchEntityException):
                iam.get_group(GroupName="traffic")
            gateway.create_bucket(operator)
            # NaN, which is not a number that Grafana can draw, fails the comparison.
            pending[:] = [query for query in pending if not prometheus.query(f"({query}) >= 0")]
            return not pending

        try:
            wait_until(all_have_data, "data for every panel")
        finally:
            print("queries without data:", *pending, sep="\n")
        assert prometheus.ever_fired("critical") == set()


def test_counts_a_request_once_and_measures_it_where_the_client_called(cluster):
    def writes(node):
        return cluster.metric(node, "tidegate_request_duration_seconds_count", kind="write")

    before = writes(1), writes(2)
    iam = cluster.client("iam", node="n2")
    iam.create_account_alias(AccountAlias="counted")
    with pytest.raises(iam.exceptions.NoSuchEntityException):
        iam.delete_account_alias(AccountAlias="missing")

    assert (writes(1), writes(2)) == (before[0], before[1] + 2)
    for operation, outcome in [("Create", "success"), ("Delete", "client_error")]:
        labels = {"protocol": "aws", "service": "iam", "operation": f"{operation}AccountAlias"}
        for node, expected in [(1, outcome), (2, "forwarded")]:
            assert cluster.metric(node, REQUESTS, **labels) == 1
            assert cluster.metric(node, REQUESTS, **labels, outcome=expected) == 1


def test_clients_cannot_choose_label_values(cluster):
    def rename(request, **_):
        request.data["Action"] = "Invented"

    iam = cluster.client("iam")
    iam.meta.events.register("before-sign", rename)
    with pytest.raises(ClientError):
        iam.list_users()
    assert cluster.metric(1, REQUESTS, operation="UnknownOperation", outcome="client_error") == 1
    assert "Invented" not in cluster.get(1, "/metrics")[1]


def test_reports_a_lost_quorum_even_after_a_restart(tidegate):
    def stale_groups():
        text = cluster.get(1, "/metrics")[1]
        return set(re.findall(r'tidegate_staleness_seconds\{group="(\d+)"', text))

    with production_cluster(tidegate, THREE_VOTERS) as cluster:
        groups = {str(group) for group in range(cluster.config(1)["bootstrap"]["groups"] + 1)}
        wait_until(lambda: stale_groups() == groups, "a staleness series for each Raft group")
        cluster.kill(2, 3)
        wait_until(lambda: cluster.metric(1, "tidegate_raft_leader") == 0, "no leader")

        cluster.stop(1)
        cluster.start(1, args=["--set", "limits.wait_ms_max=500"], wait=False)
        wait_until(lambda: stale_groups() == groups, "the series after a restart")
        iam = cluster.client("iam")

        def rejects_for_no_quorum():
            with pytest.raises(ClientError, match="ServiceUnavailable"):
                iam.create_user(UserName="ada")
            return cluster.metric(1, "tidegate_rejected_requests_total", reason="NO_QUORUM")

        wait_until(rejects_for_no_quorum, "a write that counts as NO_QUORUM")
        assert cluster.metric(1, REQUESTS, operation="CreateUser", outcome="server_error") >= 1


def test_rejects_an_invalid_sample_ratio(cluster):
    setting = ("--set", "telemetry.sample_ratio=10")
    result = cluster.tidegate("node", "--config", cluster.config_path(1), *setting, code=None)
    assert result.returncode != 0
    assert "must be between 0 and 1" in result.stderr
