"""The driver of the TypeScript client, on top of the built package."""

import pathlib
import shutil

from support import typescript


def build(folder: pathlib.Path) -> list:
    typescript.install(folder, "@aws-sdk/client-iam")
    return ["node", shutil.copy(typescript.CLIENT / "test/driver.js", folder / "driver.mjs")]
