"""`tidegate init`: the files that it writes, and the topologies that it rejects."""

import json
import shutil
import stat
import subprocess
import tomllib

import pytest
from cryptography import x509

from support.production import ONE_VOTER, THREE_VOTERS, ProductionCluster, production_cluster
from support.tools import require


@pytest.fixture
def init(tidegate, tmp_path):
    def init(*args, code=0) -> str:
        command = [tidegate, "init", "prod", *args]
        result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True)
        assert result.returncode == code, result
        return result.stdout + result.stderr

    return init


def snapshot(folder) -> dict[str, bytes]:
    files = (path for path in folder.rglob("*") if path.is_file())
    return {str(path.relative_to(folder)): path.read_bytes() for path in files}


def certificate(path) -> x509.Certificate:
    return x509.load_pem_x509_certificate(path.read_bytes())


def test_secrets_are_private_and_reach_only_the_nodes_that_need_them(tidegate, tmp_path):
    cluster = ProductionCluster(tidegate, tmp_path)
    files = snapshot(cluster.dir)

    def holders(name: str) -> set[str]:
        secret = files[f"safe/{name}"].strip()
        return {path.split("/")[0] for path, data in files.items() if secret in data} - {"safe"}

    assert holders("ca.key") == holders("recovery.pem") == set()
    assert holders("sealing.key") == {"n1", "n2", "n3", "n4"}
    assert holders("cluster.key") == {"n1", "n2", "n3", "n4", "n5"}
    assert holders("operator.secret") == {"n1", "n2", "n3", "admin"}
    for path in [cluster.dir, *cluster.dir.rglob("*")]:
        assert stat.S_IMODE(path.stat().st_mode) == (0o700 if path.is_dir() else 0o600), path


def test_never_overwrites(init, tmp_path):
    output = init()
    before = snapshot(tmp_path)
    assert before["prod/safe/operator.secret"].decode() not in output
    assert "already exists" in init(*THREE_VOTERS, code=1)
    assert snapshot(tmp_path) == before

    # A single remaining file is enough.
    for folder in ("safe", "admin"):
        shutil.rmtree(tmp_path / "prod" / folder)
    before = snapshot(tmp_path)
    assert "already exists" in init(code=1)
    assert snapshot(tmp_path) == before


@pytest.mark.parametrize(
    ("args", "message"),
    [
        ("--voter a --voter a", "1, 3, 5 or 7 voters, not 2"),
        ("--replica a", "1, 3, 5 or 7 voters, not 0"),
        ("--voter a --standby a", "outside the home region"),
        ("--voter a=iam.example --replica b", "cannot reach n2 on loopback"),
        ("--voter a=iam.example:7401", "without a port"),
        ("--voter a=0.0.0.0", "reachable"),
        ("--voter a_b", "letters, digits and hyphens"),
        ("--cluster a.b", "cluster name"),
        ("--base-port 65400", "no ports are left"),
        ("--operator-account 12", "12-digit"),
        ("--operator-email nobody", "operator email"),
        ("--console-url https://10.0.0.1", "console URL"),
        ("--renew --voter a", "cannot be used with"),
    ],
)
def test_rejects_invalid_topology(init, tmp_path, args, message):
    assert message in init(*args.split(), code=64)
    assert not list(tmp_path.iterdir())


def test_separate_hosts_share_ports_and_get_a_standby(init, tidegate, tmp_path):
    hosts = "--voter a=one.example --replica a=10.0.0.2 --replica b=[2001:db8::3]"
    output = init(*hosts.split(), "--console-url", "https://console.example")
    assert "n2 is a standby" in output

    def settings(node: int) -> dict:
        command = [tidegate, "node", "--print-config", "--config", f"prod/n{node}/node.toml"]
        return tomllib.loads(subprocess.check_output(command, cwd=tmp_path, text=True))

    standby, replica = settings(2), settings(3)
    assert (standby["region"], standby["standby"]) == ("b", True)
    assert standby["listen"]["peer"] == "[::]:7501"
    assert standby["listen"]["advertised_peer"] == "[2001:db8::3]:7501"
    peers = [(peer["address"], "untrusted" in peer) for peer in settings(1)["peers"]]
    assert peers == [("[2001:db8::3]:7501", False), ("10.0.0.2:7501", True)]
    assert [peer["node"] for peer in standby["peers"]] == [1]
    assert "sealing_key" not in replica
    extensions = certificate(tmp_path / "prod/n3/node.pem").extensions
    names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert {"n3.prod.tidegate", "10.0.0.2", "console.example"} <= {str(n.value) for n in names}


def test_renewal_changes_only_certificates(init, tmp_path):
    init(*THREE_VOTERS)
    shutil.rmtree(tmp_path / "prod/n3")
    before = snapshot(tmp_path / "prod")
    init("--renew")
    after = snapshot(tmp_path / "prod")
    changed = {name for name in after if before.get(name) != after[name]}
    assert changed == {"n1/node.pem", "n2/node.pem", "n3/node.pem", "n3/node.key"}
    renewed = certificate(tmp_path / "prod/n1/node.pem")
    renewed.verify_directly_issued_by(certificate(tmp_path / "prod/safe/ca.pem"))


def test_renewal_with_another_ca_replaces_the_keys(init, tmp_path):
    # Both CAs have the same name.
    init(*ONE_VOTER)
    (tmp_path / "prod").rename(tmp_path / "other")
    init(*ONE_VOTER)
    before = snapshot(tmp_path / "prod")
    init("--renew", "--ca-cert", "other/safe/ca.pem", "--ca-key", "other/safe/ca.key")
    after = snapshot(tmp_path / "prod")
    assert {name for name in after if before[name] != after[name]} == {"n1/node.pem", "n1/node.key"}


def test_adding_needs_the_safe(init, tmp_path):
    init()
    (tmp_path / "prod/safe").rename(tmp_path / "safe")
    before = snapshot(tmp_path)
    assert "put the safe directory back" in init("--add-replica", "b", code=1)
    assert snapshot(tmp_path) == before
    (tmp_path / "safe").rename(tmp_path / "prod/safe")
    init("--add-replica", "b")
    assert not (tmp_path / "prod/n2/sealing.key").exists()
    assert "register-node 3 b 127.0.0.1:7503 127.0.0.1:7403" in init("--add-replica", "b")


def test_adding_never_reuses_an_id(tidegate):
    with production_cluster(tidegate, ONE_VOTER) as cluster:
        cluster.init("--add-replica", "b")
        cluster.tidegate("cluster", "decommission", 2)
        assert "register-node 3 b " in cluster.init("--add-replica", "b").stdout
        [group] = json.loads((cluster.dir / "admin/targets.json").read_text())
        assert group["targets"] == [cluster.address(node, "metrics") for node in (1, 3)]


def test_cluster_with_an_existing_ca_serves_and_grows(tidegate, init, tmp_path):
    require("openssl")
    for name in ("ca", "other"):
        request = f"openssl req -x509 -newkey rsa:2048 -nodes -keyout {name}.key -out {name}.pem"
        options = ["-subj", "/O=Example/CN=IAM", "-addext", "keyUsage=critical,keyCertSign"]
        subprocess.run([*request.split(), *options], cwd=tmp_path, check=True, capture_output=True)
    assert "no certificate for" in init("--ca-cert", "ca.pem", "--ca-key", "other.key", code=1)

    ca = ("--ca-cert", tmp_path / "ca.pem", "--ca-key", tmp_path / "ca.key")
    with production_cluster(tidegate, (*ONE_VOTER, *ca)) as cluster:
        assert not (cluster.safe / "ca.key").exists()
        cluster.init("--add-replica", "eu-central-1", *ca)
        addresses = cluster.address(2, "peer"), cluster.address(2, "grpc")
        cluster.tidegate("cluster", "register-node", 2, "eu-central-1", *addresses)
        cluster.start(2)
        assert cluster.client("sts", node=2).get_caller_identity()["Account"] == "000000000001"
