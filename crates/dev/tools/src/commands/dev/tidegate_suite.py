"""The pytest plugin of `tidegate dev run --as`, for suites that were written for moto alone.

It sends their AWS requests to the gateway, signs those of fixtures as the root user, and passes
moto's resets on. It runs in the suite's interpreter, so it needs only pytest and Python 3.6. It
imports neither botocore nor moto, because they read settings that a conftest.py may still change.
"""

import contextlib
import copy
import functools
import http.client
import importlib.util
import json
import os
import re
import sys
import threading
import time
import unittest
from urllib.parse import urlsplit

import pytest

with open(os.path.splitext(__file__)[0] + ".json") as file:
    SETTINGS = json.load(file)

DUMMY_KEYS = {(key["id"], key["secret"]) for key in SETTINGS["keys"]}
CLUSTER_PORTS = {urlsplit(url).port for url in SETTINGS["cluster"]}
AWS_HOST = re.compile(r"\.(amazonaws\.com(\.cn)?|api\.aws)$")
S3_HOST = re.compile(
    r"(?:(.+)\.)?s3(?:[.-](?!control)[a-z0-9-]+){0,2}\.amazonaws\.com(\.cn)?$"
)
# Libraries that freeze the time leave this clock alone.
CLOCK_OFFSET = time.time() - time.clock_gettime(time.CLOCK_MONOTONIC)


class State:
    # It is shared by all threads, because clients such as S3's transfer manager start their own.
    is_setup = False
    is_mocking = False
    # The ports of the moto servers that the suite has started.
    moto_ports = set()  # noqa: RUF012
    reported = set()  # noqa: RUF012


def is_in_setup():
    """A thread that a test started never acts as root, even if it outlives the test."""
    return State.is_setup and not hasattr(threading.current_thread(), "started_by_test")


def wrap(owner, name):
    """Replaces a method, if it exists, with a function that gets it as its first argument."""

    def replace(wrapper):
        original = vars(owner).get(name)
        if original is not None:

            @functools.wraps(original)
            def method(*args, **kwargs):
                return wrapper(original, *args, **kwargs)

            setattr(owner, name, method)

    return replace


def report_unchecked(request, destination):
    line = "\t".join(" ".join(text.split()) for text in (request, destination))
    if line not in State.reported:
        State.reported.add(line)
        # A test may have replaced `open`.
        log = os.open(
            SETTINGS["unchecked"], os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600
        )
        os.write(log, line.encode("utf-8", "replace") + b"\n")
        os.close(log)


def is_local(url, ports):
    parts = urlsplit(url)
    host = parts.hostname or ""
    is_loopback = (
        host.startswith("127.")
        or host.endswith("localhost")
        or host in ("0.0.0.0", "::1")
    )
    return is_loopback and parts.port in ports


def is_for_moto(url):
    """Returns whether moto would get a request to this URL."""
    parts = urlsplit(url)
    custom = os.environ.get("MOTO_S3_CUSTOM_ENDPOINTS", "").split(",")
    return (
        AWS_HOST.search(parts.hostname or "")
        or parts.netloc in [urlsplit(endpoint).netloc for endpoint in custom]
        or is_local(url, State.moto_ports)
    )


def to_gateway(url):
    parts = urlsplit(url)
    s3 = S3_HOST.match(parts.hostname)
    if s3 and s3.group(1):
        parts = parts._replace(
            path="/" + s3.group(1) + ("" if parts.path == "/" else parts.path)
        )
    return parts._replace(netloc=urlsplit(SETTINGS[parts.scheme]).netloc).geturl()


def route(request, signing_name, signature_version, operation_name, **_):
    """Points a request at the gateway, before botocore signs it."""
    # Other services presign tokens, which are not requests.
    is_token = str(signature_version).endswith("-query") and signing_name != "s3"
    if is_token or is_local(request.url, CLUSTER_PORTS):
        return
    if is_for_moto(request.url):
        request.url = to_gateway(request.url)
    else:
        report_unchecked(
            f"{signing_name}:{operation_name}", urlsplit(request.url).netloc
        )


def patch_handlers(module):
    module.BUILTIN_HANDLERS.append(("before-sign", route))


def patch_signers(module):
    @wrap(module.SigV4Auth, "add_auth")
    def add_auth(original, signer, request):
        credentials = signer.credentials
        is_dummy = (
            credentials
            and (credentials.access_key, credentials.secret_key) in DUMMY_KEYS
        )
        # A presigned URL is for later use, and the root user cannot assume a role.
        is_presigned = isinstance(signer, module.SigV4QueryAuth)
        if (
            is_in_setup()
            and is_dummy
            and not is_presigned
            and signer._service_name != "sts"
        ):
            from botocore.credentials import ReadOnlyCredentials

            root = SETTINGS["root_key"]
            signer = copy.copy(signer)
            signer.credentials = ReadOnlyCredentials(root["id"], root["secret"], None)
        return original(signer, request)

    def use_real_time(original, signer, request):
        now = time.gmtime(CLOCK_OFFSET + time.clock_gettime(time.CLOCK_MONOTONIC))
        request.context["timestamp"] = time.strftime(module.SIGV4_TIMESTAMP, now)
        return original(signer, request)

    for signer_class in (module.SigV4Auth, module.SigV4QueryAuth):
        wrap(signer_class, "_modify_request_before_signing")(use_real_time)


def patch_crt_signers(module):
    """Makes botocore use its own signers, which `patch_signers` changes, even if it has awscrt."""
    for name in ("v4", "v4-query", "s3v4", "s3v4-query"):
        module.CRT_AUTH_TYPE_MAPS.pop(name, None)


def patch_http_session(module):
    @wrap(module.URLLib3Session, "_setup_ssl_cert")
    def setup_ssl_cert(original, session, connection, url, verify):
        is_own = verify and is_local(url, CLUSTER_PORTS)
        return original(session, connection, url, SETTINGS["ca"] if is_own else verify)


def patch_requests(module):
    @wrap(module.Session, "send")
    def send(original, session, request, **options):
        is_s3 = State.is_mocking and S3_HOST.match(urlsplit(request.url).hostname or "")
        # A signature covers the host.
        is_signed = (
            "Authorization" in request.headers or "X-Amz-Signature=" in request.url
        )
        if (is_s3 or is_local(request.url, State.moto_ports)) and not is_signed:
            request.url = to_gateway(request.url)
        if is_local(request.url, CLUSTER_PORTS):
            options["verify"] = SETTINGS["ca"]
        return original(session, request, **options)


def reset_gateway():
    connection = http.client.HTTPConnection(urlsplit(SETTINGS["http"]).netloc)
    with contextlib.closing(connection):
        connection.request("POST", "/moto-api/reset")
        response = connection.getresponse()
        if response.status != 200:
            raise RuntimeError(f"Tidegate failed to reset moto: {response.read()!r}")


def patch_moto(module):
    if not hasattr(module, "MockAWS"):
        report_unchecked("any request under a mock", "moto before version 5")
        return

    @wrap(module.MockAWS, "reset")
    def reset(original, mock):
        original(mock)
        reset_gateway()

    @wrap(module.MockAWS, "_enable_patching")
    def enable_patching(original, *args, **kwargs):
        original(*args, **kwargs)
        State.is_mocking = True

    @wrap(module.MockAWS, "_disable_patching")
    def disable_patching(original, *args, **kwargs):
        State.is_mocking = False
        original(*args, **kwargs)

    @wrap(module.BotocoreStubber, "process_request")
    def process_request(original, stubber, request):
        response = original(stubber, request)
        if response is not None:
            report_unchecked(
                f"{request.method} {urlsplit(request.url).netloc}", "in-process moto"
            )
        return response


def patch_moto_server(module):
    @wrap(module.ThreadedMotoServer, "start")
    def start(original, server):
        original(server)
        State.moto_ports.add(server._server.server_port)

    @wrap(module.ThreadedMotoServer, "stop")
    def stop(original, server):
        if server._server:
            State.moto_ports.discard(server._server.server_port)
        original(server)


class PatchOnImport:
    """A finder for `sys.meta_path` that patches modules once they have been imported."""

    def __init__(self, patches):
        self.patches = patches
        self.finding = set()

    def find_spec(self, name, path=None, target=None):
        if name not in self.patches or name in self.finding:
            return None
        self.finding.add(name)
        try:
            spec = importlib.util.find_spec(name)
        finally:
            self.finding.discard(name)
        if spec is None:
            return None
        # A loader can be shared between modules.
        loader, spec.loader = spec.loader, copy.copy(spec.loader)

        def exec_module(module):
            loader.exec_module(module)
            self.patches[name](module)

        spec.loader.exec_module = exec_module
        return spec


@contextlib.contextmanager
def phase(is_setup):
    previous, State.is_setup = State.is_setup, is_setup
    try:
        yield
    finally:
        State.is_setup = previous


class RootSetup:
    """Runs all but the bodies of tests as the root user. `-p no:tidegate_root_setup` blocks it."""

    def __init__(self):
        State.is_setup = True

        def as_setup(original, *args, **kwargs):
            with phase(is_setup=True):
                return original(*args, **kwargs)

        # pytest runs these as a part of the test.
        for case in (
            unittest.TestCase,
            getattr(unittest, "IsolatedAsyncioTestCase", object),
        ):
            for name in ("_callSetUp", "_callTearDown", "_callCleanup"):
                wrap(case, name)(as_setup)

        @wrap(threading.Thread, "start")
        def start(original, thread):
            if not is_in_setup():
                thread.started_by_test = True
            return original(thread)

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_call(self):
        with phase(is_setup=False):
            yield

    @pytest.hookimpl(hookwrapper=True)
    def pytest_fixture_setup(self):
        with phase(is_setup=True):
            yield


def pytest_addoption(pluginmanager):
    # This is the first hook to run, so that it precedes the code in conftest.py.
    if not pluginmanager.is_blocked("tidegate_root_setup"):
        pluginmanager.register(RootSetup(), "tidegate_root_setup")


@pytest.hookimpl(hookwrapper=True)
def pytest_cmdline_main(config):
    if getattr(config.option, "numprocesses", None) or getattr(
        config.option, "tx", None
    ):
        sys.stderr.write(
            "tidegate: pytest-xdist is off, because its workers would share moto\n"
        )
        config.option.numprocesses, config.option.dist, config.option.tx = 0, "no", []
    yield


def install(patches):
    for name, patch in patches.items():
        if name in sys.modules:
            patch(sys.modules[name])
    sys.meta_path.insert(0, PatchOnImport(patches))


install(
    {
        "botocore.auth": patch_signers,
        "botocore.crt.auth": patch_crt_signers,
        "botocore.handlers": patch_handlers,
        "botocore.httpsession": patch_http_session,
        "moto.core.models": patch_moto,
        "moto.moto_server.threaded_moto_server": patch_moto_server,
        "requests.sessions": patch_requests,
    }
)
