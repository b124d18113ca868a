"""The asyncio Python client, from its wheel."""

import pathlib

from support.drivers import python


def build(folder: pathlib.Path) -> list:
    return [*python.build(folder), "--async"]
