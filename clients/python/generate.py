"""Regenerates the client's message descriptors. Requires grpcio-tools.

Usage: python generate.py [OUTPUT]
"""

import importlib.resources
import pathlib
import sys

from google.protobuf.descriptor_pb2 import FileDescriptorSet
from grpc_tools import protoc

# The client does not read method options. Leaving them out keeps a second descriptor.proto, whose
# version can differ from the installed runtime's, out of its descriptor pool.
OPTION_FILES = {"tidegate/options/v1/options.proto", "google/protobuf/descriptor.proto"}

here = pathlib.Path(__file__).resolve().parent
committed = here / "src/tidegate/_descriptors.binpb"
output = pathlib.Path(sys.argv[1]) if len(sys.argv) > 1 else committed
arguments = [
    f"-I{here.parents[1] / 'proto'}",
    f"-I{here}",
    f"-I{importlib.resources.files('grpc_tools') / '_proto'}",
    f"--descriptor_set_out={output}",
    "--include_imports",
    "tidegate/change/v1/change.proto",
    "tidegate/decision/v1/decision.proto",
    "tidegate/propagation/v1/propagation.proto",
    "internal.proto",
]
if status := protoc.main(["protoc", *arguments]):
    sys.exit(status)

compiled = FileDescriptorSet.FromString(output.read_bytes())
files = [file for file in compiled.file if file.name not in OPTION_FILES]
for file in files:
    file.dependency[:] = [name for name in file.dependency if name not in OPTION_FILES]
    for service in file.service:
        for method in service.method:
            method.ClearField("options")
output.write_bytes(FileDescriptorSet(file=files).SerializeToString())
