"""A machine joins with an invitation, and profiles follow the members."""

import json
import os
import random
import shutil
import subprocess
import time
import tomllib

import pytest

from support.members import add, invite, machine_key, roles
from support.production import ONE_VOTER, THREE_VOTERS, production_cluster
from support.wait import wait_until

HOME = "eu-central-1"


@pytest.fixture(scope="module")
def cluster(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        yield cluster


def problems(cluster) -> set[tuple[str, str]]:
    report = json.loads(cluster.tidegate("doctor", "-o", "json", code=None).stdout)
    return {(f["check"], f["subject"]) for f in report["findings"] if f["level"] != "ok"}


def files(directory) -> set[str]:
    return {path.name for path in directory.iterdir()}


def test_an_invitation_works_once_and_only_on_its_machine(cluster, tmp_path):
    machine, thief, clone = tmp_path / "machine", tmp_path / "thief", tmp_path / "clone"
    node, file = invite(cluster, machine_key(cluster, machine), "--replica", "us-east-1")
    machine_key(cluster, thief)
    assert "for another machine" in cluster.tidegate("join", thief, file, code=1).stderr
    assert node not in roles(cluster)

    shutil.copytree(machine, clone)
    cluster.tidegate("join", machine, file)
    assert roles(cluster)[node] == "replica"
    expected = {"ca.pem", "cluster.key", "node.key", "node.pem", "node.toml", "recovery.pub.pem"}
    assert files(machine) == expected
    assert "Nothing was changed" in cluster.tidegate("join", machine, file).stdout

    # Not even a copy of the machine's keys can bring the node back.
    cluster.tidegate("cluster", "revoke-node", node, "--yes")
    assert "cannot be reused" in cluster.tidegate("join", clone, file, code=1).stderr
    assert "cluster.key" not in files(clone)


def test_a_node_restarts_with_its_used_invitation(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        cluster.tidegate("user", "create", "ada")
        node, file = invite(cluster, machine_key(cluster, cluster.node_dir(2)), "--replica", HOME)
        cluster.start(node, env={"TIDEGATE_JOIN": file}, wait=False)
        wait_until(cluster.config_path(node).exists, "the node's settings")
        cluster.wait_ready(node)
        cluster.kill(node)
        cluster.start(node, env={"TIDEGATE_JOIN": file})
        get_user = ["user", "get", "ada", "--at", f"n{node}"]
        wait_until(lambda: cluster.tidegate(*get_user, code=None).returncode == 0, "ada on n2")


@pytest.mark.parametrize("action", ["decommission", "revoke-node", "invite again"])
def test_an_unused_invitation_can_be_withdrawn(cluster, tmp_path, action):
    key = machine_key(cluster, tmp_path)
    node, file = invite(cluster, key, "--spare", HOME)
    assert f'"n{node}"' not in cluster.profile_path.read_text(), "it must not get credentials"
    old = shutil.copy(file, cluster.folder / "withdrawn")
    if action == "invite again":
        assert invite(cluster, key, "--replica", HOME)[0] != node
    else:
        cluster.tidegate("cluster", action, node, *(["--yes"] if action == "revoke-node" else []))
    assert "cannot be reused" in cluster.tidegate("join", tmp_path, old, code=1).stderr


def test_a_replay_does_not_undo_what_an_operator_has_changed(cluster, tmp_path):
    machine, clone = tmp_path / "machine", tmp_path / "clone"
    node, file = invite(cluster, machine_key(cluster, machine), "--spare", HOME)
    shutil.copytree(machine, clone)
    cluster.tidegate("join", machine, file)
    cluster.tidegate("cluster", "set-spare", node, "--undo")
    cluster.tidegate("join", clone, file)
    assert roles(cluster)[node] == "replica"


def test_an_existing_node_cannot_ask_for_keys(cluster, tmp_path):
    (tmp_path / "node.toml").write_text('cluster = "prod"\nnode = 1\n')
    key = machine_key(cluster, tmp_path)
    error = cluster.tidegate("invite", key, "--voter", HOME, code=64).stderr
    assert "existing node n1" in error
    cluster.tidegate("join", tmp_path, invite(cluster, key)[1])
    assert files(tmp_path) == {"node.toml"}


def test_an_expired_invitation_can_be_repeated(cluster, tmp_path):
    key = machine_key(cluster, cluster.node_dir(1))
    _, file = invite(cluster, key, "--lifetime", "1ms")
    assert "expired" in cluster.tidegate("join", cluster.node_dir(1), file, code=1).stderr
    cluster.tidegate("join", cluster.node_dir(1), invite(cluster, key)[1])


def test_mistakes_are_rejected_before_anything_is_recorded(cluster, tmp_path):
    key, topology = machine_key(cluster, tmp_path / "machine"), cluster.dir / "admin/topology.toml"
    stale = shutil.copytree(cluster.safe, tmp_path / "safe")
    (stale / "sealing.key").write_text("ab" * 32)
    before = topology.read_text()
    for args, message in [
        ((key[:-4], "--voter", HOME), "invalid machine key"),
        ((key,), "pass --voter"),
        ((key, "--voter", HOME, "--replace", "77"), "n77 is not a voter"),
        ((key, "--voter", "us-east-1", "--replace", "1"), "must be in its region"),
        ((key, "--voter", HOME, "--safe", stale), "is not the key that n1 uses"),
        ((key, "--voter", HOME, "--safe", tmp_path / "none"), "put the safe directory back"),
    ]:
        assert message in cluster.tidegate("invite", *args, code=None).stderr
    assert topology.read_text() == before


def test_killed_commands_finish_when_they_are_repeated(cluster, tmp_path):
    generator = random.Random(104)
    env = os.environ | {"TIDEGATE_PROFILE": str(cluster.profile_path)}

    def run_with_kills(*args) -> str:
        """Kills the command later and later, until it finishes."""
        delay = 0.005
        while True:
            command = [cluster.program, *map(str, args)]
            with subprocess.Popen(command, env=env, text=True, stdout=subprocess.PIPE) as process:
                time.sleep(delay)
                process.kill()
                output = process.stdout.read()
            if process.returncode >= 0:
                assert process.returncode == 0, args
                return output.strip()
            delay *= generator.uniform(1.05, 1.4)

    machine, file = tmp_path / "machine", tmp_path / "invitation"
    before = roles(cluster).keys()
    key = run_with_kills("join", machine)
    run_with_kills("invite", key, "--spare", HOME, "--to", file)
    run_with_kills("join", machine, file)
    node = tomllib.loads((machine / "node.toml").read_text())["node"]
    assert {n: role for n, role in roles(cluster).items() if n not in before} == {node: "spare"}
    assert "sealing.key" in files(machine) and "join.key" not in files(machine)

    run_with_kills("cluster", "decommission", node, "--timeout", "2m")
    assert roles(cluster).keys() == before
    topology = tomllib.loads((cluster.dir / "admin/topology.toml").read_text())
    assert key not in [listed.get("machine_key") for listed in topology["nodes"]]


def test_profiles_outlive_all_of_their_nodes(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        cluster.tidegate("user", "create", "ada")
        ada, job = cluster.folder / "ada.toml", cluster.folder / "job.toml"
        cluster.tidegate("key", "create", "ada", "--save-profile", ada, "--wait")
        job.write_text(cluster.profile_path.read_text().replace('"ca.pem"', '"prod/n1/ca.pem"'))
        add(cluster, 2, "--voter", HOME)
        add(cluster, 3, "--replica", HOME)
        cluster.tidegate("cluster", "change-voters", 2, "--timeout", "2m")
        # n1 is now a read replica, and says so to a profile that knows no other node.
        cluster.tidegate("--profile", job, "backup", "create", "--to", cluster.folder / "backups")
        assert "using read replica n1" in cluster.tidegate("--at", "n1", "whoami").stderr
        add(cluster, 4, "--standby", "us-east-1")
        wait_until(lambda: roles(cluster)[4] == "standby", "the standby's announcement")
        for profile in ada, job:
            cluster.tidegate("--profile", profile, "whoami")

        cluster.kill(1, 2)
        key = cluster.safe / "recovery.pem"
        cluster.tidegate("--at", "n4", "cluster", "recover", 4, "--recovery-key", key, "--yes")
        assert not cluster.tidegate("--profile", ada, "whoami").stderr
        backups = cluster.folder / "backups"
        cluster.tidegate("--profile", job, "backup", "create", "--to", backups)

        # Anyone could have written this file, so it must not direct the credentials.
        ada.with_name("ada.toml.members").chmod(0o666)
        cluster.tidegate("--profile", ada, "--timeout", "2s", "whoami", code=1)
        cluster.kill(4)
        assert "--at n3" in cluster.tidegate("--profile", job, "whoami", code=1).stderr


def test_a_sole_voter_is_replaced(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        add(cluster, 2, "--voter", HOME, "--replace", 1)
        wait_until(lambda: roles(cluster) == {2: "voter"}, "the replacement")
        cluster.stop(1)
        cluster.wait_healthy()


def test_a_lost_voter_is_replaced_and_cannot_come_back(tidegate):
    with production_cluster(tidegate, THREE_VOTERS) as cluster:
        cluster.kill(3)
        add(cluster, 4, "--voter", HOME, "--replace", 3)
        voters = dict.fromkeys([1, 2, 4], "voter")
        wait_until(lambda: roles(cluster) == voters, "the replacement")
        cluster.wait_healthy()
        assert cluster.address(3, "metrics") not in (cluster.dir / "admin/targets.json").read_text()

        cluster.start(3, wait=False)
        wait_until(lambda: "permanently removed" in cluster.get(3, "/readyz")[1], "n3's handover")
        assert roles(cluster) == voters

        # The certificate is renewed for the key that stayed on the machine.
        key, certificate = (cluster.node_dir(4) / name for name in ("node.key", "node.pem"))
        secret, old = key.read_text(), certificate.read_text()
        key.unlink()
        cluster.init("--renew")
        assert not key.exists() and certificate.read_text() != old
        key.touch(0o600)
        key.write_text(secret)
        cluster.restart(4)
        cluster.wait_healthy()


def test_an_invitation_repairs_the_peers_of_a_new_disk(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        for node in 2, 3:
            add(cluster, node, "--voter", HOME)
        cluster.tidegate("cluster", "change-voters", "1,2,3", "--timeout", "2m")
        assert {subject for check, subject in problems(cluster) if check == "peers"} == {"n1"}

        cluster.stop(1)
        shutil.rmtree(cluster.node_dir(1) / "data")
        add(cluster, 1)
        cluster.wait_healthy()
        assert ("peers", "n1") not in problems(cluster)


def test_all_nodes_move_to_new_addresses(tidegate):
    with production_cluster(tidegate, THREE_VOTERS) as cluster:
        cluster.stop()
        for path in [*cluster.dir.glob("n?/node.toml"), *cluster.dir.glob("admin/*.toml")]:
            lines = path.read_text().splitlines(keepends=True)
            moved = [t if "issuer_url" in t else t.replace("127.0.0.1", "127.0.0.2") for t in lines]
            path.write_text("".join(moved))
        cluster.init("--renew")
        cluster.start()
        for node in cluster.nodes:
            addresses = cluster.address(node, "peer"), cluster.address(node, "grpc")
            cluster.tidegate("cluster", "register-node", node, HOME, *addresses)
        cluster.wait_healthy()
