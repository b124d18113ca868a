"""Compares the service models in crates/protocols/aws/data with those of the installed botocore.

This is a maintenance tool, not a test: the models differ whenever AWS has extended its API. It
prints the operations and shapes that differ, and exits with 1 if there are any.
"""

import json
import pathlib
import sys

from botocore.loaders import Loader

DOCUMENTATION = {"documentation", "documentationUrl", "examples"}


def strip_documentation(value):
    if isinstance(value, dict):
        return {
            k: strip_documentation(v)
            for k, v in value.items()
            if k not in DOCUMENTATION or not isinstance(v, str)
        }
    return [strip_documentation(v) for v in value] if isinstance(value, list) else value


def excerpt(model: dict, ours: dict) -> dict:
    """Returns all routes of a model, and only the inputs and shapes that our excerpt has."""
    operations = {
        name: {key: operation[key] for key in ours["operations"].get(name, ["http"])}
        for name, operation in model["operations"].items()
    }
    return {"operations": operations, "shapes": {n: model["shapes"].get(n) for n in ours["shapes"]}}


def main() -> None:
    folder = pathlib.Path(__file__).resolve().parents[3] / "crates/protocols/aws/data"
    same = True
    for service in ("iam", "sts", "accessanalyzer", "organizations"):
        ours = json.loads((folder / f"{service}.json").read_text())
        theirs = strip_documentation(Loader().load_service_model(service, "service-2"))
        if service not in ("iam", "sts"):
            theirs = excerpt(theirs, ours)
        for part in ("operations", "shapes"):
            names = sorted(ours[part].keys() | theirs[part].keys())
            differ = [n for n in names if ours[part].get(n) != theirs[part].get(n)]
            print(
                f"{service}: {len(ours[part])} {part}, {len(differ)} differ",
                *differ,
            )
            same = same and not differ
    sys.exit(0 if same else 1)


if __name__ == "__main__":
    main()
