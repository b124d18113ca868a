"""An account with one entity of each kind, for `permissions.py`.

Everything has a path and a name in mixed case, so that a rule that forgets either is found out.
Entities that a call takes away or uses up are made for that call alone: they have a number behind
their name, which the golden table leaves out.
"""

import itertools
import time

from aws_clients import READS, early_in_a_step, one_time_code
from permissions_callers import Caller, trusting

TAGS = [{"Key": "Team", "Value": "tide"}]
PASSWORD = "Passw0rd!x"
CODECOMMIT = "codecommit.amazonaws.com"
AUTOSCALING = "autoscaling.amazonaws.com"
NUMBERS = itertools.count(1)


def numbered(name: str) -> str:
    """A name that nobody has yet."""
    return f"{name}.{next(NUMBERS)}"


class Device:
    """A virtual MFA device. Its codes are computed when the call is made."""

    def __init__(self, answer: dict):
        self.serial, self.seed = answer["SerialNumber"], answer["Base32StringSeed"]

    def codes(self, ahead: int = 0) -> dict:
        """Two codes in a row; `ahead`: so many steps later than now."""
        code = lambda back: lambda: one_time_code(self.seed, early_in_a_step() + ahead - back)
        return {"AuthenticationCode1": code(1), "AuthenticationCode2": code(0)}


class World:
    """The entities of one account, made by its administrator `root`."""

    def __init__(self, root: Caller, account: str, pki, provider, issuer):
        self.root, self.account, self.pki, self.provider, self.issuer = root, account, pki, provider, issuer
        do = root.do
        self.trust = trusting({"AWS": self.arn("root"), "Service": "ec2.amazonaws.com"}, "sts:AssumeRole")
        self.guard = do("iam CreatePolicy", PolicyName="Guard", Path="/rules/", PolicyDocument=READS, Tags=TAGS)["Policy"]["Arn"]
        do("iam CreatePolicyVersion", PolicyArn=self.guard, PolicyDocument=READS)
        do("iam CreateUser", UserName="Boss", Path="/staff/", Tags=TAGS, PermissionsBoundary=self.guard)
        do("iam CreateGroup", GroupName="Crew", Path="/teams/")
        do("iam CreateRole", RoleName="Admin", Path="/ops/", AssumeRolePolicyDocument=self.trust, Tags=TAGS)
        do("iam AddUserToGroup", UserName="Boss", GroupName="Crew")
        for kind, name in (("User", "Boss"), ("Group", "Crew"), ("Role", "Admin")):
            do(f"iam Put{kind}Policy", **{f"{kind}Name": name}, PolicyName="Own", PolicyDocument=READS)
            do(f"iam Attach{kind}Policy", **{f"{kind}Name": name}, PolicyArn=self.guard)
        self.key = do("iam CreateAccessKey", UserName="Boss")["AccessKey"]["AccessKeyId"]
        do("iam CreateLoginProfile", UserName="Boss", Password=PASSWORD)
        do("iam CreateInstanceProfile", InstanceProfileName="Web", Path="/apps/", Tags=TAGS)
        do("iam AddRoleToInstanceProfile", InstanceProfileName="Web", RoleName="Admin")
        self.site = self.server_certificate("Site")
        body = {"UserName": "Boss", "CertificateBody": pki.own_pem}
        self.certificate = do("iam UploadSigningCertificate", **body)["Certificate"]["CertificateId"]
        body = {"UserName": "Boss", "SSHPublicKeyBody": pki.ssh}
        self.ssh = do("iam UploadSSHPublicKey", **body)["SSHPublicKey"]["SSHPublicKeyId"]
        self.credential = self.service_credential("Boss")
        self.oidc = do("iam CreateOpenIDConnectProvider", Url=issuer.url, ClientIDList=["tide"], Tags=TAGS)["OpenIDConnectProviderArn"]
        self.saml = do("iam CreateSAMLProvider", Name="Idp", SAMLMetadataDocument=provider.metadata, Tags=TAGS)["SAMLProviderArn"]
        self.phone = self.device("Phone")
        do("iam EnableMFADevice", UserName="Boss", SerialNumber=self.phone.serial, **self.phone.codes())
        self.ci = self.federated("Ci", self.oidc, "sts:AssumeRoleWithWebIdentity", f"{issuer.name}:aud", "tide")
        audience = "https://signin.aws.amazon.com/saml"
        self.staff = self.federated("Staff", self.saml, "sts:AssumeRoleWithSAML", "saml:aud", audience)

    def arn(self, resource: str) -> str:
        return f"arn:aws:iam::{self.account}:{resource}"

    def federated(self, name: str, provider: str, action: str, key: str, value: str) -> str:
        """A role that a provider's users may assume."""
        trust = trusting({"Federated": provider}, action, {"StringEquals": {key: value}})
        return self.root.do("iam CreateRole", RoleName=name, Path="/ops/", AssumeRolePolicyDocument=trust)["Role"]["Arn"]

    def server_certificate(self, name: str) -> str:
        pair = {"CertificateBody": self.pki.ec_pem, "PrivateKey": self.pki.ec_key}
        self.root.do("iam UploadServerCertificate", ServerCertificateName=name, Path="/web/", **pair, Tags=TAGS)
        return name

    def service_credential(self, user: str) -> str:
        made = self.root.do("iam CreateServiceSpecificCredential", UserName=user, ServiceName=CODECOMMIT)
        return made["ServiceSpecificCredential"]["ServiceSpecificCredentialId"]

    def device(self, name: str) -> Device:
        made = self.root.do("iam CreateVirtualMFADevice", VirtualMFADeviceName=name, Path="/things/", Tags=TAGS)
        return Device(made["VirtualMFADevice"])

    # What is made for one call.

    def user(self, **more) -> str:
        name = numbered("Boss")
        self.root.do("iam CreateUser", UserName=name, Path="/staff/", **more)
        return name

    def group(self) -> str:
        name = numbered("Crew")
        self.root.do("iam CreateGroup", GroupName=name, Path="/teams/")
        return name

    def role(self, **more) -> str:
        name = numbered("Admin")
        self.root.do("iam CreateRole", RoleName=name, Path="/ops/", AssumeRolePolicyDocument=self.trust, **more)
        return name

    def entity(self, kind: str) -> dict:
        """A user, group or role, as the parameter that names it."""
        return {f"{kind}Name": getattr(self, kind.lower())()}

    def members(self) -> dict:
        """A group with a user in it."""
        parameters = {"GroupName": self.group(), "UserName": "Boss"}
        self.root.do("iam AddUserToGroup", **parameters)
        return parameters

    def attached(self, kind: str) -> dict:
        """One with a managed policy."""
        parameters = {**self.entity(kind), "PolicyArn": self.guard}
        self.root.do(f"iam Attach{kind}Policy", **parameters)
        return parameters

    def inline(self, kind: str) -> dict:
        """One with a policy of its own."""
        parameters = {**self.entity(kind), "PolicyName": "Own"}
        self.root.do(f"iam Put{kind}Policy", **parameters, PolicyDocument=READS)
        return parameters

    def policy(self) -> str:
        name = numbered("Guard")
        return self.root.do("iam CreatePolicy", PolicyName=name, Path="/rules/", PolicyDocument=READS)["Policy"]["Arn"]

    def versions(self) -> dict:
        """A policy whose first version is not its default."""
        arn = self.policy()
        self.root.do("iam CreatePolicyVersion", PolicyArn=arn, PolicyDocument=READS, SetAsDefault=True)
        return {"PolicyArn": arn, "VersionId": "v1"}

    def profile(self, role: bool = False) -> dict:
        name = numbered("Web")
        self.root.do("iam CreateInstanceProfile", InstanceProfileName=name, Path="/apps/")
        if role:
            self.root.do("iam AddRoleToInstanceProfile", InstanceProfileName=name, RoleName="Admin")
        return {"InstanceProfileName": name}

    def access_key(self) -> dict:
        user = self.user()
        return {"UserName": user, "AccessKeyId": self.root.do("iam CreateAccessKey", UserName=user)["AccessKey"]["AccessKeyId"]}

    def signed_in(self) -> dict:
        """A user with a password."""
        user = self.user()
        self.root.do("iam CreateLoginProfile", UserName=user, Password=PASSWORD)
        return {"UserName": user}

    def oidc_provider(self) -> str:
        made = self.root.do("iam CreateOpenIDConnectProvider", Url=f"https://{numbered('id')}.example.com/Realm")
        return made["OpenIDConnectProviderArn"]

    def saml_provider(self) -> str:
        return self.root.do("iam CreateSAMLProvider", Name=numbered("Idp"), SAMLMetadataDocument=self.provider.metadata)["SAMLProviderArn"]

    def enabled_device(self) -> tuple[dict, Device]:
        """A user with a device that he uses."""
        device = self.device(numbered("Phone"))
        named = {"UserName": self.user(), "SerialNumber": device.serial}
        self.root.do("iam EnableMFADevice", **named, **device.codes())
        return named, device

    def hardware_token(self, serial: str) -> dict:
        self.root.do("IamService/ImportHardwareToken", serial_number=serial, base32_seed="A" * 32)
        return {"serial_number": serial}

    def linked_role(self) -> str:
        """A service-linked role."""
        made = self.root.do("iam CreateServiceLinkedRole", AWSServiceName=AUTOSCALING, CustomSuffix=numbered("Blue"))
        return made["Role"]["RoleName"]

    def account_of_member(self) -> str:
        """Another account of the cluster."""
        name = f"member-{next(NUMBERS)}"
        made = self.root.do("AccountService/CreateAccount", name=name, email=f"{name}@example.com")
        return made["account"]["id"]

    def instance(self) -> dict:
        """What RegisterInstance gives: an instance and its secret."""
        return self.root.do("InstanceService/RegisterInstance", role_name="Admin")

    def quarantine(self) -> str:
        """The id of a quarantine that stands."""
        accepted = self.root.do("QuarantineService/Quarantine", **contain({"principal_arn": self.arn(f"user/staff/{self.user()}")}))
        return accepted["accepted"]["quarantine_id"]

    def change(self) -> str:
        """The token of a change."""
        return self.root.call("iam TagUser", {"UserName": "Boss", "Tags": TAGS}).token

    def denial(self, nobody: Caller) -> str:
        """The sealed reason of a refusal."""
        refused = nobody.call("iam ListUsers")
        return refused.body["ResponseMetadata"]["HTTPHeaders"]["x-tidegate-authorization-message"]


def contain(target: dict) -> dict:
    """What asks for a quarantine."""
    return {"target": target, "reason": "a test", "duration": "600s", "request_id": f"contain-{time.time_ns()}"}
