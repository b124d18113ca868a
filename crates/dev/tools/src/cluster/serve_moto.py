"""Serves moto on a free loopback port, prints the port, and exits at the end of stdin."""

import os
import sys

sys.path = [path for path in sys.path if path not in ("", os.getcwd())]

try:
    from moto.server import ThreadedMotoServer
except ImportError as error:
    print(error)
    raise

server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
server.start()
# moto builds its own URLs from this variable.
os.environ["MOTO_PORT"] = str(server.get_host_and_port()[1])
print(os.environ["MOTO_PORT"], flush=True)
os.dup2(2, 1)
sys.stdin.read()
# An ordinary exit would wait for moto's threads.
os._exit(0)
