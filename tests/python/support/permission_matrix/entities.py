"""An account with one entity of each kind.

Every entity has a path and a mixed-case name, to expose permission checks that ignore either.
Entities that a request deletes or uses up are created for that request alone. Their names end in a
number, which the golden table omits.
"""

import itertools
import json

from support.aws import READ_POLICY_JSON, current_step, one_time_code
from support.callers import Caller, trust_policy
from support.identity_providers import OidcIssuer, SamlProvider
from support.permission_matrix.organization import Organization
from support.pki import Pki

TAGS = [{"Key": "Team", "Value": "tide"}]
PASSWORD = "Passw0rd!x"
CODECOMMIT = "codecommit.amazonaws.com"
AUTOSCALING = "autoscaling.amazonaws.com"
NUMBERS = itertools.count(1)


def numbered(name: str) -> str:
    """Returns a unique name."""
    return f"{name}.{next(NUMBERS)}"


class Device:
    """A virtual MFA device."""

    def __init__(self, fields: dict):
        self.serial, self.seed = fields["SerialNumber"], fields["Base32StringSeed"]

    def codes(self, ahead: int = 0) -> dict:
        """Returns two consecutive codes, computed each time that a request is sent."""
        step = 0

        def first() -> str:
            # The clock is read once, since a step may end between the two codes.
            nonlocal step
            step = current_step() + ahead
            return one_time_code(self.seed, step - 1)

        return {
            "AuthenticationCode1": first,
            "AuthenticationCode2": lambda: one_time_code(self.seed, step),
        }


class Entities:
    """The entities of one account, created by its `root` user."""

    def __init__(
        self, root: Caller, account: str, pki: Pki, provider: SamlProvider, issuer: OidcIssuer
    ):
        self.root, self.account = root, account
        self.pki, self.provider, self.issuer = pki, provider, issuer
        self.organization = Organization(root)
        do = root.call_ok
        self.trust = trust_policy(
            {"AWS": self.arn("root"), "Service": "ec2.amazonaws.com"}, "sts:AssumeRole"
        )
        self.guard = do(
            "iam CreatePolicy",
            PolicyName="Guard",
            Path="/rules/",
            PolicyDocument=READ_POLICY_JSON,
            Tags=TAGS,
        )["Policy"]["Arn"]
        do("iam CreatePolicyVersion", PolicyArn=self.guard, PolicyDocument=READ_POLICY_JSON)
        do(
            "iam CreateUser",
            UserName="Boss",
            Path="/staff/",
            Tags=TAGS,
            PermissionsBoundary=self.guard,
        )
        do("iam CreateGroup", GroupName="Crew", Path="/teams/")
        do(
            "iam CreateRole",
            RoleName="Admin",
            Path="/ops/",
            AssumeRolePolicyDocument=self.trust,
            Tags=TAGS,
        )
        do("iam AddUserToGroup", UserName="Boss", GroupName="Crew")
        for kind, name in (("User", "Boss"), ("Group", "Crew"), ("Role", "Admin")):
            do(
                f"iam Put{kind}Policy",
                **{f"{kind}Name": name},
                PolicyName="Own",
                PolicyDocument=READ_POLICY_JSON,
            )
            do(f"iam Attach{kind}Policy", **{f"{kind}Name": name}, PolicyArn=self.guard)
        self.key = do("iam CreateAccessKey", UserName="Boss")["AccessKey"]["AccessKeyId"]
        do("iam CreateLoginProfile", UserName="Boss", Password=PASSWORD)
        do("iam CreateInstanceProfile", InstanceProfileName="Web", Path="/apps/", Tags=TAGS)
        do("iam AddRoleToInstanceProfile", InstanceProfileName="Web", RoleName="Admin")
        self.site = self.server_certificate("Site")
        uploaded = do("iam UploadSigningCertificate", UserName="Boss", CertificateBody=pki.own_pem)
        self.certificate = uploaded["Certificate"]["CertificateId"]
        body = {"UserName": "Boss", "SSHPublicKeyBody": pki.ssh}
        self.ssh = do("iam UploadSSHPublicKey", **body)["SSHPublicKey"]["SSHPublicKeyId"]
        self.credential = self.service_credential("Boss")
        self.oidc = do(
            "iam CreateOpenIDConnectProvider", Url=issuer.url, ClientIDList=["tide"], Tags=TAGS
        )["OpenIDConnectProviderArn"]
        self.saml = do(
            "iam CreateSAMLProvider", Name="Idp", SAMLMetadataDocument=provider.metadata, Tags=TAGS
        )["SAMLProviderArn"]
        self.phone = self.device("Phone")
        do(
            "iam EnableMFADevice",
            UserName="Boss",
            SerialNumber=self.phone.serial,
            **self.phone.codes(),
        )
        self.ci = self.federated(
            "Ci", self.oidc, "sts:AssumeRoleWithWebIdentity", f"{issuer.name}:aud", "tide"
        )
        audience = "https://signin.aws.amazon.com/saml"
        self.staff = self.federated(
            "Staff", self.saml, "sts:AssumeRoleWithSAML", "saml:aud", audience
        )

    def arn(self, resource: str) -> str:
        return f"arn:aws:iam::{self.account}:{resource}"

    def federated(self, name: str, provider: str, action: str, key: str, value: str) -> str:
        """Creates a role that trusts an identity provider."""
        trust = trust_policy({"Federated": provider}, action, {"StringEquals": {key: value}})
        return self.root.call_ok(
            "iam CreateRole", RoleName=name, Path="/ops/", AssumeRolePolicyDocument=trust
        )["Role"]["Arn"]

    def server_certificate(self, name: str) -> str:
        pair = {"CertificateBody": self.pki.ec_pem, "PrivateKey": self.pki.ec_key}
        self.root.call_ok(
            "iam UploadServerCertificate",
            ServerCertificateName=name,
            Path="/web/",
            **pair,
            Tags=TAGS,
        )
        return name

    def service_credential(self, user: str) -> str:
        created = self.root.call_ok(
            "iam CreateServiceSpecificCredential", UserName=user, ServiceName=CODECOMMIT
        )
        return created["ServiceSpecificCredential"]["ServiceSpecificCredentialId"]

    def device(self, name: str) -> Device:
        created = self.root.call_ok(
            "iam CreateVirtualMFADevice", VirtualMFADeviceName=name, Path="/things/", Tags=TAGS
        )
        return Device(created["VirtualMFADevice"])

    # Each of the following creates an entity for a single request.

    def user(self, **more) -> str:
        name = numbered("Boss")
        self.root.call_ok("iam CreateUser", UserName=name, Path="/staff/", **more)
        return name

    def group(self) -> str:
        name = numbered("Crew")
        self.root.call_ok("iam CreateGroup", GroupName=name, Path="/teams/")
        return name

    def role(self, **more) -> str:
        name = numbered("Admin")
        self.root.call_ok(
            "iam CreateRole",
            RoleName=name,
            Path="/ops/",
            AssumeRolePolicyDocument=self.trust,
            **more,
        )
        return name

    def entity(self, kind: str) -> dict:
        """Creates a user, group or role, and returns the parameter that names it."""
        return {f"{kind}Name": getattr(self, kind.lower())()}

    def members(self) -> dict:
        """Creates a group with one member."""
        parameters = {"GroupName": self.group(), "UserName": "Boss"}
        self.root.call_ok("iam AddUserToGroup", **parameters)
        return parameters

    def attached(self, kind: str) -> dict:
        """Creates a user, group or role with a managed policy."""
        parameters = {**self.entity(kind), "PolicyArn": self.guard}
        self.root.call_ok(f"iam Attach{kind}Policy", **parameters)
        return parameters

    def inline(self, kind: str) -> dict:
        """Creates a user, group or role with an inline policy."""
        parameters = {**self.entity(kind), "PolicyName": "Own"}
        self.root.call_ok(f"iam Put{kind}Policy", **parameters, PolicyDocument=READ_POLICY_JSON)
        return parameters

    def policy(self) -> str:
        name = numbered("Guard")
        return self.root.call_ok(
            "iam CreatePolicy", PolicyName=name, Path="/rules/", PolicyDocument=READ_POLICY_JSON
        )["Policy"]["Arn"]

    def versions(self) -> dict:
        """Creates a policy whose first version is not the default."""
        arn = self.policy()
        self.root.call_ok(
            "iam CreatePolicyVersion",
            PolicyArn=arn,
            PolicyDocument=READ_POLICY_JSON,
            SetAsDefault=True,
        )
        return {"PolicyArn": arn, "VersionId": "v1"}

    def profile(self, role: bool = False) -> dict:
        name = numbered("Web")
        self.root.call_ok("iam CreateInstanceProfile", InstanceProfileName=name, Path="/apps/")
        if role:
            self.root.call_ok(
                "iam AddRoleToInstanceProfile", InstanceProfileName=name, RoleName="Admin"
            )
        return {"InstanceProfileName": name}

    def access_key(self) -> dict:
        user = self.user()
        key = self.root.call_ok("iam CreateAccessKey", UserName=user)["AccessKey"]
        return {"UserName": user, "AccessKeyId": key["AccessKeyId"]}

    def user_with_password(self) -> dict:
        user = self.user()
        self.root.call_ok("iam CreateLoginProfile", UserName=user, Password=PASSWORD)
        return {"UserName": user}

    def oidc_provider(self) -> str:
        created = self.root.call_ok(
            "iam CreateOpenIDConnectProvider", Url=f"https://{numbered('id')}.example.com/Realm"
        )
        return created["OpenIDConnectProviderArn"]

    def saml_provider(self) -> str:
        return self.root.call_ok(
            "iam CreateSAMLProvider",
            Name=numbered("Idp"),
            SAMLMetadataDocument=self.provider.metadata,
        )["SAMLProviderArn"]

    def enabled_device(self) -> tuple[dict, Device]:
        """Creates a user with an enabled MFA device."""
        device = self.device(numbered("Phone"))
        named = {"UserName": self.user(), "SerialNumber": device.serial}
        self.root.call_ok("iam EnableMFADevice", **named, **device.codes())
        return named, device

    def hardware_token(self, serial: str) -> dict:
        self.root.call_ok(
            "IamService/ImportHardwareToken", serial_number=serial, base32_seed="A" * 32
        )
        return {"serial_number": serial}

    def exception(self) -> dict:
        return {"control": "mfa", "user_name": self.user(), "reason": "a test", "duration": "3600s"}

    def active_exception(self) -> dict:
        created = self.root.call_ok("ControlService/CreateControlException", **self.exception())
        return {"exception_id": created["exception"]["exception_id"]}

    def linked_role(self) -> str:
        created = self.root.call_ok(
            "iam CreateServiceLinkedRole", AWSServiceName=AUTOSCALING, CustomSuffix=numbered("Blue")
        )
        return created["Role"]["RoleName"]

    def member_account(self) -> str:
        name = f"member-{next(NUMBERS)}"
        created = self.root.call_ok(
            "AccountService/CreateAccount", name=name, email=f"{name}@example.com"
        )
        return created["account"]["id"]

    def bucket(self) -> dict:
        """Returns the ARN and owner of a bucket that is not registered."""
        return {"arn": f"arn:aws:s3:::bucket-{next(NUMBERS)}", "account_id": self.account}

    def claim(self, method: str = "AdoptResource", confirm: bool = False) -> dict:
        """Registers a bucket, and returns the fields that identify its claim."""
        bucket = self.bucket()
        resource = self.root.call_ok(f"ResourceService/{method}", **bucket)["resource"]
        claim = bucket | {"claim_id": resource["claim_id"]}
        if confirm:
            self.root.call_ok("ResourceService/ConfirmResourceClaim", **claim)
        return claim

    def bucket_policy(self) -> dict:
        claim = self.claim()
        statement = {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": claim["arn"]}
        return claim | {"policy": json.dumps({"Version": "2012-10-17", "Statement": [statement]})}

    def own_bucket(self) -> dict:
        """Registers a bucket with a fixed name, and returns it with a harmless policy."""
        arn = "arn:aws:s3:::own-bucket"
        self.root.call("ResourceService/AdoptResource", {"arn": arn, "account_id": self.account})
        deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteBucket", "Resource": arn}
        policy = json.dumps({"Version": "2012-10-17", "Statement": [deny]})
        return {"bucket_name": "own-bucket", "policy": policy}

    def instance(self) -> dict:
        """Registers an instance, and returns it with its secret."""
        return self.root.call_ok("InstanceService/RegisterInstance", role_name="Admin")

    def quarantine(self) -> str:
        """Quarantines a new user, and returns the quarantine's ID once every node has it."""
        request = quarantine_request({"principal_arn": self.arn(f"user/staff/{self.user()}")})
        # Consistency tokens do not cover quarantines.
        events = self.root.stream("QuarantineService/Quarantine", **request)
        assert events[-1]["finished"].get("covered"), events
        return events[0]["accepted"]["quarantine_id"]

    def change(self) -> str:
        """Makes a change and returns its consistency token."""
        return self.root.call("iam TagUser", {"UserName": "Boss", "Tags": TAGS}).token

    def denial(self, unprivileged: Caller) -> str:
        """Returns the encoded authorization message of a denied request."""
        return unprivileged.call("iam ListUsers").headers["x-tidegate-authorization-message"]


def quarantine_request(target: dict) -> dict:
    return {
        "target": target,
        "reason": "a test",
        "duration": "3600s",
        "request_id": numbered("quarantine"),
    }
