"""The blocking Python client, from its wheel."""

import pathlib
import sys
import zipfile

from hatchling.builders.wheel import WheelBuilder

from support.tools import REPOSITORY

SOURCE = REPOSITORY / "clients/python"


def build(folder: pathlib.Path) -> list:
    (wheel,) = WheelBuilder(str(SOURCE)).build(directory=str(folder), versions=["standard"])
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(folder / "site")
    return ["env", f"PYTHONPATH={folder / 'site'}", sys.executable, SOURCE / "driver.py"]
