"""The TypeScript client, beyond the shared cases, and the Express example."""

import json
import pathlib
import shutil

from support import drivers
from support.tools import free_port, require
from support.typescript import (
    BUILD_OUTPUT,
    CLIENT,
    EXAMPLE,
    MODULES,
    built,
    install,
    run,
    run_page_in,
)


def test_unit_tests():
    """PostgreSQL is slow to start, so a release check covers it."""
    files = ["test/client.test.js", "test/sql.test.js"]
    run("node", "--test", "--test-skip-pattern=^PostgreSQL", *files, cwd=built().name)


def test_with_cluster(cluster, tmp_path):
    install(tmp_path)
    script = shutil.copy(CLIENT / "test/cluster.js", tmp_path / "cluster.mjs")
    run("node", script, cwd=tmp_path, env=drivers.client_environment(cluster, cluster.service_keys))


def test_generated_code_is_current(tmp_path):
    def files(root: pathlib.Path) -> dict:
        return {path.relative_to(root): path.read_text() for path in root.rglob("*.ts")}

    require("npm")
    run("npm", "run", "generate", "--", "--output", tmp_path, cwd=CLIENT)
    generated, committed = (files(root / "src/generated") for root in (tmp_path, CLIENT))
    assert generated and generated == committed, "run `npm run generate` in clients/typescript"


def test_express_example(tidegate, tmp_path, monkeypatch):
    require("curl")
    shutil.copytree(EXAMPLE, tmp_path, ignore=BUILD_OUTPUT, dirs_exist_ok=True)
    manifest = json.loads((EXAMPLE / "package.json").read_text())
    versions = manifest["dependencies"] | manifest["devDependencies"]
    del versions["@tidegate/client"]
    for name, version in versions.items():
        assert json.loads((MODULES / name / "package.json").read_text())["version"] == version
    install(tmp_path, *versions)
    monkeypatch.setenv("PORT", str(free_port()))
    run_page_in(EXAMPLE / "README.md", tmp_path, tidegate)
