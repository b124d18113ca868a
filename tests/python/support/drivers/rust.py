"""The Rust client. Cargo builds its driver, as it does the binary under test."""

import os
import pathlib

from support.tools import REPOSITORY


def build(_folder: pathlib.Path) -> list:
    driver = REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target") / "debug/examples/driver"
    assert driver.is_file(), "run `cargo build --workspace --example driver`"
    return [driver]
