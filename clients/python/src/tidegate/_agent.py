"""The address and token of a local `tidegate agent`."""

import codecs
import contextlib
import ipaddress
import os
import pathlib
import re
import urllib.parse

from ._errors import invalid

_TOKEN = re.compile(rb"[!-~]+")


def parse_agent(address: str) -> str:
    """Returns the gRPC target of an agent. The connection is not encrypted, so it must be local."""
    if address.startswith("unix:") and (path := address.removeprefix("unix:")):
        return "unix:" + urllib.parse.quote("/" + os.path.abspath(path).lstrip("/"))
    with contextlib.suppress(ValueError):
        parts = urllib.parse.urlsplit(address)
        is_plain = address.removesuffix("/") == f"http://{parts.netloc}" and "@" not in address
        if is_plain and parts.port and ipaddress.ip_address(parts.hostname or "").is_loopback:
            return parts.netloc
    raise invalid(f"the agent {address!r} is not of the form unix:PATH or http://127.0.0.1:PORT")


class AgentToken:
    """Authenticates calls to an agent, in place of a signature."""

    def __init__(self, path: str | os.PathLike[str] | None) -> None:
        self.metadata: tuple[tuple[str, str], ...] = ()
        if not path:
            return
        try:
            token = pathlib.Path(path).read_bytes().removeprefix(codecs.BOM_UTF8).strip()
        except OSError as error:
            raise invalid(f"failed to read the agent's token: {error}") from error
        if not _TOKEN.fullmatch(token):
            raise invalid(f"{path} does not contain a token")
        self.metadata = (("authorization", f"Bearer {token.decode()}"),)

    def sign(self, host: str, path: str, payload: bytes | None) -> list[tuple[str, str]]:
        return list(self.metadata)
