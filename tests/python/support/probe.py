"""Runs `tidegate gateway probe`."""

import json
import pathlib
import re
import subprocess


def start_probe(tidegate: str, store, file: pathlib.Path) -> subprocess.Popen:
    variables = {
        "TIDEGATE_UPSTREAM_ACCESS_KEY_ID": store.admin.key_id,
        "TIDEGATE_UPSTREAM_SECRET_ACCESS_KEY": store.admin.secret,
    }
    command = [tidegate, "gateway", "probe", file, "--upstream", store.url]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    return subprocess.Popen(command, env=variables, text=True, **pipes)


def probe(tidegate: str, store, file: pathlib.Path) -> dict[str, str]:
    """Returns each feature's verdict. Checks that the file has exactly those with `yes`."""
    process = start_probe(tidegate, store, file)
    output, errors = process.communicate()
    assert process.returncode == 0, errors
    verdicts = dict(line.split(maxsplit=1) for line in output.splitlines())
    seen = [name for name, verdict in verdicts.items() if verdict == "yes"]
    assert json.loads(file.read_text())["features"] == seen
    return verdicts


def buckets(store) -> list[str]:
    """Returns the store's buckets, sorted, because Garage lists them in a random order."""
    listing = store.request(store.admin, "GET", "/").body.decode()
    return sorted(re.findall("<Name>(.*?)</Name>", listing))
