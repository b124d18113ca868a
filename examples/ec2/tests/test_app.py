"""The application reads its bucket with the role of its instance."""

import subprocess
import sys


def run_app(instance: str) -> subprocess.CompletedProcess:
    """Runs the application without access keys, against the instance's metadata service."""
    script = 'eval "$(tidegate dev env --role "$1" --imds)" && "$2" app.py'
    command = ["sh", "-c", script, "sh", instance, sys.executable]
    return subprocess.run(command, capture_output=True, text=True)


def test_only_the_blue_instance_reads_the_report(instances):
    blue = run_app(instances["blue"])
    assert blue.stdout == "42 orders\n", blue.stderr
    assert "instance profile" in run_app(instances["red"]).stderr
