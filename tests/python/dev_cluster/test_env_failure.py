"""A script whose `eval "$(tidegate env)"` fails keeps no way to call AWS."""

import os
import subprocess

import pytest

REAL = "ACCESS_KEY_ID SECRET_ACCESS_KEY SESSION_TOKEN PROFILE ENDPOINT_URL_S3 CONFIG_FILE ROLE_ARN"


@pytest.mark.parametrize("template", ['eval "$({})"', "eval $({})"])
@pytest.mark.parametrize(
    "arguments",
    [
        "env",
        "--profile broken.toml env",
        "env --reads sometimes",
        "env --dry-run",
        "--unknown env",
        "--profile $UNSET env",
        "dev env",
        "dev env --role",
        "dev env --imds",
        "dev --unknown env",
    ],
)
def test_no_real_setting_survives(tidegate, tmp_path, template, arguments):
    (tmp_path / "broken.toml").write_text("[")
    real = {f"AWS_{name}": "real" for name in REAL.split()}
    script = template.format(f"{tidegate} {arguments}") + " && exit 1; env"
    output = subprocess.check_output(
        ["sh", "-c", script], cwd=tmp_path, env={"PATH": os.environ["PATH"], **real}, text=True
    )
    variables = dict(line.split("=", 1) for line in output.splitlines())
    assert "real" not in variables.values()
    assert variables["AWS_ENDPOINT_URL"] == "tidegate-env-failed"
    assert variables["AWS_SHARED_CREDENTIALS_FILE"] == os.devnull


@pytest.mark.parametrize("arguments", ["user get env --unknown", "dev run --unknown env"])
def test_other_commands_print_no_script(tidegate, arguments):
    result = subprocess.run([tidegate, *arguments.split()], capture_output=True, text=True)
    assert (result.returncode, result.stdout) == (64, "")
