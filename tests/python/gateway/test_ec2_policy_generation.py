"""`tidegate policy generate` replaces EC2's random IDs."""

import json
import subprocess

import pytest

SCOPE = "arn:aws:ec2:eu-central-1:111122223333:"


def generate(tidegate, pairs, *options) -> tuple[set[str], str]:
    """Returns the resources and the notes of the policy for these actions and resources."""
    record = {
        "time": "2026-01-02T00:00:00Z",
        "request_id": "1",
        "source_ip": "127.0.0.1",
        "principal": "arn:aws:iam::111122223333:user/ada",
        "service": "ec2",
        "operation": "RunInstances",
        "outcome": "forwarded",
        "status": 200,
        "duration_ms": 1.0,
        "permissions": [
            {"action": action, "resource": SCOPE + resource, "effect": "allow", "needed": True}
            for action, resource in pairs
        ],
    }
    command = [tidegate, "policy", "generate", "--principal=user/ada", *options, "-"]
    result = subprocess.run(command, input=json.dumps(record), capture_output=True, text=True)
    assert result.returncode == 0, result.stderr
    assert len("".join(result.stdout.split())) <= 6144
    statements = json.loads(result.stdout)["Statement"]
    return {arn.removeprefix(SCOPE) for s in statements for arn in s["Resource"]}, result.stderr


@pytest.mark.parametrize("options", [[], ["--wildcard-suffixes"]])
def test_ids_become_wildcards(tidegate, options):
    resources = [f"instance/i-{n:017x}" for n in range(3000)] + ["volume/*", "vpc/vpc-1a2b3c4d"]
    found, notes = generate(tidegate, [("ec2:CreateTags", r) for r in resources], *options)
    assert found == {"instance/*", "volume/*", "vpc/*"}
    assert "random IDs with instance/*, volume/*, vpc/*;" in notes


def test_names_are_kept(tidegate):
    pairs = [("ec2:DeleteKeyPair", f"key-pair/{name}") for name in ("key-1a2b3c4d", "*")]
    found, notes = generate(tidegate, pairs)
    assert found == {"key-pair/key-1a2b3c4d", "key-pair/${*}"}
    assert "random IDs" not in notes


def test_types_are_merged_if_the_policy_is_too_large(tidegate):
    pairs = [(f"ec2:Delete{n}", f"type{n}/id-1a2b3c4d") for n in range(80)]
    found, notes = generate(tidegate, [*pairs, ("ec2:DeleteKeyPair", "key-pair/ada")])
    assert found == {"*", "key-pair/ada"}
    assert "random IDs with *;" in notes
