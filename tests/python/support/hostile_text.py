"""An account whose free-text fields are full of hostile text, and checks for its output."""

import base64
import json
import pathlib
import re
import subprocess
import tempfile
from xml.sax import saxutils

from support.callers import Connection, Key, policy_document, trust_policy
from support.cluster import ACCOUNT
from support.identity_providers import SamlProvider
from support.sign_in import PASSWORD, Browser, ConsoleCluster

SHELL = "$(>pwned)`>pwned`;'\"\\';>pwned;"
PRINTABLE = f"=1+1;=2+2<injected>{SHELL}"
# From the worst to the mildest. Each field gets the first one that it accepts.
TEXTS = (
    f"{PRINTABLE}\x1b[2J\x9b\u202e\r\nFORGED",
    f"{PRINTABLE}\u202e\u2028\r\nFORGED",
    f"{PRINTABLE}\x9b\r\nFORGED",
    f"{PRINTABLE}\x9b\u202e",
    f"{PRINTABLE}\u202e",
    PRINTABLE,
    "$(>pwned)",
    "=1+1",
)
UNPRINTABLE = re.compile(
    "[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]|\r(?!\n)",
)
# A name can look like an option or a formula.
NAME = "-x=1+1"
BUCKET = "arn:aws:s3:::hostile"
SAML_URL = "https://signin.aws.amazon.com/saml"


def assert_printable(text: str) -> None:
    found = UNPRINTABLE.search(text)
    assert not found, ascii(text[max(0, found.start() - 200) : found.end() + 50])


def assert_inert(text: str) -> None:
    """Checks that text neither controls a terminal nor has a line that a value started."""
    assert_printable(text)
    assert not re.search(r"(?m)^\W*FORGED", text), text


def shell_arguments(command: str) -> list[str]:
    """Runs a suggested command with stubs for the programs, and returns their arguments."""
    assert_printable(command)
    stubs = 'aws() { printf "%s\\0" "$@"; }; tidegate() { aws "$@"; }; '
    with tempfile.TemporaryDirectory() as folder:
        result = subprocess.run(["sh", "-c", stubs + command], cwd=folder, capture_output=True)
        assert not pathlib.Path(folder, "pwned").exists(), command
    return result.stdout.decode().split("\0")[:-1]


def fill(attempt, texts=TEXTS):
    """Calls `attempt` with each text until it succeeds. Returns the text and the response body."""
    for text in texts:
        if (response := attempt(text)).ok:
            return text, response.body
    raise AssertionError(response)


def statement(text: str) -> dict:
    return {
        "Action": "s3:GetObject",
        "Resource": f"{BUCKET}/{text}",
        "Condition": {"StringNotEquals": {f"aws:PrincipalTag/{text}": text}},
    }


class HostileAccount:
    """Fills the operator's account. The user `thief` creates what a quarantine would list."""

    def __init__(self, cluster: ConsoleCluster):
        self.cluster, self.root = cluster, Connection(cluster).operator
        for name in ("thief", "reader"):
            cluster.create_user(name, "*", "tidegate:*")
        key = self.root.call_ok("iam CreateAccessKey", UserName="thief")["AccessKey"]
        self.thief = self.root.connection.caller(Key.of(key))
        self.create_identities()
        self.create_credentials()
        self.create_saml_session()
        self.create_resources()
        self.create_organization()
        self.create_evidence()
        self.root.connection.sync()

    def arn(self, resource: str) -> str:
        return f"arn:aws:iam::{ACCOUNT}:{resource}"

    def fill(self, operation: str, parameters):
        return fill(lambda text: self.thief.call(operation, parameters(text)))

    def create_identities(self) -> None:
        path = f"/{PRINTABLE}/"
        self.policy = self.fill(
            "iam CreatePolicy",
            lambda text: {
                "PolicyName": "hostile",
                "Path": "/=1+1/",
                "Description": text,
                "PolicyDocument": policy_document(statement(TEXTS[2])),
            },
        )[1]["Policy"]["Arn"]
        self.trust = trust_policy({"AWS": "*"}, "sts:AssumeRole", statement(TEXTS[2])["Condition"])
        self.role = self.fill(
            "iam CreateRole",
            lambda text: {
                "RoleName": "hostile",
                "Path": path,
                "Description": text,
                "AssumeRolePolicyDocument": self.trust,
            },
        )[1]["Role"]["Arn"]
        call = self.thief.call_ok
        self.user = call("iam CreateUser", UserName="hostile", Path=path)["User"]["Arn"]
        call("iam CreateUser", UserName=NAME, Path=path)
        call("iam CreateGroup", GroupName="hostile", Path=path)
        call("iam AddUserToGroup", GroupName="hostile", UserName="hostile")
        call("iam CreateInstanceProfile", InstanceProfileName="hostile", Path=path)
        own = {"Action": "hostile:Read", "Resource": f"arn:aws:hostile:::x/{TEXTS[2]}"}
        document = policy_document(statement(TEXTS[2]), own)
        for kind in ("User", "Group", "Role"):
            entity = {f"{kind}Name": "hostile"}
            inline = {"PolicyName": "own", "PolicyDocument": document}
            call(f"iam Put{kind}Policy", **entity, **inline)
            call(f"iam Attach{kind}Policy", **entity, PolicyArn=self.policy)
        for kind in ("User", "Role"):
            fill(
                lambda text, kind=kind: self.thief.call(
                    f"iam Tag{kind}",
                    {f"{kind}Name": "hostile", "Tags": [{"Key": text, "Value": text}]},
                ),
                (*TEXTS[:-1], "=1+1\u2028FORGED", "=1+1"),
            )

    def create_credentials(self) -> None:
        self.thief.call_ok("iam CreateAccessKey", UserName=NAME)
        self.thief.call_ok("iam CreateLoginProfile", UserName=NAME, Password=PASSWORD)
        self.providers = []
        for index in range(len(TEXTS) - 1):
            _, body = fill(
                lambda text, index=index: self.thief.call(
                    "iam CreateOpenIDConnectProvider",
                    {"Url": f"https://sso.example.com/{index}/{text}", "ClientIDList": [text]},
                ),
                TEXTS[index:],
            )
            self.providers.append(body["OpenIDConnectProviderArn"])
        Browser(self.cluster).send(
            "/signin",
            {"account": ACCOUNT, "user": TEXTS[0], "password": "wrong"},
            user_agent=f"{PRINTABLE}\x9b",
        )

    def create_saml_session(self) -> None:
        self.saml = SamlProvider()
        provider = self.thief.call_ok(
            "iam CreateSAMLProvider", Name="hostile", SAMLMetadataDocument=self.saml.metadata
        )["SAMLProviderArn"]
        trust = trust_policy({"Federated": provider}, "sts:AssumeRoleWithSAML")
        role = self.thief.call_ok(
            "iam CreateRole", RoleName="federated", AssumeRolePolicyDocument=trust
        )["Role"]["Arn"]
        self.saml_role = f"{role},{provider}"
        self.root.connection.sync()
        # The first response has expired. The subject of a rejected response is recorded too.
        for age in (3_600, 0):
            assertion = self.saml_response(age=age)
            parameters = {"RoleArn": role, "PrincipalArn": provider, "SAMLAssertion": assertion}
            response = self.root.connection.caller(None).call("sts AssumeRoleWithSAML", parameters)
            assert response.ok == (age == 0), response

    def saml_response(self, role="", url=SAML_URL, age=0) -> str:
        """Returns a signed response with a hostile subject. XML cannot contain `TEXTS[0]`."""
        attributes = {"Role": saxutils.escape(role or self.saml_role), "RoleSessionName": "hostile"}
        subject = saxutils.escape(f"{TEXTS[3]}\nFORGED")
        response = self.saml.response(attributes, subject=subject, recipient=url, age=age)
        # The destination is outside of the signed assertion.
        return base64.b64encode(response.replace(SAML_URL.encode(), url.encode())).decode()

    def create_resources(self) -> None:
        public = {"Sid": TEXTS[2], "Principal": "*"} | statement(TEXTS[2])
        self.cluster.register_bucket(BUCKET, public)
        self.fill(
            "DefinitionService/PutServiceDefinition",
            lambda text: {
                "document": json.dumps(
                    {
                        "prefix": "hostile",
                        "description": text,
                        "actions": {"Read": {"accessLevel": "Read"}},
                    },
                    ensure_ascii=False,
                )
            },
        )
        self.account = fill(
            lambda text: self.root.call(
                "AccountService/CreateAccount", {"name": text, "email": "hostile@example.com"}
            )
        )[1]["account"]["id"]

    def create_organization(self) -> None:
        call, scp = self.thief.call_ok, "SERVICE_CONTROL_POLICY"
        created = call("organizations CreateOrganization")["Organization"]["Id"]
        root = call("organizations ListRoots")["Roots"][0]["Id"]
        call("organizations EnablePolicyType", RootId=root, PolicyType=scp)
        call(
            "AccountService/AddOrganizationMember", account_id=self.account, organization_id=created
        )
        self.fill(
            "organizations CreateOrganizationalUnit", lambda text: {"ParentId": root, "Name": text}
        )
        content = policy_document({"Effect": "Deny"} | statement(TEXTS[2]))
        self.scp = self.fill(
            "organizations CreatePolicy",
            lambda text: {"Name": text, "Description": text, "Type": scp, "Content": content},
        )[1]["Policy"]["PolicySummary"]["Id"]
        call("organizations AttachPolicy", PolicyId=self.scp, TargetId=root)

    def create_evidence(self) -> None:
        def run(*args: str) -> None:
            """Runs a command with the worst text that it accepts as its last option."""
            for text in TEXTS:
                result = self.cluster.tidegate(*args, text, "--at", "n1", code=None)
                if result.returncode == 0:
                    return
            raise AssertionError(result)

        self.thief.call_ok("iam CreateUser", UserName="gone")
        run("user", "disable", "gone", "--reason")
        exception = ("compliance", "exception", "create", "mfa", "--user", "hostile")
        run(*exception, "--for", "1day", "--reason")
        run("quarantine", "add", self.arn("user/gone"), "--reason")
        review = ("compliance", "review")
        run(*review, "start", "--name")
        run(*review, "keep", "1", "--all", "--reason")
        run(*review, "sign-off", "1", "--comment")
        run(*review, "start", "--name")
