"""Runs one benchmark and prints its measurements. Use an idle machine and an optimized binary."""

import argparse
import os

from benchmarks import console_viewer, reset, scaling
from support.tools import isolate_environment

BENCHMARKS = {"reset": reset.run, "console-viewer": console_viewer.run, "scaling": scaling.run}

parser = argparse.ArgumentParser(prog="python -m benchmarks", description=__doc__)
parser.add_argument("name", choices=BENCHMARKS)
parser.add_argument("binary", type=os.path.abspath, help="the `tidegate` binary to measure")
arguments = parser.parse_args()
isolate_environment()
BENCHMARKS[arguments.name](arguments.binary)
