"""Checks that every text parameter is either recorded in the audit log or deliberately omitted."""

import json
import re

from support.permission_matrix.matrix import golden_rows
from support.tools import REPOSITORY

ALLOWLIST = set((REPOSITORY / "crates/protocols/audit/src/allowlist.txt").read_text().split())
# Parameters that audit records leave out. Most can contain a secret.
OMITTED = set(
    """
    addPrivateKey address authenticationCode1 authenticationCode2 base32Seed certificateBody
    certificateChain clientSecret developmentFeature domains encodedMessage instanceSecret marker
    method newPassword nextToken oldPassword operation pageToken password privateKey referer
    removePrivateKey sAMLAssertion sSHPublicKeyBody secret secretAccessKey sourceIp target token
    tokenCode tokens userAgent webIdentityToken
    """.split()
)


def aws_text_parameters():
    supported = {name for name, row in golden_rows().items() if not row.endswith("unsupported")}
    for service in ("iam", "sts", "organizations"):
        path = REPOSITORY / f"crates/protocols/aws/data/{service}.json"
        model = json.loads(path.read_text())
        shapes = model["shapes"]
        for name, operation in model["operations"].items():
            if f"{service} {name}" not in supported or "input" not in operation:
                continue
            for member, reference in shapes[operation["input"]["shape"]]["members"].items():
                shape = shapes[reference["shape"]]
                if shape["type"] == "list":
                    shape = shapes[shape["member"]["shape"]]
                if shape["type"] == "string":
                    yield member[0].lower() + member[1:]


def grpc_text_parameters():
    for path in (REPOSITORY / "proto/tidegate").rglob("*.proto"):
        if "peer" in path.parts:
            continue
        for body in re.findall(r"(?ms)^message \w+Request \{$(.*?)^\}", path.read_text()):
            for field in re.findall(r"\bstring (\w+) = ", body):
                yield re.sub("_(.)", lambda match: match[1].upper(), field)


def test_every_text_parameter_is_allowlisted_or_omitted():
    assert {*aws_text_parameters(), *grpc_text_parameters()} - ALLOWLIST == OMITTED
