"""Checks that proto/ keeps the promise of each method's stability level. Requires `buf`.

Usage: python check_api.py [REPOSITORY]

`buf breaking` compares whole files. This script therefore reduces a release to the methods of one
level and the messages that they use, and compares only those with the current API.
"""

import json
import pathlib
import subprocess
import sys
import tempfile

OPTION = "[tidegate.options.v1.stability]"
STABLE, INTERNAL = "STABILITY_STABLE", "STABILITY_INTERNAL"
# buf's rules for each level, from the strongest promise to the weakest. Nobody else generates code
# from internal methods, so only their encoding matters.
RULES = {STABLE: "FILE", "STABILITY_ADMINISTRATIVE": "FILE", INTERNAL: "WIRE"}


def build(source, *flags):
    """Returns the descriptors of a module or a descriptor file, as JSON."""
    command = ["buf", "build", source, "--exclude-source-info", "-o", "-#format=json", *flags]
    return json.loads(subprocess.check_output(command))


def methods(api):
    """Yields the full name and the descriptor of each method."""
    for file in api["file"]:
        for service in file.get("service", []):
            for method in service.get("method", []):
                yield f"{file['package']}.{service['name']}.{method['name']}", method


def stability(method):
    level = method.get("options", {}).get(OPTION)
    if level not in RULES:
        sys.exit(f"{method['name']} has no stability level")
    return level


def embedded(api):
    """Yields the messages that nothing refers to, because they are sent in `bytes` fields."""
    text = json.dumps(api)
    for file in api["file"]:
        for message in file.get("messageType", []):
            name = f"{file['package']}.{message['name']}"
            if name.startswith("tidegate.") and f'".{name}"' not in text:
                yield name


def drop_deprecated(node):
    """Removes the deprecated methods, fields and enum values from a descriptor."""
    for key in node.keys() & {"method", "field", "value"}:
        node[key] = [item for item in node[key] if not item.get("options", {}).get("deprecated")]
    if "oneofDecl" in node:
        # An empty oneof is invalid.
        members = [field for field in node["field"] if "oneofIndex" in field]
        used = sorted({field["oneofIndex"] for field in members})
        node["oneofDecl"] = [node["oneofDecl"][index] for index in used]
        for field in members:
            field["oneofIndex"] = used.index(field["oneofIndex"])
    for key in ["file", "service", "messageType", "nestedType", "enumType"]:
        for child in node.get(key, []):
            drop_deprecated(child)


def check(repository, levels, release, level):
    """Yields the broken promises to the users of a release's methods with one level."""
    api = build(release)
    types = list(embedded(api)) if level == INTERNAL else []
    if level != STABLE:
        drop_deprecated(api)
    promised = {name: method for name, method in methods(api) if stability(method) == level}
    sufficient = list(RULES)[: list(RULES).index(level) + 1]
    for name, method in promised.items():
        if levels.get(name) not in sufficient:
            yield f"{name} is now {levels.get(name, 'removed')}"
        # Otherwise the definitions in options.proto would count as part of the method.
        method["options"] = {k: v for k, v in method["options"].items() if not k.startswith("[")}
    types += promised
    if not types:
        return
    with tempfile.TemporaryDirectory() as folder:
        image = pathlib.Path(folder, "api.json")
        image.write_text(json.dumps(api))
        image.write_text(json.dumps(build(image, *(f"--type={name}" for name in types))))
        config = {"version": "v2", "breaking": {"use": [RULES[level]]}}
        config["modules"] = [{"path": "proto"}]
        command = ["buf", "breaking", "--against", image, "--config", json.dumps(config)]
        result = subprocess.run(command, cwd=repository, capture_output=True, text=True)
    if result.returncode != 0:
        yield from (result.stdout + result.stderr).splitlines() or ["buf failed"]


def main(repository):
    releases = sorted(
        repository.glob("tests/compatibility/*/api.binpb"),
        key=lambda path: [int(number) for number in path.parent.name.split(".")],
    )
    levels = {name: stability(method) for name, method in methods(build(repository))}
    # Only the promise for stable methods lasts longer than one release.
    checks = [(release, STABLE) for release in releases[:-1]]
    checks += [(releases[-1], level) for level in RULES]
    errors = [
        f"{level} in {release.parent.name}: {error}"
        for release, level in checks
        for error in check(repository, levels, release, level)
    ]
    if errors:
        sys.exit("\n".join(errors))


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]) if sys.argv[1:] else pathlib.Path(__file__).resolve().parents[2])
