"""The Helm chart and the image, deployed with the commands of the Kubernetes guide."""

import itertools
import json
import os
import re
import shutil
import subprocess
import tomllib

import pytest
import yaml

from support.kubernetes import BRIDGE_ADDRESS, Kubelet, api_server, background, kubectl, objects
from support.packages import run
from support.recipes import runnable_blocks
from support.tools import REPOSITORY, require
from support.wait import wait_until

GUIDE = REPOSITORY / "docs/guides/kubernetes.md"
GATEWAY = "gateway.enabled=true,gateway.upstream=http://store"
STORE = f"http://{BRIDGE_ADDRESS}:3900"
VALUES = {
    "image": {"repository": "tidegate"},
    "cluster": "prod",
    "bootstrap": {"operatorAccount": "000000000001", "operatorAccessKeyId": "AKIAEXAMPLE"},
    "nodeSets": {"voter": {"region": "home"}},
}
# Each layout has the number of voters by region, the home regions, and the expected `voters` and
# `homes` of the [bootstrap] section. The regions are deliberately not in alphabetical order.
LAYOUTS = {
    "one-region": ({"us": 3}, [], [1, 2, 3], []),
    "three-regions": ({"us": 1, "eu": 1, "ap": 1}, [], [1, 2, 3], []),
    "five-voters": ({"us": 2, "eu": 2, "ap": 1}, [], [1, 2, 3, 4, 5], []),
    "homes-spanning": (
        {"us": 2, "eu": 2, "ap": 1},
        ["eu", "us"],
        [1, 2, 3, 4, 5],
        [[3, 1, 2, 4, 5], [1, 2, 3, 4, 5]],
    ),
    "homes-regional": (
        {"us": 3, "eu": 7, "ap": 1},
        ["us", "eu"],
        [1, 4, 11],
        [[1, 2, 3], [4, 5, 6, 7, 8, 9, 10]],
    ),
    "homes-mixed": ({"us": 1, "eu": 3, "ap": 1}, ["eu", "ap"], [1, 2, 5], [[2, 3, 4], [5, 1, 2]]),
}


def define_kind(group: str, kind: str) -> None:
    schema = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": schema}}
    names = {"kind": kind, "plural": f"{kind.lower()}s"}
    name = f"{names['plural']}.{group}"
    spec = {"group": group, "scope": "Namespaced", "names": names}
    definition = {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": name},
        "spec": spec | {"versions": [version]},
    }
    kubectl("create", "--filename=-", input=json.dumps(definition))
    kubectl("wait", "--for=condition=Established", f"crd/{name}")


def issue_certificates(folder) -> None:
    """Does the work of cert-manager for each new Certificate."""
    for name, certificate in objects("certificates").items():
        spec, pem, key = certificate["spec"], folder / f"{name}.pem", folder / f"{name}.key"
        if pem.exists():
            continue
        assert spec["issuerRef"]["name"] in objects("issuers")
        usages = [use.replace(" auth", "Auth") for use in spec["usages"] if use.endswith("auth")]
        run(
            "openssl", "req", "-x509", "-subj", "/", "-noenc", "-out", pem, "-keyout", key,
            "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-days", "90",
            "-CA", folder / "prod/safe/ca.pem", "-CAkey", folder / "prod/safe/ca.key",
            "-addext", "basicConstraints=CA:FALSE",
            "-addext", f"extendedKeyUsage={','.join(usages)}",
            "-addext", f"subjectAltName=critical,DNS:{',DNS:'.join(spec['dnsNames'])}",
        )  # fmt: skip
        kubectl("delete", "secret", "--ignore-not-found", spec["secretName"])
        kubectl("create", "secret", "tls", spec["secretName"], "--cert", pem, "--key", key)


@pytest.fixture
def kubelet(image, tmp_path, monkeypatch):
    require("curl", "etcd", "ip", "kube-apiserver", "kubectl", "openssl")
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
    monkeypatch.setenv("KUBECACHEDIR", str(tmp_path / "cache"))
    monkeypatch.setenv("no_proxy", "*")
    # Otherwise moto takes the first label of the store's host name for a bucket name.
    monkeypatch.setenv("S3_IGNORE_SUBDOMAIN_BUCKETNAME", "true")
    with (
        api_server(tmp_path),
        Kubelet(image, tmp_path, ["garage.storage.svc", "backups.example.org"]) as kubelet,
        background(
            tmp_path / "moto.log", *kubelet.outside("moto_server", "-H", BRIDGE_ADDRESS, "-p3900")
        ),
    ):
        for kind in ("Certificate", "Issuer"):
            define_kind("cert-manager.io", kind)
        for kind in ("PodMonitor", "PrometheusRule"):
            define_kind("monitoring.coreos.com", kind)
        yield kubelet


def test_kubernetes_guide(dist, image, kubelet, tmp_path):
    shutil.copy(next(dist.glob("*.tgz")), tmp_path)
    ca, binary = tmp_path / "prod/safe/ca.pem", image.rootfs / "usr/bin/tidegate"
    restarted = []

    def write_while_stopped(stopped):
        """Writes through a voter, which succeeds only if the restart has kept the quorum."""
        restarted.append(stopped.name)
        pod = kubelet.pods["tidegate-voter-" + ("1" if stopped.name.endswith("0") else "0")]
        run(*cli(pod), "user", "create", stopped.name)

    def cli(pod, cluster="prod"):
        profile = tmp_path / cluster / "admin/forwarded.toml"
        return "ip", "netns", "exec", pod.namespace, binary, "--profile", profile

    def curl(pod, host, port, *args, path="/"):
        target = "--resolve", f"{host}:{port}:{pod.address}", f"https://{host}:{port}{path}"
        command = kubelet.outside("curl", "-sS", "--cacert", ca, *args, *target)
        return subprocess.run(command, capture_output=True, text=True)

    def run_block(block):
        if match := re.fullmatch(r"kubectl exec (\S+) -- (.*)\n", block.text):
            pod = kubelet.pods[match[1]]
            wait_until(lambda: pod.probe("livenessProbe"), f"{pod.name} is running")
            assert not pod.probe("readinessProbe")
            run(*pod.command(*match[2].split()))
            kubelet.wait_ready()
            return
        # Running the CLI in the pod's network namespace stands in for `kubectl port-forward`.
        first = kubelet.pods.get("tidegate-voter-0")
        forward = f"ip netns exec {first.namespace}" if first else ""
        script = f'tidegate() {{ {forward} {binary} "$@"; }}; . ./variables\n{block.text}'
        run("bash", "-euo", "pipefail", "-c", f"{script}export -p >variables", cwd=tmp_path)
        if "helm " in block.text:
            issue_certificates(tmp_path)
            kubelet.sync(write_while_stopped)
        if "helm upgrade" in block.text:
            kubelet.wait_ready()

    (tmp_path / "variables").touch()
    blocks = runnable_blocks(GUIDE)
    restore = next(i for i, block in enumerate(blocks) if "## Restore a backup" in block.intro)
    for block in blocks[:restore]:
        run_block(block)
        if "certManager" in block.text:
            for pod in kubelet.pods.values():
                wait_until(
                    lambda: curl(pod, "tidegate.iam.svc", 7701).returncode == 0,
                    f"{pod.name} serves its new certificate",
                )
            assert restarted == []

    nodes = [name for name in kubelet.pods if "gateway" not in name]
    assert sorted(restarted) == sorted(nodes) and len(nodes) == 5
    for pod in map(kubelet.pods.get, nodes):
        users = run(*cli(pod), "user", "list", "--consistency=strong")
        assert all(name in users for name in nodes), users
    for name, pod in kubelet.pods.items():
        files = os.listdir(pod.root / "etc/tidegate")
        assert ("sealing.key" in files) == ("voter" in name or "standby" in name)
        assert ("cluster.key" in files) == (name in nodes)
        assert "operator.secret" not in files

    # The namespace rejects a pod that is not restricted, so the others were really checked.
    command = ["kubectl", "run", "unrestricted", "--image=tidegate", "--dry-run=server"]
    assert "violates PodSecurity" in subprocess.run(command, capture_output=True, text=True).stderr

    gateway = kubelet.pods["tidegate-gateway-0"], "tidegate-gateway.iam.svc", 7480
    profile = tomllib.loads((tmp_path / "prod/admin/profile.toml").read_text())
    key = f"{profile['access_key_id']}:{profile['secret_access_key']}"
    signed = "--aws-sigv4", "aws:amz:us-east-1:s3", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"
    created = curl(*gateway, *signed, "--user", key, "-XPUT", "--fail-with-body", path="/photos")
    assert created.returncode == 0, created.stdout + created.stderr
    assert "AccessDenied" in curl(*gateway, path="/photos").stdout

    run(*kubelet.outside("curl", "--fail", "-XPUT", f"{STORE}/backups"))
    kubelet.run_job("tidegate-backup")
    listing = run(*kubelet.outside("curl", "--fail", f"{STORE}/backups"))
    (backup,) = re.findall("<Key>tidegate/(.*?)</Key>", listing)

    kubelet.lose_everything()
    (tmp_path / "variables").write_text(f"export backup={backup}\n")
    for block in blocks[restore:]:
        run_block(block)
        if "restore.from" in block.text:
            assert kubelet.pods == {}
    claim = objects("persistentvolumeclaims")["data-tidegate-voter-0"]
    assert "deletionTimestamp" not in claim["metadata"]
    restored = cli(kubelet.pods["tidegate-voter-1"], "restored")

    def has_three_voters():
        groups = json.loads(run(*restored, "cluster", "groups", "--output=json"))["groups"]
        return all(group["voters"] == [1, 2, 3] and not group["changing"] for group in groups)

    wait_until(has_three_voters, "the restored cluster has three voters")
    run(*restored, "user", "create", "after")
    users = run(*restored, "user", "list")
    assert all(name in users for name in nodes), users


@pytest.fixture(scope="module")
def chart(tmp_path_factory):
    require("helm")
    out = tmp_path_factory.mktemp("chart")
    run(REPOSITORY / "deploy/dist", "chart", "--out", out)
    return next(out.glob("*.tgz"))


def render(chart, *overrides: str, flags=()) -> subprocess.CompletedProcess:
    command = ["helm", "template", "t", chart, "--values=-", *flags]
    command += [f"--set={override}" for override in overrides]
    return subprocess.run(command, input=json.dumps(VALUES), capture_output=True, text=True)


def specs(chart, kind: str, *overrides: str) -> dict[str, dict]:
    """Returns the specs of the rendered objects of a kind, by name."""
    rendered = render(chart, *overrides)
    assert rendered.returncode == 0, rendered.stderr
    found = filter(None, yaml.safe_load_all(rendered.stdout))
    return {o["metadata"]["name"]: o["spec"] for o in found if o["kind"] == kind}


def test_set_in_another_cluster_is_only_a_peer(chart):
    edge = "role=replica", "region=edge", "firstNodeId=10", "count=1"
    remote = "nodeSets.voter.deploy=false", "nodeSets.voter.domain=home.example.org"
    rendered = render(chart, *remote, *(f"nodeSets.edge.{value}" for value in edge))
    found = {(o["kind"], o["metadata"]["name"]): o for o in yaml.safe_load_all(rendered.stdout)}
    assert [name for kind, name in found if kind == "StatefulSet"] == ["t-edge"]
    assert "sealing" not in rendered.stdout
    settings = tomllib.loads(found["ConfigMap", "t-edge"]["data"]["node.toml"])
    addresses = [peer["address"] for peer in settings["peers"]]
    assert addresses == [f"t-voter-{n}.home.example.org:7501" for n in range(3)]


def voter_sets(counts: dict[str, int], homes=()) -> list[str]:
    """Returns the overrides for one voter set per region, named after the region."""
    overrides = ["nodeSets.voter=null"]
    first = 1
    for region, count in counts.items():
        fields = "role=voter", f"region={region}", f"firstNodeId={first}", f"count={count}"
        overrides += [f"nodeSets.{region}.{field}" for field in fields]
        first += count
    return overrides + [f"bootstrap.homes[{i}]={region}" for i, region in enumerate(homes)]


def pod_settings(chart, *overrides: str) -> dict[str, str]:
    """Returns the text of the settings file that each node reads, by pod name."""
    found = filter(None, yaml.safe_load_all(render(chart, *overrides).stdout))
    files = {o["metadata"]["name"]: o["data"] for o in found if o["kind"] == "ConfigMap"}
    settings = {}
    for name, spec in specs(chart, "StatefulSet", *overrides).items():
        (container,) = spec["template"]["spec"]["containers"]
        for pod in (f"{name}-{ordinal}" for ordinal in range(spec["replicas"])):
            file = container["args"][1].removeprefix("--config=/etc/tidegate/")
            for variable in container["env"]:
                assert variable["valueFrom"] == {"fieldRef": {"fieldPath": "metadata.name"}}
                file = file.replace(f"$({variable['name']})", pod)
            settings[pod] = files[name][file]
        # `tidegate bootstrap` and the restore job read node.toml.
        assert files[name]["node.toml"] == settings[f"{name}-0"]
    return settings


def voter_pods(counts: dict[str, int]) -> list[tuple[str, str]]:
    """Returns the region and the pod name of each voter, ordered by node ID."""
    return [(region, f"t-{region}-{n}") for region, count in counts.items() for n in range(count)]


@pytest.mark.parametrize("counts, homes, voters, home_voters", LAYOUTS.values(), ids=LAYOUTS)
def test_only_the_directorys_voters_bootstrap(chart, counts, homes, voters, home_voters):
    files = pod_settings(chart, *voter_sets(counts, homes))
    pods = voter_pods(counts)
    for node, (region, pod) in enumerate(pods, 1):
        settings = tomllib.loads(files[pod])
        assert settings["region"] == region and "sealing_key" in settings
        assert len(settings["peers"]) == len(pods)
        assert ("bootstrap" in settings) == (node in voters)
        if node in voters:
            assert settings["bootstrap"]["voters"] == voters
            assert settings["bootstrap"].get("homes") == (home_voters or None)


@pytest.mark.parametrize("layout", LAYOUTS)
def test_binary_reads_the_same_layout_as_from_init(chart, tidegate, tmp_path, layout):
    def effective_layout(file, pod):
        command = tidegate, "node", "--print-config", "--config", file
        settings = tomllib.loads(run(*command, env=os.environ | {"HOSTNAME": pod}))
        bootstrap = settings.get("bootstrap", {})
        groups = [bootstrap.get(key) for key in ("groups", "voters", "homes")]
        return settings["node"], settings["region"], groups

    counts, homes, *_ = LAYOUTS[layout]
    pods = voter_pods(counts)
    flags = [f"--voter={region}={pod}" for region, pod in pods]
    flags += [f"--home={region}" for region in homes]
    run(tidegate, "init", tmp_path / "prod", *flags, "--standby=standby=t-standby-0")
    operator = tomllib.loads((tmp_path / "prod/n1/node.toml").read_text())["bootstrap"]
    assert operator["operator_account"] == VALUES["bootstrap"]["operatorAccount"]
    key = f"bootstrap.operatorAccessKeyId={operator['operator_access_key_id']}"
    files = pod_settings(chart, key, *voter_sets(counts, homes))
    for node, (_, pod) in enumerate(pods, 1):
        file = tmp_path / f"{pod}.toml"
        file.write_text(files[pod])
        expected = effective_layout(tmp_path / f"prod/n{node}/node.toml", pod)
        assert effective_layout(file, pod) == expected


def test_voter_sets_of_one_release_stop_one_pod_at_a_time(chart):
    values = voter_sets({"us": 1, "eu": 1, "ap": 1})
    edge = "role=replica", "region=edge", "firstNodeId=10", "count=2"
    values += [f"nodeSets.edge.{value}" for value in edge]
    sets = specs(chart, "StatefulSet", *values)
    budgets = specs(chart, "PodDisruptionBudget", *values)
    replicas = sets.pop("t-edge")
    assert "updateStrategy" not in replicas
    assert budgets.pop("t-edge")["selector"] == replicas["selector"]
    (budget,) = budgets.values()
    assert budget["maxUnavailable"] == 1
    assert budget["selector"]["matchExpressions"] == [
        {"key": "tidegate/node-set", "operator": "In", "values": ["us", "eu", "ap"]}
    ]
    for spec in sets.values():
        pod = spec["template"]["spec"]
        assert budget["selector"]["matchLabels"].items() <= spec["selector"]["matchLabels"].items()
        assert spec["updateStrategy"]["type"] == "OnDelete"
        assert "preStop" in pod["containers"][0]["lifecycle"]
        rules = pod["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
        assert [rule["labelSelector"] for rule in rules] == [budget["selector"]]


def test_release_of_one_region_has_the_whole_layout_and_rolling_updates(chart):
    whole = voter_sets({"us": 3, "eu": 3, "ap": 1}, ["us", "eu"])
    values = *whole, "nodeSets.us.deploy=false", "nodeSets.ap.deploy=false"
    local = {pod: text for pod, text in pod_settings(chart, *whole).items() if "-eu-" in pod}
    assert pod_settings(chart, *values) == local
    (spec,) = specs(chart, "StatefulSet", *values).values()
    (budget,) = specs(chart, "PodDisruptionBudget", *values).values()
    assert "updateStrategy" not in spec
    assert budget["selector"] == spec["selector"]


def test_only_the_first_voter_restores(chart):
    values = *voter_sets({"us": 3, "eu": 3, "ap": 1}, ["us", "eu"]), "restore.from=s3://a/b"
    assert render(chart, *values).stdout.count("kind: Job") == 1
    assert specs(chart, "Job", *values)["t-restore"]["template"]["spec"]["hostname"] == "t-us-0"
    assert list(specs(chart, "PersistentVolumeClaim", *values)) == ["data-t-us-0"]
    assert specs(chart, "Job", *values, "nodeSets.us.deploy=false") == {}


@pytest.mark.parametrize(
    "counts, homes, message",
    [
        ({"us": 3, "eu": 1}, [], "total count of voters in nodeSets must be 1, 3, 5 or 7, not 4"),
        ({"us": 3, "eu": 3, "ap": 3}, [], "must be 1, 3, 5 or 7, not 9"),
        ({"us": 3}, ["eu"], "bootstrap.homes lists eu, but no voter set has that region"),
        ({"us": 1, "eu": 1, "ap": 1}, ["us", "us"], "items at 0 and 1 are equal"),
        ({"us": 3, "eu": 3}, ["us", "eu"], "needs voters in 3, 5 or 7 regions, not 2"),
        ({"us": 4, "eu": 2, "ap": 1}, ["us"], "nodeSets.us.count is 4, but a home region's own"),
        ({"us": 3, "eu": 3, "ap": 1}, ["us"], "node 6 of nodeSets.eu would vote in no Raft group"),
        ({"us": 3, "eu": 2, "ap": 1}, ["us", "eu"], "node 5 of nodeSets.eu would vote in no"),
    ],
)
def test_invalid_layouts_are_rejected(chart, counts, homes, message):
    assert message in render(chart, *voter_sets(counts, homes)).stderr


def test_prometheus_rule_has_the_alert_rules(chart):
    values = "prometheusRule.enabled=true", "prometheusRule.runbookBaseUrl=https://example.org/"
    rules = (REPOSITORY / "deploy/monitoring/alerts.yml").read_text()
    expected = yaml.safe_load(rules.replace("url: docs/", "url: https://example.org/docs/"))
    assert specs(chart, "PrometheusRule", *values) == {"t": expected}


def test_pod_monitors_set_the_labels_of_the_example_configuration(chart):
    example = yaml.safe_load((REPOSITORY / "deploy/monitoring/prometheus.yml").read_text())
    jobs = {job["job_name"]: job["static_configs"][0] for job in example["scrape_configs"]}
    values = GATEWAY, "podMonitor.enabled=true"
    monitors = specs(chart, "PodMonitor", *values)
    for monitor, kind, job in (
        ("t-node", "StatefulSet", "tidegate"),
        ("t-gateway", "Deployment", "tidegate-gateway"),
    ):
        (pod,) = (workload["template"] for workload in specs(chart, kind, *values).values())
        (endpoint,) = monitors[monitor]["podMetricsEndpoints"]
        selector = monitors[monitor]["selector"]["matchLabels"]
        assert selector.items() <= pod["metadata"]["labels"].items()
        assert endpoint["port"] in [port["name"] for port in pod["spec"]["containers"][0]["ports"]]
        labels = {rule["targetLabel"]: rule.get("replacement") for rule in endpoint["relabelings"]}
        assert (labels["job"], labels["cluster"]) == (job, "prod")
        assert labels.keys() == {"job", "instance", *jobs[job]["labels"]}


def test_network_policies_open_each_port_to_its_sources(chart):
    def sources(*overrides):
        found = {}
        policies = specs(chart, "NetworkPolicy", GATEWAY, "networkPolicy.enabled=true", *overrides)
        for rule in (rule for policy in policies.values() for rule in policy["ingress"] or []):
            assert rule["from"] and rule["ports"], "an empty list admits everything"
            for port, source in itertools.product(rule["ports"], rule["from"]):
                labels = source.get("podSelector", {}).get("matchLabels", {})
                name = labels.get("app.kubernetes.io/component")
                name = name or source.get("ipBlock", {}).get("cidr", "all pods")
                found.setdefault(port["port"], set()).add(name)
        return found

    assert sources() == {
        7401: {"node", "gateway", "backup", "all pods"},
        7480: {"all pods"},
        7501: {"node"},
        7701: {"gateway", "backup", "all pods"},
        7801: {"all pods"},
    }
    lists = "clients", "gatewayClients", "peers", "metrics"
    assert sources(*(f"networkPolicy.{name}[0].ipBlock.cidr={name}" for name in lists)) == {
        7401: {"node", "gateway", "backup", "peers", "clients"},
        7480: {"gatewayClients"},
        7490: {"metrics"},
        7501: {"node", "peers"},
        7601: {"metrics"},
        7701: {"gateway", "backup", "clients"},
        7801: {"clients"},
    }


@pytest.mark.parametrize("required, action", [(False, "ScheduleAnyway"), (True, "DoNotSchedule")])
def test_voters_are_spread_over_zones(chart, required, action):
    sets = specs(chart, "StatefulSet", f"nodeSets.voter.requireZoneSpread={required}")
    (spread,) = sets["t-voter"]["template"]["spec"]["topologySpreadConstraints"]
    assert spread["topologyKey"] == "topology.kubernetes.io/zone"
    assert spread["whenUnsatisfiable"] == action
    assert spread["labelSelector"] == sets["t-voter"]["selector"]


def test_restore_from_a_volume_uses_the_voters_settings(chart):
    values = "restore.from=a/b,restore.claimName=c", r"nodeDefaults.settings.audit\.bytes_max=7"
    (container,) = specs(chart, "Job", *values)["t-restore"]["template"]["spec"]["containers"]
    assert container["args"][-1] == "/backups/a/b"
    assert container["env"] == [{"name": "TIDEGATE_NODE_AUDIT__BYTES_MAX", "value": "7"}]


def test_restore_cannot_stop_an_existing_release(chart):
    rendered = render(chart, "restore.from=s3://a/b", flags=["--is-upgrade"])
    assert "valid only in `helm install`" in rendered.stderr


@pytest.mark.parametrize(
    "override, message",
    [
        ("image.repository=", "image.repository is required"),
        ("bootstrap.operatorAccount=123456789012", "must be a quoted 12-digit account ID"),
        ("nodeSets.voter.role=leader", "must be voter, standby or replica"),
        ("nodeSets.voter.role=replica", "at least one of nodeSets must have the role voter"),
        (
            "nodeSets.x.role=voter,nodeSets.x.region=home,"
            "nodeSets.x.firstNodeId=4,nodeSets.x.count=2",
            "nodeSets.voter and nodeSets.x both have voters in home",
        ),
        (
            "nodeSets.x.role=replica,nodeSets.x.region=x,nodeSets.x.firstNodeId=3,nodeSets.x.count=1",
            "node ID 3 is in both nodeSets.voter and nodeSets.x",
        ),
        ("backup.enabled=true", "set exactly one of backup.s3Url and backup.claimName"),
        ("nodeSets.voter.count=2", "must be 1, 3, 5 or 7"),
        ("gatway.enabled=true", "'gatway' not allowed"),
        ("gateway.enable=true", "'enable' not allowed"),
        ("nodeSets.voter.storage.class=fast", "'class' not allowed"),
        ("networkPolicy.metrics[0].podSelector.app=prometheus", "'app' not allowed"),
        ("backup.enabled=no", "want boolean"),
        ("networkPolicy.enabled=true,podMonitor.enabled=true", "must select Prometheus"),
        ("networkPolicy.enabled=true,nodeSets.voter.deploy=false", "addresses of nodeSets.voter"),
        ("restore.from=backup", "either an s3:// URL or a path in restore.claimName"),
    ],
)
def test_invalid_values_are_rejected(chart, override, message):
    assert message in render(chart, override).stderr
