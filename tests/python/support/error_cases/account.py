"""The account in which the documented errors are provoked, and the values that cases refer to."""

import dataclasses
import functools
import json
import operator

from support.aws import (
    READ_POLICY_JSON,
    TRUST,
    allow,
)
from support.cluster import ACCOUNT
from support.pki import Pki

MISSING = "no-such-entity"
BAD_ARN = "arn:aws:iam::aws:group/none-of-policies"
AWS_POLICY = "arn:aws:iam::aws:policy/ReadOnlyAccess"
SERVICE_POLICY = "arn:aws:iam::aws:policy/aws-service-role/AutoScalingServiceRolePolicy"
MISSING_POLICY = f"arn:aws:iam::{ACCOUNT}:policy/{MISSING}"
NOT_FOUND = "cannot be found"
TAG = {"Key": "a", "Value": "1"}
DUPLICATE_TAGS = [TAG, {"Key": "a", "Value": "2"}]
DUPLICATE_MESSAGE = "Duplicate tag keys found."
TOO_MANY_TAGS = "The number of tags has reached the maximum limit."
THIRTY_TAGS = [{"Key": f"k{n}", "Value": ""} for n in range(30)]
THIRTY_MORE_TAGS = [{"Key": f"m{n}", "Value": ""} for n in range(30)]
SYNTAX_ERROR = "Syntax errors in policy."
INVALID_JSON = "This policy contains invalid Json"
OIDC = f"arn:aws:iam::{ACCOUNT}:oidc-provider/"
SAML = f"arn:aws:iam::{ACCOUNT}:saml-provider/"
METADATA = (
    '<EntityDescriptor xmlns="urn:oasis:names:tc:SAML:2.0:metadata" entityID="x">'
    '<IDPSSODescriptor protocolSupportEnumeration="urn:oasis:names:tc:SAML:2.0:protocol"/>'
    + " " * 1000
    + "</EntityDescriptor>"
)
POLICY = f"arn:aws:iam::{ACCOUNT}:policy/p"
POLICIES = [f"{POLICY}{n}" for n in range(11)]
ROLE = f"arn:aws:iam::{ACCOUNT}:role/r"
LINKED_ROLE = "AWSServiceRoleForAutoScaling"


@dataclasses.dataclass(frozen=True)
class Late:
    """A parameter that exists only at run time: the attribute of `Account` at this path."""

    path: str


def policy_of_size(size: int) -> str:
    """Returns a policy document of slightly more than `size` characters."""
    statement = {
        "Effect": "Allow",
        "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::" + "x" * size,
    }
    return json.dumps({"Version": "2012-10-17", "Statement": statement})


class Account:
    """The operator's account with one or two entities of each kind.

    Setup functions store further clients and run-time values as attributes.
    """

    def __init__(self, cluster, pki: Pki):
        self.cluster, self.pki = cluster, pki
        self.iam = iam = cluster.client("iam", path="/read-your-writes")
        self.sts = cluster.client("sts", path="/read-your-writes")
        for user in ("u", "v"):
            iam.create_user(UserName=user)
        for group in ("g", "h"):
            iam.create_group(GroupName=group)
        for role in ("r", "r2"):
            iam.create_role(RoleName=role, AssumeRolePolicyDocument=TRUST)
        iam.create_policy(PolicyName="p", PolicyDocument=READ_POLICY_JSON)
        iam.create_instance_profile(InstanceProfileName="i")
        iam.create_open_id_connect_provider(Url="https://idp.example.com", ClientIDList=["a"])
        iam.create_saml_provider(Name="s", SAMLMetadataDocument=METADATA)
        iam.upload_server_certificate(
            ServerCertificateName="c", CertificateBody=pki.ec_pem, PrivateKey=pki.ec_key
        )
        iam.create_service_linked_role(AWSServiceName="autoscaling.amazonaws.com")

    @functools.cached_property
    def outsider(self):
        """The IAM client of the root user of another account, which is in no organization."""
        _, keys = self.cluster.create_account("outsider")
        return self.cluster.client("iam", keys=keys, path="/read-your-writes")

    def user_client(self, service: str, user: str, action: str):
        """Allows `action` to an existing user and returns a client with that user's key."""
        self.iam.put_user_policy(UserName=user, PolicyName="own", PolicyDocument=allow(action))
        key = self.iam.create_access_key(UserName=user)["AccessKey"]
        return self.cluster.client_for(service, key, path="/read-your-writes")

    def resolve(self, value):
        return operator.attrgetter(value.path)(self) if isinstance(value, Late) else value
