"""Keeps a suite that uses the fixtures away from AWS, even in code that runs before them."""

import contextlib
import fnmatch
import glob
import os
import pathlib
import re
import sys
import tempfile
from collections.abc import Iterator
from typing import Any
from urllib.parse import urlsplit

import pytest

from pytest_tidegate.cluster import TidegateError

# The name of a fixture, as an argument or in a string.
_FIXTURE = re.compile(
    rb"""\btidegate_(gateway|role|propagation|network|clock)\b|[(,]\s*["']?tidegate["']?\s*[,):]"""
)
_AWS_HOST = re.compile(r"\.(amazonaws\.com(\.cn)?|amazonaws\.eu|api\.aws|on\.aws)\.?$")
_KEPT = {"AWS_DEFAULT_REGION", "AWS_REGION"}
_OF_A_CLUSTER = "TIDEGATE_ADMIN_TOKEN", "AWS_ENDPOINT_URL", "AWS_ACCESS_KEY_ID"


def _files_below(config: pytest.Config, top: pathlib.Path) -> Iterator[pathlib.Path]:
    """Yields the test modules and conftest.py files in the directories that pytest collects."""
    patterns = ["conftest.py", *config.getini("python_files")]
    skipped = config.getini("norecursedirs")
    for directory, children, names in os.walk(top):
        if "pyvenv.cfg" in names or "conda-meta" in children:
            children.clear()
        children[:] = [c for c in children if not any(fnmatch.fnmatch(c, p) for p in skipped)]
        paths = (pathlib.Path(directory, name) for name in names if name.endswith(".py"))
        yield from (path for path in paths if any(map(path.match, patterns)))


def mentions_fixtures(config: pytest.Config) -> bool:
    """Returns whether the selected tests seem to use a fixture. Imports none of them."""
    here = config.invocation_params.dir
    tops = [here / str(arg).partition("::")[0] for arg in config.known_args_namespace.file_or_dir]
    if not tops and here == config.rootpath:
        tops = [path for pattern in config.getini("testpaths") for path in _expand(here, pattern)]
    for top in tops or [here]:
        parents = (parent / "conftest.py" for parent in top.parents)
        for path in (top, *parents, *_files_below(config, top)):
            with contextlib.suppress(OSError):
                if path.is_file() and _FIXTURE.search(path.read_bytes()):
                    return True
    return False


def _expand(root: pathlib.Path, pattern: str) -> list[pathlib.Path]:
    return [root / path for path in glob.glob(pattern, root_dir=root, recursive=True)]


@contextlib.contextmanager
def _without_credentials() -> Iterator[None]:
    """Replaces the AWS settings with an invalid key. Changes inside the block outlast it."""
    with tempfile.NamedTemporaryFile("w", prefix="aws-config-") as config:
        # The hidden file can have the region, without which most clients cannot be created.
        config.write("[default]\nregion = us-east-1\n")
        config.flush()
        hidden = {name for name in os.environ if name.startswith("AWS_")} - _KEPT
        changes = dict.fromkeys(hidden) | {
            "AWS_ACCESS_KEY_ID": "invalid",
            "AWS_SECRET_ACCESS_KEY": "invalid",
            "AWS_CONFIG_FILE": config.name,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "AWS_EC2_METADATA_DISABLED": "true",
            "BOTO_CONFIG": os.devnull,
        }
        original = {name: os.environ.get(name) for name in changes}
        _update_environment(changes)
        try:
            yield
        finally:
            unchanged = [name for name in changes if os.environ.get(name) == changes[name]]
            _update_environment({name: original[name] for name in unchanged})


def _update_environment(variables: dict[str, str | None]) -> None:
    for name, value in variables.items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value
    # `boto3.client` caches credentials in the default session.
    boto3: Any = sys.modules.get("boto3")
    if boto3:
        boto3.DEFAULT_SESSION = None


@contextlib.contextmanager
def refusing_requests() -> Iterator[None]:
    """Makes botocore refuse to send to AWS, whenever and with whatever key a client was created."""
    try:
        from botocore.httpsession import URLLib3Session
    except ImportError:
        yield
        return
    original = URLLib3Session.send

    def send(session: URLLib3Session, request: Any) -> Any:
        host = urlsplit(request.url).hostname or ""
        if _AWS_HOST.search(host):
            raise TidegateError(
                f"refusing to call {host}: create the client inside a test that requests one of "
                "Tidegate's fixtures, not at import time"
            )
        return original(session, request)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(URLLib3Session, "send", send)
        yield


@contextlib.contextmanager
def away_from_aws() -> Iterator[None]:
    """Hides the developer's credentials, and refuses requests to AWS."""
    # Under `tidegate dev run` or `dev env`, the environment is already that of a cluster.
    is_development = all(map(os.environ.get, _OF_A_CLUSTER))
    credentials = contextlib.nullcontext() if is_development else _without_credentials()
    with credentials, refusing_requests():
        yield
