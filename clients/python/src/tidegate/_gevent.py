"""Support for processes that gevent has monkey-patched.

Their threads are greenlets, and gRPC waits in C, which would block all of them. In gRPC's gevent
mode, it waits in gevent's pool of real threads instead.
"""

import contextlib
import functools
import os
import ssl
import sys
import threading
from typing import Any

from ._errors import invalid


def is_patched() -> bool:
    monkey = sys.modules.get("gevent.monkey")
    return bool(monkey and monkey.is_module_patched("threading"))


@functools.cache
def _patched_lock() -> contextlib.AbstractContextManager[object]:
    return threading.Lock()


def credentials_lock() -> contextlib.AbstractContextManager[object]:
    """Returns a lock that keeps greenlets from waiting for botocore's, which may be a real one."""
    return _patched_lock() if is_patched() else contextlib.nullcontext()


def repair_botocore() -> None:
    """Gives botocore the patched `SSLContext`, if it was imported before gevent's patches.

    The original class then fails with `RecursionError`. botocore creates a context before it looks
    for any credentials, even those in the environment.
    """
    http: Any = sys.modules["botocore.httpsession"]
    if is_patched() and issubclass(ssl.SSLContext, getattr(http, "SSLContext", ())):
        http.SSLContext = ssl.SSLContext


@functools.cache
def _pool() -> Any:
    from grpc.experimental.gevent import init_gevent

    # gevent starts subprocesses with `fork`, and gRPC's fork handlers can crash them.
    os.environ.setdefault("GRPC_ENABLE_FORK_SUPPORT", "0")
    pool = sys.modules["gevent"].get_hub().threadpool
    # gRPC's gevent mode keeps one thread for itself.
    pool.maxsize += 1
    init_gevent()
    return pool


def reserve_thread() -> Any:
    """Prepares for a new channel. Returns the pool that it has enlarged for the channel, if any.

    A channel occupies a thread while it has a call. In a full pool, other channels and the
    application's name lookups would wait until a stream ends.
    """
    eventlet = sys.modules.get("eventlet.patcher")
    if eventlet and eventlet.is_monkey_patched("thread"):
        raise invalid("gRPC does not support eventlet: use gevent, threads or asyncio")
    if not is_patched():
        return None
    _pool().maxsize += 1
    return _pool()
