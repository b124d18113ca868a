"""Regenerates the client's message descriptors. Requires grpcio-tools.

Usage: python generate.py [OUTPUT]
"""

import importlib.resources
import pathlib
import sys

from grpc_tools import protoc

here = pathlib.Path(__file__).resolve().parent
output = sys.argv[1] if len(sys.argv) > 1 else here / "src/tidegate/_descriptors.binpb"
arguments = [
    f"-I{here.parents[1] / 'proto'}",
    f"-I{here}",
    f"-I{importlib.resources.files('grpc_tools') / '_proto'}",
    f"--descriptor_set_out={output}",
    "--include_imports",
    "tidegate/decision/v1/decision.proto",
    "tidegate/propagation/v1/propagation.proto",
    "internal.proto",
]
sys.exit(protoc.main(["protoc", *arguments]))
