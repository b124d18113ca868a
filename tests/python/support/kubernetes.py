"""A real Kubernetes API server, and a stand-in for the controllers and the kubelet.

Pods run in a copy of the image's file system, each in its own network namespace. A bridge in
another namespace connects them, so nothing is reachable from the host. Requires root.
"""

import base64
import contextlib
import itertools
import json
import os
import pathlib
import secrets
import shutil
import subprocess
from collections.abc import Callable, Iterator

from support.packages import Image, run
from support.tools import free_port
from support.wait import wait_until

# The bridge's address. Servers outside the Kubernetes cluster listen on it.
BRIDGE_ADDRESS = "192.0.2.1"


def kubectl(*args, **options) -> str:
    return run("kubectl", *args, **options)


def objects(kind: str) -> dict[str, dict]:
    """Returns the objects of a kind in the current namespace, by name."""
    items = json.loads(kubectl("get", kind, "--output=json"))["items"]
    return {item["metadata"]["name"]: item for item in items}


@contextlib.contextmanager
def background(log: pathlib.Path, *command) -> Iterator[subprocess.Popen]:
    with log.open("a") as file, subprocess.Popen(command, stdout=file, stderr=file) as process:
        try:
            yield process
        finally:
            process.kill()


@contextlib.contextmanager
def api_server(folder: pathlib.Path, *flags: str) -> Iterator[None]:
    """Runs etcd and kube-apiserver, and adds them to the file that KUBECONFIG names."""
    etcd, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    port, token, key = free_port(), secrets.token_hex(), folder / "service-accounts.key"
    (folder / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    run("openssl", "genrsa", "-out", key)
    with (
        background(
            folder / "etcd.log", "etcd", f"--data-dir={folder}/etcd", "--unsafe-no-fsync",
            f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}",
            f"--listen-peer-urls={peer}",
        ),
        background(
            folder / "kube-apiserver.log", "kube-apiserver", f"--etcd-servers={etcd}",
            "--bind-address=127.0.0.1", f"--secure-port={port}", f"--cert-dir={folder}",
            "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
            f"--token-auth-file={folder}/tokens.csv", "--service-cluster-ip-range=10.96.0.0/24",
            f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}",
            "--service-account-issuer=https://localhost",
            # No controller creates the default service account.
            "--disable-admission-plugins=ServiceAccount", *flags,
        ),
    ):  # fmt: skip
        server = f"--server=https://127.0.0.1:{port}", "--insecure-skip-tls-verify"
        kubectl("config", "set-cluster", "test", *server)
        kubectl("config", "set-credentials", "test", f"--token={token}")
        kubectl("config", "set-context", "test", "--cluster=test", "--user=test")
        kubectl("config", "use-context", "test")
        ready = ["kubectl", "get", "--raw=/readyz"]
        wait_until(
            lambda: subprocess.run(ready, capture_output=True).returncode == 0,
            f"kube-apiserver is ready; see {folder}",
            timeout=300,
        )
        yield


class Pod:
    """A pod with one container. Its file system outlives it, as a persistent volume would."""

    def __init__(self, kubelet: "Kubelet", name: str, template: dict, subdomain: str | None):
        self.kubelet, self.name, self.template = kubelet, name, template
        self.spec = template["spec"]
        (self.container,) = self.spec["containers"]
        self.host = f"{name}.{subdomain}" if subdomain else name
        self.root, self.log = kubelet.folder / name, kubelet.folder / f"{name}.log"
        self.namespace, self.process = f"{kubelet.bridge}-{name}", None
        self.owner = [self.spec["securityContext"][key] for key in ("runAsUser", "fsGroup")]
        if not self.root.exists():
            shutil.copytree(kubelet.image.rootfs, self.root, copy_function=os.link)
            # The root file system is read-only, so only volumes may be writable.
            (self.root / "tmp").chmod(0o755)

        number = next(kubelet.addresses)
        self.address, link = f"192.0.2.{number}", f"veth{number}"
        kubelet.add_namespace(self.namespace)
        peer = "peer", "eth0", "netns", self.namespace
        run("ip", "-n", kubelet.bridge, "link", "add", link, "type", "veth", *peer)
        run("ip", "-n", kubelet.bridge, "link", "set", link, "master", "br0", "up")
        run("ip", "-n", self.namespace, "address", "add", f"{self.address}/24", "dev", "eth0")
        run("ip", "-n", self.namespace, "link", "set", "eth0", "up")

    def write(self, path: str, data: bytes, mode: int = 0o644) -> None:
        """Replaces a file atomically."""
        file = self.root / path.lstrip("/")
        new = self.root / "new"
        new.write_bytes(data)
        new.chmod(mode)
        os.chown(new, 0, self.owner[1])
        new.replace(file)

    def mount_volumes(self) -> None:
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        for mount in self.container["volumeMounts"]:
            directory = self.root / mount["mountPath"].lstrip("/")
            directory.mkdir(exist_ok=True)
            if not (projected := volumes.get(mount["name"], {}).get("projected")):
                os.chown(directory, 0, self.owner[1])
                directory.chmod(0o2775)
                continue
            files = {}
            for source in projected["sources"]:
                ((kind, reference),) = source.items()
                data = self.kubelet.data.get((kind, reference["name"]))
                assert data or reference.get("optional"), f"{self.name} lacks {reference}"
                if data and "items" in reference:
                    data = {item["path"]: data[item["key"]] for item in reference["items"]}
                files |= data or {}
            for name, content in files.items():
                self.write(f"{mount['mountPath']}/{name}", content, projected["defaultMode"])
            for file in directory.iterdir():
                if file.name not in files:
                    file.unlink()

    def command(self, *args) -> list:
        """Returns a command line that runs a program in the container."""
        variables = [*self.kubelet.image.config["Env"], f"HOSTNAME={self.name}"]
        for source in self.container.get("envFrom", []):
            data = self.kubelet.data["secret", source["secretRef"]["name"]]
            variables += [f"{name}={value.decode()}" for name, value in data.items()]
        variables += [f"{v['name']}={v['value']}" for v in self.container.get("env", [])]
        chroot = shutil.which("chroot"), "--userspec={}:{}".format(*self.owner), self.root
        return ["ip", "netns", "exec", self.namespace, "env", "-i", *variables, *chroot, *args]

    def start(self) -> None:
        self.mount_volumes()
        command = self.command(*self.kubelet.image.config["Entrypoint"], *self.container["args"])
        self.process = self.kubelet.cleanup.enter_context(background(self.log, *command))

    def probe(self, name: str) -> bool:
        assert self.process.poll() is None, f"{self.name} exited:\n{self.log.read_text()}"
        if name not in self.container:
            return True
        request = self.container[name]["httpGet"]
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        url = f"http://{self.address}:{ports[request['port']]}{request['path']}"
        command = self.kubelet.outside("curl", "--noproxy", "*", "--fail", "--max-time", "10", url)
        return subprocess.run(command, capture_output=True).returncode == 0

    def wait_ready(self) -> None:
        for name in ("startupProbe", "readinessProbe", "livenessProbe"):
            wait_until(lambda: self.probe(name), f"the {name} passes; see {self.log}")

    def stop(self) -> None:
        if hook := self.container.get("lifecycle", {}).get("preStop"):
            run(*self.command(*hook["exec"]["command"]))
        self.process.terminate()
        assert self.process.wait(self.spec["terminationGracePeriodSeconds"]) == 0, self.log
        run("ip", "netns", "delete", self.namespace)


class Kubelet:
    """Runs the workloads of the current namespace. `hosts` are the names of outside servers."""

    def __init__(self, image: Image, folder: pathlib.Path, hosts: list[str]):
        self.image, self.folder, self.hosts = image, folder, hosts
        self.bridge, self.addresses = f"tidegate-{os.getpid()}", itertools.count(2)
        self.cleanup = contextlib.ExitStack()
        self.pods: dict[str, Pod] = {}
        self.data: dict[tuple[str, str], dict[str, bytes]] = {}

    def __enter__(self) -> "Kubelet":
        self.add_namespace(self.bridge)
        run("ip", "-n", self.bridge, "link", "add", "br0", "up", "type", "bridge")
        run("ip", "-n", self.bridge, "address", "add", f"{BRIDGE_ADDRESS}/24", "dev", "br0")
        return self

    def __exit__(self, *_) -> None:
        self.cleanup.close()

    def add_namespace(self, name: str) -> None:
        run("ip", "netns", "add", name)
        self.cleanup.callback(subprocess.run, ["ip", "netns", "delete", name], capture_output=True)
        run("ip", "-n", name, "link", "set", "lo", "up")

    def outside(self, *command) -> list:
        """Returns a command line that runs one of the host's programs on the pods' network."""
        return ["ip", "netns", "exec", self.bridge, *command]

    def start_pod(self, name: str, template: dict, subdomain: str | None = None) -> Pod:
        """Starts a pod, if the API server admits it."""
        pod = self.pods[name] = Pod(self, name, template, subdomain)
        mounted = {mount["name"] for mount in pod.container["volumeMounts"]}
        claims = mounted - {volume["name"] for volume in pod.spec["volumes"]}
        volumes = [{"name": c, "persistentVolumeClaim": {"claimName": c}} for c in claims]
        spec = pod.spec | {"volumes": pod.spec["volumes"] + volumes}
        manifest = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}
        kubectl("create", "--dry-run=server", "--filename=-", input=json.dumps(manifest))

        hosts = [f"{BRIDGE_ADDRESS} {host}\n" for host in self.hosts]
        hosts += [f"{other.address} {other.host}\n" for other in self.pods.values()]
        for other in self.pods.values():
            other.write("/etc/hosts", "".join(hosts).encode())
        pod.start()
        return pod

    def desired_pods(self) -> Iterator[tuple[str, dict, str | None]]:
        services = objects("services")
        for name, workload in objects("statefulsets").items():
            spec, namespace = workload["spec"], workload["metadata"]["namespace"]
            service = services[spec["serviceName"]]["spec"]
            assert service["publishNotReadyAddresses"] and spec["podManagementPolicy"] == "Parallel"
            assert service["selector"].items() <= spec["template"]["metadata"]["labels"].items()
            subdomain = f"{spec['serviceName']}.{namespace}.svc.cluster.local"
            for ordinal in reversed(range(spec["replicas"])):
                yield f"{name}-{ordinal}", spec["template"], subdomain
        for name, workload in objects("deployments").items():
            for index in range(workload["spec"]["replicas"]):
                yield f"{name}-{index}", workload["spec"]["template"], None

    def sync(self, while_stopped: Callable[[Pod], None]) -> None:
        """Updates volumes, runs jobs, starts new pods, and replaces outdated ones one at a time."""
        self.data = {}
        for kind, decode in (("secret", base64.b64decode), ("configMap", str.encode)):
            for name, item in objects(kind).items():
                self.data[kind, name] = {key: decode(text) for key, text in item["data"].items()}
        for job in objects("jobs").values():
            # Volumes are kept by pod name, so the job shares those of the pod that it is named for.
            template = job["spec"]["template"]
            name = template["spec"]["hostname"]
            assert {"claimName": f"data-{name}"} in [
                volume.get("persistentVolumeClaim") for volume in template["spec"]["volumes"]
            ]
            self.run_to_completion(name, template)
        for name, template, subdomain in self.desired_pods():
            if not (pod := self.pods.get(name)):
                self.start_pod(name, template, subdomain)
            elif pod.template == template:
                pod.mount_volumes()
            else:
                pod.stop()
                while_stopped(pod)
                self.start_pod(name, template, subdomain).wait_ready()

    def wait_ready(self) -> None:
        for pod in self.pods.values():
            pod.wait_ready()

    def run_job(self, cron_job: str) -> None:
        template = objects("cronjobs")[cron_job]["spec"]["jobTemplate"]["spec"]["template"]
        self.run_to_completion(cron_job, template)

    def run_to_completion(self, name: str, template: dict) -> None:
        pod = self.start_pod(name, template)
        assert pod.process.wait() == 0, pod.log.read_text()
        self.remove(name)

    def remove(self, name: str) -> None:
        pod = self.pods.pop(name)
        pod.process.kill()
        pod.process.wait()
        run("ip", "netns", "delete", pod.namespace)

    def lose_everything(self) -> None:
        """Kills all pods and deletes their volumes."""
        for pod in list(self.pods.values()):
            self.remove(pod.name)
            shutil.rmtree(pod.root)
