"""Checks that proto/ keeps the promise of each method's stability level. Requires `buf`.

Usage: python check_api.py [REPOSITORY]

A stable method can only grow. So can an administrative one, unless the changelog names it in bold.
Internal methods are not checked.

`buf breaking` compares whole files. This script therefore reduces a release to the methods of one
level and the messages that they use, and compares only those with the current API.
"""

import json
import pathlib
import re
import subprocess
import sys
import tempfile

OPTION = "[tidegate.options.v1.stability]"
STABLE, ADMINISTRATIVE = "STABILITY_STABLE", "STABILITY_ADMINISTRATIVE"
# From the strongest promise to the weakest.
LEVELS = [STABLE, ADMINISTRATIVE, "STABILITY_INTERNAL"]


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
    if level not in LEVELS:
        sys.exit(f"{method['name']} has no stability level")
    return level


def announced_breaks(changelog: str, version: str) -> set[str]:
    """Returns the names in backticks within the bold text above the sections of a minor version."""
    newer = re.split(rf"(?m)^## {re.escape(version)}\.", changelog)[0]
    bold = re.findall(r"\*\*(.+?)\*\*", newer, re.DOTALL)
    return set(re.findall(r"`([^`]+)`", " ".join(bold)))


def check(repository, levels, release, level):
    """Yields the broken promises to the users of a release's methods with one level."""
    api = build(release)
    promised = {name: method for name, method in methods(api) if stability(method) == level}
    if level == ADMINISTRATIVE:
        breaks = announced_breaks((repository / "CHANGELOG.md").read_text(), release.parent.name)
        promised = {name: m for name, m in promised.items() if m["name"] not in breaks}
    sufficient = LEVELS[: LEVELS.index(level) + 1]
    for name, method in promised.items():
        if levels.get(name) not in sufficient:
            yield f"{name} is now {levels.get(name, 'removed')}"
        # Otherwise the definitions in options.proto would count as part of the method.
        method["options"] = {k: v for k, v in method["options"].items() if not k.startswith("[")}
    if not promised:
        return
    with tempfile.TemporaryDirectory() as folder:
        image = pathlib.Path(folder, "api.json")
        image.write_text(json.dumps(api))
        image.write_text(json.dumps(build(image, *(f"--type={name}" for name in promised))))
        config = {"version": "v2", "breaking": {"use": ["FILE"]}}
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
    checks = [(release, STABLE) for release in releases] + [(releases[-1], ADMINISTRATIVE)]
    errors = [
        f"{level} in {release.parent.name}: {error}"
        for release, level in checks
        for error in check(repository, levels, release, level)
    ]
    if errors:
        sys.exit("\n".join(errors))


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]) if sys.argv[1:] else pathlib.Path(__file__).resolve().parents[2])
