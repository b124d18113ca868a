"""A WSGI application that uses the Python client, for the tests under gunicorn.

`/METHOD/CLIENT/TIMEOUT` makes a call and responds with its outcome. `/waiting` responds with the
number of calls in progress.
"""

import os
import time

from botocore.credentials import DeferredRefreshableCredentials
from tidegate import Client, Request, TidegateError

ACTION = ("docs:Administer", "*")
URLS = os.environ["TIDEGATE_ENDPOINTS"].split(",")


def fetch_credentials() -> dict:
    # Lets other greenlets run, as a request to a credentials endpoint does.
    time.sleep(0.01)
    return {
        "access_key": os.environ["AWS_ACCESS_KEY_ID"],
        "secret_key": os.environ["AWS_SECRET_ACCESS_KEY"],
        "token": None,
        "expiry_time": "2999-01-01T00:00:00Z",
    }


credentials = DeferredRefreshableCredentials(fetch_credentials, "test")
# There are more connections than gevent's pool has threads.
clients = [Client(URLS[n % len(URLS)], credentials=credentials) for n in range(11)]
# This one uses the AWS credential chain.
clients.append(Client(URLS[0]))
waiting = []
if os.environ.get("CHECK_ON_IMPORT"):
    clients[0].require(*ACTION, timeout=60)


def call(method: str, client: str, timeout: str) -> str:
    chosen = clients[int(client)]
    waiting.append(None)
    try:
        if method == "check":
            return str(chosen.check(*ACTION, timeout=float(timeout)).allowed)
        return str(all(chosen.check_batch([Request(*ACTION)], timeout=float(timeout))))
    except TidegateError as error:
        return error.reason
    finally:
        waiting.pop()


def application(environ, start_response):
    path = environ["PATH_INFO"].split("/")[1:]
    body = str(len(waiting)) if path == ["waiting"] else call(*path)
    start_response("200 OK", [])
    return [body.encode()]
