"""A caller controls neither what the audit log says, nor what it costs other principals."""

import base64
import collections
import contextlib
import json
import random
import re
import string
import urllib.parse

import pytest

from support import raw_http
from support.audit import lookup_events
from support.callers import Caller, Connection, Key, policy_document, trust_policy
from support.cluster import ACCOUNT, dev_cluster
from support.identity_providers import OidcIssuer, SamlProvider
from support.sign_in import NEW_PASSWORD, PASSWORD, Browser, ConsoleCluster
from support.wait import wait_until

# A Deny that never applies. Without the space in its pattern, it would always apply.
NEVER = {"Effect": "Deny", "Action": "*", "Condition": {"StringLike": {"aws:username": " *"}}}
TRUST = trust_policy({"AWS": f"arn:aws:iam::{ACCOUNT}:root"}, "sts:AssumeRole")
LONG_TAGS = [{"Key": f"{n}".ljust(128, "k"), "Value": "v" * 256} for n in range(10)]


@pytest.fixture(scope="module")
def cluster(tidegate):
    with dev_cluster(tidegate, nodes=1, cls=ConsoleCluster, start=False) as cluster:
        cluster.start("[audit]\ndaily_bytes_max = 1048576\n")
        yield cluster


@pytest.fixture(scope="module")
def connection(cluster):
    return Connection(cluster)


@pytest.fixture
def root(connection):
    """The root user of a new account, which has its own audit budgets."""
    return connection.create_account(f"a{random.getrandbits(48):x}")[0]


def create_user(root: Caller, name: str, *statements: dict) -> Caller:
    root.call_ok("iam CreateUser", UserName=name)
    if statements:
        document = policy_document(*statements)
        root.call_ok("iam PutUserPolicy", UserName=name, PolicyName="p", PolicyDocument=document)
    key = Key.of(root.call_ok("iam CreateAccessKey", UserName=name)["AccessKey"])
    return root.connection.caller(key, name)


def lookup(root: Caller, key: str, value: str) -> list[dict]:
    """Waits for events with an attribute, and returns them."""
    cluster, keys = root.connection.cluster, (root.key.id, root.key.secret)
    return wait_until(
        lambda: lookup_events(cluster, root.connection.node, keys, **{key: value}),
        f"an event with {key} {value}",
    )


def only_record(root: Caller, key: str, value: str) -> dict:
    (event,) = lookup(root, key, value)
    return json.loads(event["CloudTrailEvent"])


@pytest.mark.parametrize("service", ["iam ", "IamService/"])
def test_padded_documents_are_recorded_unaltered(root, service):
    trust = TRUST + "\n" * 39_000
    root.call_ok(
        f"{service}CreateRole", RoleName="r", AssumeRolePolicyDocument=trust, Tags=LONG_TAGS
    )
    spaces = {"Action": "s3:GetObject", "Resource": "arn:aws:s3:::b/" + "x " * 7_000}
    document = policy_document(NEVER, spaces)
    root.call_ok(f"{service}PutRolePolicy", RoleName="r", PolicyName="p", PolicyDocument=document)
    put = only_record(root, "EventName", "PutRolePolicy")
    assert put["requestParameters"]["policyDocument"] == document
    created = only_record(root, "EventName", "CreateRole")
    assert created["requestParameters"] == {
        "roleName": "r",
        "assumeRolePolicyDocument": trust,
        "tags": [{"key": tag["Key"], "value": tag["Value"]} for tag in LONG_TAGS],
    }
    returned = created["responseElements"]["role"]["assumeRolePolicyDocument"]
    assert urllib.parse.unquote(returned) == trust


def test_change_that_cannot_be_recorded_is_rejected(root):
    rng = random.Random(1)
    noise = "".join(rng.choices(" \t\r\n", k=39_000))
    role = {"RoleName": "r", "AssumeRolePolicyDocument": TRUST + noise}
    response = root.call("iam CreateRole", role)
    assert response.code == "LimitExceeded" and "audit log" in response.message, response
    assert root.call("iam GetRole", {"RoleName": "r"}).code == "NoSuchEntity"
    # A quarantine does not go through a Raft log.
    target = {"access_key_id": create_user(root, "ada").key.id}
    request_id = "".join(rng.choices(string.ascii_letters, k=70_000))
    quarantine = {"target": target, "duration": "60s", "reason": "r", "request_id": request_id}
    assert root.call("QuarantineService/Quarantine", quarantine).code == "LIMIT_EXCEEDED"


def test_repeated_user_agent_is_recorded_as_policies_see_it(cluster, root):
    endpoint, keys = cluster.endpoint("n1"), (root.key.id, root.key.secret)
    root.call_ok("sts GetCallerIdentity")
    request = raw_http.iam_request(endpoint, keys, {"Action": "CreateGroup", "GroupName": "g"})
    request = request.replace(b"\r\n", b"\r\nuser-agent: one\r\nuser-agent: two\r\n", 1)
    with raw_http.connect(cluster, endpoint["aws"]) as stream:
        stream.sendall(request)
        assert stream.recv(100).startswith(b"HTTP/1.1 200")
    assert only_record(root, "EventName", "CreateGroup")["userAgent"] == "one,two"


def test_keys_without_permissions_cannot_throttle_the_administrator(cluster, root):
    admin = create_user(root, "admin", {"Action": "*"})
    stolen = [create_user(root, f"stolen{n}") for n in range(3)]
    # These sessions are issued by the administrator's own user.
    for n in range(2):
        session = admin.call_ok("sts GetFederationToken", Name=f"guest{n}")["Credentials"]
        stolen.append(root.connection.caller(Key.of(session)))
    padding = "x" * 7_000
    invalid = {"RoleName": padding, "Path": padding, "Description": padding}
    codes = collections.Counter()
    for caller in stolen:
        for service in ("iam", "sts"):
            caller.client(service).meta.events.register(
                "before-send", lambda request, **_: request.headers.update({"User-Agent": padding})
            )
        for _ in range(60):
            codes[caller.call("iam CreateRole", invalid).code] += 1
            codes[caller.call("sts GetCallerIdentity").code] += 1
    assert codes["ValidationError"] and codes["ok"], codes
    # This takes more than the administrator's reserve.
    document = policy_document(NEVER) + " " * 35_000
    for _ in range(3):
        admin.call_ok(
            "iam PutUserPolicy", UserName="stolen0", PolicyName="p", PolicyDocument=document
        )
    for caller in stolen[:3]:
        key = {"UserName": caller.name, "AccessKeyId": caller.key.id}
        admin.call_ok("iam UpdateAccessKey", **key, Status="Inactive")
    for event in lookup(root, "EventName", "CreateRole"):
        assert len("".join(re.findall("xx+", event["CloudTrailEvent"]))) < 500


def test_padded_rejection_costs_no_more_than_an_ordinary_one(root):
    def size(record: dict) -> int:
        return len(json.dumps(record, separators=(",", ":")))

    nobody, headers = create_user(root, "nobody"), {}
    nobody.client("iam").meta.events.register(
        "before-send", lambda request, **_: request.headers.update(headers)
    )
    assert nobody.call("iam CreateUser", {"UserName": "ada"}).code == "AccessDenied"
    headers["User-Agent"] = "x" * 7_000
    padded = {"RoleName": "target", "Path": f"/{'x' * 500}/", "AssumeRolePolicyDocument": TRUST}
    padded["PermissionsBoundary"] = f"arn:aws:iam::{ACCOUNT}:policy/{'x' * 1_000}"
    assert nobody.call("iam CreateRole", padded).code == "AccessDenied"
    record = only_record(root, "EventName", "CreateRole")
    ordinary = [json.loads(e["CloudTrailEvent"]) for e in lookup(root, "Username", "nobody")]
    assert size(record) < size(ordinary[-1]) + 200, record
    assert record["additionalEventData"]["decisions"][0]["resource"].endswith("/target")


def test_caller_cannot_hide_the_message_of_its_denial(root):
    # Markers are redacted, and so is a message that contains a redacted value.
    response = create_user(root, "nobody").call("iam ListUsers", {"Marker": "e"})
    assert only_record(root, "EventName", "ListUsers")["errorMessage"] == response.message


def test_large_saml_metadata_is_accepted_and_recorded(root):
    provider = SamlProvider()
    claim = '<c:ClaimType xmlns:c="urn:claims" Uri="urn:{0}"><c:Text>{1}</c:Text></c:ClaimType>'
    claims = "".join(claim.format(n, f"The claim number {n}. " * 10) for n in range(250))
    metadata = provider.metadata.replace("<IDPSSO", f"<Extensions>{claims}</Extensions><IDPSSO")
    assert len(metadata) > 70_000
    created = root.call_ok("iam CreateSAMLProvider", Name="adfs", SAMLMetadataDocument=metadata)
    arn = created["SAMLProviderArn"]
    stored = root.call_ok("iam GetSAMLProvider", SAMLProviderArn=arn)
    recorded = only_record(root, "EventName", "CreateSAMLProvider")["requestParameters"]
    assert stored["SAMLMetadataDocument"] == recorded["sAMLMetadataDocument"] == metadata


def test_error_code_is_the_name_of_the_exception(root):
    user = {"UserName": create_user(root, "ada").name}
    cases = {
        "NoSuchEntity": ("iam GetRole", {"RoleName": "none"}),
        "EntityAlreadyExists": ("IamService/CreateUser", user),
        "DeleteConflict": ("iam DeleteUser", user),
        "MalformedPolicyDocument": ("iam CreatePolicy", {"PolicyName": "p", "PolicyDocument": "{"}),
    }
    assert not any(root.call(*call).ok for call in cases.values())
    for code in cases:
        record = only_record(root, "ErrorCode", code)
        assert record["errorCode"] == f"{code}Exception"
        assert only_record(root, "ErrorCode", f"{code}Exception") == record


@pytest.mark.parametrize("operation", ["sts AssumeRole", "StsService/AssumeRole"])
def test_session_leads_to_the_call_that_issued_it(root, operation):
    ada = create_user(root, "ada", {"Action": "sts:AssumeRole"})
    account = root.call_ok("sts GetCallerIdentity")["Account"]
    trust = trust_policy({"AWS": account}, "sts:AssumeRole")
    role = root.call_ok("iam CreateRole", RoleName="r", AssumeRolePolicyDocument=trust)["Role"]
    assumed = ada.call_ok(operation, RoleArn=role["Arn"], RoleSessionName="visit")
    key = re.search(r"ASIA\w{16}", str(assumed))[0]
    (event,) = lookup(root, "EventName", "AssumeRole")
    expected = [
        ("AWS::IAM::AccessKey", key),
        ("AWS::STS::AssumedRole", "visit"),
        ("AWS::STS::AssumedRole", f"{role['RoleId']}:visit"),
        ("AWS::STS::AssumedRole", f"arn:aws:sts::{account}:assumed-role/r/visit"),
        ("AWS::IAM::Role", role["Arn"]),
    ]
    listed = [(r["ResourceType"], r["ResourceName"]) for r in event["Resources"]]
    assert sorted(listed) == sorted(expected)
    for _, name in expected:
        assert event in lookup(root, "ResourceName", name)
    assert lookup(root, "AccessKeyId", key) == [event]


class CodeFlowIssuer(OidcIssuer):
    """An issuer whose authorization codes are its ID tokens."""

    def __init__(self):
        super().__init__()
        self.add("one", "ES256")

        def exchange(handler):
            form = handler.rfile.read(int(handler.headers["content-length"])).decode()
            body = json.dumps({"id_token": urllib.parse.parse_qs(form)["code"][0]}).encode()
            handler.send_response(200)
            handler.send_header("content-length", str(len(body)))
            handler.end_headers()
            handler.wfile.write(body)

        self.server.RequestHandlerClass.do_POST = exchange

    def discovery(self):
        endpoints = {name: f"{self.url}/x" for name in ("authorization_endpoint", "token_endpoint")}
        return super().discovery() | endpoints

    def sign_in(self, cluster, provider: str, subject: str):
        browser, start = Browser(cluster), f"/signin/sso?account={ACCOUNT}&provider={provider}&"
        redirect = browser.send(start + re.search(r"click=\w+", browser.send(start).text)[0])
        state = urllib.parse.parse_qs(redirect.location.partition("?")[2])["state"][0]
        query = {"state": state, "code": self.token(sub=subject, nonce=state)}
        return browser.send(f"/signin/oidc/{ACCOUNT}/{provider}?{urllib.parse.urlencode(query)}")


def test_oidc_subjects_are_recorded_and_get_distinct_user_ids(cluster, connection):
    with contextlib.ExitStack() as stack:
        issuers = {n: stack.enter_context(contextlib.closing(CodeFlowIssuer())) for n in "ab"}
        arns = {}
        for name, issuer in issuers.items():
            created = cluster.iam.create_open_id_connect_provider(
                Url=issuer.url, ClientIDList=["tide"]
            )
            arns[name] = created["OpenIDConnectProviderArn"]
            cluster.tidegate_json(
                "sign-in", "put-provider", name, arns[name], "--client-id", "tide"
            )
        assert issuers["a"].sign_in(cluster, "a", "early|bird").status == 403
        trust = trust_policy({"Federated": list(arns.values())}, "sts:AssumeRoleWithWebIdentity")
        role = cluster.iam.create_role(RoleName="staff", AssumeRolePolicyDocument=trust)["Role"]
        attempts = [("a", "staff|ann"), ("a", "staff:ann"), ("b", "staff:ann")]
        for name, subject in attempts:
            assert issuers[name].sign_in(cluster, name, subject).status in (200, 303)
        user_ids = set()
        for name, subject in attempts:
            record = cluster.wait_for_record("ConsoleLogin", f'{arns[name]}"', subject, "Success")
            assert record["additionalEventData"]["federatedSubject"] == subject
            user_ids.add(record["userIdentity"]["principalId"])
        assert len(user_ids) == len(attempts)
        failure = cluster.wait_for_record("ConsoleLogin", "early|bird", "Failure")
        assert failure["userIdentity"]["principalId"] == f"{issuers['a'].name}:tide:early|bird"
        impersonation = {
            "RoleArn": role["Arn"],
            "RoleSessionName": user_ids.pop().partition(":")[2],
            "WebIdentityToken": issuers["a"].token(sub="mallory"),
        }
        response = connection.caller(None).call("sts AssumeRoleWithWebIdentity", impersonation)
        assert response.code == "ValidationError", response
        cluster.wait_for_record("AssumeRoleWithWebIdentity", ":tide:mallory")
        del impersonation["WebIdentityToken"]
        insider = create_user(connection.operator, "insider", {"Action": "sts:AssumeRole"})
        assert "another subject" in insider.call("sts AssumeRole", impersonation).message


def test_saml_sign_ins_are_recorded_with_the_whole_name_id(cluster, connection):
    provider, path = SamlProvider(), f"/saml/{ACCOUNT}/corp"
    metadata = provider.metadata.replace("HTTP-POST", "HTTP-Redirect")
    created = cluster.iam.create_saml_provider(Name="corp", SAMLMetadataDocument=metadata)
    arn = created["SAMLProviderArn"]
    trust = trust_policy({"Federated": arn}, "sts:AssumeRoleWithSAML")
    role = cluster.iam.create_role(RoleName="corp", AssumeRolePolicyDocument=trust)["Role"]["Arn"]
    attributes = {"Role": f"{role},{arn}", "RoleSessionName": "ada"}

    def sign_in(subject: str, **changes):
        recipient = cluster.console_url() + path
        xml = provider.response(attributes, subject=subject, recipient=recipient, **changes)
        xml = xml.replace(b"https://signin.aws.amazon.com/saml", recipient.encode())
        browser = Browser(cluster)
        browser.send("/signin")
        form = {"SAMLResponse": base64.b64encode(xml).decode(), "role": role}
        return browser.send("/signin" + path, form)

    cluster.tidegate_json("sign-in", "put-provider", "corp", arn)
    assert "unsolicited" in sign_in("uninvited").text
    cluster.tidegate_json("sign-in", "put-provider", "corp", arn, "--allow-unsolicited")
    subject = "n" * 1_500 + "-end"
    assert sign_in(subject).status in (200, 303)
    assertion = base64.b64encode(provider.response(attributes, subject=subject)).decode()
    request = {"RoleArn": role + "x", "PrincipalArn": arn, "SAMLAssertion": assertion}
    assert connection.caller(None).call("sts AssumeRoleWithSAML", request).code == "AccessDenied"
    for outcome, asserted in (("Failure", "uninvited"), ("Success", subject)):
        data = cluster.wait_for_record("ConsoleLogin", asserted, outcome)["additionalEventData"]
        assert (data["SamlProviderArn"], data["federatedSubject"]) == (arn, asserted)
    denied = cluster.wait_for_record("AssumeRoleWithSAML", "AccessDenied")
    assert denied["userIdentity"]["userName"] == subject

    # An invalid response names its subject only if the provider signed it, and never as the caller.
    assert "5 minutes" in sign_in("late", age=600).text
    for name, changes in (("forged", {"signed": False}), ("misdirected", {"audience": "urn:x"})):
        xml = provider.response(attributes, subject=name, **changes)
        request["SAMLAssertion"] = base64.b64encode(xml).decode()
        response = connection.caller(None).call("sts AssumeRoleWithSAML", request)
        assert response.code == "InvalidIdentityToken"
    for event, name in (("ConsoleLogin", "late"), ("AssumeRoleWithSAML", "misdirected")):
        record = cluster.wait_for_record(event, f'"federatedSubject": "{name}"', arn)
        assert record["userIdentity"] == {"type": "Unknown"} and record["errorMessage"]
    found = json.dumps(cluster.tidegate_json("audit", "search", "--limit", "10000"))
    assert "misdirected" in found and "forged" not in found


def test_root_password_change_is_recorded_as_in_aws(cluster, connection):
    root, account = connection.create_account("passwords")
    root.call_ok("SignInService/SetRootPassword", password=PASSWORD)
    root.call_ok("sts GetCallerIdentity")
    browser = Browser(cluster).signed_in("passwords@example.com")
    form = {"old": PASSWORD, "new": NEW_PASSWORD, "again": NEW_PASSWORD}
    assert browser.send("/me/password", form).status == 303
    wait_until(lambda: len(lookup(root, "EventName", "PasswordUpdated")) == 2, "both changes")
    for event in lookup(root, "EventName", "PasswordUpdated"):
        record = json.loads(event["CloudTrailEvent"])
        assert record["responseElements"] == {"PasswordUpdated": "Success"}
        assert record["userIdentity"]["accountId"] == account
