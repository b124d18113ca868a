"""The Go client's own tests and its generated code."""

import subprocess

from support.drivers.go import MODULE, go
from support.tools import require


def test_unit_tests():
    go("test", "-vet=all", ".")


def test_driver_passes_vet():
    go("vet", "./testdata/driver")


def test_generated_code_is_current(tmp_path):
    require("protoc", "protoc-gen-go")
    subprocess.run([MODULE / "scripts/generate", tmp_path], check=True)
    result = subprocess.run(["diff", "-ru", MODULE / "proto", tmp_path])
    assert result.returncode == 0, "run clients/go/scripts/generate"
