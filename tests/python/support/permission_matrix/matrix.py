"""Black-box discovery of the permissions that an operation requires.

A user without permissions calls the operation. The error names an action and a resource, the user
is granted exactly that, and so on until the request is authorized. Before each grant, policies
that come close but must not suffice are tried as well.
"""

import contextlib
import fnmatch
import re
from collections.abc import Iterator

import botocore

from support.callers import Caller, Connection, Key, grpc_methods, policy_document
from support.cluster import ACCOUNT
from support.identity_providers import OidcIssuer, SamlProvider
from support.permission_matrix.entities import Entities, numbered
from support.permission_matrix.parameters import parameter_factories
from support.pki import Pki
from support.tools import REPOSITORY

GOLDEN = REPOSITORY / "tests/python/permissions/required_permissions.txt"
TIDEGATE_ACTIONS = [
    f"tidegate:{line.split()[1]}"
    for line in (REPOSITORY / "crates/policy/engine/data/tidegate.txt").read_text().splitlines()
    if line.startswith("A\t")
]
PERMISSIONS_MAX = 6
UNSUPPORTED = {"UnsupportedOperation", "InvalidAction"}
NOT_FOUND = {
    "NoSuchEntity",
    "InvalidInput",
    "ValidationError",
    "NO_SUCH_ENTITY",
    "VALIDATION_ERROR",
}
READ = re.compile(
    "Get|List|Describe|Lookup|Follow|Watch|Wait|Simulate|Decode|Explain|Validate|Check|Verify"
    "|.*Authorize|Plan|Find|Multiplex"
)
# Parameters that name an entity case-insensitively.
NAMES = {"user_name", "group_name", "role_name", "instance_profile_name", "server_certificate_name"}
# Parameters that name an entity by its ARN.
ARNS = {
    *("policy_arn", "open_id_connect_provider_arn", "saml_provider_arn", "serial_number", "arn"),
    *("policy_source_arn", "role_arn", "principal_arn"),
}


def golden_rows() -> dict[str, str]:
    """Returns the golden table: `PERMISSIONS -> OUTCOME` by operation."""
    lines = GOLDEN.read_text().splitlines()
    rows = [line.split(": ", 1) for line in lines if not line.startswith("#")]
    assert len(dict(rows)) == len(rows), "an operation has two rows"
    return dict(rows)


def is_read(operation: str) -> bool:
    """Whether an operation is read-only, based on its name."""
    return bool(READ.match(re.split("[ /]", operation)[1]))


class Matrix:
    """The operator's account with one entity of each kind, and parameters for every operation."""

    def __init__(self, connection: Connection, issuer: OidcIssuer):
        self.connection, self.operator = connection, connection.operator
        self.entities = Entities(self.operator, ACCOUNT, Pki(), SamlProvider(), issuer)
        self.factories = parameter_factories(self.entities, self.user("Nobody"))

    def parameters(self, operation: str) -> dict:
        """Creates what the operation needs, and returns its parameters."""
        return self.factories.get(operation, dict)()

    def user(self, prefix: str, *statements: dict, root: Caller | None = None) -> Caller:
        """Creates a user with an access key, by default in the operator's account."""
        root, name = root or self.operator, numbered(prefix)
        arn = root.call_ok("iam CreateUser", UserName=name, Path="/staff/")["User"]["Arn"]
        key = Key.of(root.call_ok("iam CreateAccessKey", UserName=name)["AccessKey"])
        user = self.connection.caller(key, name, arn)
        if statements:
            self.grant(user, *statements, root=root)
        return user

    def grant(self, user, *statements: dict, root: Caller | None = None) -> None:
        """Replaces the user's policy with these statements, or deletes it if there are none."""
        root, policy = root or self.operator, {"UserName": user.name, "PolicyName": "Own"}
        if statements:
            root.call_ok("iam PutUserPolicy", **policy, PolicyDocument=policy_document(*statements))
        else:
            response = root.call("iam DeleteUserPolicy", policy)
            assert response.code in ("ok", "NoSuchEntity"), response

    def discover(self, operation: str, user) -> str:
        """Finds the permissions that an operation requires, and returns its row of the table."""
        parameters, required = self.parameters(operation), []
        self.grant(user)
        response = user.call(operation, parameters)
        while response.denied_permission and len(required) < PERMISSIONS_MAX:
            action, resource = response.denied_permission
            # Every RegisterInstance request generates a new ID.
            resource = re.sub(r"instance/i-[0-9a-f]{17}", "instance/i-*", resource)
            assert (action, resource) not in required, f"{operation}: allow ignored: {response}"
            self.check_explicit_deny(operation, parameters, user, action, resource)
            self.check_near_misses(operation, parameters, user, action, resource)
            required.append((action, resource))
            self.grant(user, *({"Action": a, "Resource": r} for a, r in required))
            response = user.call(operation, parameters)
        permissions = ", ".join(f"{a} {self.normalize(r)}" for a, r in required) or "nothing"
        return (
            f"{permissions} -> {'unsupported' if response.code in UNSUPPORTED else response.code}"
        )

    def check_explicit_deny(
        self, operation: str, parameters: dict, user, action: str, resource: str
    ) -> None:
        """Asserts that a deny overrides a full allow, however the request spells its target."""
        deny = {"Effect": "Deny", "Action": action, "Resource": resource}
        self.grant(user, {"Action": "*"}, deny)
        variants = {"original": parameters} | spelling_variants(parameters)
        method = grpc_methods().get(operation)
        # A gateway validates a policy before it has a client's request to present.
        is_for_writes = action == "tidegate:BypassClientSignature"
        if method and "validate_only" in method.input_type.fields_by_name and not is_for_writes:
            variants["validate_only"] = parameters | {"validate_only": True}
        for label, variant in variants.items():
            response = user.call(operation, variant)
            if label.startswith("ARN") and response.code in NOT_FOUND:
                continue
            denied = response.explicit_deny and response.denied_permission[0] == action
            assert denied, f"{operation} ({label}): deny of {action} ignored: {response}"

    def check_near_misses(
        self, operation: str, parameters: dict, user, action: str, resource: str
    ) -> None:
        """Asserts that all other actions, and this one on similar resources, do not suffice."""
        # NotAction never grants `tidegate:` actions, so they are named.
        others = ["tidegate:*"]
        if action.startswith("tidegate:"):
            # Wildcards for the other initials keep the policy within its size limit.
            start = action[: len("tidegate:") + 1]
            others = sorted(
                {
                    other if other.startswith(start) else f"{other[: len(start)]}*"
                    for other in TIDEGATE_ACTIONS
                    if other != action
                }
            )
        similar = {"Action": action, "Resource": similar_resources(resource)}
        allowed = {"NotAction": action}, {"Action": others}, similar
        self.grant(user, *allowed)
        response = user.call(operation, parameters)
        denied = response.denied_permission and response.denied_permission[0] == action
        assert denied, f"{operation}: not denied without {action}: {response}"

    def normalize(self, resource: str) -> str:
        """Replaces the parts of a resource that differ between runs."""
        resource = resource.replace(ACCOUNT, "ACCOUNT").replace(self.entities.issuer.name, "ISSUER")
        resource = re.sub(r":\d{12}:", ":MEMBER:", resource)
        resource = re.sub(r"/\d{12}$", "/MEMBER", resource)
        for prefix, name in (("o", "ORGANIZATION"), ("r", "ROOT"), ("ou", "UNIT"), ("p", "POLICY")):
            resource = re.sub(rf"/{prefix}-[0-9a-z-]+", f"/{name}", resource)
        return re.sub(r"(?<=[A-Za-z])\.\d+\b", "", resource)


@contextlib.contextmanager
def permission_matrix(connection: Connection) -> Iterator[Matrix]:
    with contextlib.closing(OidcIssuer()) as issuer:
        issuer.add("one", "ES256")
        yield Matrix(connection, issuer)


def similar_resources(resource: str) -> list[str]:
    """Returns other resources whose ARNs differ only in path or case."""
    head, _, name = resource.rpartition("/")
    kind = head.split("/")[0] or f"arn:aws:iam::{ACCOUNT}:user"
    similar = {f"{kind}/{name}", f"{kind}/elsewhere/{name}", f"{head or kind}/{name.swapcase()}"}
    # If the name is a wildcard, the ARN without a path is a pattern that covers the resource.
    return sorted(other for other in similar if not fnmatch.fnmatchcase(resource, other))


def spelling_variants(parameters: dict) -> dict[str, dict]:
    """Returns the parameters with existing entities spelled differently, by kind of change."""
    existing = {
        k: v for k, v in parameters.items() if isinstance(v, str) and not v.startswith("New")
    }
    names = {k: v.swapcase() for k, v in existing.items() if botocore.xform_name(k) in NAMES}
    arns = {
        k: v.rsplit("/", 1)
        for k, v in existing.items()
        if botocore.xform_name(k) in ARNS and "/" in v
    }
    changes = {
        "name case": names,
        "ARN case": {k: f"{head}/{name.swapcase()}" for k, (head, name) in arns.items()},
        "ARN path": {
            k: f"{head.split('/')[0]}/elsewhere/{name}" for k, (head, name) in arns.items()
        },
        "ARN partition": {k: existing[k].replace("arn:aws:", "arn:aws-cn:") for k in arns},
    }
    return {label: parameters | changed for label, changed in changes.items() if changed}
