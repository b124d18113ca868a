"""The Go client, built with Debian's Go libraries so that no module proxy is needed."""

import pathlib
import subprocess

import pytest

from support.tools import REPOSITORY, require

MODULE = REPOSITORY / "clients/go"
LIBRARIES = {
    "golang-github-aws-aws-sdk-go-v2-dev": "github.com/aws/aws-sdk-go-v2",
    "golang-golang-x-net-dev": "golang.org/x/net",
    "golang-google-protobuf-dev": "google.golang.org/protobuf",
}


def go(*arguments) -> None:
    """Runs the `go` command in the client's module."""
    require("go")
    for package, path in LIBRARIES.items():
        if not pathlib.Path("/usr/share/gocode/src", path).is_dir():
            pytest.skip(f"not installed: {package}")
    subprocess.run([MODULE / "scripts/offline", "go", *arguments], check=True)


def build(folder: pathlib.Path) -> list:
    # The IAM client is large and barely used, so it is not worth optimizing.
    fast = "-gcflags=github.com/aws/aws-sdk-go-v2/service/iam=-N -l -dwarf=false"
    go("build", fast, "-ldflags=-w", "-o", folder / "driver", "./testdata/driver")
    return [folder / "driver"]
