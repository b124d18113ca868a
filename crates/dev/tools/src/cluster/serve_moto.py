"""Serves moto on a free loopback port, prints the port, and exits at the end of stdin.

The first line of stdin is a secret that every request must have. moto itself never sends it, so a
client cannot make moto call its own port, as with an SNS subscription.
"""

import hmac
import os
import sys
import traceback

sys.path = [path for path in sys.path if path not in ("", os.getcwd())]

try:
    import yaml
    from moto.server import DomainDispatcherApplication, ThreadedMotoServer
except ImportError as error:
    print(error)
    raise

SECRET = sys.stdin.readline().strip().encode()
if not SECRET:
    sys.exit("expected a secret on standard input")


class TemplateLoader(yaml.SafeLoader):
    """Replaces the loaders that call any Python function. moto adds CloudFormation's tags to it."""


for module in (yaml, yaml.loader):
    module.Loader = module.FullLoader = module.UnsafeLoader = TemplateLoader

dispatch = DomainDispatcherApplication.__call__


def dispatch_with_exception(application, environ, start_response):
    """Responds with moto's exception instead of a web page, so that the gateway can report it."""
    try:
        return dispatch(application, environ, start_response)
    except Exception as error:
        traceback.print_exc()
        start_response("500 Internal Server Error", [("Content-Type", "text/plain")])
        return [f"{type(error).__name__}: {error}".encode(errors="replace")]


def dispatch_with_secret(application, environ, start_response):
    # The header is removed, so that moto cannot store it or pass it on.
    presented = environ.pop("HTTP_X_TIDEGATE_MOCK_SECRET", "")
    if hmac.compare_digest(presented.encode(), SECRET):
        return dispatch_with_exception(application, environ, start_response)
    start_response("403 Forbidden", [("Content-Type", "text/plain")])
    return [b"This moto serves only its gateway. Run `tidegate dev env` for the endpoint.\n"]


DomainDispatcherApplication.__call__ = dispatch_with_secret

server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
server.start()
# moto builds its own URLs from this variable.
os.environ["MOTO_PORT"] = str(server.get_host_and_port()[1])
print(os.environ["MOTO_PORT"], flush=True)
os.dup2(2, 1)
sys.stdin.read()
# An ordinary exit would wait for moto's threads.
os._exit(0)
