"""Terraform deploys `examples/ec2` through the gateway, as its README shows."""

import os
import re
import shutil
import subprocess

from support.terraform import write_cli_config
from support.tools import REPOSITORY, require

EXAMPLE = REPOSITORY / "examples/ec2"
POLICY = "policies/user-deployer.json"


def test_deploys_on_a_new_cluster_under_its_generated_policy(tidegate, tmp_path):
    require("terraform")
    require("aws")
    ignore = shutil.ignore_patterns(".terraform*", "policies")
    folder = shutil.copytree(EXAMPLE, tmp_path / "ec2", ignore=ignore)
    env = os.environ | {
        "CHECKPOINT_DISABLE": "1",
        "PYTEST_ADDOPTS": "",
        "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
        "TF_CLI_CONFIG_FILE": str(write_cli_config(tmp_path)),
    }

    def run(*args: str) -> None:
        command = [tidegate, "dev", "run", *args]
        result = subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True)
        print(result.stdout, result.stderr)
        assert result.returncode == 0
        assert all(text in result.stdout for text in ("18 added", "5 passed", "18 destroyed"))
        assert "No findings in the deployed resources" in result.stderr
        # Terraform ignores some denials.
        assert "user/deployer: " not in result.stderr

    run("--write-policies", "policies", "--", "./run.sh")
    policy = (folder / POLICY).read_text()
    assert ":instance/*" in policy and "iam:PassRole" in policy
    assert not re.search(r"-[0-9a-f]{8}|\$\{", policy)
    run("--", "./run.sh", POLICY)
