"""Terraform under a development cluster never changes a project's real state."""

import http.server
import json
import pathlib
import shutil
import subprocess
import threading

import pytest

from support.tools import require

CONFIGURATION = """
variable "place" { default = "mock" }
resource "terraform_data" "server" { input = var.place }
output "place" { value = terraform_data.server.output }
"""
APPLY = "terraform apply -auto-approve"


def shell(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True, stdout=subprocess.DEVNULL)


def files(folder: pathlib.Path) -> dict[pathlib.Path, bytes | bool]:
    return {path: path.is_file() and path.read_bytes() for path in folder.rglob("*")}


@pytest.fixture
def project(tmp_path, monkeypatch):
    """The current directory, with a configuration that needs no provider."""
    require("terraform")
    require("moto_server")
    (tmp_path / "infra").mkdir()
    (tmp_path / "infra/main.tf").write_text(CONFIGURATION)
    monkeypatch.chdir(tmp_path / "infra")
    monkeypatch.setenv("CHECKPOINT_DISABLE", "1")
    monkeypatch.setenv("TIDEGATE_TIMEOUT_FACTOR", "10")
    return tmp_path / "infra"


def dev(tidegate, *args) -> subprocess.CompletedProcess:
    return subprocess.run([tidegate, "dev", *args], capture_output=True, text=True)


def test_local_state_is_left_alone(tidegate, project, monkeypatch):
    shell("terraform init")
    shell(f"{APPLY} -var place=aws; terraform workspace new prod; {APPLY} -var place=aws")
    before = files(project)
    monkeypatch.setenv("TF_WORKSPACE", "prod")
    script = f"""
        terraform init
        (cd .. && terraform -chdir=infra plan -out=../plan && terraform -chdir=infra apply ../plan)
        eval "$(tidegate dev env)"
        test "$(terraform output -raw place)" = mock
        {shutil.which("terraform")} destroy -auto-approve
        {APPLY} -state=../new.tfstate
        terraform destroy -auto-approve -state=../new.tfstate
        set +e
        TF_WORKSPACE=default {APPLY}
        (unset TF_WORKSPACE; {APPLY})
        {APPLY} -state terraform.tfstate
        TF_CLI_ARGS_apply=-state-out=terraform.tfstate {APPLY}
        terraform workspace delete -force prod
        terraform init -migrate-state
        exit 7
    """
    result = dev(tidegate, "run", "--", "sh", "-ec", script)
    assert files(project) == before
    assert (result.returncode, result.stderr.count("refusing to")) == (7, 6), result.stderr

    by_path = shutil.which("terraform"), "apply", "-auto-approve", "-state=terraform.tfstate"
    assert "existed before this run" in dev(tidegate, "run", "--", *by_path).stderr
    assert files(project) == before


def test_a_shell_with_the_environment_has_its_own_workspace(tidegate, project):
    shell(f"{APPLY} -var place=aws")
    before = (project / "terraform.tfstate").read_text()
    shell(f"{tidegate} dev --nodes=1 --in-memory --base-port=0 --detach")
    try:
        shell(f'eval "$({tidegate} dev env)"; {APPLY}')
    finally:
        shell(f"{tidegate} dev stop")
    assert (project / "terraform.tfstate").read_text() == before


class Backend(http.server.BaseHTTPRequestHandler):
    """Terraform's `http` backend."""

    def do_GET(self):
        self.send_response(200 if self.server.state else 404)
        self.end_headers()
        self.wfile.write(self.server.state)

    def do_POST(self):
        self.server.state = self.rfile.read(int(self.headers["Content-Length"]))
        self.send_response(200)
        self.end_headers()


@pytest.mark.parametrize("command", ["run", "races"])
def test_a_remote_backend_is_refused(tidegate, project, command):
    with http.server.HTTPServer(("127.0.0.1", 0), Backend) as server:
        server.state = b""
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            backend = {"http": {"address": f"http://127.0.0.1:{server.server_port}"}}
            (project / "b.tf.json").write_text(json.dumps({"terraform": {"backend": backend}}))
            shell(f"terraform init; {APPLY} -var place=aws")
            before = server.state
            result = dev(tidegate, command, "--", "sh", "-ec", f"terraform init; {APPLY}")
        finally:
            server.shutdown()
    assert server.state == before
    assert result.returncode == 1 and "on the `http` backend" in result.stderr, result.stderr
